//! One instance of Tendermint consensus. It decides one value, a batch of commands, for one *height* (log position).
//!
//! The *driver* is the Tendermint state machine of the Malachite library: it turns inputs, such as votes, into outputs.
//! This file gives it timers, signatures and retransmission, and collects its inputs for the write-ahead log. It does
//! no I/O: the caller drains `records` and `messages`.
//!
//! See [`crate::committee`] for seats (validators), and [`crate::voter`] for the modes of `Faults`.
//!
//! - A height takes one or more *rounds*. In each, one seat proposes a value. The seats then *prevote* and *precommit*,
//!   either for that value or for *nil*. A quorum of precommits for a value decides it.
//! - *This seat* is the local member. A *quorum* is a majority of the seats, or over two thirds in Byzantine mode.
//! - A *polka* is a quorum of prevotes for one value in one round.
//! - A height is *idle* until this seat enters its first round.
//! - A *spare* vote is one without which round 0 should still reach a quorum. Its seat sends it only if the height is
//!   still undecided after a delay, to save traffic.
//! - In Byzantine mode everything is signed.
//! - `Cx` holds no data. It only names the types of votes, values and seats for the Malachite library.
//!
//! Each function that returns an `Option<Decision>` returns `Some` if the height is decided by that call.

mod timers;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use arc_malachitebft_core_driver::{Driver, Input, Output, Step};
use arc_malachitebft_core_types::{NilOrVal, Round, SignedMessage, Validity, VoteType};
use gossip_core::{Instant, NodeId};

use crate::links::outbox::TARGET_DATAGRAM_BYTES;
use crate::log::record::{Record, polka, votes_of};
use crate::signing::{Faults, Signing};
use crate::wire::batch::Batch;
use crate::wire::context::{Cx, Height, Proposal, SeatIndex, SignedProposal, SignedVote, Validators, Value, Vote};
use crate::wire::decision::{Decision, Votes, is_quorum};
use crate::wire::message::{Message, proposal_bytes, vote_bytes};

use self::timers::Timer;

/// Interval at which this seat retransmits the votes of an undecided round, and its proposal if that is short or lost.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(200);
/// A seat passes on another one's long proposal only from this round on. Before, that proposal is most likely in
/// flight.
const FORWARD_LONG_FROM_ROUND: i64 = 2;
/// Time for which a seat holds back a spare vote. The vote is then sent if the height is still undecided.
const SPARE_VOTE_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of different proposals that are accepted for one round. An honest proposer makes only one.
const MAX_PROPOSALS_PER_ROUND: usize = 4;
/// A proposal is dropped if it is more than this many rounds ahead of this seat. The other seats retransmit it, so this
/// seat can accept it after catching up.
const MAX_PROPOSAL_ROUNDS_AHEAD: i64 = 2;
/// Number of votes for future rounds that each seat may send, as long as this seat is in round 0.
const FUTURE_VOTE_LIMIT_BASE: u32 = 64;
/// Number of further votes for future rounds that each seat may send, for each round that this seat advances.
const FUTURE_VOTE_LIMIT_PER_ROUND: u32 = 4;

/// Builds the value that this seat proposes in a round. It is called only if this seat is that round's proposer.
pub(crate) type BuildValue<'a> = &'a dyn Fn(Round) -> Value;

/// This seat's state in the consensus on one height.
pub(crate) struct Consensus {
    height: Height,
    own_index: SeatIndex,
    /// The member in each seat, by seat index.
    seats: Vec<NodeId>,
    pub(crate) signing: Signing,
    /// The seats that the failure detector does not report as alive. Bit `n` stands for seat `n`.
    pub(crate) down_seats_mask: u32,
    /// The proposer of round 0. In each further round, the next seat proposes.
    first_proposer: SeatIndex,
    driver: Driver<Cx>,
    /// When this seat entered round 0, or resumed after a restart. `None` while the height is idle.
    pub(crate) started_at: Option<Instant>,
    /// When this seat entered the current round.
    pub(crate) round_started_at: Instant,
    /// Extra time for the timeouts, which the caller derives from the measured delays of disks and links.
    pub(crate) timeout_margin: Duration,
    /// Extra time allowed for a proposal, which the caller derives from earlier proposals and fsyncs.
    pub(crate) proposal_margin: Duration,
    timers: Vec<Timer>,
    /// The proposals that this seat has made, kept for retransmission.
    own_proposals: BTreeMap<Round, Message>,
    retransmit_at: Instant,
    /// Number of votes that each seat has sent for a round that this seat had not reached, by seat index.
    future_vote_counts: Vec<u32>,

