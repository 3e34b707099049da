//! The voter: a member with a seat and its log. It proposes and votes.

mod consensus;
mod fairness;
#[cfg(test)]
pub(crate) mod liars;
mod pace;
mod pool;
pub(crate) mod roll_call;
mod seat;
pub(crate) mod stats;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_malachitebft_core_driver::Input;
use arc_malachitebft_core_types::Round;
use gossip_core::{Instant, KeyPair, NodeId};

use crate::clock::HASTE;
use crate::committee::Committee;
use crate::machine::Machine;
use crate::proof::Proof;
use crate::signing::Faults;
use crate::state::{self, Seat};
use crate::wire::batch::{Batch, Commands};
use crate::wire::context::{Cx, Place, SignedProposal, SignedVote, Value};
use crate::wire::decision::{Decision, Votes};
use crate::wire::message::Message;

use self::consensus::Consensus;
use self::fairness::Tenure;
use self::pace::Pace;
use self::pool::Pool;
use self::roll_call::RollCall;
use self::stats::{Stats, Turnout};
use crate::state::Applied;

/// Maximum length of a batch. With its votes it fits a frame of 64 KiB.
const MAX_BATCH: usize = 62 << 10;

#[derive(Default)]
pub(crate) struct Voter {
    /// The decision in flight, if this member has a vote.
    consensus: Option<Consensus>,
    /// The log's records of the decision in flight. The consensus hears them before anything else.
    resume: Vec<Input<Cx>>,
    pool: Pool,
    pace: Pace,
    tenure: Option<Tenure>,
    /// No decision begins before this time.
    paused_until: Option<Instant>,
    /// Members that this one has accused of lying.
    accused: BTreeSet<NodeId>,
    /// Whether this member is about to stop.
    is_retiring: bool,
    roll_call: RollCall,
    stats: Stats,
    turnout: Turnout,
    #[cfg(test)]
    lies: Option<liars::Lies>,
}

impl Voter {
    /// Whether a height is in flight.
    pub(crate) fn is_deciding(&self) -> bool {
        self.consensus.as_ref().is_some_and(Consensus::is_started)
    }

    /// Whether a vote for the next height may have left, also before a restart.
    pub(crate) fn may_have_voted(&self) -> bool {
        !self.resume.is_empty() || self.is_deciding()
    }

    pub(crate) fn is_retiring(&self) -> bool {
        self.is_retiring
    }

    /// Takes the log's records of the decision in flight.
    pub(crate) fn resume_with(&mut self, inputs: Vec<Input<Cx>>) {
        self.resume = inputs;
    }

    /// Drops those records, because their height is decided.
    pub(crate) fn end_height(&mut self) {
        self.resume.clear();
    }

    /// Notes the arrival of a vote for the height that is this far before the next one.
    pub(crate) fn count_vote(&mut self, seat: NodeId, age: u64) {
        self.turnout.voted(seat, age);
    }

    /// Drops the commands that a batch has decided.
    pub(crate) fn drop_decided<A>(&mut self, now: Instant, batch: &Batch, applied: &[Applied<A>]) {
        if batch.commands.is_empty() {
            self.pool.drop_abandoned(now);
        }
        self.pool.rotate(batch.commands.last().map(|commands| commands.from));
        for command in applied {
            self.pool.decided(command.from, command.generation, command.number + 1);
        }
    }

    /// Drops all that belongs to a state that is dropped.
    pub(crate) fn abandon(&mut self) {
        self.consensus = None;
        self.paused_until = None;
        self.resume.clear();
        self.pool = Pool::default();
        self.tenure = None;
    }

    pub(crate) fn forget_accused(&mut self) {
        self.accused.clear();
    }

    pub(crate) fn note_sync(&mut self, time: Duration) {
        self.pace.note_sync(time);
    }

    pub(crate) fn allowance(&self) -> Duration {
        self.pace.allowance()
    }

    pub(crate) fn pause(&mut self, until: Instant) {
        self.paused_until = Some(until);
    }
}

impl<M: Machine> Committee<M> {
    /// Sets the key pair of this member, by which it signs in a committee whose members may lie. In such a committee
    /// it does not vote before this call. A decision in flight keeps its votes.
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

    /// The place of this member's seat.
    pub(crate) fn place(&self) -> Option<Place> {
        self.state.as_ref()?.place(Seat { id: self.me, born: self.born? })
    }

