//! The decision of one height: Malachite's driver with its timers, its record for the log, and repetitions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use arc_malachitebft_core_driver::{Driver, Input, Output, Step};
use arc_malachitebft_core_types::{NilOrVal, Round, SignedMessage, Timeout, TimeoutKind, Validity, VoteType};
use gossip_core::{Instant, NodeId};

use crate::log::record::{Record, polka, votes_of};
use crate::signing::{Faults, Signing};
use crate::wire::batch::Batch;
use crate::wire::context::{Cx, Height, Place, Places, SignedProposal, SignedVote, Value, Vote};
use crate::wire::decision::{Decision, Votes, is_quorum};
use crate::wire::message::{Message, proposal_bytes, vote_bytes};

/// Silence after which everything is said again.
const REPEAT: Duration = Duration::from_millis(200);
/// Time after which a vote is sent that was not needed at first.
const SPARE: Duration = Duration::from_millis(100);
/// Maximum number of proposals of one round. An honest member makes one.
const PROPOSALS: usize = 4;
/// Number of rounds by which a proposal may be early. A later one is repeated once votes have led to its round.
const ROUNDS_AHEAD: i64 = 2;
/// Number of votes for later rounds that are taken from each seat, and for each round that this member is in.
const AHEAD: (u32, u32) = (64, 4);

pub(crate) struct Consensus {
    height: Height,
    me: Place,
    /// The members that have a seat, by their places.
    seats: Vec<NodeId>,
    pub(crate) signing: Signing,
    /// Seats that seem to be down, one bit for each place.
    pub(crate) down: u32,
    /// The proposer of the first round. The others follow in the order of their places.
    first: Place,
    driver: Driver<Cx>,
    /// When the height began, if it is in flight.
    pub(crate) began: Option<Instant>,
    /// When the present round began.
    pub(crate) round_began: Instant,
    /// Time that is added to each timeout, for slow disks and links.
    pub(crate) allowance: Duration,
    timers: Vec<(Instant, Timeout)>,
    /// Proposals of this member, by their rounds.
    proposed: BTreeMap<Round, Message>,
    repeat_at: Instant,
    /// Number of votes for later rounds from each seat.
    ahead: Vec<u32>,
    /// Votes of one seat that exclude each other.
    pub(crate) lies: Vec<(SignedVote, SignedVote)>,
    /// Records for the log.
    pub(crate) records: Vec<Record>,
    /// Whether `records` led to a proposal or a vote of this member. Nothing may leave before they are on disk then.
    pub(crate) has_spoken: bool,
    /// Messages to all other seats.
    pub(crate) messages: Vec<Message>,
}

impl Consensus {
    pub(crate) fn new(height: u64, me: Place, seats: Vec<NodeId>, first: Place, signing: Signing) -> Self {
        let height = Height(height);
        Self {
            height,
            me,
            down: 0,
            first,
            driver: Driver::new(Cx, height, Places::new(seats.len()), me, signing.faults.thresholds()),
            ahead: vec![0; seats.len()],
            lies: Vec::new(),
            seats,
            signing,
            began: None,
            round_began: Instant::ZERO,
            allowance: Duration::ZERO,
            timers: Vec::new(),
            proposed: BTreeMap::new(),
            repeat_at: Instant::FAR_FUTURE,
            records: Vec::new(),
            has_spoken: false,
            messages: Vec::new(),
        }
    }