    // Output, which the caller drains after each call.
    /// Pairs of conflicting votes by one seat. In Byzantine mode each pair proves that the seat is faulty.
    pub(crate) equivocations: Vec<(SignedVote, SignedVote)>,
    /// The time from the start of the height to the arrival of the first round's proposal.
    pub(crate) proposal_delay: Option<Duration>,
    /// The driver's inputs, to be appended to the write-ahead log.
    pub(crate) records: Vec<Record>,
    /// Whether an input in `records` made this seat propose or vote. If so, the records must be on disk before
    /// `messages` are sent.
    pub(crate) has_proposed_or_voted: bool,
    /// Messages to send to all other seats.
    pub(crate) messages: Vec<Message>,
}

impl Consensus {
    pub(crate) fn new(
        height: u64,
        own_index: SeatIndex,
        seats: Vec<NodeId>,
        first_proposer: SeatIndex,
        signing: Signing,
    ) -> Self {
        let height = Height(height);
        Self {
            height,
            own_index,
            down_seats_mask: 0,
            first_proposer,
            driver: Driver::new(Cx, height, Validators::new(seats.len()), own_index, signing.faults.thresholds()),
            future_vote_counts: vec![0; seats.len()],
            equivocations: Vec::new(),
            seats,
            signing,
            started_at: None,
            round_started_at: Instant::ZERO,
            timeout_margin: Duration::ZERO,
            proposal_margin: Duration::ZERO,
            timers: Vec::new(),
            own_proposals: BTreeMap::new(),
            retransmit_at: Instant::FAR_FUTURE,
            proposal_delay: None,
            records: Vec::new(),
            has_proposed_or_voted: false,
            messages: Vec::new(),
        }
    }

    /// Replays the inputs from the write-ahead log, which puts the driver back where it was before a restart.
    pub(crate) fn restore(
        &mut self,
        now: Instant,
        inputs: Vec<Input<Cx>>,
        build_value: BuildValue<'_>,
    ) -> Option<Decision> {
        // Restart only the timers that were running. Any other timer would end a round without a reason.
        let mut running_timeouts = Vec::new();
        for input in inputs {
            if let Input::TimeoutElapsed(elapsed) = &input {
                running_timeouts.retain(|timeout| timeout != elapsed);
            }
            for output in self.driver.process(input).unwrap_or_default() {
                if let Output::ScheduleTimeout(timeout) = output {
                    running_timeouts.push(timeout);
                }
            }
        }

        let round = self.driver.round();
        if let Some((decided_round, value)) = self.driver.decided_value() {
            return Some(self.build_decision(decided_round, value));
        }
        if !round.is_defined() {
            return None;
        }

        self.started_at = Some(now);
        self.round_started_at = now;
        self.retransmit_at = now;
        self.timers = running_timeouts
            .into_iter()
            .filter(|timeout| timeout.round == round)
            .map(|timeout| Timer::new(now, timeout, Duration::ZERO))
            .collect();
        if self.driver.step() == Step::Unstarted {
            return self.run_driver(now, Input::NewRound(self.height, round, self.proposer(round)), build_value);
        }

        // The driver outputs this seat's votes, but counts them only when they are fed back to it as inputs. A crash
        // may have come before those inputs were logged, so feed the last votes back now.
        let own_votes = [self.driver.last_prevote().cloned(), self.driver.last_precommit().cloned()];
        own_votes.into_iter().flatten().find_map(|vote| self.on_vote(now, self.sign_vote(vote), build_value))
    }

    /// Whether this seat has entered a round of the height.
    pub(crate) fn is_started(&self) -> bool {
        self.started_at.is_some()
    }

    /// Enters round 0, unless the height has started already.
    pub(crate) fn start(&mut self, now: Instant, build_value: BuildValue<'_>) -> Option<Decision> {
        if self.is_started() {
            return None;
        }
        self.started_at = Some(now);
        self.reset_retransmit_timer(now);
        self.run_driver(now, Input::NewRound(self.height, Round::ZERO, self.proposer(Round::ZERO)), build_value)
    }

