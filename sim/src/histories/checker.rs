//! Derives the permitted values of a key from its log.
//!
//! The log has only bounds on the order of writes. Each rule uses the bound that permits more.

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId};

use super::log::{KeyLog, NEVER, Reading, Replica, Write, describe};
use super::report::{Limit, Verdict, Violation};
use super::values::{Bits, Kind, list};

/// A copy may expire this much before its write's deadline, because each hop rounds the TTL down.
const MAX_EARLY: Duration = Duration::from_millis(100);
/// A copy may expire this much later. Each hop adds its latency, and a young broadcast is sent without its age.
const MAX_LATE: Duration = Duration::from_secs(1);
/// A superseded write may still reach a new member for this long, because a broadcast is repeated for five seconds.
const MAX_REPEATED: Duration = Duration::from_secs(5);

impl Write {
    /// The time by which all copies have expired, if the writer's copy ends at `end`.
    pub(super) fn last_expiry(&self, end: Instant) -> Instant {
        end + MAX_LATE + self.delay
    }

    /// Whether a copy of the write may have this deadline.
    pub(super) fn may_expire_at(&self, deadline: Instant) -> bool {
        self.deadline <= deadline + MAX_EARLY && deadline <= self.last_expiry(self.deadline)
    }

    /// The time until which the write may keep its key visible, if nothing delays it.
    fn end(&self) -> Instant {
        self.deadline.min(self.superseded_at + MAX_REPEATED)
    }
}

impl KeyLog {
    /// Checks that a writer shows the exact result of its write.
    pub(super) fn check_write(&self, member: usize, number: usize) -> Option<Verdict> {
        let write = &self.writes[number];
        let reading = self.replicas[member].reading;
        let deadline = reading.deadline.unwrap_or(write.deadline);
        let violation = if write.keeps & !reading.content != 0 || deadline < write.deadline {
            Violation::Lost
        } else if reading.content & write.deletes != 0 {
            Violation::Returned
        } else if reading.content != write.keeps {
            Violation::NotZero
        } else if deadline > write.deadline {
            Violation::Immortal
        } else {
            return None;
        };
        Some(Verdict::new(violation, format!("write {number} must leave {} with its TTL", list(write.keeps))))
    }

    /// Checks the rules that hold at each moment, also in a partition.
    pub(super) fn check_reading(&self, now: Instant, member: usize) -> Vec<Verdict> {
        let Replica { reading, deleted, .. } = self.replicas[member];
        let Some(deadline) = reading.deadline else { return Vec::new() };
        let mut verdicts = self.check_deleted(now, member, deleted);

        if !self.writes_in(self.live_writes(now)).any(|write| deadline <= write.last_expiry(write.deadline)) {
            let verdict = Verdict::new(Violation::Immortal, format!("m{member} {}", describe(reading)));
            let exemption = if self.has_expired_before_repair(reading) {
                Some(Limit::MissedTtl)
            } else if self.has_ttl_of_deleted_copy(reading, deadline) {
                Some(Limit::TtlOfDeletedCopy)
            } else {
                self.has_ttl_kept_by_purge(member, deadline).then_some(Limit::TtlBesidePurge)
            };
            verdicts.push(verdict.unless(exemption));
            return verdicts;
        }

        let ever_deleted = self.union(Bits::MAX, |write| write.deletes);
        for old in self.writes_in(reading.content & !self.unexpired_content(now) & !ever_deleted) {
            let is_carried_over = self.writes.iter().any(|write| write.dropped_early & old.bit != 0);
            let verdict = Verdict::new(Violation::NotZero, format!("m{member} shows the expired {}", list(old.bit)));
            verdicts.push(verdict.unless(is_carried_over.then_some(Limit::CarryOver)));
        }
        verdicts.extend(self.check_delayed(now, member));
        verdicts
    }