    /// Brings the driver where it was before a restart. Returns the value if it had decided.
    pub(crate) fn restore(
        &mut self,
        now: Instant,
        inputs: Vec<Input<Cx>>,
        batch: &dyn Fn(Round) -> Value,
    ) -> Option<Decision> {
        // Timers that ran run again. One that did not run must not: it would end a round without a reason.
        let mut running = Vec::new();
        for input in inputs {
            if let Input::TimeoutElapsed(timeout) = &input {
                running.retain(|other| other != timeout);
            }
            for output in self.driver.process(input).unwrap_or_default() {
                if let Output::ScheduleTimeout(timeout) = output {
                    running.push(timeout);
                }
            }
        }
        let round = self.driver.round();
        if let Some((round, value)) = self.driver.decided_value() {
            return Some(self.decision(round, value));
        }
        if !round.is_defined() {
            return None;
        }
        self.began = Some(now);
        self.round_began = now;
        self.repeat_at = now;
        self.timers =
            running.into_iter().filter(|t| t.round == round).map(|t| (now + duration(t, Duration::ZERO), t)).collect();
        if self.driver.step() == Step::Unstarted {
            return self.tell(now, Input::NewRound(self.height, round, self.proposer(round)), batch);
        }
        // The driver had said these, but was not told yet that it has.
        let votes = [self.driver.last_prevote().cloned(), self.driver.last_precommit().cloned()];
        votes.into_iter().flatten().find_map(|vote| self.vote(now, self.signed(vote), batch))
    }

    /// Whether the height is in flight.
    pub(crate) fn is_started(&self) -> bool {
        self.began.is_some()
    }

    /// Begins the height, if it has not begun.
    pub(crate) fn start(&mut self, now: Instant, batch: &dyn Fn(Round) -> Value) -> Option<Decision> {
        if self.is_started() {
            return None;
        }
        self.began = Some(now);
        self.repeat_at = now + REPEAT.max(self.allowance);
        self.tell(now, Input::NewRound(self.height, Round::ZERO, self.proposer(Round::ZERO)), batch)
    }

    /// Handles a vote of any seat. Returns the value if it is decided now.
    pub(crate) fn vote(&mut self, now: Instant, vote: SignedVote, batch: &dyn Fn(Round) -> Value) -> Option<Decision> {
        if vote.height != self.height || usize::from(vote.by.0) >= self.seats.len() || !self.is_new(&vote) {
            return None;
        }
        let decided = self.start(now, batch);
        if decided.is_some() {
            return decided;
        }
        self.tell(now, Input::Vote(vote), batch)
    }

    /// Whether the driver needs a vote. If it excludes an earlier one, both are kept as proof.
    fn is_new(&mut self, vote: &SignedVote) -> bool {
        let (votes, place) = (self.driver.votes(), usize::from(vote.by.0));
        if votes.has_vote(vote)
            || votes.is_saturated_conflict(vote)
            || !self.signing.is_signed(self.seats[place], &vote_bytes(&vote.message), &vote.signature)
        {
            return false;
        }
        self.lies.extend(self.driver.votes_mut().detect_equivocation(vote.clone()));
        if self.driver.votes().conflicting_vote(vote).is_some() {
            return false;
        }
        let round = self.driver.round();
        if vote.round > round {
            self.ahead[place] += 1;
        }
        self.ahead[place] <= AHEAD.0.saturating_add(AHEAD.1.saturating_mul(round.as_u32().unwrap_or(0)))
    }

    /// Handles a proposal, and the votes for its value in an earlier round. Returns the value if it is decided now.
    pub(crate) fn proposal(
        &mut self,
        now: Instant,
        proposal: SignedProposal,
        votes: Votes,
        batch: &dyn Fn(Round) -> Value,
    ) -> Option<Decision> {
        let known = self.driver.proposals_and_validities_for_round(proposal.round);
        let is_valid = proposal.height == self.height
            && proposal.round.is_defined()
            && proposal.polka < proposal.round
            && proposal.round.as_i64() <= self.driver.round().as_i64() + ROUNDS_AHEAD
            && proposal.by == self.proposer(proposal.round)
            && known.len() < PROPOSALS
            && known.iter().all(|(known, _)| known.message != proposal.message)
            && self.is_signed(&proposal)
            && Batch::decode(&proposal.value).is_some();
        if !is_valid {
            return None;
        }
        let mut decided = self.start(now, batch);
        let (round, id) = (proposal.polka, proposal.value.id);
        if decided.is_none()
            && round.is_defined()
            && is_quorum(VoteType::Prevote, self.height, round, id, &votes, &self.seats, &self.signing)
        {
            decided = self.tell(now, Input::PolkaCertificate(polka(self.height, round, id, votes)), batch);
        }
        if decided.is_some() {
            return decided;
        }
        self.tell(now, Input::Proposal(proposal, Validity::Valid), batch)
    }

