//! Reserves start permits for at-most-once tasks that wait for days, so that [garbage collection](super::sweep) of old
//! permits can advance past them.
//!
//! A reservation is written first and checked against the collector's watermarks afterwards, because any state that
//! contains it also contains all earlier watermarks.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{Command, Condition};
use gossip_core::Peer;
use gossip_tasks::{State, TaskId};

use super::Cx;
use super::stored::{RESERVED, Timestamped, UNCHECKED, is_exempt_from_watermarks, permit_key, watermark_key};

/// Returns the waiting tasks that need a permit, each with the key of its next permit.
pub(super) fn waiting<P: Peer>(cx: &Cx<'_, P>) -> impl Iterator<Item = (TaskId, String)> {
    let waiting = cx.tasks.iter().filter(|(_, record)| record.task.needs_permit && record.state == State::Waiting);
    waiting.map(|(id, record)| (id, permit_key(id, record.starts.saturating_add(1))))
}

/// Returns the first known waiting task without a reservation for each origin, keyed by the origin's watermark key.
pub(super) fn first_unreserved<P: Peer>(cx: &Cx<'_, P>) -> BTreeMap<String, u64> {
    let mut first = BTreeMap::new();
    for (id, key) in waiting(cx) {
        if cx.get(&key).is_none_or(|(value, _)| !is_exempt_from_watermarks(value)) {
            first.entry(watermark_key(id)).or_insert(id.number);
        }
    }
    first
}

/// Returns the next command that creates, confirms or renews a reservation. `is_below_watermark` means that a watermark
/// has passed the task.
pub(super) fn next_command<P: Peer>(
    cx: &Cx<'_, P>,
    (id, key): &(TaskId, String),
    renewal: Duration,
    is_below_watermark: bool,
) -> Option<Command> {
    let decided_ms = cx.time().decided_ms;
    let (value, version) = cx.get(key).unwrap_or_default();
    let is_fresh = |it: Timestamped<'_>| {
        it.text == RESERVED && Duration::from_millis(decided_ms.saturating_sub(it.decided_ms)) < renewal
    };
    let is_taken = version > 0 && !cx.is_unused(*id, value);
    if is_taken
        || Timestamped::read(value).is_some_and(is_fresh)
        || is_below_watermark && !is_exempt_from_watermarks(value)
    {
        return None;
    }
    let value = Timestamped { text: if version == 0 { UNCHECKED } else { RESERVED }, decided_ms }.value();
    Some(Command::Write { key: key.clone(), value: Some(value), condition: Condition::Version(version) })
}
