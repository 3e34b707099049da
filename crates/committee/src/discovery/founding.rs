//! Founding by consent. A founder invites all named members, and founds once each has stored its consent.
//!
//! A member consents to one attempt at a time, and only the founder can release it. So two foundings that share a member
//! never both succeed. If two founders block each other, the one with the higher id gives way. An attempt that takes
//! long gives way to any other.

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, check_members};
use crate::log::record::Record;
use crate::machine::Machine;
use crate::refused::Refused;
use crate::requests::pending::Ticket;
use crate::signing::Faults;
use crate::state::{self, Seat, State};
use crate::wire::note::{Attempt, Note};

/// Time after which an invitation or a consent is sent again.
const REPEAT: Duration = Duration::from_millis(250);
/// Age at which an attempt gives way to any other, and the pause before the next one.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Founding {
    /// The committee that this member wants to found.
    wish: Option<(Vec<NodeId>, Faults)>,
    /// This member's attempt. It is not stored: a restart ends it.
    open: Option<Open>,
    attempts: u64,
    /// No attempt begins before this time.
    paused: Instant,
    /// The attempt of another member that has this member's consent.
    consent: Option<Attempt>,
    pub(super) due: Option<Instant>,
    since: Option<Instant>,
}

#[derive(Debug)]
struct Open {
    attempt: Attempt,
    began: Instant,
    missing: Vec<NodeId>,
}

impl Founding {
    /// Since when this member waits, and for whom.
    pub(crate) fn waits(&self) -> Option<(Instant, Vec<NodeId>)> {
        let members = match (&self.open, self.consent) {
            (Some(open), _) => open.missing.clone(),
            (None, Some(consent)) => vec![consent.founder],
            (None, None) => self.wish.as_ref()?.0.clone(),
        };
        Some((self.since?, members))
    }
}

impl<M: Machine> Committee<M> {
    /// Founds the cluster's committee. It begins with this member, and the others join by themselves.
    ///
    /// It asks nobody, so only one member of the cluster may call it. [`crate::registry::Client::set_members`] takes the
    /// consent of all members first, and may be called anywhere.
    ///
    /// # Errors
    /// [`Refused::Exists`], [`Refused::Members`], [`Refused::NoKey`].
    pub fn found<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<(), Refused> {
        self.start_clock(now);
        self.refresh_discovery(node, now);
        if self.state.is_some() || self.discovery.notice.is_some() {
            return Err(Refused::Exists);
        }
        check_members(members)?;
        if faults == Faults::Lies && self.key.is_none() {
            return Err(Refused::NoKey);
        }
        let mut state = self.first_state(node, members, faults);
        state.machine.handle_founding(node.wall_clock(now));
        self.begin(now, state);
        self.make_progress(node, now);
        Ok(())
    }

    /// The state of a new committee in which this member has the only seat.
    pub(super) fn first_state<P: Peer>(&self, node: &Node<P>, members: &[NodeId], faults: Faults) -> State<M> {
        let generation = node.identity().generation;
        let (high, low) = self.me.as_bytes().split_at(8);
        let half = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let committee = half(high) ^ half(low).rotate_left(32) ^ generation ^ (self.discovery.founding.attempts << 48);
        State::found(committee, faults, Seat { id: self.me, born: generation }, members.to_vec())
    }

    /// Begins a committee with its first state. Returns the ticket of its first command.
    pub(super) fn begin(&mut self, now: Instant, state: State<M>) -> Ticket {
        let first = state::want(&state.wanted);
        self.log_generation = state.seats.first().map(|founder| founder.born);
        self.state = Some(state);
        self.clock.reset(now, 0);
        self.begin_log(now);
        self.discovery.announce();
        // The first decision removes the founder if it is not wanted.
        self.enqueue_command(now, first)
    }

    /// Begins to found a committee by consent, instead of an earlier wish of this member.
    pub(crate) fn convene<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<(), Refused> {
        check_members(members)?;
        if faults == Faults::Lies && self.key.is_none() {
            return Err(Refused::NoKey);
        }
        let wish = Some((members.to_vec(), faults));
        if self.discovery.founding.wish != wish {
            self.abandon(now);
            (self.discovery.founding.wish, self.discovery.founding.since) = (wish, None);
        }
        self.found_next(node, now);
        self.make_progress(node, now);
        Ok(())
    }

