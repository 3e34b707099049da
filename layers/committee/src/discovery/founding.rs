//! Bootstraps (*founds*) a committee: the founder invites all listed members, and proceeds once each has persisted its
//! consent.
//!
//! A member consents to one attempt at a time, and only the founder can release it, so two attempts that share a member
//! cannot both succeed. If two founders block each other, the one with the higher id yields. An attempt that has run
//! for too long yields to any other. Attempts on two sides of a partition share no member, so the founder also needs a
//! [majority](super::majority) of the cluster.

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use super::majority::{Witnesses, has_majority};
use crate::committee::{Committee, check_members};
use crate::log::record::Record;
use crate::machine::Machine;
use crate::refused::Refused;
use crate::requests::pending::Ticket;
use crate::signing::Faults;
use crate::state::{self, Seat, State};
use crate::wire::note::{Attempt, Note};

/// Retransmission interval for invitations and consents.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(250);
/// Age at which an attempt yields to any other. Also the backoff before the next attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Founding {
    /// The committee that this member was asked to found.
    request: Option<(Vec<NodeId>, Faults)>,
    /// This member's current attempt. It is not persisted, so a restart ends it.
    open: Option<OpenAttempt>,
    attempts: u64,
    pub(super) witnesses: Witnesses,
    /// The earliest start of the next attempt.
    backoff_until: Instant,
    /// The other founder's attempt to which this member has consented.
    consent: Option<Attempt>,
    pub(super) due: Option<Instant>,
    since: Option<Instant>,
}

#[derive(Debug)]
struct OpenAttempt {
    attempt: Attempt,
    began: Instant,
    missing: Vec<NodeId>,
}

impl Founding {
    /// Returns when this member started waiting, and for whose consent. The list is empty if only witnesses are missing.
    pub(crate) fn waits(&self) -> Option<(Instant, Vec<NodeId>)> {
        let members = match (&self.open, self.consent) {
            (Some(open), _) => open.missing.clone(),
            (None, Some(consent)) => vec![consent.founder],
            (None, None) => self.request.as_ref()?.0.clone(),
        };
        Some((self.since?, members))
    }
}

impl<M: Machine> Committee<M> {
    /// Founds (bootstraps) the cluster's committee with this member as its only seat. The other members join
    /// automatically.
    ///
    /// This does not coordinate with other members, so only one member of the cluster may call it.
    /// [`crate::registry::Client::set_members`] obtains the consent of all members first, and can be called on any of
    /// them.
    ///
    /// # Errors
    /// [`Refused::Exists`], [`Refused::Members`], [`Refused::NoKey`], [`Refused::NoMajority`].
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
        if !has_majority(node) {
            return Err(Refused::NoMajority);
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

    /// Starts a committee from its initial state. Returns the ticket of its first command.
    pub(super) fn begin(&mut self, now: Instant, state: State<M>) -> Ticket {
        let first = state::reconfigure_command(&state.wanted);
        self.log_generation = state.seats.first().map(|founder| founder.born);
        self.state = Some(state);
        self.clock.reset(now, 0);
        self.begin_log(now);
        self.discovery.announce();
        // The first decision removes the founder if it is not in the target membership.
        self.enqueue_command(now, first)
    }

    /// Starts founding a committee by consent, replacing any earlier request on this member.
    pub(crate) fn start_founding<P: Peer>(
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
        let request = Some((members.to_vec(), faults));
        if self.discovery.founding.request != request {
            self.abandon(now);
            let founding = &mut self.discovery.founding;
            founding.request = request;
            founding.since = None;
            founding.witnesses = Witnesses::default();
        }
        self.advance_founding(node, now);
        self.make_progress(node, now);
        Ok(())
    }

    /// Cancels this member's request to found a committee. Consent given to another founder remains in effect.
    pub fn withdraw<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.start_clock(now);
        self.abandon(now);
        self.discovery.founding.request = None;
        self.make_progress(node, now);
    }

    /// Retransmits unanswered messages, and starts an attempt if one is due.
    pub(crate) fn advance_founding<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        if self.validator_config().is_some()
            || self.discovery.founding.request.is_none() && self.discovery.founding.consent.is_none()
        {
            return self.end_founding();
        }
        self.review_majority(node, now);
        let is_allowed = self.discovery.majority.allows_founding(now);
        if !is_allowed {
            self.abandon(now);
            self.discovery.founding.witnesses = Witnesses::default();
        }

