//! Collects confirmations of large payloads directly from members that may be outside the tree.
//!
//! Confirmations along the tree do not cover members that have just joined or have lost their neighbours. For a while
//! after each membership change, the origin therefore also queries some members directly, the *confirmers*. In a small
//! cluster it queries every member, and in a large one only those whose membership changed most recently.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeSet, SmallVec};

use super::capacity::{IDLE, base_timeout};
use super::{Bulk, Intent};
use crate::identity::Identity;
use crate::membership::{MemberIndex, Table};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::Writer;
use crate::wire::broadcast::ShortId;
use crate::wire::streamed::Status;

const MAX_CONFIRMERS: usize = 16;
/// Maximum number of payloads in one query.
pub(in crate::broadcast) const MAX_ASKED: usize = 256;
/// Time allowed for the tree to converge after a membership change.
const SETTLING_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Confirmer {
    row: MemberIndex,
    member: Identity,
    /// This node's payloads that the member has not confirmed, in order of publication.
    awaited: BTreeSet<(u64, ShortId)>,
    ask_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Confirmers {
    /// The members that this node asks directly to confirm its payloads, oldest first.
    all: Vec<Confirmer>,
    /// The hash of the member table when this node last published a payload, used to detect membership changes.
    fingerprint: Option<u32>,
    settled_at: Instant,
}

impl Confirmers {
    /// Starts tracking a payload that this node has published.
    pub(super) fn watch<P: Peer>(&mut self, cx: &Cx<'_, P>, rank: u64, short: ShortId) {
        let fingerprint = Some(cx.table.fingerprint());
        if self.fingerprint != fingerprint {
            self.fingerprint = fingerprint;
            self.settled_at = cx.now + SETTLING_TIME;
            self.choose(cx.table, cx.now);
        }
        if cx.now < self.settled_at {
            self.all.iter_mut().for_each(|confirmer| _ = confirmer.awaited.insert((rank, short)));
        } else {
            self.all.retain(|confirmer| !confirmer.awaited.is_empty());
        }
    }

    pub(super) fn is_unconfirmed(&self, rank: u64, short: ShortId) -> bool {
        self.all.iter().any(|confirmer| confirmer.awaited.contains(&(rank, short)))
    }

    pub(super) fn forget(&mut self, rank: u64, short: ShortId) {
        self.all.iter_mut().for_each(|confirmer| _ = confirmer.awaited.remove(&(rank, short)));
    }

    fn choose<P: Peer>(&mut self, table: &Table<P>, now: Instant) {
        self.all.retain(|confirmer| table.is_member(confirmer.row, confirmer.member));
        for row in table.all_or_newest(MAX_CONFIRMERS) {
            if self.find(row).is_some() {
                continue;
            }
            if self.all.len() == MAX_CONFIRMERS {
                self.all.remove(0);
            }
            self.all.push(Confirmer { row, member: table.row(row).member, awaited: BTreeSet::new(), ask_at: now });
        }
    }

    fn find(&mut self, row: MemberIndex) -> Option<&mut Confirmer> {
        self.all.iter_mut().find(|confirmer| confirmer.row == row)
    }
}

impl<P: Peer> Bulk<P> {
    /// Whether to ask members directly which of this node's payloads they have. The responses only affect eviction, so
    /// no queries are sent until the store is half full.
    pub(super) fn awaits_confirmers(&self, cx: &Cx<'_, P>) -> bool {
        self.bodies.is_half_full(cx.config.broadcast.bulk_bytes)
            && self.confirmers.all.iter().any(|confirmer| !confirmer.awaited.is_empty())
    }

    /// Queues the queries that are due. Payloads older than [`IDLE`] are left out, because by then a member that needs
    /// one sends its own reminders to this node.
    pub(super) fn query_confirmers(&mut self, cx: &mut Cx<'_, P>) {
        self.confirmers.all.retain(|confirmer| cx.table.is_member(confirmer.row, confirmer.member));
        if !self.awaits_confirmers(cx) {
            return;
        }
        for confirmer in &mut self.confirmers.all {
            let is_old = |short| self.bodies.get(short).is_none_or(|body| cx.now >= body.progress + IDLE);
            while let Some(old) = confirmer.awaited.first().copied().filter(|(_, short)| is_old(*short)) {
                confirmer.awaited.remove(&old);
            }
            if !confirmer.awaited.is_empty() && cx.now >= confirmer.ask_at {
                confirmer.ask_at = cx.now + base_timeout(cx);
                self.intents.push(cx.stats, Target::member(cx.table, confirmer.row), Intent::Confirmer(confirmer.row));
            }
        }
    }

    pub(super) fn write_confirmer_query(&mut self, row: MemberIndex, packet: &mut Writer<'_>) {
        let Some(confirmer) = self.confirmers.find(row).filter(|confirmer| !confirmer.awaited.is_empty()) else {
            return;
        };
        let oldest: SmallVec<ShortId, 1> = confirmer.awaited.iter().take(MAX_ASKED).map(|(_, short)| *short).collect();
        Status::Question.write(&oldest, packet);
    }

    /// Records that a member no longer needs these payloads.
    pub(super) fn handle_direct_confirmation(
        &mut self,
        now: Instant,
        row: MemberIndex,
        payloads: impl Iterator<Item = ShortId>,
    ) {
        let Some(confirmer) = self.confirmers.find(row).filter(|confirmer| !confirmer.awaited.is_empty()) else {
            return;
        };
        for short in payloads {
            if self.bodies.get(short).is_some_and(|body| confirmer.awaited.remove(&(body.rank, short))) {
                confirmer.ask_at = now;
            }
        }
    }
}