    /// Gives up this member's wish to found a committee. Its consent to another founder stays.
    pub fn withdraw<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.start_clock(now);
        self.abandon(now);
        self.discovery.founding.wish = None;
        self.make_progress(node, now);
    }

    /// Repeats what may have been lost, and begins an attempt if one is due.
    pub(crate) fn found_next<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        if self.validator_config().is_some()
            || self.discovery.founding.wish.is_none() && self.discovery.founding.consent.is_none()
        {
            return self.end_founding();
        }
        let (is_vacant, founding) = (self.state.is_none(), &mut self.discovery.founding);
        founding.due = Some(now + REPEAT);
        founding.since.get_or_insert(now);
        if let Some(attempt) = founding.consent {
            let rival = founding.wish.as_ref().map(|_| self.me);
            return self.tell(attempt.founder, Note::Consent(attempt, rival));
        }
        if let Some((members, _)) = founding.wish.as_ref().filter(|_| is_vacant && founding.paused <= now) {
            let open = founding.open.get_or_insert_with(|| {
                founding.attempts += 1;
                let attempt =
                    Attempt { founder: self.me, generation: self.requests.generation(), number: founding.attempts };
                Open { attempt, began: now, missing: members.clone() }
            });
            let (attempt, invited, me) = (open.attempt, open.missing.clone(), self.me);
            invited.into_iter().filter(|id| *id != me).for_each(|id| self.tell(id, Note::Invite(attempt)));
            self.count_consent(node, now, me);
        }
    }

    /// Forgets wish and consent, because there is a committee or nothing to wait for.
    pub(crate) fn end_founding(&mut self) {
        self.discovery.founding = Founding { attempts: self.discovery.founding.attempts, ..Founding::default() };
    }

    pub(crate) fn handle_note<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId, note: Note) {
        // A member that knows a committee neither consents nor releases. The others find that committee in the
        // key-value store.
        if self.id().is_some() {
            return;
        }
        let open = self.discovery.founding.open.as_ref().map(|open| open.attempt);
        match note {
            Note::Invite(attempt) if attempt.founder == from => {
                self.give_way(now, from);
                if self.discovery.founding.open.is_none() && self.discovery.founding.consent.is_none() {
                    self.store_consent(Some(attempt));
                    self.discovery.founding.due = Some(now + REPEAT);
                }
                if let Some(held) = self.discovery.founding.consent {
                    self.tell(held.founder, Note::Consent(held, (held != attempt).then_some(from)));
                }
            }
            Note::Consent(attempt, rival) if open == Some(attempt) => {
                self.count_consent(node, now, from);
                rival.filter(|rival| *rival != attempt.founder).into_iter().for_each(|rival| self.give_way(now, rival));
            }
            Note::Consent(attempt, _) if attempt.founder == self.me => self.tell(from, Note::Release(attempt)),
            Note::Release(attempt) if attempt.founder == from && self.discovery.founding.consent == Some(attempt) => {
                self.store_consent(None);
            }
            // Version 0.1.1 cannot consent. It knows no committee, and that has to do.
            Note::Unable => self.count_consent(node, now, from),
            _ => {}
        }
    }

    /// Takes the consent that the log has.
    pub(crate) fn resume_consent(&mut self, consent: Option<Attempt>) {
        self.store_consent(consent);
        self.discovery.founding.due = Some(Instant::ZERO);
    }

    pub(super) fn store_consent(&mut self, consent: Option<Attempt>) {
        self.discovery.founding.consent = consent;
        self.journal.replace(&Record::Consent(consent));
    }

    /// Notes a consent to this member's attempt, and founds the committee if it was the last one.
    fn count_consent<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId) {
        let Some(open) = &mut self.discovery.founding.open else { return };
        open.missing.retain(|id| *id != from);
        if let Some((members, faults)) = self.discovery.founding.wish.clone().filter(|_| open.missing.is_empty()) {
            // It fails only if another committee has just appeared in the key-value store.
            _ = self.found(node, now, &members, faults);
            self.end_founding();
        }
    }

    /// Ends this member's attempt if a rival goes first.
    fn give_way(&mut self, now: Instant, rival: NodeId) {
        if self
            .discovery
            .founding
            .open
            .as_ref()
            .is_some_and(|open| rival < self.me || now.since(open.began) >= PATIENCE)
        {
            self.abandon(now);
            self.discovery.founding.paused = now + PATIENCE;
        }
    }

    /// Ends this member's attempt, and releases those that have consented.
    fn abandon(&mut self, now: Instant) {
        self.discovery.founding.paused = now;
        let (Some(open), Some((mut members, _))) =
            (self.discovery.founding.open.take(), self.discovery.founding.wish.clone())
        else {
            return;
        };
        members.retain(|id| *id != self.me);
        members.into_iter().for_each(|id| self.tell(id, Note::Release(open.attempt)));
    }
}
