//! Messages to one member, and queries.

use std::time::Duration;

use gossip_core::direct::Undelivered;
use gossip_core::{CommandError, NodeId};
use gossip_handle::SendFailure;
use gossip_member::query::{self, Counts, News, Reply};
use hyper::StatusCode;
use hyper::body::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use super::answer::Answer;
use super::error::ApiError;
use super::names::{member_named, name_of};
use super::request::{Body, bytes, whole};
use super::state::State;
use crate::agent::mail;
use crate::agent::query::Asked;
use crate::digits::put_text;
use crate::profile::parse_tags;
use crate::task;

/// Maximum number of lines queued for a reader.
const WAITING: usize = 1;
/// Default time to wait for answers, in milliseconds.
const TIMEOUT_MS: u64 = 5_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Send {
    to: String,
    data: Option<String>,
    data_hex: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Ask {
    name: String,
    data: Option<String>,
    data_hex: Option<String>,
    #[serde(default)]
    tags: Vec<String>,
    #[serde(default, deserialize_with = "whole")]
    timeout_ms: Option<u64>,
}

/// Sends a message, and answers once it is delivered.
pub(super) async fn send(state: &State, body: Body) -> Result<Answer, ApiError> {
    let Send { to, data, data_hex } = body.json_or(|longest| too_long(state, longest)).await?;
    let (name, id) = member_named(state, &to)?;
    let data = bytes("data", data, data_hex)?;
    let sending = state.handle.send_to(id, mail::PORT, &data).map_err(|failure| undelivered(&name, failure))?;
    sending.await.map_err(|failure| undelivered(&name, failure))?;
    Ok(json!({ "to": name, "id": id.to_string(), "delivered": true }).into())
}

/// The error for a request that is too long, if the limit for messages is the reason.
fn too_long(state: &State, longest_body: usize) -> Option<ApiError> {
    // No member has this id, so nothing is sent in any case.
    let refused = state.handle.send_to(NodeId::from_bytes([0; 16]), mail::PORT, &vec![0; longest_body]).err()?;
    let is_why = matches!(refused, SendFailure::Command(CommandError::TooLarge { .. }));
    is_why.then(|| undelivered("anybody", refused))
}

/// Asks all or some members, and streams their replies.
pub(super) async fn query(state: &State, body: Body) -> Result<Answer, ApiError> {
    let body = body.json_or(|_| Some(state.queries.too_long().into())).await?;
    let Ask { name, data, data_hex, tags, timeout_ms } = body;
    let timeout = Duration::from_millis(timeout_ms.unwrap_or(TIMEOUT_MS));
    let query = query::Query { name, data: bytes("data", data, data_hex)?, tags: parse_tags(&tags)?, timeout };
    let asked = state.queries.ask(query)?;
    let (to, lines) = mpsc::channel(WAITING);
    task::spawn(forward_replies(asked, Names(state.handle.clone()), to));
    Ok(Answer::Stream(lines))
}

async fn forward_replies(mut asked: Asked, names: Names, to: mpsc::Sender<Bytes>) {
    let mut next = json!({ "event": "start", "query": format!("{:016x}", asked.id), "asked": asked.members });
    while to.send(line(&next)).await.is_ok() && next["event"] != "end" {
        let news = tokio::select! {
            news = asked.news.recv() => news,
            () = to.closed() => None,
        };
        next = match news {
            Some(News::Reply { from, reply, .. }) => names.replied(from, reply),
            Some(News::Ended { counts: Counts { asked, acknowledged, answered, failed, no_handler }, .. }) => json!({
                "event": "end",
                "asked": asked,
                "acknowledged": acknowledged,
                "answered": answered,
                "failed": failed,
                "no_handler": no_handler,
            }),
            _ => return,
        };
    }
}

fn line(value: &Value) -> Bytes {
    Bytes::from(format!("{value}\n"))
}

/// Looks up the names of senders.
struct Names(gossip_handle::Handle<std::net::SocketAddr>);

impl Names {
    fn replied(&self, from: NodeId, reply: Reply) -> Value {
        let event = match reply {
            Reply::Acknowledged => "acknowledged",
            Reply::Answer(_) | Reply::Failed(_) => "answer",
            Reply::NoHandler => "no_handler",
        };
        let mut line = Map::new();
        line.insert("event".into(), event.into());
        line.insert("from".into(), self.0.with(|node, _| name_of(&node.members(), from)).into());
        match reply {
            Reply::Answer(output) => put_text(&mut line, "data", &output),
            Reply::Failed(why) => _ = line.insert("error".into(), why.into()),
            Reply::Acknowledged | Reply::NoHandler => {}
        }
        Value::Object(line)
    }
}

fn undelivered(name: &str, failure: SendFailure) -> ApiError {
    let message = format!("not delivered to {name}: {failure}");
    match failure {
        SendFailure::Command(CommandError::TooLarge { .. }) => ApiError::input(message)
            .with_status(StatusCode::PAYLOAD_TOO_LARGE)
            .hint("a message must fit one datagram, or one frame if both members have a stream lane: split it, or store the data elsewhere and send its location"),
        SendFailure::Command(CommandError::Disabled) => {
            ApiError::failed(message).hint("set direct.enabled in the agent's configuration")
        }
        SendFailure::Command(CommandError::TooManyPending { .. }) => {
            ApiError::failed(message).hint("wait until some are delivered, or raise direct.max_pending")
        }
        SendFailure::Undelivered(Undelivered::InboxFull) => {
            ApiError::failed(message).hint("read it with `gossip inbox` on that member")
        }
        SendFailure::Undelivered(_) | SendFailure::Missed => {
            ApiError::failed(message).hint("it may have arrived anyway: perhaps only the acknowledgement was lost")
        }
        _ => ApiError::failed(message),
    }
}
