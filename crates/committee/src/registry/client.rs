//! A member's whole part in a committee that runs the registry: commands, claims, their lease, and the log.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::kv::{Quorum, Scope, Version};
use gossip_core::{Event, Instant, KeyPair, Layer, Node, NodeId, Peer};

use super::checks::Checks;
use super::claims::{Claims, Held, Renewal};
use super::health::Health;
use super::{Change, ClaimId, Command, Name, Registry, Reply};
use crate::committee::{Committee, News, PORT};
use crate::discovery::notice::KEY;
use crate::log::journal::Write;
use crate::machine::Moment;
use crate::refused::Refused;
use crate::requests::own::{MAX_WAITING, Ticket};
use crate::signing::Faults;
use crate::state::Answer;

/// Time after which a write that failed is offered again.
const RETRY: Duration = Duration::from_millis(500);
/// Time after which a write counts as hung.
const HUNG: Duration = Duration::from_secs(10);
/// Time between two [`ClientNews::Holding`].
const REMINDER: Duration = Duration::from_secs(1);
/// Maximum time for which the answer to a founding waits until all live members know the committee.
const SPREAD: Duration = Duration::from_secs(2);

/// A member's part in a committee that runs the [`Registry`]. It is a [`Layer`] and does no I/O.
///
/// The application makes each [`Write`] and reports its outcome, and it takes the [`ClientNews`]. The client renews the
/// lease of its claims by itself.
#[derive(Debug)]
pub struct Client {
    pub(super) committee: Committee<Registry>,
    claims: Claims,
    pub(super) checks: Checks,
    /// The commands in flight, by the committee's tickets.
    asked: BTreeMap<Ticket, Purpose>,
    /// Calls of [`Self::set_members`] that wait for a committee.
    foundings: VecDeque<(Ticket, Vec<NodeId>, Faults)>,
    /// The write of the committee's key whose acknowledgements these calls wait for, and the end of that wait.
    spreading: Option<(Version, Instant)>,
    /// The last ticket that a caller got.
    tickets: u64,
    /// The write that is not on disk yet.
    write: Option<(Write, Offer)>,
    pub(super) health: Health,
    /// The next deadline of the claims.
    due: Option<Instant>,
    remind_at: Option<Instant>,
    /// The [`Committee::revision`] that the application knows.
    revision: u64,
    has_changed: bool,
    news: VecDeque<ClientNews>,
}

/// Why a command was asked for.
#[derive(Debug)]
enum Purpose {
    Caller(Ticket),
    Lease(Renewal),
    /// A read before the first claim. After it, the state contains all commands of this member's earlier generations.
    Session,
}

/// Where a write is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Offer {
    Taken,
    At(Instant),
    Ready,
}

/// News for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientNews {
    /// A command is decided.
    Answer {
        /// The command.
        ticket: Ticket,
        /// The answer. `None` if it is lost, so that only the state can tell what happened.
        answer: Option<Answer<Reply>>,
    },
    /// A call that was accepted cannot be carried out.
    Refused {
        /// The call.
        ticket: Ticket,
        /// The reason.
        why: Refused,
    },
    /// A claim has another state.
    Claim {
        /// Its number.
        number: u64,
        /// Its state.
        held: Held,
    },
    /// The changes of one decision.
    Decided(Moment, Vec<Change>),
    /// This member holds a lock. It comes each second, so that the application can look for [`Client::suspended`].
    Holding,
    /// The state, the seats, the mode or the lease have changed.
    Changed,
    /// The state was replaced as a whole. No [`Self::Decided`] tells what has changed.
    Restored,
}

