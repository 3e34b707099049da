//! The write-ahead log of a voting member: its replay after a restart, and the checkpoints that shorten it.
//!
//! The log begins with a *checkpoint*, a copy of the whole replicated state. The decisions since then follow, with the
//! inputs of the consensus on each [height](crate::committee). A new checkpoint is written once the rest of the log is
//! about as long as the last one, so checkpoints cost about as much as the decisions do.
//!
//! In Byzantine mode (`Faults::Lies`) all members also copy the state at the same heights, so that their copies can be
//! compared. Such a state is called *common*. Until the state is extended, that is every 64 heights.

mod bypass;
pub(crate) mod journal;
pub(crate) mod record;
mod stall;

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};

use crate::committee::Committee;
use crate::log::journal::LogSize;
use crate::log::record::Record;
use crate::log::stall::Stall;
use crate::machine::Machine;
use crate::refused::Refused;
use crate::signing::Faults;
use crate::state::{self, State};
use crate::wire::batch::Batch;
use crate::wire::decision::Decision;

/// Minimum number of decisions between two checkpoints.
const MIN_DECISIONS_PER_CHECKPOINT: u64 = 128;
/// Least time after which buffered records are written between heights, even if no message waits for them.
const LAZY_FLUSH_DELAY: Duration = Duration::from_millis(100);

/// The position of the last checkpoint, and the timers of the log.
#[derive(Debug, Default)]
pub(crate) struct Log {
    /// The height of the state with which the log begins.
    checkpoint_height: u64,
    /// When to write the buffered records that no message waits for.
    flush_at: Option<Instant>,
    /// Since when a write has been due or in flight.
    writing_since: Option<Instant>,
    pub(crate) stall: Stall,
}

impl Log {
    pub(crate) fn writing_since(&self) -> Option<Instant> {
        self.writing_since
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.flush_at
    }
}

impl<M: Machine> Committee<M> {
    /// Creates the layer from a member's log, the content of all [`Write`](crate::Write)s. A torn last write is
    /// dropped.
    ///
    /// # Errors
    /// [`Refused::BadLog`]. A member with a corrupt log must start without one, so that it does not vote until the
    /// others have given it a new seat.
    pub fn open<P: Peer>(node: &Node<P>, log: &[u8]) -> Result<Self, Refused> {
        Self::replay(node, log, 0).map_err(|_| Refused::BadLog)
    }

    /// Like [`Self::open`], for a log of which at least `synced` bytes were synced. The error is the offset of the
    /// corruption.
    pub(crate) fn replay<P: Peer>(node: &Node<P>, log: &[u8], synced: usize) -> Result<Self, usize> {
        let mut committee = Self::new(node);
        let mut records = Record::read_all(log, synced)?.into_iter();
        let (born, bytes) = match records.next() {
            Some(Record::Checkpoint { born, state }) => (born, state),
            Some(Record::Consent(consent)) => {
                committee.resume_consent(consent);
                return Ok(committee);
            }
            _ => return Err(0),
        };
        let state = State::<M>::read(&bytes).ok_or(0_usize)?;
        let is_byzantine = state.faults == Faults::Lies;
        committee.log_generation = Some(born);
        committee.log.checkpoint_height = state.now.height;
        committee.state = Some(state);
        committee.record_digest();
        if is_byzantine {
            committee.take_snapshot();
        }

        // Rewrite the log, so that the remains of a torn last write disappear.
        committee.journal.replace(&Record::Checkpoint { born, state: bytes });
        let mut decisions_left =
            records.as_slice().iter().filter(|record| matches!(record, Record::Decided(_))).count() as u64;
        let mut inputs = Vec::new();
        for record in records {
            if matches!(record, Record::Decided(_)) {
                committee.journal.append(&record);
            }
            match record {
                Record::Decided(decision) => {
                    let batch = Batch::decode(&decision.value).ok_or(0_usize)?;
                    let state = committee.state.as_mut().ok_or(0_usize)?;
                    state.apply(&batch, &mut Vec::new());
                    decisions_left -= 1;
                    // Only the last common snapshot is needed.
                    if is_byzantine
                        && state.is_common()
                        && (decisions_left < state::COMMON_SNAPSHOT_INTERVAL || state.is_extended())
                    {
                        committee.take_snapshot();
                    }
                    committee.retain_for_catch_up(decision);
                    inputs.clear();
                }
                Record::DriverInput(input) => inputs.push(input),
                Record::Rivals(saved) => committee.load_rivals(saved),
                Record::Checkpoint { .. } | Record::Consent(_) => return Err(0),
            }
        }
        let state = committee.state.as_ref().ok_or(0_usize)?;
        if !inputs.iter().all(|input| record::belongs_to(input, state.now.height + 1, state.seats.len())) {
            return Err(0);
        }

        // Only the inputs of the undecided height go into the new log.
        for input in &inputs {
            committee.journal.append(&Record::DriverInput(input.clone()));
        }
        committee.carry_over_rivals();
        committee.voter.resume_with(inputs);
        committee.begin_height();
        committee.heartbeat.schedule(Instant::ZERO);
        Ok(committee)
    }

