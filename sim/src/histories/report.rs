//! The violations found in a random key-value history, and the events that led to them.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use gossip_core::Instant;

/// A kind of wrong outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Violation {
    /// A write is missing, although it was not deleted and has not expired.
    Lost,
    /// A deleted write is visible.
    Returned,
    /// A value cannot come from the key's writes. An example is a count that is no sum of additions.
    Garbage,
    /// A key that was written after its expiry has older content.
    NotZero,
    /// A key lives longer than any of its writes allows.
    Immortal,
    /// Connected members keep different values.
    Diverged,
    /// A write is refused, although the visible keys are far below all limits.
    Refused,
    /// A deleted counter or sketch is still stored long after `kv.tombstone_ttl`.
    CountKept,
    /// A deleted key of another type is still stored long after `kv.tombstone_ttl`.
    TombstoneKept,
    /// An expired key reverts to an older value on a member that should have retained it.
    Resurrected,
    /// Expired keys exceed their memory limit.
    ExpiredKept,
}

/// A known limit of the store, which exempts an outcome.
///
/// Three more limits need no exemption, because no history reaches them. Too few keys expire to fill a member's list of
/// doubted writes. The visible keys of both sides of a partition fit into each writer's store. All members run one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Limit {
    /// A deleted count is not garbage-collected if its writer has vanished, because that writer could return and add to
    /// its old total.
    VanishedWriter,
    /// The record of a deleted count expires with its key. A member that missed the deletion brings the count back.
    ExpiredRecord,
    /// An addition that is concurrent with a deletion may end with its writer's TTL, although others renewed the key.
    /// It may also end with another member's TTL, if that member has received the same writer's next addition.
    AdditionBesideDeletion,
    /// A write to an expired key starts at zero. A writer that missed a renewal deletes its own renewed content, and
    /// that of other members if it sees no sign of a partition. It cannot tell the renewal from a slower clock.
    CutOffWriter,
    /// A member that missed the write with the TTL brings the older value back, once no member has to retain the
    /// expired key. Retaining it forever would need unbounded memory. Any earlier return is [`Violation::Resurrected`].
    /// Likewise, that member's older TTL stays if the key expires before the members find out that it was superseded.
    MissedTtl,
    /// A writer has dropped an expired key that is still live elsewhere. Its new write merges with the old content.
    CarryOver,
    /// A key was written again after its expiry, and a copy that nobody had renewed brought the old content back. The
    /// members could not rule out a renewal, or had no record of the expiry. An absent member that has crashed looks
    /// like one that renews the key, so deleting the content anyway would lose live data.
    StaleCopy,
    /// A key outlives its TTL because a paused member read the write late. The member cannot tell how long a packet
    /// has waited without synchronised clocks, and rejecting all waiting writes would lose those of a crashed writer.
    PausedReader,
    /// A member showed a key before its pause, and all connected members still show it. Yet the member reports it as
    /// absent after it has read its queued packets, because it cannot tell whether a renewal among them is still live.
    AbsentAfterPause,
    /// A member that missed the garbage collection of a deleted count shows that count again, possibly without its TTL.
    /// Its peers no longer know which writes belong together, so it may learn that the deletion is obsolete before it
    /// learns the same of the count. This may last for ten seconds, unless a fault interrupts the repair.
    ReclaimedDeletion,
    /// The only members that had renewed a key were forgotten when the others deleted its expired content. Waiting for
    /// them would let stale copies return forever in any cluster that has lost a member.
    ForgottenRenewal,
    /// A member added to a count concurrently with its deletion, and left before the others had that addition. They
    /// garbage-collect the deletion, because waiting for members that have left would retain it for 30 days.
    DepartedWriter,
    /// A deleted key is written twice, concurrently with the purge of its deleted count, and keeps the first write's
    /// longer TTL. A key has one deadline for all its last writes, so a member cannot tell that it is not the purge's.
    TtlBesidePurge,
    /// A member returns with a copy of a key that was deleted and written again during its absence. It merges both
    /// before it learns of the deletion, which then removes the old content, but not the longer deadline.
    TtlOfDeletedCopy,
}

/// A wrong outcome for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The kind of the finding.
    pub violation: Violation,
    /// The key.
    pub key: String,
    /// The settings, the faults, and the key's writes and values up to the finding. Each event has a line with its time.
    pub history: String,
}

/// The result of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome {
    /// The first finding of each kind for each key.
    pub findings: Vec<Finding>,
    /// The exemptions that were used, each with its key.
    pub exemptions: BTreeSet<(Limit, String)>,
    /// Number of accepted writes.
    pub writes: usize,
}

/// A violation that the checker found in a value.
pub(super) struct Verdict {
    pub(super) violation: Violation,
    pub(super) exemption: Option<Limit>,
    pub(super) detail: String,
}

impl Verdict {
    pub(super) fn new(violation: Violation, detail: String) -> Self {
        Self { violation, exemption: None, detail }
    }

    pub(super) fn unless(self, exemption: Option<Limit>) -> Self {
        Self { exemption, ..self }
    }
}

struct Event {
    at: Instant,
    /// `None` if the event concerns all keys.
    key: Option<String>,
    text: String,
}

#[derive(Default)]
pub(super) struct Report {
    events: Vec<Event>,
    pub(super) outcome: Outcome,
}

impl Report {
    pub(super) fn note(&mut self, at: Instant, key: Option<&str>, text: String) {
        self.events.push(Event { at, key: key.map(String::from), text });
    }

    pub(super) fn has(&self, key: &str, violation: Violation) -> bool {
        self.outcome.findings.iter().any(|found| found.violation == violation && found.key == key)
    }

    pub(super) fn add(&mut self, now: Instant, key: &str, verdict: Verdict) {
        let Verdict { violation, exemption, detail } = verdict;
        if let Some(limit) = exemption {
            if self.outcome.exemptions.insert((limit, key.into())) {
                self.note(now, Some(key), format!("exempt as {limit:?}: {detail}"));
            }
            return;
        }
        if self.has(key, violation) {
            return;
        }

        self.note(now, Some(key), format!("FOUND {violation:?}: {detail}"));
        let mut history = String::new();
        for event in self.events.iter().filter(|event| event.key.as_ref().is_none_or(|name| name == key)) {
            _ = writeln!(history, "{:>9} {}", seconds(event.at), event.text);
        }
        self.outcome.findings.push(Finding { violation, key: key.into(), history });
    }
}

pub(super) fn seconds(at: Instant) -> String {
    format!("{:.3}", at.since(Instant::ZERO).as_secs_f64())
}