impl Client {
    /// Creates the part of a member from its log, of which at least `synced` bytes are known to be synced. A member whose
    /// log is damaged starts without a vote, and [`Self::troubles`] says so.
    pub fn open<P: Peer>(
        node: &Node<P>,
        now: Instant,
        log: Option<&[u8]>,
        synced: usize,
        key: Option<KeyPair>,
    ) -> Self {
        let replayed = log.filter(|log| !log.is_empty() || synced > 0).map(|log| Committee::replay(node, log, synced));
        let mut health = Health::default();
        let replayed =
            replayed.and_then(|result| result.inspect_err(|offset| health.damage = Some((now, *offset))).ok());
        let mut committee = replayed.unwrap_or_else(|| Committee::new(node));
        committee.start_clock(now);
        key.into_iter().for_each(|key| committee.set_key_pair(key));
        Self {
            revision: committee.revision,
            committee,
            claims: Claims::new(node.identity(), now),
            checks: Checks::default(),
            asked: BTreeMap::new(),
            foundings: VecDeque::new(),
            spreading: None,
            tickets: 0,
            write: None,
            health,
            due: Some(now),
            remind_at: None,
            has_changed: false,
            news: VecDeque::new(),
        }
    }

    /// The committee below.
    pub fn committee(&self) -> &Committee<Registry> {
        &self.committee
    }

    /// The committee below. Its news and its writes belong to the client.
    pub fn committee_mut(&mut self) -> &mut Committee<Registry> {
        &mut self.committee
    }

