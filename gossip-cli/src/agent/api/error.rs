//! Errors of the API.

use std::fmt::Display;
use std::net::SocketAddr;

use gossip_api::current::{Invalid, Json};
use gossip_core::broadcast::BroadcastError;
use gossip_core::kv::KvError;
use gossip_handle::Handle;
use hyper::StatusCode;
use serde_json::Value;

use crate::exit::{Code, Failure, Kind};

/// A failure and the HTTP status that fits it.
#[derive(Debug)]
pub(crate) struct ApiError {
    pub(super) status: StatusCode,
    failure: Failure,
    /// The answer to a request that has taken effect, but whose wait has failed.
    answer: Option<Box<Value>>,
}

impl ApiError {
    fn new(status: StatusCode, failure: Failure) -> Self {
        Self { status, failure, answer: None }
    }

    pub(super) fn failed(message: impl Display) -> Self {
        Self::new(StatusCode::CONFLICT, Failure::failed(message))
    }

    pub(super) fn input(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, Failure::input(message))
    }

    pub(super) fn not_found(message: impl Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, Failure::failed(message))
    }

    pub(super) fn is_incomplete(&self) -> bool {
        self.failure.code == Code::Incomplete
    }

    pub(super) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Adds the fields of the usual answer to the body.
    pub(super) fn with_answer(self, answer: &impl Json) -> Self {
        Self { answer: Some(Box::new(answer.to_json())), ..self }
    }

    pub(super) fn hint(self, hint: impl Display) -> Self {
        Self { failure: self.failure.hint(hint), ..self }
    }

    /// Adds a prefix to the message.
    pub(super) fn prefixed(self, prefix: &str) -> Self {
        Self { failure: self.failure.prefixed(prefix), ..self }
    }

    pub(super) fn into_failure(self) -> Failure {
        let kind = self.kind();
        self.failure.of_kind(kind)
    }

    pub(super) fn body(&self) -> Value {
        let mut body = self.failure.clone().of_kind(self.kind()).to_json();
        for (name, value) in self.answer.iter().filter_map(|answer| answer.as_object()).flatten() {
            body[name] = value.clone();
        }
        body
    }

    fn kind(&self) -> Kind {
        match self.status {
            _ if self.failure.kind != Kind::of_code(self.failure.code) => self.failure.kind.clone(),
            StatusCode::NOT_FOUND => Kind::NotFound,
            StatusCode::PAYLOAD_TOO_LARGE => Kind::TooLarge,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Kind::Forbidden,
            _ => self.failure.kind.clone(),
        }
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        let status = match failure.code {
            Code::Input => StatusCode::BAD_REQUEST,
            Code::Incomplete => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        Self::new(status, failure)
    }
}

impl From<gossip_mesh::Error> for ApiError {
    fn from(error: gossip_mesh::Error) -> Self {
        crate::mesh_error::failure(error).into()
    }
}

impl From<Invalid> for ApiError {
    fn from(invalid: Invalid) -> Self {
        let kind = invalid.unknown_field().map_or(Kind::Invalid, |field| Kind::UnknownField(field.into()));
        Failure::of_code(Code::Input, invalid.message, invalid.hint).of_kind(kind).into()
    }
}

/// The hint for a request that a draining agent refuses.
const AFTER_RESTART: &str = "nothing was changed: try another member, or try again after this agent has restarted";

fn leaving(message: impl Display) -> ApiError {
    let failure = Failure::failed(message).hint(AFTER_RESTART).of_kind(Kind::Leaving);
    ApiError::new(StatusCode::CONFLICT, failure)
}

/// The error for a request that is too long, if the limit for values is the reason.
pub(super) fn of_long_value(handle: &Handle<SocketAddr>, longest_body: usize) -> Option<ApiError> {
    let max = handle.inspect(|node, _| node.config().kv.max_value);
    // A byte of a value takes at most six characters in JSON.
    let is_why = max.saturating_mul(6) < longest_body;
    is_why.then(|| too_large(KvError::TooLarge { max }.to_string()))
}

fn too_large(message: String) -> ApiError {
    ApiError::input(message).with_status(StatusCode::PAYLOAD_TOO_LARGE).hint(
        "split the value, store it elsewhere and write its location, or raise kv.max_value in the configuration of \
         every member; if the limit is below that setting, raise extra.memory",
    )
}

