//! The log of a seat: its replay after a restart, and the checkpoints that shorten it.
//!
//! Each copy of the whole state is paid for by decisions of about the same length. Only a committee that tolerates liars
//! and is not extended copies its state each 64 heights, as version 0.1.1 expects. That state has a low limit.

pub(crate) mod journal;
pub(crate) mod record;

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};

use crate::committee::Committee;
use crate::log::record::Record;
use crate::machine::Machine;
use crate::refused::Refused;
use crate::signing::Faults;
use crate::state::{self, State};
use crate::wire::batch::Batch;
use crate::wire::decision::Decision;

/// Minimum number of decisions between two checkpoints.
const MIN_LOGGED: u64 = 128;
/// Time after which records are written that nothing waits for.
const FLUSH: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Log {
    /// The height of the state with which the log begins.
    checkpointed: u64,
    /// When records that nothing waits for are written.
    flush_at: Option<Instant>,
    /// Since when the next write is due.
    writing_since: Option<Instant>,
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
    /// Creates the part of a member from its log: the content of all [`Write`](crate::Write)s. A torn last write is dropped.
    ///
    /// # Errors
    /// [`Refused::BadLog`]. A member whose log is damaged has to start without one, so that it does not vote before
    /// the others have given it a new seat.
    pub fn open<P: Peer>(node: &Node<P>, log: &[u8]) -> Result<Self, Refused> {
        Self::replay(node, log, 0).map_err(|_| Refused::BadLog)
    }

    /// As [`Self::open`], for a log of which at least `synced` bytes were synced. The error is the offset of the damage.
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
        let may_lie = state.faults == Faults::Lies;
        committee.born = Some(born);
        committee.log.checkpointed = state.now.height;
        committee.state = Some(state);
        committee.note_digest();
        if may_lie {
            committee.copy_state();
        }
        // Writing everything again clears the log of what the last write may have torn.
        committee.journal.replace(&Record::Checkpoint { born, state: bytes });
        let mut left = records.as_slice().iter().filter(|record| matches!(record, Record::Decided(_))).count() as u64;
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
                    left -= 1;
                    // Only the last common state is needed.
                    if may_lie && state.is_common() && (left < state::COMMON || state.is_extended()) {
                        committee.copy_state();
                    }
                    committee.remember(decision);
                    inputs.clear();
                }
                Record::Told(input) => inputs.push(input),
                Record::Checkpoint { .. } | Record::Consent(_) => return Err(0),
            }
        }
        let state = committee.state.as_ref().ok_or(0_usize)?;
        if !inputs.iter().all(|input| record::belongs_to(input, state.now.height + 1, state.seats.len())) {
            return Err(0);
        }
        // The votes of decided heights are not needed again.
        inputs.iter().for_each(|input| committee.journal.append(&Record::Told(input.clone())));
        committee.voter.resume_with(inputs);
        committee.begin_height();
        committee.heartbeat.schedule(Instant::ZERO);
        committee.versions.expect_old_followers();
        Ok(committee)
    }

    /// Logs the decision that was just applied, or the whole state once the log is longer than it.
    pub(crate) fn log(&mut self, decision: &Decision) {
        let Some(state) = self.state.as_ref().filter(|_| self.born.is_some()) else { return };
        let (first, rest) = self.journal.lengths();
        // Seats take turns, so that the others decide while one writes.
        let turn = self.place().map_or(0, |place| usize::from(place.0));
        let is_long =
            rest >= first + first / state.seats.len() * turn && state.now.height >= self.log.checkpointed + MIN_LOGGED;
        let (may_lie, is_common) = (state.faults == Faults::Lies, state.is_common());
        let has_changed = state.changed == state.now.height;
        if is_long && (is_common || !may_lie) {
            return self.checkpoint();
        }
        if may_lie && is_common {
            self.copy_state();
        }
        let record = Record::Decided(decision.clone());
        // The logs of a quorum hold the votes, from which it would decide the same again. But former seats may go away.
        if has_changed { self.journal.append(&record) } else { self.journal.append_lazily(&record) }
    }

    /// Replaces the log by the state.
    fn checkpoint(&mut self) {
        let (Some(born), Some(known)) = (self.born, &self.state) else { return };
        self.log.checkpointed = known.now.height;
        self.journal.replace(&Record::Checkpoint { born, state: known.to_bytes() });
        if known.faults == Faults::Lies {
            self.copy_state();
        }
    }

    /// Begins the log with the present state.
    pub(crate) fn begin_log(&mut self, now: Instant) {
        self.follower.wake();
        self.note_digest();
        self.checkpoint();
        self.begin_height();
        self.heartbeat.schedule(now);
    }

    /// Plans the write of records that nothing waits for.
    pub(crate) fn plan_flush(&mut self, now: Instant) {
        self.log.flush_at = self.journal.is_lazy().then(|| self.log.flush_at.unwrap_or(now + FLUSH));
    }

    /// Begins to measure the time of a write, if one is due.
    pub(crate) fn time_write(&mut self, now: Instant) {
        if self.journal.is_writing() {
            self.log.writing_since.get_or_insert(now);
        }
    }

    /// Reports that all writes up to this number are on disk. Messages that waited for them are sent now.
    pub fn written<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        self.start_clock(now);
        self.journal.written(number);
        if let Some(since) = self.log.writing_since.take() {
            self.voter.note_sync(now.since(since));
        }
        self.finish(node, now);
    }

    pub(crate) fn flush_if_due(&mut self, now: Instant) {
        if self.log.flush_at.take_if(|at| *at <= now).is_some() {
            self.journal.flush();
        }
    }
}
