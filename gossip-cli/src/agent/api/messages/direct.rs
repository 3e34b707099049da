//! Messages to one member, and queries.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_api::current::{Delivered, Query, QueryCounts, QueryLine, SendMessage};
use gossip_core::direct::Undelivered;
use gossip_core::{CommandError, NodeId};
use gossip_handle::{Handle, SendFailure};
use gossip_member::query::{Counts, News, Reply};
use gossip_mesh::inbox;
use gossip_mesh::internal::RepliesExt as _;
use gossip_mesh::queries::{self, Replies};
use hyper::StatusCode;

use crate::agent::api::error::ApiError;
use crate::agent::api::gate;
use crate::agent::api::http::request::bytes;
use crate::agent::api::http::stream::{self, Sender, Stream};
use crate::agent::api::names::{member_named, name_of, names_of};
use crate::agent::api::state::State;
use crate::exit::Failure;
use crate::profile::parse_tags;
use crate::{digits, task};

/// Maximum number of lines queued for a reader.
const WAITING: usize = 1;
/// Default time to wait for answers, in milliseconds.
const TIMEOUT_MS: u64 = 5_000;

/// Sends a message, and answers once it is delivered.
pub(crate) async fn send(
    state: &State,
    SendMessage { to, data, data_hex }: SendMessage,
) -> Result<Delivered, ApiError> {
    send_bytes(state, &to, &bytes("data", data, data_hex)?).await
}

pub(crate) async fn send_bytes(state: &State, to: &str, data: &[u8]) -> Result<Delivered, ApiError> {
    if member_named(state, to).is_err() {
        gate::await_members(state).await?;
    }
    let (name, id) = member_named(state, to)?;
    let sending = state.handle.send_to(id, inbox::PORT, data).map_err(|failure| undelivered(&name, failure))?;
    sending.await.map_err(|failure| unacknowledged(&name, failure))?;
    Ok(Delivered { to: name, id: id.to_string(), delivered: true })
}

/// The error for a request that is too long, if the limit for messages is the reason.
pub(crate) fn too_long(state: &State, longest_body: usize) -> Option<ApiError> {
    // No member has this id, so nothing is sent in any case.
    let refused = state.handle.send_to(NodeId::from_bytes([0; 16]), inbox::PORT, &vec![0; longest_body]).err()?;
    let is_why = matches!(refused, SendFailure::Command(CommandError::TooLarge { .. }));
    is_why.then(|| undelivered("anybody", refused))
}

/// Asks all or some members, and streams their replies.
pub(crate) fn query(state: &State, request: Query) -> Result<Stream<QueryLine>, ApiError> {
    let Query { name, data, data_hex, tags, timeout_ms } = request;
    let timeout = Duration::from_millis(timeout_ms.unwrap_or(TIMEOUT_MS));
    let query = queries::Query::new(&name, bytes("data", data, data_hex)?).timeout(timeout);
    let asked =
        state.mesh.query(parse_tags(&tags)?.into_iter().fold(query, |query, (key, value)| query.tag(key, value)))?;
    let (to, lines) = stream::channel(WAITING);
    task::spawn(forward_replies(asked, state.handle.clone(), to));
    Ok(lines)
}

/// The error for a question that is too long.
pub(crate) fn too_long_query(state: &State) -> ApiError {
    let max = state.handle.inspect(|node, _| gossip_member::query::max_question(node));
    ApiError::input(format!("cannot send the query: {}", gossip_core::broadcast::BroadcastError::TooLarge { max }))
        .hint("the name, tags and data of a query must fit in one datagram")
}

async fn forward_replies(mut asked: Replies, handle: Handle<SocketAddr>, to: Sender<QueryLine>) {
    let mut next = QueryLine::Start { query: format!("{:016x}", asked.id()), asked: asked.asked() };
    while to.send(&next).await && !matches!(next, QueryLine::End(_)) {
        let news = tokio::select! {
            news = asked.news() => news,
            () = to.closed() => None,
        };
        next = match news {
            Some(News::Reply { from, reply, .. }) => {
                replied(handle.inspect(|node, _| name_of(&node.members(), from)), reply)
            }
            Some(News::Ended { counts, silent, .. }) => {
                let Counts { asked, acknowledged, answered, failed, no_handler } = counts;
                let silent = handle.inspect(|node, _| names_of(&node.members(), &silent));
                QueryLine::End(QueryCounts { asked, acknowledged, answered, failed, no_handler, silent })
            }
            _ => return,
        };
    }
}

fn replied(from: String, reply: Reply) -> QueryLine {
    match reply {
        Reply::Acknowledged => QueryLine::Acknowledged { from },
        Reply::Answer(output) => {
            let (data, data_hex) = digits::split(&output);
            QueryLine::Answer { from, data, data_hex, error: None }
        }
        Reply::Failed(why) => QueryLine::Answer { from, data: None, data_hex: None, error: Some(why) },
        Reply::NoHandler => QueryLine::NoHandler { from },
    }
}

/// The error for a message that was sent, but not acknowledged.
fn unacknowledged(name: &str, failure: SendFailure) -> ApiError {
    let hint = match failure {
        SendFailure::Undelivered(reason) if !reason.may_have_arrived() => return undelivered(name, failure),
        SendFailure::Undelivered(Undelivered::NotSaved) => {
            "the recipient may still read the message, but a crash would lose it; `gossip status` on that member shows \
             the state of its disk"
        }
        _ => "the message may have arrived anyway, so sending it again may deliver it twice",
    };
    Failure::unacknowledged(format!("delivery to {name} was not confirmed: {failure}")).hint(hint).into()
}

/// The error for a message that has certainly not reached the inbox.
fn undelivered(name: &str, failure: SendFailure) -> ApiError {
    let message = format!("not delivered to {name}: {failure}");
    match failure {
        SendFailure::Command(CommandError::TooLarge { .. }) => {
            ApiError::input(message).with_status(StatusCode::PAYLOAD_TOO_LARGE).hint(
                "a message must fit in one datagram, or in one frame if both members have a stream lane: split it, or \
                 store the data elsewhere and send its location; direct.max_payload and extra.memory can lower the \
                 limit",
            )
        }
        SendFailure::Command(CommandError::Disabled) => {
            ApiError::failed(message).hint("set direct.enabled in the agent's configuration")
        }
        SendFailure::Command(CommandError::TooManyPending { .. }) => ApiError::failed(message)
            .hint("wait until some pending messages have been delivered, or raise direct.max_pending"),
        SendFailure::Undelivered(Undelivered::InboxFull) => ApiError::failed(message).hint(
            "run `gossip inbox` on that member to empty its inbox; `gossip status` on that member shows whether its \
             disk is full",
        ),
        _ => ApiError::failed(message),
    }
}
