//! The voter role, run by members that have a seat. See [`crate::committee`] for seats, decisions and heights.
//!
//! The seats agree on one *batch* of commands at a time, in one or more rounds each. The voter collects commands in a
//! *pool*, starts a height when there is work, and validates proposals. It runs one [`Consensus`] per height, and
//! passes its output to the log and the network.
//!
//! - *Decided time* is the committee's own clock. Each batch advances it by the time that its proposer measured.
//! - `Faults::Lies` is Byzantine mode, in which seats verify each other. `Faults::Crashes` tolerates only crashes.
//! - The *extension* is a one-time switch to higher limits on the size of the state.

#[cfg(test)]
pub(crate) mod byzantine;
mod consensus;
mod fairness;
mod pool;
pub(crate) mod roll_call;
mod seat;
pub(crate) mod stats;
mod timing;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_malachitebft_core_driver::Input;
use arc_malachitebft_core_types::Round;
use gossip_core::{Instant, KeyPair, NodeId};

use crate::clock::MAX_CLOCK_LEAD;
use crate::committee::Committee;
use crate::machine::Machine;
use crate::proof::Proof;
use crate::signing::Faults;
use crate::state::{self, Seat};
use crate::wire::batch::{Batch, Commands};
use crate::wire::context::{Cx, SeatIndex, SignedProposal, SignedVote};
use crate::wire::decision::{Decision, Votes};
use crate::wire::message::Message;

use self::consensus::{BuildValue, Consensus};
use self::fairness::LeaderTerm;
use self::pool::Pool;
use self::roll_call::RollCall;
use self::stats::{Participation, Stats};
use self::timing::Timing;
use crate::state::Applied;

/// Maximum length of an encoded batch. Together with its votes it fits a stream frame of 64 KiB.
const MAX_BATCH_BYTES: usize = 62 << 10;

/// The state that a member needs to propose and to vote.
#[derive(Default)]
pub(crate) struct Voter {
    /// The consensus on the next height, idle or running. `None` if this member may not vote.
    consensus: Option<Consensus>,
    /// Inputs for the next height that were read from the log after a restart. They are replayed before any new input.
    replay_inputs: Vec<Input<Cx>>,
    /// Commands of all members that wait to be proposed.
    pool: Pool,
    /// Measured durations of rounds and disk syncs, from which the timeouts are lengthened.
    timing: Timing,
    /// In Byzantine mode: what the current leader has delayed since it took over.
    leader_term: Option<LeaderTerm>,
    /// This member starts no height before this time. After a restore from a backup, old leases must run out first.
    paused_until: Option<Instant>,
    /// Members against which this one has already submitted a proof of conflicting votes.
    accused: BTreeSet<NodeId>,
    /// Whether this member is about to stop. It still votes, but asks for no new seat.
    is_retiring: bool,
    /// Whether a request for a seat waits until the new log is on disk.
    is_seat_request_held: bool,
    /// A poll that finds out which seats are still able to vote.
    roll_call: RollCall,
    stats: Stats,
    /// For each seat, the recent heights for which its vote has arrived.
    participation: Participation,
    #[cfg(test)]
    lies: Option<byzantine::Equivocations>,
}

impl Voter {
    /// Whether the rounds of the next height have started.
    pub(crate) fn is_deciding(&self) -> bool {
        self.consensus.as_ref().is_some_and(Consensus::is_started)
    }

    /// Whether this member may have sent a vote for the next height, in this run or before a restart.
    pub(crate) fn may_have_voted(&self) -> bool {
        !self.replay_inputs.is_empty() || self.is_deciding()
    }

    pub(crate) fn is_retiring(&self) -> bool {
        self.is_retiring
    }

    /// Stores the consensus inputs that the log has for the undecided height, to replay them later.
    pub(crate) fn resume_with(&mut self, inputs: Vec<Input<Cx>>) {
        self.replay_inputs = inputs;
    }

    /// Drops the inputs from the log that were not replayed yet, because their height is decided.
    pub(crate) fn discard_replay_inputs(&mut self) {
        self.replay_inputs.clear();
    }

    /// Counts a seat's vote for the statistics. `heights_ago` is 0 for the next height, and 1 for the last decided one.
    pub(crate) fn count_vote(&mut self, seat: NodeId, heights_ago: u64) {
        self.participation.voted(seat, heights_ago);
    }