    /// Logs the decision that was just applied. If the log has grown long enough, it writes a checkpoint instead.
    pub(crate) fn log_decision(&mut self, decision: &Decision) {
        let Some(state) = self.state.as_ref().filter(|_| self.log_generation.is_some()) else { return };
        let LogSize { first_record_bytes, appended_bytes } = self.journal.log_size();

        // Stagger the threshold by seat, so that the others keep deciding while one writes its checkpoint.
        let seat_index = self.own_index().map_or(0, |index| usize::from(index.0));
        let threshold_bytes = first_record_bytes + first_record_bytes / state.seats.len() * seat_index;
        let is_checkpoint_due = appended_bytes >= threshold_bytes
            && state.now.height >= self.log.checkpoint_height + MIN_DECISIONS_PER_CHECKPOINT;
        let is_byzantine = state.faults == Faults::Lies;
        let is_common = state.is_common();
        let have_seats_changed = state.changed == state.now.height;

        if is_checkpoint_due && (is_common || !is_byzantine) {
            return self.checkpoint();
        }
        if is_byzantine && is_common {
            self.take_snapshot();
        }

        // A decision may be lost in a crash, because a quorum has logged its votes and would reach it again. That does
        // not hold for a reconfiguration, because the previous seats may shut down.
        let record = Record::Decided(decision.clone());
        if have_seats_changed { self.journal.append(&record) } else { self.journal.append_lazily(&record) }
    }

    /// Replaces the log by a copy of the current state.
    fn checkpoint(&mut self) {
        let Some(born) = self.log_generation else { return };
        let Some(state) = &self.state else { return };
        self.log.checkpoint_height = state.now.height;
        self.journal.replace(&Record::Checkpoint { born, state: state.to_bytes() });
        if state.faults == Faults::Lies {
            self.take_snapshot();
        }
        self.carry_over_rivals();
    }

    /// Starts a new log with a checkpoint of the current state, because this member is about to get a seat.
    pub(crate) fn begin_log(&mut self, now: Instant) {
        self.follower.wake();
        self.record_digest();
        self.checkpoint();
        self.begin_height();
        self.heartbeat.schedule(now);
    }

    /// Sets the flush timer if records are buffered that no message waits for, and clears it otherwise.
    ///
    /// A flush during a height would delay the next vote, which has to wait for both the flush and its own write.
    /// Flushes therefore happen only between heights. The next vote's write includes the records anyway.
    pub(crate) fn schedule_flush(&mut self, now: Instant) {
        let needs_flush = self.journal.has_lazy_records() && !self.voter.is_deciding();
        let delay = LAZY_FLUSH_DELAY + self.voter.timeout_margin();
        self.log.flush_at = needs_flush.then(|| self.log.flush_at.unwrap_or(now + delay));
    }

    /// Starts timing a write, if one is due.
    pub(crate) fn start_write_timer(&mut self, now: Instant) {
        if self.journal.is_writing() {
            self.log.writing_since.get_or_insert(now);
        }
    }

    /// Reports that all writes up to this number are on disk. Messages that waited for them are sent now.
    pub fn written<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        self.start_clock(now);
        self.journal.on_written(number);
        if std::mem::take(&mut self.log.stall).has_failed() {
            self.broadcast_vote_status();
        }
        if let Some(since) = self.log.writing_since.take() {
            self.voter.on_log_synced(now.since(since));
        }
        self.make_progress(node, now);
    }

    pub(crate) fn flush_if_due(&mut self, now: Instant) {
        if self.log.flush_at.take_if(|at| *at <= now).is_some() {
            self.journal.flush();
        }
    }
}