    /// Asks for a decision. [`ClientNews::Answer`] has the outcome.
    ///
    /// # Errors
    /// As [`Committee::ask_for`].
    pub fn ask<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: &Command) -> Result<Ticket, Refused> {
        let asked = self.committee.ask_for(node, now, &command.to_bytes())?;
        Ok(self.answer_to_caller(node, now, asked))
    }

    /// Reads an agreed key as [`Command::Read`] does, but usually without a decision. It need not contain commands of
    /// this member that have no answer yet.
    ///
    /// # Errors
    /// As [`Committee::ask_for`].
    pub fn read<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, key: &str) -> Result<Ticket, Refused> {
        let asked = self.committee.read(node, now, &Command::Read { key: key.into() }.to_bytes())?;
        Ok(self.answer_to_caller(node, now, asked))
    }

    /// Changes the members of the committee, or founds it. An existing committee keeps the faults that it tolerates.
    ///
    /// A founding waits for the consent of all named members. It succeeds if the same committee is founded elsewhere, and
    /// ends with [`Refused::Exists`] if another one is. The answer waits up to two seconds until all live members know
    /// the committee, so that they can use it at once.
    ///
    /// # Errors
    /// [`Refused::Members`], [`Refused::NoKey`], [`Refused::Busy`].
    pub fn set_members<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<Ticket, Refused> {
        self.committee.look(node, now);
        if self.committee.roster().is_some() {
            return self.change_members(node, now, members);
        }
        self.found(node, now, members, faults)
    }

    /// As [`Self::set_members`], but it never founds a committee.
    ///
    /// # Errors
    /// As [`Committee::set_members`].
    pub fn change_members<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
    ) -> Result<Ticket, Refused> {
        let asked = self.committee.set_members(node, now, members)?;
        Ok(self.answer_to_caller(node, now, asked))
    }

    /// As [`Self::set_members`], but it never changes a committee.
    ///
    /// # Errors
    /// [`Refused::Members`], [`Refused::NoKey`].
    pub fn found<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<Ticket, Refused> {
        self.committee.convene(node, now, members, faults)?;
        if self.foundings.len() >= MAX_WAITING {
            let oldest = self.foundings.pop_front();
            self.news.extend(oldest.map(|(ticket, ..)| ClientNews::Refused { ticket, why: Refused::Busy }));
        }
        let ticket = self.next_ticket();
        self.foundings.push_back((ticket, members.to_vec(), faults));
        self.advance(node, now);
        Ok(ticket)
    }

    /// Answers the calls that wait for a committee, once there is one.
    fn answer_foundings<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        // The founder's answer waits for its log.
        let is_due =
            !self.foundings.is_empty() && self.committee.journal.is_stored() && self.committee.roster().is_some();
        if !is_due && self.spreading.is_none() || self.is_spreading(node, now) {
            return;
        }
        let Some((wanted, tolerated)) = self.committee.roster() else { return };
        self.news.extend(self.foundings.drain(..).map(|(ticket, members, faults)| {
            let is_same = members.len() == wanted.len() && members.iter().all(|id| wanted.contains(id));
            if is_same && (faults == tolerated || faults == Faults::Crashes) {
                ClientNews::Answer { ticket, answer: Some(Answer::Roster) }
            } else {
                ClientNews::Refused { ticket, why: Refused::Exists }
            }
        }));
    }

    /// Whether the live members still have to acknowledge the committee's key. The first call asks them.
    fn is_spreading<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        if self.spreading.is_none() && node.members().live() > 1 {
            let version = node.kv().get(Scope::Shared, KEY).map(|entry| entry.version);
            let awaited = version.filter(|version| node.kv_mut(now).await_acks(*version, Quorum::All).is_ok());
            self.spreading = awaited.map(|version| (version, now + SPREAD));
        }
        let is_known = |version| node.kv().acks(version).is_none_or(|acks| acks.is_enough());
        if let Some((version, _)) = self.spreading.take_if(|(version, until)| *until <= now || is_known(*version)) {
            node.kv_mut(now).forget_acks(version);
        }
        self.spreading.is_some()
    }

    pub(super) fn answer_to_caller<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, asked: Ticket) -> Ticket {
        let ticket = self.next_ticket();
        self.asked.insert(asked, Purpose::Caller(ticket));
        self.advance(node, now);
        ticket
    }

    fn next_ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    /// Claims a lock or a role, and returns the claim's number. The ticket is answered once the claim has its place in
    /// the queue. `note` is for people.
    ///
    /// # Errors
    /// As [`Committee::ask_for`].
    pub fn claim<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        name: Name,
        note: String,
    ) -> Result<(u64, Ticket), Refused> {
        let longest = Command::Claim { life: u64::MAX, number: u64::MAX, name: name.clone(), note: note.clone() };
        self.committee.admit(node, now, longest.to_bytes().len() + 1)?;
        if self.claims.unasked() >= MAX_WAITING {
            return Err(Refused::Busy);
        }
        let ticket = self.next_ticket();
        let number = self.claims.add(name, note, ticket);
        self.advance(node, now);
        Ok((number, ticket))
    }

    /// Gives a claim up, also one that has ended. The next one in the queue may get the lock at once.
    pub fn release<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        let unasked = self.claims.release(now, number);
        self.news.extend(unasked.map(|ticket| ClientNews::Answer { ticket, answer: None }));
        self.advance(node, now);
    }

    /// Gives up the places of all claims that wait, because this member is about to stop. Neither they nor later claims
    /// are granted, and their tickets may stay unanswered. Holders keep their locks.
    pub fn withdraw_waiters<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.claims.withdraw_waiters(now);
        self.advance(node, now);
    }

    /// Whether commands of this member wait for a decision.
    pub fn has_commands(&self) -> bool {
        !self.asked.is_empty()
    }

    /// Whether this member has a key pair, which a committee needs whose members may lie.
    pub fn has_key_pair(&self) -> bool {
        self.committee.key.is_some()
    }

    /// The state of a claim.
    pub fn held(&self, number: u64, now: Instant) -> Held {
        self.claims.held(number, now)
    }

    /// The name of a claim in the registry, once the committee was asked for it.
    pub fn claim_id(&self, number: u64) -> Option<ClaimId> {
        self.claims.id(number)
    }

    /// The end of the lease. Before that, nobody else gets a lock that is [granted](Held::Granted) here. A holder has to
    /// stop its work early enough.
    pub fn valid_until(&self) -> Option<Instant> {
        self.claims.valid_until()
    }

    /// Reports that the node's clock stood still for some time, as during a suspend. The lease has run on.
    pub fn suspended(&mut self, now: Instant, time: Duration) {
        self.claims.suspended(now, time);
        self.due = Some(now);
        self.has_changed = true;
    }

    /// Takes the next news.
    pub fn poll_news(&mut self) -> Option<ClientNews> {
        self.news.pop_front().or_else(|| std::mem::take(&mut self.has_changed).then_some(ClientNews::Changed))
    }

    /// Takes bytes for the log. There is no other write before the outcome of this one is reported.
    pub fn take_write(&mut self) -> Option<Write> {
        if self.write.is_none() {
            self.write = self.committee.take_write().map(|write| (write, Offer::Ready));
        }
        let (write, offer) = self.write.as_mut().filter(|(_, offer)| *offer == Offer::Ready)?;
        *offer = Offer::Taken;
        Some(write.clone())
    }

    /// Reports that a write is on disk.
    pub fn written<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        if self.write.take_if(|(write, _)| write.number == number).is_some() {
            self.has_changed |= self.health.is_down();
            self.health.refused = None;
            self.health.hung = None;
            self.committee.written(node, now, number);
            self.advance(node, now);
        }
    }

    /// Reports that a write failed. It is offered again after a pause. Until it succeeds the member acts as if it were
    /// down, so that nothing piles up behind the write.
    pub fn write_failed(&mut self, now: Instant, number: u64) {
        if let Some((_, offer)) = self.write.as_mut().filter(|(write, _)| write.number == number) {
            *offer = Offer::At(now + RETRY);
            self.has_changed |= self.health.refused.is_none();
            self.health.refused.get_or_insert(now);
        }
    }

    /// When the write in flight counts as hung. The member then acts as if it were down, as after a failure.
    fn hang_deadline(&self) -> Option<Instant> {
        self.committee.log.writing_since().filter(|_| !self.health.is_down()).map(|since| since + HUNG)
    }

    /// Whether the committee has done something that the client has not looked at.
    fn is_behind(&self) -> bool {
        !self.committee.news.is_empty() || self.revision != self.committee.revision
    }

    /// Takes the committee's news, and asks for the commands that are due.
    #[inline(never)]
    pub(super) fn advance<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        // A lease that is over ends its claims before a late answer can extend it.
        self.update_claims(now);
        let until = self.claims.valid_until();
        self.claims.lead = self.committee.delay();
        loop {
            while let Some(news) = self.committee.take_news() {
                self.handle(now, news);
            }
            let needs_session =
                self.claims.needs_session() && !self.asked.values().any(|purpose| matches!(purpose, Purpose::Session));
            let (committee, asked) = (&mut self.committee, &mut self.asked);
            let mut ask = |command: &Command, purpose| {
                let ticket = match purpose {
                    Purpose::Lease(renewal) if renewal.is_plain => committee.ask_first(node, now, &command.to_bytes()),
                    _ => committee.ask_for(node, now, &command.to_bytes()),
                };
                ticket.map(|ticket| asked.insert(ticket, purpose)).is_ok()
            };
            let has_asked = if needs_session {
                ask(&Command::Read { key: String::new() }, Purpose::Session)
            } else {
                self.claims.ask_next(now, |command, renewal| ask(command, Purpose::Lease(renewal)))
            };
            if !has_asked && !self.checks.read(&mut self.committee, node, now) {
                break;
            }
        }
        self.update_claims(now);
        self.answer_foundings(node, now);
        self.health.update(now, &self.committee);
        let revision = std::mem::replace(&mut self.revision, self.committee.revision);
        self.has_changed |= revision != self.revision || until != self.claims.valid_until();
        self.due = self.claims.deadline(now);
        self.remind_at = self.claims.is_holding().then(|| self.remind_at.unwrap_or(now + REMINDER));
    }

    fn update_claims(&mut self, now: Instant) {
        self.claims.update(now);
        self.news.extend(self.claims.changes.drain(..).map(|(number, held)| ClientNews::Claim { number, held }));
    }

    fn handle(&mut self, now: Instant, news: News<Registry>) {
        match news {
            News::Answer { ticket, answer } => match self.asked.remove(&ticket) {
                Some(Purpose::Caller(ticket)) => self.news.push_back(ClientNews::Answer { ticket, answer }),
                Some(Purpose::Lease(renewal)) => self.renewed(now, renewal, answer),
                Some(Purpose::Session) => {
                    if let Some(registry) = self.committee.machine() {
                        self.claims.inherit(now, &registry.locks, self.committee.moment().clock);
                    }
                }
                None => self.has_changed |= self.checks.handle_answer(ticket, answer.is_some()),
            },
            News::Events(moment, changes) => {
                changes.iter().for_each(|change| self.claims.apply(change));
                self.news.push_back(ClientNews::Decided(moment, changes));
            }
            News::Restored => {
                self.compare(now);
                self.news.push_back(ClientNews::Restored);
            }
            News::Replaced => {
                self.claims.end_all();
                self.news.push_back(ClientNews::Restored);
            }
            News::Mode(_) => {}
        }
    }

    fn renewed(&mut self, now: Instant, renewal: Renewal, mut answer: Option<Answer<Reply>>) {
        self.claims.answered(renewal, answer.as_ref().map(|answer| matches!(answer, Answer::Machine(Reply::Done(_)))));
        let Some((number, ticket)) = renewal.claim else { return };
        if answer.is_none() {
            // The state tells whether the claim has its place.
            self.compare(now);
            answer = (self.claims.held(number, now) != Held::Ended).then_some(Answer::Machine(Reply::Done(0)));
        }
        self.news.push_back(ClientNews::Answer { ticket, answer });
    }

    fn compare(&mut self, now: Instant) {
        if let Some(registry) = self.committee.machine() {
            self.claims.compare(now, &registry.locks);
        }
    }
}