    /// Counts content that may be visible only because a pause has delayed a write.
    fn check_delayed(&self, now: Instant, member: usize) -> Option<Verdict> {
        if self.writes.iter().all(|write| write.deadline == NEVER) {
            return None;
        }
        let punctual = self.select(|write| now < write.end() + MAX_LATE);
        let undelayed = self.union(self.live_writes(now) & punctual, |write| !write.dropped);
        let late = self.replicas[member].reading.content & self.unexpired_content(now) & !undelayed;
        let verdict = || Verdict::new(Violation::Immortal, format!("m{member} still shows {}", list(late)));
        (late != 0).then(|| verdict().unless(Some(Limit::PausedReader)))
    }

    /// Counts a key that is absent at a member soon after its pause, although all its `peers` show it.
    pub(super) fn check_resumed(&self, now: Instant, member: usize, peers: &[usize]) -> Option<Verdict> {
        let is_live = |peer: &usize| self.replicas[*peer].reading.deadline > Some(now + MAX_EARLY);
        let is_absent = self.replicas[member].reading.deadline.is_none();
        let verdict = || Verdict::new(Violation::Lost, format!("m{member} shows no key after its pause"));
        (is_absent && !peers.is_empty() && peers.iter().all(is_live))
            .then(|| verdict().unless(Some(Limit::AbsentAfterPause)))
    }

    /// Checks members that have been connected for a while. Writes that none of them has applied may be missing.
    ///
    /// The `small` member may refuse any state of a key. It only has to drop a key that the others have deleted.
    pub(super) fn check_settled(&self, now: Instant, members: &[usize], small: Option<usize>) -> Vec<Verdict> {
        let Some(&first) = members.first() else { return Vec::new() };
        let content = self.replicas[first].reading.content;
        if let Some(other) = members.iter().find(|other| self.replicas[**other].reading.content != content) {
            return vec![Verdict::new(Violation::Diverged, format!("m{first} and m{other} differ"))];
        }

        let replicas = || members.iter().map(|member| &self.replicas[*member]);
        let applied = replicas().fold(0, |bits, replica| bits | replica.applied);
        let deleted = replicas().fold(0, |bits, replica| bits | replica.deleted | replica.saw_deleted);
        let mut verdicts = self.check_kept(now, content, applied);
        verdicts.extend(self.check_deleted(now, first, deleted));
        if self.replicas[first].reading.deadline.is_some() {
            verdicts.extend(self.check_missed_ttl(now));
            verdicts.extend(self.check_stale_copy(content));
        } else if let Some(small) = small {
            verdicts.extend(self.check_deleted(now, small, deleted));
        }
        verdicts
    }

    /// Content must stay if a write has kept it, no expired write covers that write, and nobody has deleted it.
    fn check_kept(&self, now: Instant, content: Bits, applied: Bits) -> Vec<Verdict> {
        let lasting = applied & self.lasting_writes(now);
        let required = self.union(lasting, |write| write.keeps) & !self.union(Bits::MAX, |write| write.deletes);
        let hidden = self.union(Bits::MAX, |write| write.may_lose);

        let mut verdicts = Vec::new();
        for lost in self.writes_in(required & !content) {
            let exemption = if hidden & lost.bit != 0 {
                Some(Limit::CutOffWriter)
            } else if self.presumed_stale & lost.bit != 0 {
                Some(Limit::ForgottenRenewal)
            } else {
                let has_expired = self.has_expired_beside_deletion(now, lost) || self.has_expired_successor(now, lost);
                has_expired.then_some(Limit::AdditionBesideDeletion)
            };
            let detail = format!("all members are missing {}, out of the required {}", list(lost.bit), list(required));
            verdicts.push(Verdict::new(Violation::Lost, detail).unless(exemption));
        }

        // A replacement may be lost with its writer's disk. The value that it replaced must then stay.
        let erased = self.union(self.select(|write| !write.is_visible), |write| write.may_cover);
        let values = lasting & !erased & self.select(|write| write.adds.is_some_and(Kind::replaces));
        if !self.is_map() && content == 0 && required == 0 && values != 0 {
            verdicts.push(Verdict::new(
                Violation::Lost,
                format!("all members are missing {} and have no successor to it", list(values)),
            ));
        }
        verdicts
    }