    /// Handles a prevote or precommit of any seat. A valid vote starts the height if it is idle.
    pub(crate) fn on_vote(&mut self, now: Instant, vote: SignedVote, build_value: BuildValue<'_>) -> Option<Decision> {
        if vote.height != self.height || seat_index(vote.by) >= self.seats.len() || !self.try_admit_vote(&vote) {
            return None;
        }
        if let Some(decision) = self.start(now, build_value) {
            return Some(decision);
        }
        self.run_driver(now, Input::Vote(vote), build_value)
    }

    /// Returns whether a vote goes to the driver: it is new, correctly signed, and its seat has not sent too many votes
    /// for future rounds. A vote for a future round counts towards that limit.
    ///
    /// A vote that conflicts with an earlier one of the same seat is refused, and the pair goes to `equivocations`.
    fn try_admit_vote(&mut self, vote: &SignedVote) -> bool {
        let known_votes = self.driver.votes();
        let voter_index = seat_index(vote.by);
        if known_votes.has_vote(vote)
            || known_votes.is_saturated_conflict(vote)
            || !self.signing.is_signed(self.seats[voter_index], &vote_bytes(&vote.message), &vote.signature)
        {
            return false;
        }

        self.equivocations.extend(self.driver.votes_mut().detect_equivocation(vote.clone()));
        if self.driver.votes().conflicting_vote(vote).is_some() {
            return false;
        }

        // The driver stores votes for future rounds, so a faulty seat could fill the memory with them.
        let round = self.driver.round();
        if vote.round > round {
            self.future_vote_counts[voter_index] += 1;
        }
        let limit_growth = FUTURE_VOTE_LIMIT_PER_ROUND.saturating_mul(round.as_u32().unwrap_or(0));
        self.future_vote_counts[voter_index] <= FUTURE_VOTE_LIMIT_BASE.saturating_add(limit_growth)
    }

    /// Handles a proposal. A valid proposal starts the height if it is idle.
    ///
    /// If the proposal repeats the value of an earlier round, `polka_votes` are the prevotes that the value got there.
    pub(crate) fn on_proposal(
        &mut self,
        now: Instant,
        proposal: SignedProposal,
        polka_votes: Votes,
        build_value: BuildValue<'_>,
    ) -> Option<Decision> {
        if !self.is_new_and_valid(&proposal) {
            return None;
        }
        if let Some(decision) = self.start(now, build_value) {
            return Some(decision);
        }
        // A second proposal is an equivocation, and says nothing about the leader's speed.
        if proposal.round == Round::ZERO && self.driver.proposals_and_validities_for_round(Round::ZERO).is_empty() {
            self.proposal_delay = self.started_at.map(|at| now.since(at));
        }

        // This seat may have missed the prevotes in `polka_votes`, so the driver gets them before the proposal.
        let polka_round = proposal.polka;
        let value_id = proposal.value.id;
        let has_polka = polka_round.is_defined()
            && is_quorum(
                VoteType::Prevote,
                self.height,
                polka_round,
                value_id,
                &polka_votes,
                &self.seats,
                &self.signing,
            );
        if has_polka {
            let certificate = polka(self.height, polka_round, value_id, polka_votes);
            if let Some(decision) = self.run_driver(now, Input::PolkaCertificate(certificate), build_value) {
                return Some(decision);
            }
        }

        self.run_driver(now, Input::Proposal(proposal, Validity::Valid), build_value)
    }

    /// Whether a proposal is new, well formed, and signed by the proposer of its round. False if its round is too far
    /// ahead, or already has the maximum number of proposals.
    fn is_new_and_valid(&self, proposal: &SignedProposal) -> bool {
        let known_proposals = self.driver.proposals_and_validities_for_round(proposal.round);
        proposal.height == self.height
            && proposal.round.is_defined()
            && proposal.polka < proposal.round
            && proposal.round.as_i64() <= self.driver.round().as_i64() + MAX_PROPOSAL_ROUNDS_AHEAD
            && proposal.by == self.proposer(proposal.round)
            && known_proposals.len() < MAX_PROPOSALS_PER_ROUND
            && known_proposals.iter().all(|(known, _)| known.message != proposal.message)
            && self.has_valid_signature(proposal)
            && Batch::decode(&proposal.value).is_some()
    }

    fn has_valid_signature(&self, proposal: &SignedProposal) -> bool {
        let proposer = self.seats[seat_index(proposal.by)];
        self.signing.is_signed(proposer, &proposal_bytes(&proposal.message), &proposal.signature)
    }