    /// Removes the commands of a decided batch from the pool.
    pub(crate) fn drop_decided<A>(&mut self, now: Instant, batch: &Batch, applied: &[Applied<A>]) {
        if batch.commands.is_empty() {
            self.pool.on_empty_batch(now);
        }
        self.pool.set_last_served(batch.commands.last().map(|commands| commands.from));
        for command in applied {
            self.pool.remove_decided(command.from, command.generation, command.number + 1);
        }
    }

    /// Resets the consensus and the pool, because this member drops its copy of the replicated state.
    pub(crate) fn abandon(&mut self) {
        self.consensus = None;
        self.paused_until = None;
        self.is_seat_request_held = false;
        self.replay_inputs.clear();
        self.pool = Pool::default();
        self.leader_term = None;
    }

    pub(crate) fn forget_accused(&mut self) {
        self.accused.clear();
    }

    pub(crate) fn on_log_synced(&mut self, time: Duration) {
        self.timing.on_log_synced(time);
    }

    /// Extra time for the timeouts of a round, to allow for slow disks and links.
    pub(crate) fn timeout_margin(&self) -> Duration {
        self.timing.timeout_margin()
    }

    pub(crate) fn pause_until(&mut self, until: Instant) {
        self.paused_until = Some(until);
    }
}

impl<M: Machine> Committee<M> {
    /// Sets the key pair with which this member signs in a committee that tolerates Byzantine faults. In such a
    /// committee it does not vote before this call. A decision in flight keeps its votes.
    pub fn set_key_pair(&mut self, key: KeyPair) {
        self.key = Some(Arc::new(key));
        match &mut self.voter.consensus {
            Some(consensus) => consensus.signing.key.clone_from(&self.key),
            None => self.begin_height(),
        }
    }

    /// Whether this member may vote.
    pub fn has_vote(&self) -> bool {
        self.voter.consensus.is_some()
    }

    /// This member's index in the list of seats. `None` if it has no seat, or has lost the log that belongs to it.
    pub(crate) fn own_index(&self) -> Option<SeatIndex> {
        self.state.as_ref()?.seat_index(Seat { id: self.me, born: self.log_generation? })
    }

    /// Adds a member's commands to the pool, unless a later run of that member has had commands decided.
    pub(crate) fn add_to_pool(&mut self, commands: Commands) {
        if let Some(next) =
            self.state.as_ref().and_then(|state| state.next_command_number(commands.from, commands.generation))
        {
            self.voter.pool.add(commands, next, &self.signing());
        }
    }

    /// Handles a vote for the next height.
    pub(crate) fn on_vote(&mut self, now: Instant, vote: SignedVote) {
        self.drive_consensus(now, |consensus, build_value| consensus.on_vote(now, vote, build_value));
    }

    /// Handles a proposal for the next height. `polka_votes` are the prevotes for its value in an earlier round, if
    /// any.
    pub(crate) fn on_proposal(&mut self, now: Instant, proposal: SignedProposal, polka_votes: Votes) {
        let Some(batch) = Batch::decode(&proposal.value) else { return };

        // A leader that keeps leaving out commands or time is ignored, but only in round 0, so the next proposer takes
        // over, and the height is still decided.
        let is_unfair = proposal.round == Round::ZERO && self.leader_withholds(now, &batch);
        if is_unfair || !self.is_valid_proposal(now, &proposal, &batch) {
            return;
        }

        self.clock.on_proposal_seen(now, proposal.value.id);
        self.drive_consensus(now, |consensus, build_value| {
            consensus.on_proposal(now, proposal, polka_votes, build_value)
        });
    }

    /// Fires the expired timers of the consensus, unless this member's output still waits for the disk.
    pub(crate) fn handle_round_timeout(&mut self, now: Instant) {
        if !self.journal.is_waiting_for_sync() {
            self.drive_consensus(now, |consensus, build_value| consensus.handle_timeout(now, build_value));
        }
    }