    fn check_deleted(&self, now: Instant, member: usize, deleted: Bits) -> Vec<Verdict> {
        let verdict = |returned: &Write| {
            let exemption = if self.has_expired_record(now, returned) {
                Some(Limit::ExpiredRecord)
            } else {
                (self.continued & returned.bit != 0).then_some(Limit::DepartedWriter)
            };
            let detail = format!("m{member} shows the deleted {}", list(returned.bit));
            Verdict::new(Violation::Returned, detail).unless(exemption)
        };
        self.writes_in(self.replicas[member].reading.content & deleted).map(verdict).collect()
    }

    /// Counts a visible key whose last TTL has ended. [`Self::check_reading`] objects if all members had that TTL,
    /// and [`Self::check_guard`] if a member still had to retain the expired key.
    fn check_missed_ttl(&self, now: Instant) -> Option<Verdict> {
        let missed = self.select(|write| write.last_expiry(write.deadline) <= now && self.is_missed(write));
        let live = self.live_writes(now);
        let is_over = live != 0 && live & !self.union(missed, |write| write.covers) == 0;
        let verdict = Verdict::new(Violation::Immortal, format!("the key outlives {}", list(missed)));
        is_over.then_some(verdict.unless(Some(Limit::MissedTtl)))
    }

    /// Counts content that had expired at a later writer, although no write unknown to that writer has kept it.
    fn check_stale_copy(&self, content: Bits) -> Option<Verdict> {
        let expired = |rewrite: &Write| {
            let unknown = self.select(|write| rewrite.starts_after & write.bit == 0 && write.covers & rewrite.bit == 0);
            rewrite.dropped & rewrite.starts_after & !self.union(unknown, |write| write.keeps)
        };
        let back = content & self.union(Bits::MAX, expired) & !self.union(Bits::MAX, |write| write.deletes);
        let verdict = Verdict::new(Violation::NotZero, format!("all show the expired {}", list(back)));
        (back != 0).then_some(verdict.unless(Some(Limit::StaleCopy)))
    }

    /// Whether a reading has the deadline of a write that some member still held when the reading's own TTL ended. A
    /// member that remembers the expiry corrects this.
    fn has_expired_before_repair(&self, reading: Reading) -> bool {
        if reading.heads & self.unretained == 0 {
            return false;
        }
        self.writes_in(!reading.heads & self.select(|_| true)).any(|old| {
            let has_expired = |head: &Write| head.deadline <= old.superseded_at + MAX_EARLY;
            old.is_visible
                && old.superseded_at != NEVER
                && reading.deadline <= Some(old.last_expiry(old.deadline))
                && self.writes_in(reading.heads).all(has_expired)
        })
    }

    /// The condition of [`Limit::TtlOfDeletedCopy`]: one of the reading's last writes was merged with a write that had
    /// been deleted before it, and the reading has the deleted write's deadline.
    fn has_ttl_of_deleted_copy(&self, reading: Reading, deadline: Instant) -> bool {
        self.writes_in(reading.heads).any(|head| {
            let deleted = self.union(head.follows, |write| write.deletes);
            self.writes_in(head.merged_with & deleted).any(|old| old.may_expire_at(deadline))
        })
    }

    /// The condition of [`Limit::AdditionBesideDeletion`].
    fn has_expired_beside_deletion(&self, now: Instant, addition: &Write) -> bool {
        let is_authors = |write: &Write| write.author == addition.author && write.keeps & addition.bit != 0;
        let is_beside = |write: &Write| write.deletes | write.may_delete != 0 && are_concurrent(write, addition);
        addition.adds.is_some_and(Kind::is_count)
            && self.writes_in(self.expired_writes(now)).any(is_authors)
            && self.writes.iter().any(is_beside)
    }

    /// The other condition of [`Limit::AdditionBesideDeletion`]: a concurrent deletion removed the start of the count
    /// that `addition` continues. Its writer added again, and the new total expired with another member's TTL.
    fn has_expired_successor(&self, now: Instant, addition: &Write) -> bool {
        let own = self.select(|write| write.author == addition.author && write.adds == addition.adds) & !addition.bit;
        let removes_start =
            |write: &Write| write.deletes & addition.keeps & own != 0 && are_concurrent(write, addition);
        let successors = own & self.select(|write| write.keeps & addition.bit != 0);
        addition.adds.is_some_and(Kind::is_count)
            && self.writes.iter().any(removes_start)
            && self.union(self.expired_writes(now), |write| write.keeps) & successors != 0
    }

