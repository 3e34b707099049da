//! Causal stability: which writes every member is known to have seen. After that no member can offer what they replaced
//! as news, and tombstones may be forgotten.
//!
//! No messages are sent for this. The node numbers the states of its map. A member has seen everything up to a number
//! if its fingerprint equals the one that this node had then, or if its context covers this node's.

use core::time::Duration;

use gossip_collections::{BTreeMap, VecDeque};
use gossip_crdt::Dot;

use crate::identity::Identity;
use crate::kv::KvState;
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::kv::ContextPage;

/// Minimum time between two checks of all members.
const PERIOD: Duration = Duration::from_secs(1);
/// Number of former fingerprints that are remembered.
const MAX_FORMER: usize = 64;

#[derive(Debug, Default)]
pub(in crate::kv) struct Stability {
    /// Number of the current state. `former` has the fingerprints of the last states with their numbers.
    number: u64,
    former: VecDeque<(u64, u64)>,
    /// Number of the last state that each member is known to have seen.
    seen: BTreeMap<Identity, u64>,
    /// A state that not all members have reached: its number, and the counter seen of each writer.
    next: Option<(u64, BTreeMap<Identity, u64>)>,
    /// The counter seen of each writer in the last state that all members have reached, which is number `reached`.
    stable: BTreeMap<Identity, u64>,
    reached: u64,
    /// When `next` began, and when the state `reached` did.
    began: Instant,
    reached_began: Instant,
    /// The members that `next` was still waiting for after `membership.forget_after`. It waits for no later ones, or
    /// members that come and go would hold it up for ever.
    awaited: Option<BTreeMap<Identity, u64>>,
    tended: Instant,
    /// The last time at which a member was down, had left, or had just arrived, and whether that was the last check.
    absence_at: Instant,
    has_absence: bool,
    /// The number of live members at the last check.
    live_members: usize,
}

impl Stability {
    pub(in crate::kv) fn is_stable(&self, dot: &Dot<Identity>) -> bool {
        self.through(dot.writer) >= dot.counter
    }

    /// Returns the counter up to which every member has seen all writes of a writer.
    pub(in crate::kv) fn through(&self, writer: Identity) -> u64 {
        self.stable.get(&writer).copied().unwrap_or(0)
    }

    /// Whether all members have reached a state that this node had after this time.
    pub(in crate::kv) fn has_heard_all_since(&self, time: Instant) -> bool {
        self.reached_began > time || self.reached == self.number
    }

    /// Like [`Self::has_heard_all_since`], but also waits for members that have left, and for those that arrived since.
    pub(in crate::kv) fn has_heard_everyone_since(&self, time: Instant) -> bool {
        !self.has_absence && self.has_heard_all_since(time.max(self.absence_at))
    }

    /// Records the number of known and of live members. Earlier states were reached without the members that were absent,
    /// so if hidden keys are waiting, the end of an absence begins a new state that they must reach too.
    fn record_members(&mut self, now: Instant, known: usize, live: usize, has_hidden_keys: bool) {
        let were_keys_waiting = self.has_absence && has_hidden_keys;
        self.has_absence = known > live || live > self.live_members.max(1);
        self.live_members = live;
        if self.has_absence {
            self.absence_at = now;
        } else if let Some((_, number)) = self.former.back_mut().filter(|_| were_keys_waiting) {
            self.number += 1;
            *number = self.number;
        }
    }

    /// Whether this node has had a fingerprint lately.
    pub(in crate::kv) fn has_had(&self, summary: u64) -> bool {
        self.former.iter().any(|(former, _)| *former == summary)
    }

    /// Notes a member whose page covers the awaited state. Under constant writes its fingerprint may never show that.
    pub(in crate::kv) fn has_page(&mut self, member: Identity, page: &ContextPage<'_>) {
        let Some((number, awaited)) = &self.next else { return };
        let mut listed = page.writers.iter();
        let is_covered = |(writer, through): (&Identity, &u64)| {
            listed.find(|seen| seen.writer >= *writer).is_some_and(|it| it.writer == *writer && it.through >= *through)
        };
        if awaited.iter().all(is_covered) {
            let seen = self.seen.entry(member).or_default();
            *seen = (*seen).max(*number);
        }
    }

    /// Notes that a member has seen all that this node has.
    pub(in crate::kv) fn has_all(&mut self, member: Identity) {
        // If all members have seen everything, there is nothing to keep.
        if self.number > self.reached {
            self.seen.insert(member, self.number);
        }
    }

    /// Notes the fingerprint that a member reports.
    pub(in crate::kv) fn has(&mut self, member: Identity, summary: u64) {
        if self.number == self.reached {
            return;
        }
        if let Some((_, number)) = self.former.iter().rev().find(|(former, _)| *former == summary) {
            let seen = self.seen.entry(member).or_default();
            *seen = (*seen).max(*number);
        }
    }

    /// Begins a new state if the fingerprint has changed.
    fn note(&mut self, summary: u64) {
        if self.former.back().map_or(0, |(last, _)| *last) != summary {
            self.number += 1;
            if self.former.len() == MAX_FORMER {
                self.former.pop_front();
            }
            self.former.push_back((summary, self.number));
        }
    }
}

impl<P: Peer> KvState<P> {
    /// Notes the current fingerprint before another member's report is compared with it.
    pub(in crate::kv) fn record_fingerprint(&mut self) {
        let summary = self.fingerprint();
        self.stability.note(summary);
    }

    /// Checks how far all members have come. Those that left or were forgotten hold nothing up.
    pub(in crate::kv) fn update_stability(&mut self, cx: &Cx<'_, P>) {
        self.record_fingerprint();
        let me = cx.me.id;
        let stability = &mut self.stability;
        if cfg!(feature = "values") {
            let has_hidden_keys = self.store.remains().hidden() > 0;
            stability.record_members(cx.now, cx.table.len(), cx.table.live().len(), has_hidden_keys);
        }
        if cx.now < stability.tended + PERIOD {
            return;
        }
        stability.tended = cx.now;
        if stability.next.is_none() && stability.number > stability.reached {
            let through = self.context.writers_after(None);
            let through = through.map(|(writer, _)| (writer, self.context.through(writer)));
            stability.began = cx.now;
            stability.awaited = None;
            stability.next = Some((stability.number, through.filter(|(_, through)| *through > 0).collect()));
        }
        let Some((number, _)) = &stability.next else { return };
        let is_overdue = stability.awaited.is_none() && cx.now >= stability.began + cx.config.membership.forget_after;
        let mut lagging = BTreeMap::new();
        let mut is_reached = true;
        for row in cx.table.rows().filter(|row| row.member.id != me && row.status != Status::Left) {
            let seen = stability.seen.get(&row.member).copied().unwrap_or(0);
            if seen < *number && stability.awaited.as_ref().is_none_or(|awaited| awaited.contains_key(&row.member)) {
                is_reached = false;
                if !is_overdue {
                    break;
                }
                lagging.insert(row.member, seen);
            }
        }
        if is_overdue {
            stability.awaited = Some(lagging);
        }
        if is_reached || stability.seen.len() > 2 * cx.table.len() {
            stability
                .seen
                .retain(|member, _| cx.table.find(member.id).is_some_and(|row| cx.table.is_member(row, *member)));
        }
        if is_reached {
            if let Some((number, stable)) = stability.next.take() {
                stability.reached = number;
                stability.reached_began = stability.began;
                stability.stable = stable;
            }
            if stability.reached == stability.number {
                stability.seen = BTreeMap::new();
            }
        }
    }
}
