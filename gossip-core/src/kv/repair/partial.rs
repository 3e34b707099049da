//! A node that has refused keys has a *partial view*. Its context never catches up, so it needs two repairs of its own.
//! It asks for the reserved keys by name, and it compares keys now and then, for deletions whose tombstones are gone.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Dot;
use gossip_reconcile::{KeyRange, Want};

use super::compare::Intent;
use super::sync::Range;
use crate::identity::Identity;
use crate::kv::data::key::Key;
use crate::kv::{KvState, Scope};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::reserved;
use crate::time::Instant;

/// Maximum number of writers whose refused writes are remembered.
const MAX_WRITERS: usize = 8;
/// A refused write that no member has offered for this time may be lost for good.
const MAX_SILENCE: Duration = Duration::from_secs(3600);
/// The least time between two requests for reserved keys, and the number of members whose keys one request names.
const REQUEST_INTERVAL: Duration = Duration::from_secs(5);
const MEMBERS_PER_REQUEST: usize = 16;
/// A comparison sends the refused keys again. So the next one waits for this time, and longer for each missing write.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(120);
const INTERVAL_PER_WRITE: Duration = Duration::from_millis(250);
const MAX_COMPARISON_INTERVAL: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug, Default)]
pub(in crate::kv) struct PartialView {
    /// The first and the last refused write of some writers.
    pub(in crate::kv) refused: Vec<Range>,
    /// Whether they have changed since the last record of the journal.
    pub(in crate::kv) is_unsaved: bool,
    refused_at: Instant,
    request_at: Instant,
    compare_at: Instant,
}

impl PartialView {
    /// Keys that the others have deleted may fill the store, and one comparison may find only some of them. So the long
    /// pause follows only a comparison that has removed no key.
    pub(super) fn compare_soon(&mut self, now: Instant) {
        self.compare_at = now + REQUEST_INTERVAL;
    }
}

fn want(key: &Key) -> Want {
    let range = KeyRange { low: key.as_ref().to_vec(), high: Some([key.as_ref(), &[0]].concat()) };
    Want::Range { range, salt: 0, tags: Vec::new(), is_rest: true }
}

impl<P: Peer> KvState<P> {
    /// Whether this node has refused writes for one of its limits, and still lacks them.
    pub(crate) fn has_refused_keys(&self) -> bool {
        self.partial.refused.iter().any(|range| !self.unseen(*range).is_empty())
    }

    /// Notes a write that exceeds a limit.
    pub(in crate::kv) fn note_refusal(&mut self, now: Instant, Dot { writer, counter }: Dot<Identity>) {
        let partial = &mut self.partial;
        partial.refused_at = now;
        if let Some(range) = partial.refused.iter_mut().find(|range| range.0 == writer) {
            partial.is_unsaved |= counter > range.2;
            *range = (writer, range.1.min(counter), range.2.max(counter));
            return;
        }
        match partial.refused.len() {
            0 => partial.compare_soon(now),
            MAX_WRITERS => _ = partial.refused.remove(0),
            _ => (),
        }
        partial.is_unsaved = true;
        partial.refused.push((writer, counter, counter));
    }

    /// Forgets the refusals that are over. `is_same` says that no member is left, or that one has just shown an equal
    /// fingerprint. That proves little, since it may have refused the same keys.
    pub(in crate::kv) fn review_refusals(&mut self, now: Instant, is_same: bool) {
        if !self.has_refused_keys() || is_same && now >= self.partial.refused_at + MAX_SILENCE {
            self.partial.refused.clear();
        }
    }

    /// Starts the repairs of a partial view that are due, with a member whose page shows `lacking` missing writes.
    pub(super) fn repair_partial_view(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, lacking: u64) {
        if lacking == 0 || !self.has_refused_keys() {
            return;
        }
        if cx.now >= self.partial.request_at {
            self.partial.request_at = cx.now + REQUEST_INTERVAL;
            let mut wants = alloc::vec![want(&Key::new(Scope::Shared, reserved::key::COMMITTEE))];
            for index in cx.table.pick(cx.rng, MEMBERS_PER_REQUEST, |_| true).iter() {
                wants.push(want(&Key::new(Scope::Own(cx.table.row(*index).member.id), reserved::key::WORK)));
            }
            self.send(cx, from.addr.clone(), Intent::Wants(wants));
        }

        let interval = COMPARISON_INTERVAL + INTERVAL_PER_WRITE * u32::try_from(lacking).unwrap_or(u32::MAX);
        if cx.now >= self.partial.compare_at {
            self.partial.compare_at = cx.now + interval.min(MAX_COMPARISON_INTERVAL);
            self.compare(cx, from);
        }
    }
}
