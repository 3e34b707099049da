//! Publishes and cancels broadcast messages.

use std::time::Duration;

use gossip_api::current::{
    self as api, Cancelled, Coverage, Publish, PublishMany, PublishRaw, Published, PublishedMany,
};
use gossip_core::broadcast::{BroadcastError, Class, MessageId, SendOptions};
use gossip_core::reserved;
use gossip_mesh::Bytes;
use gossip_mesh::internal::MeshMessagesExt as _;
use tokio::time::Instant;

use crate::agent::api::error::{ApiError, of_cancel, of_message, of_survey};
use crate::agent::api::http::budget::Reservation;
use crate::agent::api::http::request::bytes;
use crate::agent::api::state::State;
use crate::agent::line::message_id;
use crate::exit::Failure;

/// Default time to wait for room, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
/// Maximum time that a request may ask to wait for coverage or for room, in milliseconds.
const MAX_TIMEOUT_MS: u64 = 60_000;
/// Maximum number of payloads in a request.
const MAX_PAYLOADS: usize = 10_000;
/// Maximum pause before a payload is offered again to a node without room.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

fn options(class: api::Class, expires_ms: Option<u64>, ordered: bool) -> Result<SendOptions<'static>, ApiError> {
    let mut options = SendOptions::new().class(match class {
        api::Class::Urgent => Class::Urgent,
        api::Class::Normal => Class::Normal,
        api::Class::Bulk => Class::Bulk,
    });
    if let Some(expires) = expires_ms {
        if expires == 0 {
            return Err(ApiError::input("`expires_ms` must be at least 1"));
        }
        options = options.expires(Duration::from_millis(expires));
    }
    Ok(if ordered { options.ordered() } else { options })
}

fn topic(name: &str) -> Result<Bytes, ApiError> {
    if name.as_bytes().starts_with(reserved::topic::PREFIX) {
        return Err(ApiError::input(format!("the topic {name:?} is reserved for agents"))
            .hint("choose a topic that does not begin with @gossip/; to query members, use `gossip query`"));
    }
    Ok(Bytes::copy_from_slice(name.as_bytes()))
}

/// The share of members to wait for, and the time limit if the request has one.
fn wait(publish: &Publish) -> Result<Option<(f64, Option<Duration>)>, ApiError> {
    let Some(share) = publish.wait_coverage else {
        return match publish.timeout_ms {
            Some(_) => Err(ApiError::input("`timeout_ms` needs `wait_coverage`")),
            None => Ok(None),
        };
    };
    if !(0.0..=1.0).contains(&share) {
        return Err(ApiError::input(format!("`wait_coverage` must be between 0 and 1, not {share}")));
    }
    if let Some(timeout) = publish.timeout_ms.filter(|timeout| !(1..=MAX_TIMEOUT_MS).contains(timeout)) {
        return Err(ApiError::input(format!("`timeout_ms` must be between 1 and {MAX_TIMEOUT_MS}, not {timeout}"))
            .hint("--timeout must be between 1ms and 60s"));
    }
    Ok(Some((share, publish.timeout_ms.map(Duration::from_millis))))
}

/// The error for a request that is too long, if the limit for messages is the reason.
pub(crate) fn too_long(state: &State, longest_body: usize) -> Option<ApiError> {
    let bulk = state.handle.inspect(|node, _| node.config().broadcast.bulk_bytes);
    let refused = || state.handle.publish_bytes(SendOptions::new(), b"", vec![0; longest_body].into()).err();
    (bulk < longest_body).then(refused).flatten().map(|error| refusal(state, error))
}

/// The error for a message that cannot be published. Its hint names the memory budget if that has lowered the limit.
fn refusal(state: &State, error: BroadcastError) -> ApiError {
    let is_lowered = || {
        let in_effect = state.handle.inspect(|node, _| node.config().broadcast.bulk_bytes) as u64;
        state.config().number("broadcast", "bulk_bytes").is_some_and(|configured| in_effect < configured)
    };
    if matches!(error, BroadcastError::TooLarge { .. }) && is_lowered() {
        return of_message(error)
            .hint("an ordered message must fit in one datagram; for other messages, raise extra.memory");
    }
    of_message(error)
}

