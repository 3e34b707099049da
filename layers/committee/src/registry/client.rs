//! The client of the registry: the interface through which a member uses locks, elections and agreed keys.
//!
//! [`Client`] wraps this member's [`Committee`] layer, and adds three things:
//!
//! - It matches each decided command to the call that submitted it. A *ticket* identifies a call until its result
//!   comes.
//! - It submits this member's claims, and renews the lease that they share.
//! - It retries failed writes to the log, and keeps the member from voting while the disk fails.
//!
//! [`Client::advance`] runs after each input. See [`crate::registry`] and [`crate::committee`] for the terms.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::kv::Version;
use gossip_core::{Event, Instant, KeyPair, Layer, Node, NodeId, Peer};

use super::checks::Checks;
use super::claims::{ClaimCall, Claims, CommandOutcome, Held, LeaseCommand};
use super::health::Health;
use super::{Change, ClaimId, Command, Name, Registry, Reply};
use crate::committee::{Committee, News, PORT};
use crate::log::journal::Write;
use crate::machine::Moment;
use crate::refused::Refused;
use crate::requests::pending::{MAX_PENDING_COMMANDS, Ticket};
use crate::signing::Faults;
use crate::state::Answer;

/// Time after which a failed write to the log is handed to the application again.
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time after which an unfinished write to the log counts as a failure of the disk.
const WRITE_HANG_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two [`ClientNews::Holding`] events.
const HOLDING_EVENT_INTERVAL: Duration = Duration::from_secs(1);

/// A member's interface to the committee and its [`Registry`]. It is a [`Layer`] and does no I/O.
///
/// The application must persist each [`Write`], report the outcome, and poll the [`ClientNews`] events. The client
/// renews the lease for its claims automatically.
#[derive(Debug)]
pub struct Client {
    pub(super) committee: Committee<Registry>,
    claims: Claims,
    /// Requests to confirm that this member's copy of the registry is up to date.
    pub(super) freshness_checks: Checks,
    /// The commands in flight, by the ticket that the committee gave them. Callers get separate tickets.
    commands_in_flight: BTreeMap<Ticket, CommandPurpose>,
    /// Calls that wait for a committee to be founded, oldest first.
    pub(super) pending_foundings: VecDeque<PendingFounding>,
    /// Set while a newly founded committee is announced, and not all live members have acknowledged that yet.
    pub(super) founding_ack_wait: Option<FoundingAckWait>,
    /// The number of the last ticket that was given to a caller.
    last_ticket_number: u64,
    /// The write to the log that is not on disk yet. There is at most one.
    pending_write: Option<PendingWrite>,
    /// Problems of the disk and of this seat, and when each began.
    pub(super) health: Health,
    /// When the claims need attention next: for a renewal, a release, or the end of the lease.
    claims_deadline: Option<Instant>,
    /// When the next [`ClientNews::Holding`] is due. `None` while no lock is held.
    next_holding_event_at: Option<Instant>,
    /// The committee's change counter at the last [`Self::advance`]. Another value means that something has changed.
    seen_committee_revision: u64,
    /// Whether a [`ClientNews::Changed`] is due.
    is_changed_event_due: bool,
    /// Events that the application has not polled yet.
    pub(super) events: VecDeque<ClientNews>,
}

/// A call that waits for a committee to be founded.
#[derive(Debug)]
pub(super) struct PendingFounding {
    /// The ticket under which the caller gets the result.
    pub(super) ticket: Ticket,
    /// The members that the caller wants in the committee.
    pub(super) members: Vec<NodeId>,
    /// The kind of faults that the caller wants the committee to tolerate.
    pub(super) faults: Faults,
}

/// The wait for all live members to acknowledge the key that announces a new committee in the key-value store.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundingAckWait {
    /// The version of the announcing key, which the acks refer to.
    pub(super) key_version: Version,
    /// When the wait ends even if acks are missing.
    pub(super) deadline: Instant,
}

/// A write to the log that is not on disk yet.
#[derive(Debug)]
struct PendingWrite {
    write: Write,
    state: WriteState,
}