    fn is_signed(&self, proposal: &SignedProposal) -> bool {
        let seat = self.seats[usize::from(proposal.by.0)];
        self.signing.is_signed(seat, &proposal_bytes(&proposal.message), &proposal.signature)
    }

    fn signed(&self, vote: Vote) -> SignedVote {
        let signature = self.signing.sign(&vote_bytes(&vote));
        SignedMessage::new(vote, signature)
    }

    fn decision(&self, round: Round, value: Value) -> Decision {
        let mut votes = Votes::new();
        if self.signing.faults == Faults::Lies {
            let precommits = self.driver.restore_precommits(round, &value.id).into_iter();
            votes.extend(
                precommits.map(|vote| (vote.by, vote.signature)).take(self.signing.faults.quorum(self.seats.len())),
            );
        }
        Decision { value, round, votes }
    }

    /// Acts on every deadline that has passed. Returns the value if it is decided now.
    pub(crate) fn handle_timeout(&mut self, now: Instant, batch: &dyn Fn(Round) -> Value) -> Option<Decision> {
        while let Some(due) = self.timers.iter().position(|(at, _)| *at <= now) {
            let (_, timeout) = self.timers.swap_remove(due);
            let decided = self.tell(now, Input::TimeoutElapsed(timeout), batch);
            if decided.is_some() {
                return decided;
            }
        }
        if self.repeat_at <= now {
            self.repeat(now);
        }
        None
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let timers = self.timers.iter().map(|(at, _)| *at);
        self.is_started().then(|| timers.chain([self.repeat_at]).min()).flatten()
    }