    /// Keeps the commands of a member for a proposal.
    pub(crate) fn take_commands(&mut self, commands: Commands) {
        if let Some(next) = self.state.as_ref().and_then(|state| state.next(commands.from, commands.generation)) {
            self.voter.pool.add(commands, next, &self.signing());
        }
    }

    /// Handles a vote for the height in flight.
    pub(crate) fn hear_vote(&mut self, now: Instant, vote: SignedVote) {
        self.drive(now, |consensus, batch| consensus.vote(now, vote, batch));
    }

    /// Handles a proposal for the height in flight.
    pub(crate) fn hear_proposal(&mut self, now: Instant, proposal: SignedProposal, votes: Votes) {
        let Some(batch) = Batch::decode(&proposal.value) else { return };
        // Only the first round is refused for that, so the next proposer takes over and the height is still decided.
        let is_unfair = proposal.round == Round::ZERO && self.withholds(now, &batch);
        if !is_unfair && self.is_acceptable(now, &proposal, &batch) {
            self.clock.see(now, proposal.value.id);
            self.drive(now, |consensus, batch| consensus.proposal(now, proposal, votes, batch));
        }
    }

    pub(crate) fn handle_round_timeout(&mut self, now: Instant) {
        if !self.journal.is_syncing() {
            self.drive(now, |consensus, batch| consensus.handle_timeout(now, batch));
        }
    }

    /// The next deadline of the voter. No round gives up while this member's own vote waits for the disk.
    pub(crate) fn voter_timeout(&self) -> Option<Instant> {
        let consensus = self.voter.consensus.as_ref().filter(|_| !self.journal.is_syncing());
        self.voter.paused_until.or_else(|| consensus.and_then(Consensus::poll_timeout).or_else(|| self.due_at()))
    }

    /// Begins a decision if there is a reason. Returns whether it did.
    pub(crate) fn start_if_due(&mut self, now: Instant) -> bool {
        self.voter.paused_until.take_if(|until| *until <= now);
        let is_idle = self.has_vote() && !self.voter.is_deciding() && self.voter.paused_until.is_none();
        let is_due = is_idle && self.is_due(now) && !self.is_outvoted();
        if is_due {
            self.ask_for_large_batches(now);
            self.drive(now, |consensus, batch| consensus.start(now, batch));
        }
        is_due
    }

    fn is_due(&self, now: Instant) -> bool {
        let Some(state) = &self.state else { return false };
        self.voter.pool.has_work(|from, generation| state.next(from, generation))
            || self.due_at().is_some_and(|deadline| deadline <= now)
    }

    /// When a decision is due even if nobody asks for one.
    fn due_at(&self) -> Option<Instant> {
        if self.is_outvoted() {
            return None;
        }
        let state = self.state.as_ref().filter(|_| self.voter.consensus.as_ref().is_some_and(|c| !c.is_started()))?;
        let rest = state.machine.deadline()?.saturating_sub(state.now.clock);
        Some(self.clock.after(rest))
    }

    /// Whether a proposal is within the limits, and contains nothing that its proposer has made up: commands of others,
    /// time that has not passed, another proposer, or an extension that is not due.
    fn is_acceptable(&self, now: Instant, proposal: &SignedProposal, batch: &Batch) -> bool {
        let (Some(state), Some(consensus)) = (&self.state, &self.voter.consensus) else { return false };
        if proposal.value.bytes().len() > MAX_BATCH || !batch.commands.iter().all(Commands::are_within_limit) {
            return false;
        }
        let signing = self.signing();
        if signing.faults == Faults::Crashes {
            return true;
        }
        let is_due = state.now.clock.saturating_add(batch.elapsed) <= self.clock.latest(now)
            && batch.by == consensus.proposing_member(proposal.round)
            && (!batch.extends || state.needs_extension(batch.len()) && self.are_all_current());
        // If a quorum has voted for the value before, it has checked that too.
        (proposal.polka.is_defined() || is_due) && batch.commands.iter().all(|commands| signing.are_sealed(commands))
    }