    fn sign_vote(&self, vote: Vote) -> SignedVote {
        let signature = self.signing.sign(&vote_bytes(&vote));
        SignedMessage::new(vote, signature)
    }

    /// Builds the `Decision` for a decided value. In Byzantine mode it includes a quorum of signed precommits, as proof
    /// for other members.
    fn build_decision(&self, round: Round, value: Value) -> Decision {
        let mut votes = Votes::new();
        if self.signing.faults == Faults::Lies {
            let precommits = self.driver.restore_precommits(round, &value.id);
            let quorum = self.signing.faults.quorum(self.seats.len());
            votes.extend(precommits.into_iter().map(|vote| (vote.by, vote.signature)).take(quorum));
        }
        Decision { value, round, votes }
    }

    /// Passes each expired timer to the driver, and then retransmits if that is due.
    pub(crate) fn handle_timeout(&mut self, now: Instant, build_value: BuildValue<'_>) -> Option<Decision> {
        while let Some(index) = self.timers.iter().position(|timer| self.deadline(timer) <= now) {
            let timer = self.timers.swap_remove(index);
            if let Some(decision) = self.run_driver(now, Input::TimeoutElapsed(timer.timeout), build_value) {
                return Some(decision);
            }
        }

        if self.retransmit_at <= now {
            self.retransmit(now);
        }
        None
    }