    /// Tells the driver, and does what it asks for, until it asks for nothing more. Returns the value if it is decided.
    fn tell(&mut self, now: Instant, input: Input<Cx>, batch: &dyn Fn(Round) -> Value) -> Option<Decision> {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.records.push(Record::Told(input.clone()));
            if matches!(input, Input::NewRound(..)) {
                self.round_began = now;
            }
            // The driver refuses an input that it has no use for, such as a vote for an old round.
            for output in self.driver.process(input).unwrap_or_default() {
                match output {
                    Output::NewRound(height, round) => {
                        inputs.push_back(Input::NewRound(height, round, self.proposer(round)));
                    }
                    Output::GetValue(_, round, _) => inputs.push_back(Input::ProposeValue(round, batch(round))),
                    Output::ScheduleTimeout(timeout) => {
                        let is_hopeless =
                            timeout.kind == TimeoutKind::Propose && self.is_down(self.proposer(timeout.round));
                        let wait = if is_hopeless { Duration::ZERO } else { duration(timeout, self.allowance) };
                        self.timers.push((now + wait, timeout));
                    }
                    Output::Propose(proposal) => {
                        self.has_spoken = true;
                        let signature = self.signing.sign(&proposal_bytes(&proposal));
                        let proposal = SignedMessage::new(proposal, signature);
                        inputs.push_back(Input::Proposal(proposal.clone(), Validity::Valid));
                        let (round, message) = (proposal.round, self.carry(proposal));
                        self.proposed.insert(round, message.clone());
                        self.messages.push(message);
                        self.repeat_at = now + REPEAT.max(self.allowance);
                    }
                    Output::Vote(vote) => {
                        self.has_spoken = true;
                        let vote = self.signed(vote);
                        inputs.push_back(Input::Vote(vote.clone()));
                        if vote.value.is_nil() || vote.round != Round::ZERO || self.is_needed(&vote) {
                            self.messages.push(Message::Vote(vote));
                            self.repeat_at = now + REPEAT.max(self.allowance);
                        } else {
                            self.repeat_at = now + SPARE;
                        }
                    }
                    Output::Decide(_, proposal) => return Some(self.decision(proposal.round, proposal.value)),
                }
            }
        }
        None
    }

    fn is_down(&self, place: Place) -> bool {
        self.down >> place.0 & 1 == 1
    }

    /// Whether a vote is needed at once. The proposer and the seats after it vote until they are a majority, with one seat
    /// more for prevotes, since those come first. The votes of the others would only be traffic, unless one of those fails.
    /// Against liars all votes are needed. With three seats, both votes share a datagram and a write.
    fn is_needed(&self, vote: &Vote) -> bool {
        let seats = self.seats.len();
        if self.signing.faults == Faults::Lies || seats == 3 {
            return true;
        }
        let needed = seats / 2 + 1 + usize::from(vote.kind == VoteType::Prevote);
        let first = usize::from(self.proposer(vote.round).0);
        let order = (0..seats).map(|turn| Place(((first + turn) % seats) as u8));
        order.filter(|place| *place == self.me || !self.is_down(*place)).take(needed).any(|p| p == self.me)
    }

    /// Whether a seat's prevote is missed in the first round, if it does not come.
    pub(crate) fn is_expected(&self, place: Place) -> bool {
        let seats = self.seats.len();
        let turn = (usize::from(place.0) + seats - usize::from(self.first.0)) % seats;
        self.signing.faults == Faults::Lies || turn < seats / 2 + 2 || self.is_down(place)
    }

    /// Says again what others may lack: the proposal, and all votes that this member knows of the round. Others may hear
    /// less than this one. With these votes they can follow, even if they hear nobody else.
    fn repeat(&mut self, now: Instant) {
        self.repeat_at = now + REPEAT.max(self.allowance);
        let round = self.driver.round();
        let voted = self.driver.last_prevote().and_then(|vote| match vote.value {
            NilOrVal::Val(id) => self.driver.valid_proposal_for_round_and_value(vote.round, id).cloned(),
            NilOrVal::Nil => None,
        });
        let proposal = self.proposed.get(&round).cloned().or_else(|| voted.map(|voted| self.carry(voted)));
        self.messages.extend(proposal);
        let entered = self.driver.round_certificate().map(|entered| entered.certificate.votes(&Cx).collect::<Vec<_>>());
        let heard = self.driver.votes().per_round(round).map(|round| round.received_votes().to_vec());
        let mut votes: Vec<SignedVote> = Vec::new();
        for vote in entered.into_iter().chain(heard).flatten() {
            if !votes.contains(&vote) {
                votes.push(vote);
            }
        }
        self.messages.extend(votes.into_iter().map(Message::Vote));
    }

    /// A proposal with the votes for its value in an earlier round.
    fn carry(&self, proposal: SignedProposal) -> Message {
        let polka = self.driver.polka_certificate(proposal.polka, &proposal.value.id);
        Message::Propose(proposal, polka.map(votes_of).unwrap_or_default())
    }

    /// The member that proposes in a round.
    pub(crate) fn proposing_member(&self, round: Round) -> NodeId {
        self.seats[usize::from(self.proposer(round).0)]
    }

    fn proposer(&self, round: Round) -> Place {
        let round = round.as_u32().unwrap_or(0) as usize;
        Place(((usize::from(self.first.0) + round) % self.seats.len()) as u8)
    }
}

/// The time until a round gives up. It grows with each round, so that slow links are given enough of it. A vote needs
/// less of the allowance than a proposal, which may wait for the decision before it.
fn duration(timeout: Timeout, allowance: Duration) -> Duration {
    let (base, allowance) = if timeout.kind == TimeoutKind::Propose { (250, allowance) } else { (100, allowance / 8) };
    let round = u64::from(timeout.round.as_u32().unwrap_or(0));
    Duration::from_millis((base + 100 * round).min(3000)) + allowance
}