    /// Lets the consensus do something, and does what follows from it.
    fn drive(&mut self, now: Instant, step: impl FnOnce(&mut Consensus, &dyn Fn(Round) -> Value) -> Option<Decision>) {
        // Nothing may happen at this height before the consensus knows what it said before a restart.
        if self.has_vote() && !self.voter.resume.is_empty() {
            let (inputs, height) = (std::mem::take(&mut self.voter.resume), self.next());
            self.step(now, |consensus, batch| consensus.restore(now, inputs, batch));
            if self.next() != height {
                return;
            }
        }
        self.step(now, step);
    }

    fn step(&mut self, now: Instant, step: impl FnOnce(&mut Consensus, &dyn Fn(Round) -> Value) -> Option<Decision>) {
        let (elapsed, full, may_extend) = (self.clock.elapsed(now), self.full_batch(), self.are_all_current());
        let (Some(state), Some(consensus)) = (&self.state, &mut self.voter.consensus) else { return };
        let batch = |round: Round| {
            // The first round may have failed because its batch was too long for the links.
            let full = if round == Round::ZERO { full } else { state.faults.full_batch(state.seats.len()) };
            // A seat that has restarted has not seen the time before that pass, and refuses more than a little of it.
            let is_refused = state.faults == Faults::Lies && round > Round::new(1);
            let elapsed = if is_refused { elapsed.min(HASTE.as_millis() as u64) } else { elapsed };
            let commands = self.voter.pool.batch(full, |from, generation| state.next(from, generation));
            let batch = Batch { by: self.me, elapsed, commands, extends: false };
            Batch { extends: may_extend && state.needs_extension(batch.len()), ..batch }.encode()
        };
        consensus.allowance = self.voter.pace.allowance();
        let decided = step(consensus, &batch);
        if decided.is_some() {
            self.voter.pace.note_round(now.since(consensus.round_began));
        }
        let messages = std::mem::take(&mut consensus.messages);
        let has_spoken = std::mem::take(&mut consensus.has_spoken);
        for record in consensus.records.drain(..) {
            if has_spoken { self.journal.append(&record) } else { self.journal.append_lazily(&record) }
        }
        if has_spoken {
            self.voter.turnout.voted(self.me, 0);
        }
        let others = self.others();
        for message in &messages {
            if let Message::Propose(proposal, _) = message {
                self.clock.see(now, proposal.value.id);
            }
            self.send(others.iter().copied(), message);
        }
        self.accuse(now);
        if let Some(decision) = decided {
            self.decide(now, &decision);
        }
    }

    /// Has the committee keep the proofs that its consensus has found.
    fn accuse(&mut self, now: Instant) {
        let (Some(state), Some(consensus)) = (&self.state, &mut self.voter.consensus) else { return };
        let lies = std::mem::take(&mut consensus.lies).into_iter();
        let proofs = lies.filter_map(|(one, other)| {
            let by = state.seats.get(usize::from(one.by.0))?.id;
            let is_news = state.faults == Faults::Lies && state.is_news(by) && self.voter.accused.insert(by);
            is_news.then_some(Proof { by, votes: [one, other] })
        });
        for command in proofs.map(|proof| state::accuse(&proof)).collect::<Vec<_>>() {
            self.request(now, command);
        }
    }

    /// Prepares the decision of the next height, if this member has a seat.
    pub(crate) fn begin_height(&mut self) {
        self.revision += 1;
        let (Some(state), place) = (&self.state, self.place().filter(|_| self.can_sign())) else { return };
        let seats = || state.seats.iter().map(|seat| seat.id).collect();
        self.voter.consensus =
            place.map(|place| Consensus::new(state.now.height + 1, place, seats(), state.first(), self.signing()));
        self.note_down();
    }

    /// Tells the consensus which seats seem to be down.
    pub(crate) fn note_down(&mut self) {
        let (Some(state), Some(consensus)) = (&self.state, &mut self.voter.consensus) else { return };
        let down = state.seats.iter().enumerate().filter(|(_, seat)| self.links.is_down(seat.id));
        consensus.down = down.fold(0, |down, (place, _)| down | 1 << place);
    }

    /// Asks for large batches once more commands wait than a small one holds.
    fn ask_for_large_batches(&mut self, now: Instant) {
        let Some(state) = self.state.as_ref().filter(|state| !state.has_large_batches) else { return };
        if self.voter.pool.exceeds(self.full_batch()) && self.are_all_current() {
            let command = state::enlarge(state.changed);
            if !self.requests.contains(&command) {
                self.request_first(now, command);
            }
        }
    }
}
