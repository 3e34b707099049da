//! Cursors mark the start of an event stream, so that a later stream can replay the messages published since.
//!
//! A cursor must work after the agent has restarted, and members only estimate when a message was published. It
//! therefore has both the wall-clock time and the latest message of each recent sender, which is exact.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::broadcast::MessageId;
use gossip_handle::internal::EventFilter;
use gossip_mesh::internal::{MeshEventsExt as _, StoredMessage};

use crate::agent::api::error::ApiError;
use crate::agent::api::state::State;
use crate::agent::line::message_id;

/// Maximum number of senders in a cursor, which has to fit in a URL.
const MAX_SENDERS: usize = 100;
/// A message may appear this much older than it is, because ages are transmitted in tenths of a second.
const AGE_TOLERANCE: Duration = Duration::from_millis(250);
const SEPARATOR: &str = "_";

/// The first four bytes of a sender's id, and its generation, as in the `version` of a message.
type Sender = (u32, u64);

/// Returns a cursor for the present moment, for the topics of this filter.
pub(super) fn current(state: &State, filter: &EventFilter) -> String {
    let unix_ms = state.handle.inspect(|node, now| node.wall_clock(now));
    let mut parts = vec![unix_ms.to_string()];
    parts.extend(state.mesh.latest_messages(filter, MAX_SENDERS).into_iter().map(message_id));
    parts.join(SEPARATOR)
}

/// A parsed cursor.
pub(super) struct Cursor {
    /// The time on this node's clock before which messages are skipped.
    pub(super) time: Instant,
    /// The last sequence number that precedes the cursor, by sender.
    sequences: BTreeMap<Sender, u64>,
}

impl Cursor {
    pub(super) fn parse(state: &State, text: &str) -> Result<Self, ApiError> {
        let invalid = || {
            ApiError::input("`from` is not a cursor").hint("use the `cursor` in the first line of an earlier stream")
        };
        let mut parts = text.split(SEPARATOR);
        let unix_ms: u64 = parts.next().and_then(|time| time.parse().ok()).ok_or_else(invalid)?;
        let sequences = parts.map(parse_version).collect::<Option<_>>().ok_or_else(invalid)?;

        let time = state.handle.inspect(|node, now| {
            let age = Duration::from_millis(node.wall_clock(now).saturating_sub(unix_ms));
            now - age - AGE_TOLERANCE
        });
        Ok(Self { time, sequences })
    }

    /// Whether a message was published after the cursor was created.
    pub(super) fn precedes(&self, message: &StoredMessage) -> bool {
        let id = message.id();
        message.sent_at() >= self.time && self.sequences.get(&sender_of(id)).is_none_or(|last| id.sequence > *last)
    }
}

fn sender_of(id: MessageId) -> Sender {
    let [a, b, c, d, ..] = *id.origin.as_bytes();
    (u32::from_be_bytes([a, b, c, d]), id.generation)
}

fn parse_version(version: &str) -> Option<(Sender, u64)> {
    let (origin, rest) = version.split_once('.')?;
    let (generation, sequence) = rest.split_once('.')?;
    Some(((u32::from_str_radix(origin, 16).ok()?, generation.parse().ok()?), sequence.parse().ok()?))
}