/// The error for a key that the store refuses. `key` is the key as the user wrote it.
pub(super) fn of_key(key: &str, error: KvError) -> ApiError {
    let message = format!("the key {key:?}: {error}");
    match error {
        KvError::NotFound => ApiError::not_found(format!("no key {key:?}")).hint(
            "`gossip list` shows the keys known to this agent; use --agreed for an agreed key, or --own for an own key",
        ),
        KvError::Incomplete => Failure::incomplete(message).into(),
        KvError::TooLarge { .. } => too_large(message),
        KvError::ReservedKey => {
            ApiError::input(message).hint("@NAME/KEY is a member's own key; to write your own, use --own KEY")
        }
        KvError::NotOwner => ApiError::input(message).hint(
            "only a member itself can write its own keys; other members can delete them after `gossip leave` or \
             `gossip force-leave`",
        ),
        KvError::InvalidKey => ApiError::input(message).hint("a key is at most 255 bytes long"),
        KvError::NotOwnKey => {
            ApiError::input(message).hint("use --own to write an own key, or give the shared key a fixed expiry time")
        }
        KvError::Full { .. } => ApiError::failed(message).hint(
            "delete keys, or raise kv.max_entries in the configuration of every member; `gossip status` shows whether \
             extra.memory or deleted counters are the cause",
        ),
        KvError::OverBudget { .. } => ApiError::failed(message).hint(
            "delete keys, or raise extra.memory in the agent's configuration; `gossip status` shows whether deleted \
             counters are the cause",
        ),
        KvError::TooFewMembers { .. } => ApiError::failed(format!("nothing was written: {message}")).hint(
            "--wait all and --wait majority need a live majority of the cluster; `gossip members` shows who is down; \
             restart those members, remove them with `gossip force-leave`, or use --wait N",
        ),
        KvError::TooManyAwaited { .. } => ApiError::failed(format!("nothing was written: {message}")).hint(
            "try again once pending writes have been acknowledged, or raise kv.max_awaited in the agent's \
             configuration",
        ),
        KvError::HasTtl => ApiError::failed(format!("nothing was written: {message}")).hint(
            "pass a new TTL, `run` for an ephemeral key, or `never` to remove the TTL; the option is --expires, \
             `expires` in Python and `expires_ms` over HTTP",
        ),
        KvError::OnlyPlain => ApiError::input(message).hint("use a shared key for counters, sets and other types"),
        KvError::TooDeep => ApiError::input(message).hint("reduce the nesting depth by using fewer --field options"),
        KvError::Leaving => leaving(message),
        KvError::Disabled => ApiError::failed(message).hint("set kv.enabled in the agent's configuration"),
        _ => ApiError::failed(message),
    }
}

/// The error for a message that was sent, but whose coverage cannot be measured.
pub(super) fn of_survey(version: &str, error: BroadcastError) -> ApiError {
    let why = match error {
        BroadcastError::Busy { .. } => "too many coverage measurements are in progress".to_owned(),
        other => other.to_string(),
    };
    let failure = Failure::unacknowledged(format!("published as {version}, but its coverage is unknown: {why}"));
    ApiError::from(failure.hint(
        "it goes on spreading in the background, so do not publish it again; use --wait-coverage for fewer messages \
         at a time",
    ))
}

/// The error for a message that cannot be taken back.
pub(super) fn of_cancel(version: &str, error: BroadcastError) -> ApiError {
    let message = format!("cannot cancel {version}: {error}");
    match error {
        BroadcastError::NotOwn => ApiError::input(message).hint("run the command on the agent that published it"),
        BroadcastError::Gone => ApiError::failed(message).with_status(StatusCode::NOT_FOUND),
        other => of_message(other),
    }
}

/// The error for a message that cannot be published.
pub(super) fn of_message(error: BroadcastError) -> ApiError {
    let message = format!("cannot publish: {error}");
    match error {
        BroadcastError::TooLarge { .. } => ApiError::input(message).with_status(StatusCode::PAYLOAD_TOO_LARGE).hint(
            "an ordered message must fit in one datagram; other messages can be up to half of broadcast.bulk_bytes",
        ),
        BroadcastError::KeyLength | BroadcastError::TopicLength => ApiError::input(message),
        BroadcastError::ReservedTopic => {
            ApiError::input(message).hint("topics that begin with a zero byte are reserved: choose another one")
        }
        BroadcastError::Busy { retry_after } => ApiError::from(Failure::busy(message))
            .with_status(StatusCode::SERVICE_UNAVAILABLE)
            .hint(format!("nothing was sent: try again in {} ms, or publish at a lower rate", retry_after.as_millis())),
        BroadcastError::Leaving => leaving(message),
        BroadcastError::Disabled => {
            ApiError::failed(message).hint("set broadcast.enabled in the agent's configuration")
        }
        _ => ApiError::failed(message),
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::{GetKey, Request as _};

    use super::*;

    #[test]
    fn an_unknown_parameter_is_named_in_a_field() {
        let error = ApiError::from(GetKey::decode("key=k&colour=red", b"").unwrap_err());
        assert_eq!(error.kind(), Kind::UnknownField("colour".into()));
    }

    #[test]
    fn clients_can_tell_that_the_agent_is_leaving() {
        for error in [of_key("work", KvError::Leaving), of_message(BroadcastError::Leaving)] {
            assert_eq!((error.status, error.failure.kind.name()), (StatusCode::CONFLICT, "leaving"));
        }
    }
}