        let may_attempt = is_allowed && self.state.is_none() && self.discovery.founding.backoff_until <= now;
        let founding = &mut self.discovery.founding;
        founding.due = Some(now + RETRANSMIT_INTERVAL);
        founding.since.get_or_insert(now);
        if let Some(attempt) = founding.consent {
            let rival = founding.request.as_ref().map(|_| self.me);
            return self.send_note(attempt.founder, Note::Consent(attempt, rival));
        }
        if let Some((members, _)) = founding.request.as_ref().filter(|_| may_attempt) {
            let open = founding.open.get_or_insert_with(|| {
                founding.attempts += 1;
                let attempt =
                    Attempt { founder: self.me, generation: self.requests.generation(), number: founding.attempts };
                OpenAttempt { attempt, began: now, missing: members.clone() }
            });
            let (attempt, invited, me) = (open.attempt, open.missing.clone(), self.me);
            invited.into_iter().filter(|id| *id != me).for_each(|id| self.send_note(id, Note::Invite(attempt)));
            self.count_consent(node, now, me);
            if self.has_all_consents() {
                self.probe_witnesses(node);
            }
        }
    }

    /// Clears the request and the consent, because a committee exists or there is nothing to wait for.
    pub(crate) fn end_founding(&mut self) {
        self.discovery.founding = Founding { attempts: self.discovery.founding.attempts, ..Founding::default() };
    }

    pub(crate) fn handle_note<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId, note: Note) {
        // A member that knows of a committee neither consents nor releases. The others will discover that committee in
        // the key-value store.
        if self.id().is_some() {
            return;
        }
        let open = self.discovery.founding.open.as_ref().map(|open| open.attempt);
        match note {
            Note::Invite(attempt) if attempt.founder == from => {
                self.yield_to(now, from);
                let is_free = self.discovery.founding.open.is_none() && self.discovery.founding.consent.is_none();
                // A founder that has joined during a partition may not know of the other side.
                if is_free && self.discovery.majority.allows_founding(now) {
                    self.store_consent(Some(attempt));
                    self.discovery.founding.due = Some(now + RETRANSMIT_INTERVAL);
                }
                if let Some(held) = self.discovery.founding.consent {
                    self.send_note(held.founder, Note::Consent(held, (held != attempt).then_some(from)));
                }
            }
            Note::Consent(attempt, rival) if open == Some(attempt) => {
                let was_waiting = !self.has_all_consents();
                self.count_consent(node, now, from);
                if was_waiting && self.has_all_consents() {
                    self.probe_witnesses(node);
                }
                rival.filter(|rival| *rival != attempt.founder).into_iter().for_each(|rival| self.yield_to(now, rival));
            }
            Note::Consent(attempt, _) if attempt.founder == self.me => self.send_note(from, Note::Release(attempt)),
            Note::Release(attempt) if attempt.founder == from && self.discovery.founding.consent == Some(attempt) => {
                self.store_consent(None);
            }
            _ => {}
        }
    }

    /// Restores the consent recorded in the log.
    pub(crate) fn resume_consent(&mut self, consent: Option<Attempt>) {
        self.store_consent(consent);
        self.discovery.founding.due = Some(Instant::ZERO);
    }

    pub(super) fn store_consent(&mut self, consent: Option<Attempt>) {
        self.discovery.founding.consent = consent;
        self.journal.replace(&Record::Consent(consent));
    }

    /// Records a consent to this member's attempt.
    fn count_consent<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId) {
        let Some(open) = &mut self.discovery.founding.open else { return };
        open.missing.retain(|id| *id != from);
        self.count_witness(node, now, from);
    }

    fn has_all_consents(&self) -> bool {
        self.discovery.founding.open.as_ref().is_some_and(|open| open.missing.is_empty())
    }

    /// Records a response during this member's attempt, and founds the committee if it was the last one missing.
    pub(crate) fn count_witness<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId) {
        if self.discovery.founding.open.is_none() {
            return;
        }
        self.discovery.founding.witnesses.add(from);

        let founding = &self.discovery.founding;
        let is_complete = self.has_all_consents() && founding.witnesses.are_majority(node) && has_majority(node);
        if is_complete && let Some((members, faults)) = founding.request.clone() {
            // It fails only if another committee has just appeared in the key-value store.
            _ = self.found(node, now, &members, faults);
            self.end_founding();
        }
    }

    /// Aborts this member's attempt if `rival` has priority.
    fn yield_to(&mut self, now: Instant, rival: NodeId) {
        if self
            .discovery
            .founding
            .open
            .as_ref()
            .is_some_and(|open| rival < self.me || now.since(open.began) >= ATTEMPT_TIMEOUT)
        {
            self.abandon(now);
            self.discovery.founding.backoff_until = now + ATTEMPT_TIMEOUT;
        }
    }

    /// Aborts this member's attempt, and releases the members that consented.
    fn abandon(&mut self, now: Instant) {
        self.discovery.founding.backoff_until = now;
        let (Some(open), Some((mut members, _))) =
            (self.discovery.founding.open.take(), self.discovery.founding.request.clone())
        else {
            return;
        };
        members.retain(|id| *id != self.me);
        members.into_iter().for_each(|id| self.send_note(id, Note::Release(open.attempt)));
    }
}
