//! Collects confirmations of large payloads directly from members that may be outside the tree.
//!
//! Confirmations along the tree do not cover members that have just joined or have lost their neighbours. For a while
//! after each membership change, the origin therefore also queries some members directly, the *confirmers*. In a small
//! cluster it queries every member, and in a large one only those whose membership changed most recently.
//!
//! If a link has failed, the tree cannot confirm the payloads that were in flight. When those keep the origin from
//! publishing, it *verifies* them: in a small cluster in which no member is down, it queries every member.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeSet, SmallVec};

use super::capacity::{IDLE, base_timeout};
use super::{Bulk, Intent};
use crate::identity::Identity;
use crate::membership::{self, MemberIndex, Table};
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
    /// The payloads that count as confirmed once no member in `all` has yet to confirm them.
    verifying: BTreeSet<(u64, ShortId)>,
    /// The earliest time at which to verify more payloads.
    verify_at: Instant,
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

    pub(super) fn is_verifying(&self, rank: u64, short: ShortId) -> bool {
        self.verifying.contains(&(rank, short))
    }

    pub(super) fn forget(&mut self, rank: u64, short: ShortId) {
        self.all.iter_mut().for_each(|confirmer| _ = confirmer.awaited.remove(&(rank, short)));
        self.verifying.remove(&(rank, short));
    }

    /// Removes the members that are no longer live. They may lack the payloads that are being verified.
    fn drop_departed<P: Peer>(&mut self, table: &Table<P>) {
        let before = self.all.len();
        self.all.retain(|confirmer| table.is_member(confirmer.row, confirmer.member));
        if self.all.len() < before {
            self.verifying = BTreeSet::new();
        }
    }

    fn choose<P: Peer>(&mut self, table: &Table<P>, now: Instant) {
        self.drop_departed(table);
        for row in table.all_or_newest(MAX_CONFIRMERS) {
            if self.find(row).is_some() {
                continue;
            }
            if self.all.len() == MAX_CONFIRMERS {
                self.all.remove(0);
                self.verifying = BTreeSet::new();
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

    /// Starts to verify this node's payloads that the tree has failed to confirm, if the oldest payload is one of them.
    pub(super) fn verify_doubtful(&mut self, cx: &Cx<'_, P>) {
        if cx.now < self.confirmers.verify_at {
            return;
        }
        self.confirmers.verify_at = cx.now + base_timeout(cx);

        let is_doubtful = |short| !self.is_confirmed(short) && !self.confirmations.is_awaited(short);
        let can_ask_all = || {
            (2..=MAX_CONFIRMERS + 1).contains(&cx.table.live().len())
                && cx.table.rows().all(|row| row.status != membership::Status::Down)
        };
        if !self.bodies.oldest_own().is_some_and(|(short, _)| is_doubtful(short)) || !can_ask_all() {
            return;
        }

        let doubtful: Vec<(u64, ShortId)> = self.bodies.own().filter(|(_, short)| is_doubtful(*short)).collect();
        self.confirmers.choose(cx.table, cx.now);
        for entry in doubtful {
            if self.confirmers.verifying.insert(entry) {
                self.confirmers.all.iter_mut().for_each(|confirmer| _ = confirmer.awaited.insert(entry));
            }
        }
    }

    /// Queues the queries that are due. Unless they are being verified, payloads older than [`IDLE`] are left out,
    /// because by then a member that needs one sends its own reminders to this node.
    pub(super) fn query_confirmers(&mut self, cx: &mut Cx<'_, P>) {
        self.confirmers.drop_departed(cx.table);
        if !self.awaits_confirmers(cx) {
            return;
        }
        for confirmer in &mut self.confirmers.all {
            let is_old = |entry: &(u64, ShortId)| {
                !self.confirmers.verifying.contains(entry)
                    && self.bodies.get(entry.1).is_none_or(|body| cx.now >= body.progress + IDLE)
            };
            while let Some(old) = confirmer.awaited.first().copied().filter(is_old) {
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
        for short in payloads {
            let confirmer = self.confirmers.find(row).filter(|confirmer| !confirmer.awaited.is_empty());
            let Some(confirmer) = confirmer else { return };
            let Some(rank) = self.bodies.get(short).map(|body| body.rank) else { continue };
            if !confirmer.awaited.remove(&(rank, short)) {
                continue;
            }

            confirmer.ask_at = now;
            if !self.confirmers.is_unconfirmed(rank, short) && self.confirmers.verifying.remove(&(rank, short)) {
                self.bodies.confirm(now, short);
            }
        }
    }
}
