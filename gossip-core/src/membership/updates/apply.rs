//! Merges received member records into the table. Records are ordered by generation, incarnation and status, and the
//! highest wins, so the result does not depend on the order of arrival.

use alloc::boxed::Box;
use core::cmp::Ordering;
use core::time::Duration;

use gossip_collections::SmallVec;

use crate::config::Safeguard;
use crate::event::{MemberChange, MemberEvent};
use crate::explain::explain;
use crate::identity::{Identity, NodeId};
use crate::membership::detection::checks::PendingClaim;
use crate::membership::detection::rate_limit::ReportLimiter;
use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex, Verdict};
use crate::membership::{Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::membership::{Claim, Record};

/// To refute a record whose incarnation is at least this value, this node increments its generation instead of its
/// incarnation. Otherwise a forged record with the maximum incarnation could not be refuted.
const MAX_INCARNATION: u64 = 1 << 40;
/// How long a member that was marked down still counts towards the cluster size for partition detection.
pub(in crate::membership) const RECENT_FAILURE_WINDOW: Duration = Duration::from_secs(60);

/// Result of merging a record into the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Applied {
    /// The table has a newer record.
    Older,
    /// The table already has this record.
    Same,
    /// The record needs no further action from the caller. It was applied, is being verified, describes this node, or
    /// was dropped, for example because its signature is invalid.
    Known,
    /// The member is unknown, and the table is full.
    NoRoom,
}

impl<P: Peer> Membership<P> {
    /// Merges a record into the table. `first_hand` means that the record came directly from the member that it
    /// describes.
    pub(in crate::membership) fn apply(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>, first_hand: bool) -> Applied {
        #[cfg(feature = "identities")]
        if self.signing.is_on() {
            return self.apply_signed(cx, record, first_hand);
        }
        self.merge(cx, record, first_hand)
    }

    /// Merges a record that needs no signature.
    pub(in crate::membership) fn merge(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>, first_hand: bool) -> Applied {
        if record.member.id == cx.me.id {
            return self.apply_to_me(cx, record);
        }
        let Some(index) = cx.table.find(record.member.id) else {
            return self.admit(cx, record);
        };
        match compare(cx.table, index, record) {
            Ordering::Less => Applied::Older,
            Ordering::Equal => Applied::Same,
            Ordering::Greater => {
                self.accept(cx, index, record, first_hand);
                Applied::Known
            }
        }
    }

    /// Adds a member that was not in the table. Dead members are added too, so that stale updates cannot revive them.
    pub(in crate::membership) fn admit(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>) -> Applied {
        if cx.table.len() >= cx.config.membership.max_members && !self.evict_oldest(cx) {
            explain!(
                DEBUG,
                member = %record.member.id,
                "member ignored: the member table is full (`membership.max_members`)"
            );
            cx.stats.dropped_members += 1;
            return Applied::NoRoom;
        }
        let status = status_of(record.claim);
        self.record_newcomer(cx, record.member.id);
        let index = cx.table.insert(record, status);
        if status.is_live() {
            self.schedule.add_member(cx.rng, index, cx.table.live().len());
        }
        self.record_verdict(cx, index, record.claim);
        self.changed(cx, index, record, Some(change_to(status)));
        Applied::Known
    }

    /// Handles a newer record about a member in the table.
    pub(super) fn accept(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, record: &Record<P>, first_hand: bool) {
        let row = cx.table.row(index);
        let before = row.status;
        let same_life = row.member.generation == record.member.generation;
        if before.is_live() && record.claim != Claim::Alive && !first_hand {
            let Record { claim, member, incarnation, .. } = *record;
            let author = match claim {
                Claim::Down { by } => cx.table.find(by).unwrap_or(ME),
                Claim::Alive | Claim::Left => index,
            };
            if !self.is_redundant_claim(cx, index) {
                self.check_claim(cx, index, author, PendingClaim { claim, member, incarnation });
            }
            return;
        }
        let status = match status_of(record.claim) {
            // An alive record does not clear this node's own suspicion.
            Status::Alive if same_life && before.is_live() => before,
            status => status,
        };
        let revived = !before.is_live() && status.is_live();
        let moved = row.addr != record.addr || cx.table.state(index).profile_version() != record.profile;
        if same_life && before.is_live() && status.is_live() && !moved {
            // A higher incarnation with no other change means that the member has refuted a report of its failure.
            // Other members had accepted that report, although this node had not.
            cx.table.state_mut(index).health_mut().refutations.record(cx.now);
        }
        // A newer record supersedes a failure or leave report that is still being verified.
        let answered = self.checks.get(cx.table, index).is_some_and(|check| check.claim.is_some());
        if before != status || !same_life || answered {
            self.checks.close(cx.table, index);
        }
        cx.table.update(index, record, status);
        self.record_verdict(cx, index, record.claim);
        if revived {
            if before == Status::Down {
                cx.table.state_mut(index).health_mut().refutations.record(cx.now);
            }
            self.record_recovery(cx, index, before);
        }
        let change = match before {
            Status::Alive | Status::Suspect if same_life && status == before => moved.then_some(MemberChange::Updated),
            _ => Some(change_to(status)),
        };
        self.changed(cx, index, record, change);
    }

