//! Publishes broadcast messages for clients, and takes them back.

use std::time::Duration;

use gossip_core::broadcast::{BroadcastError, Class, MessageId, SendOptions};
use gossip_core::reserved;
use serde::Deserialize;
use serde_json::json;

use super::answer::Answer;
use super::error::{ApiError, of_cancel, of_message, of_survey};
use super::request::{Body, bytes, whole};
use super::state::State;
use crate::agent::line::message_id;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Publish {
    topic: String,
    payload: Option<String>,
    payload_hex: Option<String>,
    #[serde(default)]
    class: Urgency,
    /// Time after which the message is of no use, in milliseconds.
    #[serde(default, deserialize_with = "whole")]
    expires_ms: Option<u64>,
    key: Option<String>,
    #[serde(default)]
    ordered: bool,
    /// Share of the other members that must have the message before the request is answered.
    wait_coverage: Option<f64>,
    #[serde(default, deserialize_with = "whole")]
    timeout_ms: Option<u64>,
}

/// Default and maximum time to wait for coverage, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
const MAX_TIMEOUT_MS: u64 = 60_000;

impl Publish {
    fn options(&self) -> Result<SendOptions<'_>, ApiError> {
        let mut options = SendOptions::new().class(self.class.into());
        if let Some(expires) = self.expires_ms {
            if expires == 0 {
                return Err(ApiError::input("`expires_ms` must be at least 1"));
            }
            options = options.expires(Duration::from_millis(expires));
        }
        if let Some(key) = &self.key {
            options = options.key(key.as_bytes());
        }
        Ok(if self.ordered { options.ordered() } else { options })
    }

    /// The share of members to wait for, and the time limit.
    fn wait(&self) -> Result<Option<(f64, Duration)>, ApiError> {
        let Some(share) = self.wait_coverage else {
            return match self.timeout_ms {
                Some(_) => Err(ApiError::input("`timeout_ms` needs `wait_coverage`")),
                None => Ok(None),
            };
        };
        if !(0.0..=1.0).contains(&share) {
            return Err(ApiError::input(format!("`wait_coverage` must be between 0 and 1, not {share}")));
        }
        let timeout = self.timeout_ms.unwrap_or(TIMEOUT_MS);
        if !(1..=MAX_TIMEOUT_MS).contains(&timeout) {
            return Err(ApiError::input(format!("`timeout_ms` must be 1 to {MAX_TIMEOUT_MS}, not {timeout}"))
                .hint("--timeout must be 1ms to 60s"));
        }
        Ok(Some((share, Duration::from_millis(timeout))))
    }
}

/// [`Class`], as clients name it.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Urgency {
    Urgent,
    #[default]
    Normal,
    Bulk,
}

impl From<Urgency> for Class {
    fn from(urgency: Urgency) -> Self {
        match urgency {
            Urgency::Urgent => Self::Urgent,
            Urgency::Normal => Self::Normal,
            Urgency::Bulk => Self::Bulk,
        }
    }
}

/// The error for a request that is too long, if the limit for messages is the reason.
fn too_long(state: &State, longest_body: usize) -> Option<ApiError> {
    let bulk = state.handle.with(|node, _| node.config().broadcast.bulk_bytes);
    let refused = || state.handle.publish_with(SendOptions::new(), b"", &vec![0; longest_body]).err();
    (bulk < longest_body).then(refused).flatten().map(of_message)
}

pub(super) async fn publish(state: &State, body: Body) -> Result<Answer, ApiError> {
    let mut publish: Publish = body.json_or(|longest| too_long(state, longest)).await?;
    let payload = bytes("payload", publish.payload.take(), publish.payload_hex.take())?;
    let (topic, payload) = (publish.topic.as_bytes(), payload.as_slice());
    if topic.starts_with(reserved::topic::PREFIX) {
        return Err(ApiError::input(format!("the topic {:?} is reserved for agents", publish.topic))
            .hint("choose a topic that does not begin with @gossip/; to ask members, use `gossip query`"));
    }
    let (options, wait) = (publish.options()?, publish.wait()?);
    let id = state.handle.publish_with(options, topic, payload).map_err(of_message)?;
    // The node does not deliver its own messages to itself, but another program on this machine may want them.
    state.feed.emit_own(id, &state.name, topic, payload);
    let mut answer = json!({ "topic": publish.topic, "version": message_id(id) });
    if let Some((share, within)) = wait {
        let coverage = state.handle.wait_coverage(id, share, within).await;
        let coverage = coverage.map_err(|error| of_survey(&message_id(id), error))?;
        // An agent that is alone has reached nobody.
        let of_somebody = |share: f64| if coverage.have > 0 { share } else { 0.0 };
        answer["coverage"] = json!({
            "reached": coverage.have > 0 && coverage.at_least() >= share,
            "estimate": of_somebody(coverage.estimate()),
            "at_least": of_somebody(coverage.at_least()),
            "have": coverage.have,
            "asked": coverage.asked,
            "members": coverage.members,
        });
    }
    Ok(answer.into())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cancel {
    version: String,
}

pub(super) async fn cancel(state: &State, body: Body) -> Result<Answer, ApiError> {
    let Cancel { version } = body.json().await?;
    let id = own_message(state, &version)?;
    let by = state.handle.cancel(id).map_err(|error| of_cancel(&version, error))?;
    Ok(json!({ "version": version, "taken_back_by": message_id(by) }).into())
}

/// Parses the id of one of this agent's messages, as `publish` returned it.
fn own_message(state: &State, version: &str) -> Result<MessageId, ApiError> {
    let me = state.handle.with(|node, _| node.identity());
    let mut parts = version.splitn(3, '.');
    let mut next = || parts.next().unwrap_or_default();
    let (origin, generation, sequence) = (next(), next().parse(), next().parse());
    let (Ok(generation), Ok(sequence)) = (generation, sequence) else {
        return Err(ApiError::input(format!("there is no message {version:?}"))
            .hint("write the version that `gossip publish` printed, such as 6e87284d.1763700000000.5"));
    };
    if origin != &me.id.to_string()[..8] {
        return Err(of_cancel(version, BroadcastError::NotOwn));
    }
    Ok(MessageId { origin: me.id, generation, sequence })
}