/// Why a command was submitted, which determines who gets its result.
#[derive(Debug)]
enum CommandPurpose {
    /// The application submitted it, and gets the result under this ticket.
    ApplicationCall(Ticket),
    /// A claim, a release or a renewal. Each of them extends the lease.
    ExtendLease(LeaseCommand),
    /// A read before the first claim. Once it is decided, the registry reflects all commands that this member submitted
    /// before its last restart.
    ReadBeforeFirstClaim,
}

/// The progress of a write to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteState {
    /// The application has taken the write, and has not reported its outcome yet.
    InFlight,
    /// The write has failed, and becomes ready again at this time.
    RetryAt(Instant),
    /// The write waits for [`Client::take_write`].
    Ready,
}

/// An event for the application, from [`Client::poll_news`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientNews {
    /// A command is decided.
    Answer {
        /// The ticket that the call returned.
        ticket: Ticket,
        /// The result. `None` if it is unknown: only the registry can then tell whether the command took effect.
        answer: Option<Answer<Reply>>,
    },
    /// A call that was accepted cannot be carried out.
    Refused {
        /// The ticket that the call returned.
        ticket: Ticket,
        /// The reason.
        why: Refused,
    },
    /// The state of a claim has changed.
    Claim {
        /// The number that [`Client::claim`] returned.
        number: u64,
        /// The new state.
        held: Held,
    },
    /// The height and time of one decision, and the changes that it made to the registry.
    Decided(Moment, Vec<Change>),
    /// Emitted every second while this member holds a lock, so that the application can check whether the machine was
    /// suspended and call [`Client::suspended`].
    Holding,
    /// The registry, the seats, the committee's ability to decide, or the lease has changed.
    Changed,
    /// The registry was replaced as a whole. No [`Self::Decided`] events describe the difference.
    Restored,
}

impl Client {
    /// Creates the client from the member's log, of which at least `synced` bytes are known to be synced. A member with
    /// a corrupt log starts without a vote, which [`Self::troubles`] reports.
    pub fn open<P: Peer>(
        node: &Node<P>,
        now: Instant,
        log: Option<&[u8]>,
        synced: usize,
        key: Option<KeyPair>,
    ) -> Self {
        let mut health = Health::default();
        let log = log.filter(|log| !log.is_empty() || synced > 0);
        let mut committee = match log.map(|log| Committee::replay(node, log, synced)) {
            Some(Ok(committee)) => committee,
            Some(Err(damage_offset)) => {
                health.log_damage = Some((now, damage_offset));
                Committee::new(node)
            }
            None => Committee::new(node),
        };
        committee.start_clock(now);
        if let Some(key) = key {
            committee.set_key_pair(key);
        }

        Self {
            seen_committee_revision: committee.revision,
            committee,
            claims: Claims::new(node.identity(), now),
            freshness_checks: Checks::default(),
            commands_in_flight: BTreeMap::new(),
            pending_foundings: VecDeque::new(),
            founding_ack_wait: None,
            last_ticket_number: 0,
            pending_write: None,
            health,
            claims_deadline: Some(now),
            next_holding_event_at: None,
            is_changed_event_due: false,
            events: VecDeque::new(),
        }
    }

    /// The consensus layer that this client wraps.
    pub fn committee(&self) -> &Committee<Registry> {
        &self.committee
    }

    /// The consensus layer that this client wraps. Do not take its events or its writes: the client needs them.
    pub fn committee_mut(&mut self) -> &mut Committee<Registry> {
        &mut self.committee
    }