    /// Handles a member that has become live again. `before` is its previous status.
    fn record_recovery(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, before: Status) {
        if before == Status::Down {
            self.recent_failures.retain(|(_, failed)| *failed != index);
            self.minority.record_recovery(cx.now);
        }
        self.schedule.add_member(cx.rng, index, cx.table.live().len());
        // Other members behind the same failed link may have recovered too, so retry another down member soon.
        self.address_book.set_next_round(cx.now + cx.config.membership.gossip_interval);
    }

    /// Marks a member as alive again because it has responded after being tentatively declared down. The member does
    /// not need to refute the failure with a new incarnation.
    pub(in crate::membership) fn withdraw_verdict(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        #[cfg(feature = "identities")]
        if !self.signing.withdraw_verdict(index) {
            return;
        }
        // If others could not reach this member either, the fault was possibly its own, so count the outage towards its
        // flapping history.
        let was_confirmed = cx.table.state(index).verdict().is_some_and(|verdict| verdict.confirmed != [cx.me.id]);
        if was_confirmed {
            cx.table.state_mut(index).health_mut().refutations.record(cx.now);
        }
        let record = Record { claim: Claim::Alive, ..cx.table.record(index) };
        cx.table.update(index, &record, Status::Alive);
        self.record_recovery(cx, index, Status::Down);
        self.changed(cx, index, &record, Some(MemberChange::Up));
    }

    /// Whether a claim that a live member failed or left can be ignored, because the member disproved such a claim
    /// within the last `suspicion.patience`, or because another claim is already being verified.
    pub(super) fn is_redundant_claim(&self, cx: &Cx<'_, P>, index: MemberIndex) -> bool {
        let memory = cx.config.membership.suspicion.patience;
        let dismissed = cx.table.state(index).health().and_then(|health| health.dismissed);
        dismissed.is_some_and(|at| cx.now.since(at) < memory)
            || self.checks.get(cx.table, index).is_some_and(|check| check.claim.is_some())
    }

    /// Starts verifying a claim that a live member failed or left, subject to a rate limit.
    ///
    /// A failure report counts against the rate limit of the member that issued it. A leave report counts against the
    /// rate limit of the member that supposedly left.
    pub(super) fn check_claim(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        author: MemberIndex,
        claimed: PendingClaim,
    ) {
        if !cx.config.has_safeguard(Safeguard::Asking) {
            return self.apply_claim(cx, index, claimed);
        }
        // If this node already suspects the member, its own pings have already failed, so accept the claim immediately.
        if cx.table.row(index).status == Status::Suspect {
            return self.accept_claim(cx, index, claimed);
        }
        if cx.table.state_mut(author).health_mut().claims.take(cx.now, ReportLimiter::VERDICTS) {
            self.on_claim(cx, index, claimed);
        }
    }

    /// Updates the dependent state after a row has changed, and reports `change` to the application.
    fn changed(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, record: &Record<P>, change: Option<MemberChange>) {
        let status = cx.table.row(index).status;
        self.address_book.follow(cx, index);
        if status != Status::Down {
            self.minority.written_off.remove(record.member.id);
        }
        if !status.is_live() {
            let tombstone = Tombstone { member: record.member, incarnation: record.incarnation, at: cx.now };
            self.tombstones.push_back((cx.now + cx.config.membership.forget_after, tombstone));
            // Purge the obsolete tombstones that accumulate when members fail repeatedly.
            if self.tombstones.len() > Self::max_tombstones(cx.table.len()) {
                self.tombstones.retain(|(_, tombstone)| tombstone.current_row(cx.table).is_some());
            }
            self.tombstones_peak = self.tombstones_peak.max(self.tombstones.len());
            self.profiles.unwanted(index);
        } else if self.profiles.is_stale(cx.table, index) {
            self.profiles.want(index);
            self.gossip_soon(cx);
        }
        if let Some(change) = change {
            self.emit_event(cx, index, change);
        }
        // Do not gossip a failure that happened while this node was offline, because the other members already know of
        // it.
        let was_missing = self.former.met(record.member.id, status);
        if !(was_missing && status == Status::Down) {
            self.queue_update(cx, index);
        }
    }