    /// When to call [`Self::handle_timeout`] next. `None` while the height is idle.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        if !self.is_started() {
            return None;
        }
        self.timers.iter().map(|timer| self.deadline(timer)).chain([self.retransmit_at]).min()
    }

    /// Feeds an input to the driver and acts on its outputs, until they cause no further input.
    fn run_driver(&mut self, now: Instant, input: Input<Cx>, build_value: BuildValue<'_>) -> Option<Decision> {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.records.push(Record::DriverInput(input.clone()));
            if matches!(input, Input::NewRound(..)) {
                self.round_started_at = now;
            }

            // An error only means that the driver has no use for the input, such as a vote for an old round.
            for output in self.driver.process(input).unwrap_or_default() {
                match output {
                    Output::NewRound(height, round) => {
                        inputs.push_back(Input::NewRound(height, round, self.proposer(round)));
                    }
                    Output::GetValue(_, round, _) => inputs.push_back(Input::ProposeValue(round, build_value(round))),
                    Output::ScheduleTimeout(timeout) => self.start_timer(now, timeout),
                    Output::Propose(proposal) => {
                        let proposal = self.send_proposal(now, proposal);
                        inputs.push_back(Input::Proposal(proposal, Validity::Valid));
                    }
                    Output::Vote(vote) => {
                        let vote = self.cast_vote(now, vote);
                        inputs.push_back(Input::Vote(vote));
                    }
                    Output::Decide(_, proposal) => return Some(self.build_decision(proposal.round, proposal.value)),
                }
            }
        }
        None
    }

    /// Signs this seat's proposal and queues it for the other seats. Returns it, because the driver needs it as an
    /// input.
    fn send_proposal(&mut self, now: Instant, proposal: Proposal) -> SignedProposal {
        self.has_proposed_or_voted = true;
        let signature = self.signing.sign(&proposal_bytes(&proposal));
        let proposal = SignedMessage::new(proposal, signature);

        let message = self.proposal_message(proposal.clone());
        self.own_proposals.insert(proposal.round, message.clone());
        self.messages.push(message);
        self.reset_retransmit_timer(now);
        proposal
    }

    /// Signs this seat's vote and queues it for the other seats. Returns it, because the driver needs it as an input.
    ///
    /// A spare vote is not queued. The retransmission timer sends it after `SPARE_VOTE_DELAY`, if the height is still
    /// undecided then.
    fn cast_vote(&mut self, now: Instant, vote: Vote) -> SignedVote {
        self.has_proposed_or_voted = true;
        let vote = self.sign_vote(vote);

        if vote.value.is_nil() || vote.round != Round::ZERO || self.must_send_vote_at_once(&vote) {
            self.messages.push(Message::Vote(vote.clone()));
            self.reset_retransmit_timer(now);
        } else {
            self.retransmit_at = now + SPARE_VOTE_DELAY;
        }
        vote
    }

    fn reset_retransmit_timer(&mut self, now: Instant) {
        self.retransmit_at = now + RETRANSMIT_INTERVAL.max(self.timeout_margin);
    }

    fn is_down(&self, index: SeatIndex) -> bool {
        (self.down_seats_mask >> seat_index(index)) & 1 == 1
    }

    /// Whether this seat must send its vote for a value in round 0 immediately. If not, the vote is a spare one.
    ///
    /// To save traffic, only a majority sends precommits immediately: the proposer and the live seats that follow
    /// it. One more seat sends its prevote immediately, because all precommits wait for the prevotes.
    ///
    /// All seats send immediately in two cases:
    ///
    /// - In Byzantine mode, which needs all votes.
    /// - With three seats, where a seat's prevote and precommit share one datagram and one disk write anyway.
    fn must_send_vote_at_once(&self, vote: &Vote) -> bool {
        let seat_count = self.seats.len();
        if self.signing.faults == Faults::Lies || seat_count == 3 {
            return true;
        }

        let majority = seat_count / 2 + 1;
        let sender_count = majority + usize::from(vote.kind == VoteType::Prevote);
        let proposer_index = seat_index(self.proposer(vote.round));
        (0..seat_count)
            .map(|offset| SeatIndex(((proposer_index + offset) % seat_count) as u8))
            .filter(|index| *index == self.own_index || !self.is_down(*index))
            .take(sender_count)
            .any(|index| index == self.own_index)
    }

    /// Whether the seat at `index` should send its prevote immediately in round 0. If so, the caller counts a missing
    /// prevote as a vote that that seat has missed.
    ///
    /// False for a live seat that may hold its vote back, because the quorum does not need it.
    pub(crate) fn expects_prevote_from(&self, index: SeatIndex) -> bool {
        let seat_count = self.seats.len();
        let offset_from_proposer = (seat_index(index) + seat_count - seat_index(self.first_proposer)) % seat_count;
        let prevote_sender_count = seat_count / 2 + 2;
        self.signing.faults == Faults::Lies || offset_from_proposer < prevote_sender_count || self.is_down(index)
    }

    /// Queues this seat's proposal for the current round again, or else the proposal that it last prevoted for. Also
    /// queues the votes that made this seat enter the current round, and all known votes of that round.
    ///
    /// The votes of other seats are included, so that a seat that hears only this one can still follow.
    fn retransmit(&mut self, now: Instant) {
        self.reset_retransmit_timer(now);
        let round = self.driver.round();

        let prevoted_proposal = self.driver.last_prevote().and_then(|vote| match vote.value {
            NilOrVal::Val(id) => self.driver.valid_proposal_for_round_and_value(vote.round, id).cloned(),
            NilOrVal::Nil => None,
        });
        if let Some(own_proposal) = self.own_proposals.get(&round) {
            self.messages.push(own_proposal.clone());
        } else if let Some(proposal) = prevoted_proposal
            && (proposal.value.bytes().len() <= TARGET_DATAGRAM_BYTES || round.as_i64() >= FORWARD_LONG_FROM_ROUND)
        {
            self.messages.push(self.proposal_message(proposal));
        }

        let round_entry_votes =
            self.driver.round_certificate().map(|entry| entry.certificate.votes(&Cx).collect::<Vec<_>>());
        let current_round_votes = self.driver.votes().per_round(round).map(|votes| votes.received_votes().to_vec());
        let mut distinct_votes: Vec<SignedVote> = Vec::new();
        for vote in round_entry_votes.into_iter().chain(current_round_votes).flatten() {
            if !distinct_votes.contains(&vote) {
                distinct_votes.push(vote);
            }
        }
        self.messages.extend(distinct_votes.into_iter().map(Message::Vote));
    }

    /// The message for a proposal. If the value had a quorum of prevotes in an earlier round, those are attached.
    fn proposal_message(&self, proposal: SignedProposal) -> Message {
        let certificate = self.driver.polka_certificate(proposal.polka, &proposal.value.id);
        Message::Propose(proposal, certificate.map(votes_of).unwrap_or_default())
    }

    /// The id of the member that proposes in a round.
    pub(crate) fn proposer_id(&self, round: Round) -> NodeId {
        self.seats[seat_index(self.proposer(round))]
    }

    /// The index of the seat that proposes in a round. The seats take turns.
    fn proposer(&self, round: Round) -> SeatIndex {
        let round = round.as_u32().unwrap_or(0) as usize;
        SeatIndex(((seat_index(self.first_proposer) + round) % self.seats.len()) as u8)
    }
}

fn seat_index(SeatIndex(index): SeatIndex) -> usize {
    usize::from(index)
}