    /// The next deadline of the voter. No round times out while this member's own vote waits for the disk.
    pub(crate) fn voter_timeout(&self) -> Option<Instant> {
        if self.voter.paused_until.is_some() {
            return self.voter.paused_until;
        }
        if self.must_abstain() {
            return None;
        }
        let consensus = self.voter.consensus.as_ref().filter(|_| !self.journal.is_waiting_for_sync());
        consensus.and_then(Consensus::poll_timeout).or_else(|| self.machine_deadline())
    }

    /// Starts the next height if the voter is idle and there is something to decide. Returns whether it did.
    pub(crate) fn start_if_due(&mut self, now: Instant) -> bool {
        self.voter.paused_until.take_if(|until| *until <= now);
        let is_idle = self.has_vote() && !self.voter.is_deciding() && self.voter.paused_until.is_none();
        if !is_idle || !self.has_work_to_decide(now) || self.is_outvoted() || self.must_abstain() {
            return false;
        }

        self.drive_consensus(now, |consensus, build_value| consensus.start(now, build_value));
        true
    }

    /// Whether a command in the pool can be decided, or a deadline of the state machine has passed.
    fn has_work_to_decide(&self, now: Instant) -> bool {
        let Some(state) = &self.state else { return false };
        self.voter.pool.has_work(|from, generation| state.next_command_number(from, generation))
            || self.machine_deadline().is_some_and(|deadline| deadline <= now)
    }

    /// When the state machine needs a decision even without a command, such as to expire a lease.
    ///
    /// `None` unless this member is free to start the next height.
    fn machine_deadline(&self) -> Option<Instant> {
        if self.is_outvoted() || !self.has_vote() || self.voter.is_deciding() {
            return None;
        }
        let state = self.state.as_ref()?;
        let remaining_ms = state.machine.deadline()?.saturating_sub(state.now.clock);
        Some(self.clock.after(remaining_ms))
    }

    /// Whether a proposal is within the size limits.
    ///
    /// In Byzantine mode it must also contain nothing that its proposer has made up: commands without their sender's
    /// signature, time that has not passed, another seat as its author, or an extension that is not needed.
    fn is_valid_proposal(&self, now: Instant, proposal: &SignedProposal, batch: &Batch) -> bool {
        let Some(state) = &self.state else { return false };
        let Some(consensus) = &self.voter.consensus else { return false };
        if proposal.value.bytes().len() > MAX_BATCH_BYTES || !batch.commands.iter().all(Commands::are_within_limit) {
            return false;
        }
        let signing = self.signing();
        if signing.faults == Faults::Crashes {
            return true;
        }

        let is_header_plausible = state.now.clock.saturating_add(batch.elapsed) <= self.clock.latest(now)
            && batch.by == consensus.proposer_id(proposal.round)
            && (!batch.extends || state.needs_extension(batch.len()));
        // A quorum that has prevoted for the value in an earlier round has checked its header then.
        let is_reproposal = proposal.polka.is_defined();
        (is_reproposal || is_header_plausible)
            && batch.commands.iter().all(|commands| signing.are_commands_signed(commands))
    }

    /// Whether this seat takes no part in the consensus for now: it is halted, or its disk fails, so that no vote could
    /// leave and the records would pile up.
    fn must_abstain(&self) -> bool {
        self.is_halted() || self.log.stall.has_failed()
    }