    /// Maximum number of tombstones for this number of members.
    pub(in crate::membership) fn max_tombstones(members: usize) -> usize {
        2 * members + 16
    }

    /// Declares a member down on this node's own authority.
    pub(in crate::membership) fn declare_down(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        accused: Option<NodeId>,
        confirmed: SmallVec<NodeId, 4>,
    ) {
        self.checks.close(cx.table, index);
        cx.stats.verdicts += 1;
        let row = cx.table.row(index);
        explain!(
            INFO,
            member = %row.member.id,
            observers = confirmed.len(),
            "verdict reached: the suspected member did not respond"
        );
        let claim = Claim::Down { by: cx.me.id };
        self.apply_claim(cx, index, PendingClaim { claim, member: row.member, incarnation: row.incarnation });
        if let Some(verdict) = cx.table.state_mut(index).verdict_mut() {
            verdict.accused = accused;
            verdict.confirmed = confirmed.into_vec();
        }
    }

    /// Marks a member as down or left in the table.
    pub(in crate::membership) fn apply_claim(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, claimed: PendingClaim) {
        #[cfg(feature = "identities")]
        let claimed = self.sign_verdict(cx, index, claimed);
        let PendingClaim { claim, member, incarnation } = claimed;
        let record = Record { claim, member, incarnation, ..cx.table.record(index) };
        let status = status_of(claim);
        cx.table.update(index, &record, status);
        self.record_verdict(cx, index, claim);
        self.changed(cx, index, &record, Some(change_to(status)));
        if status == Status::Down {
            self.recent_failures.push_back((cx.now, index));
            self.suspect_partition(cx);
        }
    }

    fn record_verdict(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, claim: Claim) {
        if let Claim::Down { by } = claim {
            explain!(INFO, member = %cx.table.row(index).member.id, addr = ?cx.table.row(index).addr, %by, "member declared down");
            let verdict = Verdict { by, accused: None, confirmed: alloc::vec::Vec::new(), at: cx.now };
            cx.table.state_mut(index).health_mut().verdict = Some(Box::new(verdict));
            self.reset_recheck(cx, index);
        }
    }

    /// Emits a membership event to the application.
    pub(in crate::membership) fn emit_event(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, change: MemberChange) {
        let health = cx.table.state_mut(index).existing_health_mut();
        let flapping = health.as_ref().is_some_and(|health| health.refutations.is_flapping(cx.now));
        let hides_suspicions = health.as_ref().is_some_and(|it| it.refutations.is_reported_as_flapping(cx.now));
        let change = match change {
            MemberChange::Up if flapping && health.is_some_and(|health| health.refutations.take_flapping_report()) => {
                MemberChange::Flapping
            }
            // Suppress further suspicions of a member that has been reported as flapping.
            MemberChange::Suspect if hides_suspicions => return,
            change => change,
        };
        let row = cx.table.row(index);
        let event = MemberEvent {
            id: row.member.id,
            generation: row.member.generation,
            incarnation: row.incarnation,
            addr: row.addr.clone(),
            change,
        };
        cx.events.push_member(event, &mut cx.table.state_mut(index).event);
    }

    /// Evicts the member that failed or left longest ago. Returns whether there was one.
    fn evict_oldest(&mut self, cx: &mut Cx<'_, P>) -> bool {
        (0..self.tombstones.len()).any(|_| self.drop_oldest_tombstone(cx))
    }

    /// Removes the oldest tombstone and its member, unless the member has since returned. Returns whether the member
    /// was removed.
    pub(in crate::membership) fn drop_oldest_tombstone(&mut self, cx: &mut Cx<'_, P>) -> bool {
        let oldest = self.tombstones.pop_front();
        let Some(index) = oldest.and_then(|(_, tombstone)| tombstone.current_row(cx.table)) else { return false };
        self.updates.remove(index);
        self.lazy.queue.remove(index);
        self.signing.forget(index);
        self.checks.forget_observer(index);
        self.minority.written_off.remove(cx.table.row(index).member.id);
        self.minority.newcomers.remove(cx.table.row(index).member.id);
        cx.table.remove(index);
        true
    }