/// Publishes a message. It waits for members and readers that are behind, but not for a full send queue.
async fn publish_one(
    state: &State,
    options: SendOptions<'_>,
    topic: Bytes,
    payload: Bytes,
) -> Result<MessageId, BroadcastError> {
    let end = Instant::now() + Duration::from_millis(MAX_TIMEOUT_MS);
    let try_publish = || state.mesh.try_publish(options, topic.clone(), payload.clone());
    loop {
        let was_held_up = state.mesh.awaits_receivers(&topic);
        match try_publish() {
            Err(BroadcastError::Busy { .. })
                if Instant::now() < end && (was_held_up || state.mesh.awaits_receivers(&topic)) =>
            {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

pub(crate) async fn publish(
    state: &State,
    mut publish: Publish,
    reservation: Option<Reservation>,
) -> Result<Published, ApiError> {
    let payload = bytes("payload", publish.payload.take(), publish.payload_hex.take())?;
    publish_bytes(state, publish, payload.into(), reservation).await
}

pub(crate) async fn publish_raw(
    state: &State,
    request: PublishRaw,
    payload: Bytes,
    reservation: Option<Reservation>,
) -> Result<Published, ApiError> {
    let PublishRaw { topic, class, expires_ms, key, ordered, wait_coverage, timeout_ms, .. } = request;
    let class = class.unwrap_or_default();
    let publish = Publish { topic, class, expires_ms, key, ordered, wait_coverage, timeout_ms, ..Publish::default() };
    publish_bytes(state, publish, payload, reservation).await
}

/// Publishes `payload` with the topic and the options of `publish`.
async fn publish_bytes(
    state: &State,
    publish: Publish,
    payload: Bytes,
    reservation: Option<Reservation>,
) -> Result<Published, ApiError> {
    let topic = topic(&publish.topic)?;
    let (options, wait) = (options(publish.class, publish.expires_ms, publish.ordered)?, wait(&publish)?);
    let options = publish.key.as_ref().map_or(options, |key| options.key(key.as_bytes()));
    let id = publish_one(state, options, topic, payload).await.map_err(|error| refusal(state, error))?;
    // The node now accounts for the payload, so other uploads need not wait for its coverage.
    drop(reservation);
    let mut answer = Published { topic: publish.topic, version: message_id(id), coverage: None };
    if let Some((share, within)) = wait {
        let coverage = state.handle.wait_coverage(id, share, within).await;
        let coverage = coverage.map_err(|error| of_survey(&message_id(id), error))?;
        // An agent that is alone has reached nobody.
        let of_somebody = |share: f64| if coverage.have > 0 { share } else { 0.0 };
        answer.coverage = Some(Coverage {
            reached: coverage.have > 0 && coverage.at_least() >= share,
            estimate: of_somebody(coverage.estimate()),
            at_least: of_somebody(coverage.at_least()),
            have: coverage.have,
            asked: coverage.asked,
            members: coverage.members,
        });
    }
    match &answer.coverage {
        Some(coverage) if !coverage.reached => Err(ApiError::from(not_covered(coverage)).with_answer(&answer)),
        _ => Ok(answer),
    }
}

fn not_covered(coverage: &Coverage) -> Failure {
    let Coverage { have, asked, at_least, .. } = coverage;
    Failure::unacknowledged(format!(
        "published, but the requested coverage was not confirmed: {have} of {asked} members sampled have the message, \
         which confirms {:.1} %",
        100.0 * at_least
    ))
    .hint(
        "it goes on propagating in the background; run `gossip members` to see who is alive; members that are down \
         count while this agent is in a minority; with more than 1024 members, coverage above 0.996 cannot be confirmed",
    )
}

fn payloads(texts: Option<Vec<String>>, digits: Option<Vec<String>>) -> Result<Vec<Bytes>, ApiError> {
    let read = |digits| bytes("payloads", None, Some(digits)).map(Bytes::from);
    let payloads: Vec<Bytes> = match (texts, digits) {
        (Some(_), Some(_)) => return Err(ApiError::input("`payloads` and `payloads_hex` cannot be used together")),
        (texts, None) => texts.into_iter().flatten().map(Bytes::from).collect(),
        (None, Some(digits)) => digits.into_iter().map(read).collect::<Result<_, _>>()?,
    };
    if !(1..=MAX_PAYLOADS).contains(&payloads.len()) {
        return Err(ApiError::input(format!("`payloads` must have 1 to {MAX_PAYLOADS} items, not {}", payloads.len())));
    }
    Ok(payloads)
}

pub(crate) async fn publish_many(state: &State, request: PublishMany) -> Result<PublishedMany, ApiError> {
    let (topic, payloads) = (topic(&request.topic)?, payloads(request.payloads, request.payloads_hex)?);
    let options = options(request.class, request.expires_ms, request.ordered)?;
    let timeout = request.timeout_ms.unwrap_or(TIMEOUT_MS);
    if timeout > MAX_TIMEOUT_MS {
        return Err(ApiError::input(format!("`timeout_ms` must be between 0 and {MAX_TIMEOUT_MS}, not {timeout}")));
    }
    let end = Instant::now() + Duration::from_millis(timeout);
    let mut answer = PublishedMany { topic: request.topic, ..PublishedMany::default() };
    loop {
        match state.mesh.try_publish_many(options, topic.clone(), &payloads[answer.published..]) {
            Ok(ids) => {
                answer.published += ids.len();
                answer.last = ids.last().copied().map(message_id).unwrap_or_default();
                if answer.published == payloads.len() {
                    return Ok(answer);
                }
                tokio::task::yield_now().await;
            }
            Err(BroadcastError::Busy { retry_after }) if Instant::now() < end => {
                tokio::time::sleep_until(end.min(Instant::now() + retry_after.min(RETRY_PAUSE))).await;
            }
            Err(error) if answer.published == 0 => return Err(refusal(state, error)),
            Err(error) => return Ok(PublishedMany { stopped: Some(error.to_string()), ..answer }),
        }
    }
}

pub(crate) fn cancel(state: &State, version: String) -> Result<Cancelled, ApiError> {
    let id = own_message(state, &version)?;
    let by = state.handle.cancel(id).map_err(|error| of_cancel(&version, error))?;
    Ok(Cancelled { version, taken_back_by: message_id(by) })
}

/// Parses the id of one of this agent's messages, as `publish` returned it.
fn own_message(state: &State, version: &str) -> Result<MessageId, ApiError> {
    let me = state.handle.inspect(|node, _| node.identity());
    let mut parts = version.splitn(3, '.');
    let mut next = || parts.next().unwrap_or_default();
    let (origin, generation, sequence) = (next(), next().parse(), next().parse());
    let (Ok(generation), Ok(sequence)) = (generation, sequence) else {
        return Err(ApiError::input(format!("there is no message {version:?}"))
            .hint("use the version that `gossip publish` printed, such as 6e87284d.1763700000000.5"));
    };
    if origin != &me.id.to_string()[..8] {
        return Err(of_cancel(version, BroadcastError::NotOwn));
    }
    Ok(MessageId { origin: me.id, generation, sequence })
}