    /// Calls `step` on the consensus and handles the output. After a restart it replays the logged inputs first.
    fn drive_consensus(&mut self, now: Instant, step: impl FnOnce(&mut Consensus, BuildValue<'_>) -> Option<Decision>) {
        if self.must_abstain() {
            return;
        }
        // Without the replay, this member could contradict a vote that it sent before the restart.
        if self.has_vote() && !self.voter.replay_inputs.is_empty() {
            let inputs = std::mem::take(&mut self.voter.replay_inputs);
            let height = self.next_height();
            self.run_consensus_step(now, |consensus, build_value| consensus.restore(now, inputs, build_value));
            if self.next_height() != height {
                return;
            }
        }
        self.run_consensus_step(now, step);
    }

    /// Calls `step` on the consensus. Then it logs the records, queues the messages, and applies the decision, if any.
    fn run_consensus_step(
        &mut self,
        now: Instant,
        step: impl FnOnce(&mut Consensus, BuildValue<'_>) -> Option<Decision>,
    ) {
        let elapsed_ms = self.clock.elapsed(now);
        let first_round_batch_len = self.target_batch_len();
        let Some(state) = &self.state else { return };
        let Some(consensus) = &mut self.voter.consensus else { return };

        let build_value = |round: Round| {
            // Round 0 may have failed because its batch was too long for the links, so later rounds use a small one.
            let target_len = if round == Round::ZERO {
                first_round_batch_len
            } else {
                state.faults.target_batch_len(state.seats.len())
            };
            // In Byzantine mode a restarted seat refuses a large step of the decided time, since it did not see that
            // time pass. After two failed rounds, propose a step that it accepts.
            let limits_time_step = state.faults == Faults::Lies && round > Round::new(1);
            let elapsed = if limits_time_step { elapsed_ms.min(MAX_CLOCK_LEAD.as_millis() as u64) } else { elapsed_ms };

            let commands =
                self.voter.pool.build_batch(target_len, |from, generation| state.next_command_number(from, generation));
            let batch = Batch { by: self.me, elapsed, commands, extends: false };
            Batch { extends: state.needs_extension(batch.len()), ..batch }.encode()
        };
        consensus.timeout_margin = self.voter.timing.timeout_margin();
        consensus.proposal_margin = self.voter.timing.proposal_margin();
        let decision = step(consensus, &build_value);
        if let Some(delay) = consensus.proposal_delay.take() {
            self.voter.timing.on_proposal(delay);
        }
        if decision.is_some() {
            self.voter.timing.on_round_decided(now.since(consensus.round_started_at));
        }

        // The records go to the journal before the messages, so that a vote is sent only once its cause is on disk.
        let messages = std::mem::take(&mut consensus.messages);
        let has_proposed_or_voted = std::mem::take(&mut consensus.has_proposed_or_voted);
        for record in consensus.records.drain(..) {
            if has_proposed_or_voted { self.journal.append(&record) } else { self.journal.append_lazily(&record) }
        }
        if has_proposed_or_voted {
            self.voter.participation.voted(self.me, 0);
        }

        let other_seats = self.other_seats();
        for message in &messages {
            if let Message::Propose(proposal, _) = message {
                self.clock.on_proposal_seen(now, proposal.value.id);
            }
            self.send(other_seats.iter().copied(), message);
        }

        self.report_equivocations(now);
        if let Some(decision) = decision {
            self.decide(now, &decision);
        }
    }

    /// In Byzantine mode, submits a proof against each seat that has signed conflicting votes, once for each seat.
    fn report_equivocations(&mut self, now: Instant) {
        let Some(state) = &self.state else { return };
        let Some(consensus) = &mut self.voter.consensus else { return };

        let mut accusations = Vec::new();
        for (first_vote, second_vote) in std::mem::take(&mut consensus.equivocations) {
            let SeatIndex(index) = first_vote.by;
            let Some(seat) = state.seats.get(usize::from(index)) else { continue };
            if state.faults == Faults::Lies && state.needs_proof_against(seat.id) && self.voter.accused.insert(seat.id)
            {
                accusations.push(state::evidence_command(&Proof { by: seat.id, votes: [first_vote, second_vote] }));
            }
        }

        for command in accusations {
            self.enqueue_command(now, command);
        }
    }

    /// Creates an idle consensus for the next height, if this member has a seat and any key that it needs.
    pub(crate) fn begin_height(&mut self) {
        self.revision += 1;
        let Some(state) = &self.state else { return };

        let own_index = self.own_index().filter(|_| self.can_sign());
        self.voter.consensus = own_index.map(|own_index| {
            let seats = state.seats.iter().map(|seat| seat.id).collect();
            Consensus::new(state.now.height + 1, own_index, seats, state.first_proposer(), self.signing())
        });
        self.update_down_seats();
    }

    /// Tells the consensus which seats the failure detector does not report as alive.
    pub(crate) fn update_down_seats(&mut self) {
        let Some(state) = &self.state else { return };
        let Some(consensus) = &mut self.voter.consensus else { return };
        let down_seats = state.seats.iter().enumerate().filter(|(_, seat)| self.links.is_down(seat.id));
        consensus.down_seats_mask = down_seats.fold(0, |mask, (index, _)| mask | (1 << index));
    }
}