    /// Records the condition of [`Limit::ForgottenRenewal`] for a packet: its sender shows a stale copy of content that
    /// has expired at `receiver`, and all other members that show this content are missing from the receiver's list.
    pub(super) fn note_stale_copy(
        &mut self,
        now: Instant,
        from: usize,
        to: usize,
        receiver: &Node<u64>,
        ids: &[NodeId],
    ) {
        let offered = self.replicas[from].reading.content & !self.replicas[to].reading.content;
        if offered == 0 {
            return;
        }
        let expired = self.union(self.replicas[to].applied, |write| write.may_delete);
        let applied = self.replicas[from].applied | self.replicas[to].applied;
        let renewed = self.union(applied & self.lasting_writes(now), |write| write.keeps);

        let mut listed = 0;
        let mut forgotten = 0;
        for (member, replica) in self.replicas.iter().enumerate() {
            if member == from || replica.reading.deadline <= Some(now) {
                continue;
            }
            match receiver.members().get(ids[member]) {
                Some(_) => listed |= replica.reading.content,
                None => forgotten |= replica.reading.content,
            }
        }
        self.presumed_stale |= offered & expired & !renewed & forgotten & !listed;
    }

    /// The condition of [`Limit::ExpiredRecord`].
    fn has_expired_record(&self, now: Instant, addition: &Write) -> bool {
        let is_undone = |deletion: &Write| {
            let earlier = deletion.follows & !deletion.bit;
            let keeps_it = |write: &Write| write.keeps & addition.bit != 0 && are_concurrent(write, deletion);
            self.expired_writes(now) & !earlier != 0 && (self.is_missed(deletion) || self.writes.iter().any(keeps_it))
        };
        addition.adds.is_some_and(Kind::is_count)
            && self.writes.iter().filter(|write| write.deletes & addition.bit != 0).any(is_undone)
    }

    /// The content that may have expired at a member, so that its next write deletes it: see [`Limit::CutOffWriter`].
    pub(super) fn hidden_content(&self, now: Instant, member: usize, author: NodeId) -> Bits {
        let replica = &self.replicas[member];
        let expired = self.expired_writes(now);
        // A write covers its writer's earlier writes, also if another writer has made the key visible again.
        let own = self.select(|write| write.author == author) & !replica.reading.content;
        let own = own & self.union(expired & replica.reachable, |write| write.keeps);
        if replica.reading.deadline.is_some() {
            return own;
        }

        let renewals = replica.applied & !expired & self.select(|write| write.is_visible);
        let renewed = self.union(renewals, |write| write.covers);
        own | self.union(expired & replica.reachable & !renewed, |write| write.keeps)
    }

    /// The content that may be visible. A merge takes the later deadline, so a write also prolongs content that its
    /// writer never saw.
    pub(super) fn unexpired_content(&self, now: Instant) -> Bits {
        self.union(self.live_writes(now), |write| !write.dropped)
    }

    /// The writes whose deadlines may still keep the key visible. A deletion has no deadline to give.
    fn live_writes(&self, now: Instant) -> Bits {
        self.select(|write| {
            let has_deadline = write.is_visible || write.deadline != NEVER;
            has_deadline && now < write.last_expiry(write.end())
        })
    }

    /// The writes that no expired write may cover.
    fn lasting_writes(&self, now: Instant) -> Bits {
        self.select(|_| true) & !self.union(self.expired_writes(now), |write| write.may_cover)
    }

    /// The writes that may have expired at some member.
    fn expired_writes(&self, now: Instant) -> Bits {
        self.select(|write| write.deadline <= now + MAX_EARLY)
    }

    /// Whether some member may have missed a write.
    fn is_missed(&self, write: &Write) -> bool {
        self.replicas.iter().any(|replica| replica.exists && replica.applied & write.bit == 0)
    }
}

fn are_concurrent(one: &Write, other: &Write) -> bool {
    one.follows & other.bit == 0 && other.follows & one.bit == 0
}