    /// Submits a command to the committee. The result is delivered as [`ClientNews::Answer`].
    ///
    /// # Errors
    /// The same as [`Committee::ask_for`].
    pub fn ask<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: &Command) -> Result<Ticket, Refused> {
        let committee_ticket = self.committee.ask_for(node, now, &command.to_bytes())?;
        Ok(self.track_call(node, now, committee_ticket))
    }

    /// Reads an agreed key as [`Command::Read`] does, but usually without a decision. The result need not reflect this
    /// member's commands that are still in flight.
    ///
    /// # Errors
    /// The same as [`Committee::ask_for`].
    pub fn read<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, key: &str) -> Result<Ticket, Refused> {
        let committee_ticket = self.committee.read(node, now, &Command::Read { key: key.into() }.to_bytes())?;
        Ok(self.track_call(node, now, committee_ticket))
    }

    /// Returns a new ticket for the caller, under which the result of a submitted command will be reported.
    pub(super) fn track_call<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, committee_ticket: Ticket) -> Ticket {
        let ticket = self.next_ticket();
        self.commands_in_flight.insert(committee_ticket, CommandPurpose::ApplicationCall(ticket));
        self.advance(node, now);
        ticket
    }

    pub(super) fn next_ticket(&mut self) -> Ticket {
        self.last_ticket_number += 1;
        Ticket(self.last_ticket_number)
    }

    /// Claims a lock or a role, and returns the claim's number. The ticket gets its result once the claim is in the
    /// lock's queue. `note` is free text for operators.
    ///
    /// # Errors
    /// The same as [`Committee::ask_for`].
    pub fn claim<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        name: Name,
        note: String,
    ) -> Result<(u64, Ticket), Refused> {
        self.committee.check_not_halted()?;
        // The real numbers are not known yet, so check the longest encoding. The committee adds one byte to it.
        let longest = Command::Claim { life: u64::MAX, number: u64::MAX, name: name.clone(), note: note.clone() };
        self.committee.check_can_submit(node, now, longest.to_bytes().len() + 1)?;
        if self.claims.unsubmitted_count() >= MAX_PENDING_COMMANDS {
            return Err(Refused::Busy);
        }

        let ticket = self.next_ticket();
        let number = self.claims.add(name, note, ticket);
        self.advance(node, now);
        Ok((number, ticket))
    }

    /// Releases a claim. This is also required for a claim that has ended. The next claim in the queue may acquire the
    /// lock immediately.
    pub fn release<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        if let Some(ticket) = self.claims.release(now, number) {
            self.events.push_back(ClientNews::Answer { ticket, answer: None });
        }
        self.advance(node, now);
    }

    /// Withdraws all waiting claims, because this member is shutting down. Neither they nor later claims are granted,
    /// and their tickets may never resolve. Holders keep their locks.
    pub fn withdraw_waiters<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.claims.withdraw_waiters(now);
        self.advance(node, now);
    }

    /// Whether commands of this member wait for a decision.
    pub fn has_commands(&self) -> bool {
        !self.commands_in_flight.is_empty()
    }

    /// Whether this member has a key pair. It needs one in a committee that tolerates Byzantine faults.
    pub fn has_key_pair(&self) -> bool {
        self.committee.key.is_some()
    }

    /// The state of a claim.
    pub fn held(&self, number: u64, now: Instant) -> Held {
        self.claims.state(number, now)
    }

    /// The id that a claim has in the registry. `None` until the client is ready to submit its first claim.
    pub fn claim_id(&self, number: u64) -> Option<ClaimId> {
        self.claims.registry_id(number)
    }

    /// Returns when the lease expires. Until then, no other member can acquire a lock that is [granted](Held::Granted)
    /// here. The holder must stop its work before that time.
    pub fn valid_until(&self) -> Option<Instant> {
        self.claims.valid_until()
    }

    /// Reports that the node's clock was paused for `time`, for example during a suspend. That time counts against the
    /// lease.
    pub fn suspended(&mut self, now: Instant, time: Duration) {
        self.claims.on_suspended(now, time);
        self.claims_deadline = Some(now);
        self.is_changed_event_due = true;
    }

    /// Takes the next event.
    pub fn poll_news(&mut self) -> Option<ClientNews> {
        self.events
            .pop_front()
            .or_else(|| std::mem::take(&mut self.is_changed_event_due).then_some(ClientNews::Changed))
    }

    /// Takes the next write to the log. No further write is returned until the outcome of this one is reported.
    pub fn take_write(&mut self) -> Option<Write> {
        if self.pending_write.is_none() {
            self.pending_write =
                self.committee.take_write().map(|write| PendingWrite { write, state: WriteState::Ready });
        }
        let pending = self.pending_write.as_mut().filter(|pending| pending.state == WriteState::Ready)?;
        pending.state = WriteState::InFlight;
        Some(pending.write.clone())
    }

    /// Reports that a write is on disk.
    pub fn written<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        if self.pending_write.take_if(|pending| pending.write.number == number).is_some() {
            self.is_changed_event_due |= self.health.is_down();
            self.health.write_failing_since = None;
            self.health.write_hung_since = None;
            self.committee.written(node, now, number);
            self.advance(node, now);
        }
    }

    /// Reports that a write failed. [`Self::take_write`] returns it again after a delay. The member does not vote until
    /// the write succeeds, but the other seats still decide its commands.
    pub fn write_failed(&mut self, now: Instant, number: u64) {
        if let Some(pending) = self.pending_write.as_mut().filter(|pending| pending.write.number == number) {
            pending.state = WriteState::RetryAt(now + WRITE_RETRY_DELAY);
            self.is_changed_event_due |= self.health.write_failing_since.is_none();
            self.health.write_failing_since.get_or_insert(now);
            self.committee.log.stall.fail(now);
        }
    }

    /// When the write in flight counts as hung. The member then stops voting, as after a failure.
    fn write_hang_deadline(&self) -> Option<Instant> {
        self.committee.log.writing_since().filter(|_| !self.health.is_down()).map(|since| since + WRITE_HANG_TIMEOUT)
    }

    /// Whether the committee has events or changes that [`Self::advance`] has not handled yet.
    fn has_unhandled_changes(&self) -> bool {
        !self.committee.news.is_empty() || self.seen_committee_revision != self.committee.revision
    }

    /// Handles the committee's events, submits the commands that are due, and sets the timers.
    #[inline(never)]
    pub(super) fn advance<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        // This comes first, so that an expired lease ends its claims before a late renewal can extend it.
        self.update_claims(now);
        let previous_lease_end = self.claims.valid_until();
        self.claims.extra_latency = self.committee.extra_latency();

        // A command can be decided immediately, as in a committee of one seat, so each submission may bring new events.
        loop {
            while let Some(event) = self.committee.take_news() {
                self.on_committee_event(now, event);
            }
            if !self.submit_claim_command(node, now)
                && !self.freshness_checks.start_read_if_due(&mut self.committee, node, now)
            {
                break;
            }
        }

        self.update_claims(now);
        self.answer_foundings(node, now);
        self.health.update(now, &self.committee);

        let previous_revision = std::mem::replace(&mut self.seen_committee_revision, self.committee.revision);
        self.is_changed_event_due |=
            previous_revision != self.seen_committee_revision || previous_lease_end != self.claims.valid_until();
        self.claims_deadline = self.claims.next_deadline(now);
        self.next_holding_event_at =
            self.claims.holds_any_lock().then(|| self.next_holding_event_at.unwrap_or(now + HOLDING_EVENT_INTERVAL));
    }

    /// Submits the next command that the claims need, if any. Returns whether the committee has queued one.
    fn submit_claim_command<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        let needs_read_before_first_claim = self.claims.needs_session()
            && !self.commands_in_flight.values().any(|purpose| matches!(purpose, CommandPurpose::ReadBeforeFirstClaim));

        let mut submit = |command: &Command, purpose| {
            // A renewal goes ahead of the unsent commands, so that a backlog cannot cost the lease.
            let is_urgent = matches!(purpose, CommandPurpose::ExtendLease(lease_command) if lease_command.is_renewal);
            let result = if is_urgent {
                self.committee.submit_urgent(node, now, &command.to_bytes())
            } else {
                self.committee.ask_for(node, now, &command.to_bytes())
            };
            let Ok(committee_ticket) = result else { return false };
            self.commands_in_flight.insert(committee_ticket, purpose);
            true
        };

        if needs_read_before_first_claim {
            submit(&Command::Read { key: String::new() }, CommandPurpose::ReadBeforeFirstClaim)
        } else {
            self.claims
                .submit_next(now, |command, lease_command| submit(command, CommandPurpose::ExtendLease(lease_command)))
        }
    }

    /// Grants and ends claims as the lease allows, and queues an event for each change.
    fn update_claims(&mut self, now: Instant) {
        self.claims.update_states(now);
        let changes = self.claims.unreported_changes.drain(..);
        self.events.extend(changes.map(|change| ClientNews::Claim { number: change.local_number, held: change.state }));
    }

    fn on_committee_event(&mut self, now: Instant, event: News<Registry>) {
        match event {
            News::Answer { ticket, answer } => match self.commands_in_flight.remove(&ticket) {
                Some(CommandPurpose::ApplicationCall(ticket)) => {
                    self.events.push_back(ClientNews::Answer { ticket, answer });
                }
                Some(CommandPurpose::ExtendLease(lease_command)) => {
                    self.on_lease_command_result(now, lease_command, answer);
                }
                Some(CommandPurpose::ReadBeforeFirstClaim) => {
                    if let Some(registry) = self.committee.machine() {
                        self.claims.adopt_session(now, &registry.locks, self.committee.moment().clock);
                    }
                }
                None => self.is_changed_event_due |= self.freshness_checks.handle_answer(ticket, answer.is_some()),
            },
            News::Events(moment, changes) => {
                for change in &changes {
                    self.claims.on_registry_change(change);
                }
                self.events.push_back(ClientNews::Decided(moment, changes));
            }
            News::Restored => {
                self.resync_claims(now);
                self.events.push_back(ClientNews::Restored);
            }
            News::Replaced => {
                self.claims.on_committee_replaced();
                self.events.push_back(ClientNews::Restored);
            }
            News::Mode(_) => {}
        }
    }

    /// Handles the result of a claim, a release or a renewal. Only a claim has a caller that waits for it.
    fn on_lease_command_result(
        &mut self,
        now: Instant,
        lease_command: LeaseCommand,
        mut answer: Option<Answer<Reply>>,
    ) {
        let outcome = match answer {
            Some(Answer::Machine(Reply::Done(_))) => CommandOutcome::Accepted,
            Some(_) => CommandOutcome::Rejected,
            None => CommandOutcome::Unknown,
        };
        self.claims.on_command_outcome(lease_command, outcome);

        let Some(ClaimCall { local_number, ticket }) = lease_command.claim_call else { return };
        if outcome == CommandOutcome::Unknown {
            // The result is lost, but the registry shows whether the claim is in its queue.
            self.resync_claims(now);
            answer = (self.claims.state(local_number, now) != Held::Ended).then_some(Answer::Machine(Reply::Done(0)));
        }
        self.events.push_back(ClientNews::Answer { ticket, answer });
    }

    /// Reads the state of the claims from the registry, after this member has missed decisions.
    fn resync_claims(&mut self, now: Instant) {
        if let Some(registry) = self.committee.machine() {
            self.claims.reload_claim_states(now, &registry.locks);
        }
    }
}