    /// Handles a record about this node. An incorrect record is refuted with a higher incarnation (SWIM §4.2).
    pub(super) fn apply_to_me(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>) -> Applied {
        if self.has_yielded() || record.claim == Claim::Alive && self.check_id_conflict(cx, record) {
            return Applied::Known;
        }
        let mine = cx.table.row(ME);
        if record.member.generation < cx.me.generation {
            return Applied::Older;
        }
        if record.member.generation > cx.me.generation {
            // The record has a later generation than this node's own. If it lists the node as alive, no action is
            // needed here. If it lists the node as down or left, this node must supersede it with an even later
            // generation, or other members would keep considering it dead.
            if record.claim != Claim::Alive && self.is_running() {
                cx.stats.refutations += 1;
                self.take_generation_after(cx, record.member.generation);
            }
            return Applied::Known;
        }
        let accused = record.incarnation == mine.incarnation && rank(record.claim) > rank_of(mine.status);
        if record.incarnation < mine.incarnation {
            return Applied::Older;
        }
        if record.incarnation == mine.incarnation && !accused {
            return Applied::Known;
        }
        self.refute(cx, record.incarnation);
        Applied::Known
    }

    /// Publishes a record that supersedes every record about this node with the given `incarnation`.
    pub(in crate::membership) fn refute(&mut self, cx: &mut Cx<'_, P>, incarnation: u64) {
        explain!(
            WARN,
            incarnation,
            "record refuted: other members consider this node down, or have an incorrect state for it"
        );
        cx.stats.refutations += 1;
        cx.table.signals.raise(crate::relay::Signal::Refuted);
        // Record the refutation in this node's own state, so that the new record gets extra retransmissions like that
        // of any member that has recovered from an apparent failure.
        cx.table.state_mut(ME).health_mut().refutations.record(cx.now);
        let mut answer = cx.table.record(ME);
        if incarnation < MAX_INCARNATION {
            answer.incarnation = incarnation + 1;
        } else {
            cx.me.generation = cx.me.generation.saturating_add(1);
            answer.incarnation = answer.profile;
        }
        answer.member = *cx.me;
        self.publish(cx, answer);
    }

    /// Switches to generation `known + 1`, where `known` is the generation that other members have recorded for this
    /// node.
    pub(crate) fn take_generation_after(&mut self, cx: &mut Cx<'_, P>, known: u64) {
        cx.me.generation = known.saturating_add(1);
        self.republish(cx, |_| ());
    }
}

/// A member that failed or left, with its incarnation at that time.
#[derive(Clone, Copy, Debug)]
pub(in crate::membership) struct Tombstone {
    member: Identity,
    incarnation: u64,
    at: Instant,
}

impl Tombstone {
    /// Returns the member's row, unless a newer record has superseded this tombstone.
    fn current_row<P: Peer>(&self, table: &Table<P>) -> Option<MemberIndex> {
        let index = table.find(self.member.id)?;
        let row = table.row(index);
        let same = row.member == self.member && row.incarnation == self.incarnation && !row.status.is_live();
        // A member can be declared down twice with the same incarnation if the first declaration was withdrawn, so
        // compare the times too.
        let is_outdated = table.state(index).verdict().is_some_and(|verdict| verdict.at > self.at);
        (same && !is_outdated).then_some(index)
    }
}

/// Compares a record with the member's current row.
pub(in crate::membership) fn compare<P: Peer>(table: &Table<P>, index: MemberIndex, record: &Record<P>) -> Ordering {
    let row = table.row(index);
    let said = (record.member.generation, record.incarnation, rank(record.claim));
    said.cmp(&(row.member.generation, row.incarnation, rank_of(row.status)))
}

fn status_of(claim: Claim) -> Status {
    match claim {
        Claim::Alive => Status::Alive,
        Claim::Down { .. } => Status::Down,
        Claim::Left => Status::Left,
    }
}

fn change_to(status: Status) -> MemberChange {
    match status {
        Status::Alive => MemberChange::Up,
        Status::Suspect => MemberChange::Suspect,
        Status::Down => MemberChange::Down,
        Status::Left => MemberChange::Left,
    }
}

fn rank(claim: Claim) -> u8 {
    rank_of(status_of(claim))
}

/// Returns the precedence of a status. Between records with the same incarnation, the higher one wins (SWIM §4.2).
fn rank_of(status: Status) -> u8 {
    match status {
        Status::Alive | Status::Suspect => 0,
        Status::Down => 1,
        Status::Left => 2,
    }
}