impl<P: Peer> Layer<P> for Client {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        if self.health.is_down() && matches!(event, Event::Direct(direct) if direct.port == PORT) {
            return true;
        }
        if matches!(event, Event::Acknowledged(acked) if self.spreading.is_some_and(|(version, _)| version == *acked)) {
            self.advance(node, now);
            return true;
        }
        let is_ours = self.committee.handle_event(node, now, event);
        if self.is_behind() {
            self.advance(node, now);
        }
        is_ours
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        if self.hang_deadline().is_some_and(|at| at <= now) {
            self.health.hung = self.committee.log.writing_since();
            self.has_changed = true;
        }
        if !self.health.is_down() && Layer::<P>::poll_timeout(&self.committee).is_some_and(|due| due <= now) {
            self.committee.handle_timeout(node, now);
        }
        if let Some((_, offer)) = &mut self.write
            && matches!(*offer, Offer::At(at) if at <= now)
        {
            *offer = Offer::Ready;
        }
        self.has_changed |= self.checks.deadline.take_if(|at| *at <= now).is_some();
        if self.remind_at.take_if(|at| *at <= now).is_some() {
            self.news.push_back(ClientNews::Holding);
        }
        self.advance(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let committee = Layer::<P>::poll_timeout(&self.committee).filter(|_| !self.health.is_down());
        let retry = if let Some((_, Offer::At(at))) = self.write { Some(at) } else { None };
        [
            committee,
            retry,
            self.hang_deadline(),
            self.spreading.map(|(_, until)| until),
            self.due,
            self.checks.deadline,
            self.remind_at,
            self.is_behind().then_some(Instant::ZERO),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn has_news(&self) -> bool {
        let has_write = self.write.as_ref().map_or(self.committee.journal.has_write(), |(_, it)| *it == Offer::Ready);
        has_write || self.has_changed || !self.news.is_empty()
    }
}