impl<P: Peer> Layer<P> for Client {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        if let Event::Acknowledged(version) = event
            && self.founding_ack_wait.is_some_and(|wait| wait.key_version == *version)
        {
            self.advance(node, now);
            return true;
        }

        let is_consumed = self.committee.handle_event(node, now, event);
        if self.has_unhandled_changes() {
            self.advance(node, now);
        }
        is_consumed
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        if self.write_hang_deadline().is_some_and(|at| at <= now) {
            self.health.write_hung_since = self.committee.log.writing_since();
            self.committee.log.stall.fail(now);
            self.is_changed_event_due = true;
        }
        if Layer::<P>::poll_timeout(&self.committee).is_some_and(|due| due <= now) {
            self.committee.handle_timeout(node, now);
        }

        if let Some(pending) = &mut self.pending_write
            && matches!(pending.state, WriteState::RetryAt(at) if at <= now)
        {
            pending.state = WriteState::Ready;
        }
        self.is_changed_event_due |= self.freshness_checks.deadline.take_if(|at| *at <= now).is_some();
        if self.next_holding_event_at.take_if(|at| *at <= now).is_some() {
            self.events.push_back(ClientNews::Holding);
        }
        self.advance(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let committee_deadline = Layer::<P>::poll_timeout(&self.committee);
        let write_retry_at = match self.pending_write {
            Some(PendingWrite { state: WriteState::RetryAt(at), .. }) => Some(at),
            _ => None,
        };
        [
            committee_deadline,
            write_retry_at,
            self.write_hang_deadline(),
            self.founding_ack_wait.map(|wait| wait.deadline),
            self.claims_deadline,
            self.freshness_checks.deadline,
            self.next_holding_event_at,
            self.has_unhandled_changes().then_some(Instant::ZERO),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn has_news(&self) -> bool {
        let has_write = match &self.pending_write {
            Some(pending) => pending.state == WriteState::Ready,
            None => self.committee.journal.has_write(),
        };
        has_write || self.is_changed_event_due || !self.events.is_empty()
    }
}
