//! The claims of this member to locks and roles, and the lease that keeps them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use gossip_core::{Identity, Instant};

use super::{Change, ClaimId, Command, LEASE_MS, Locks, Name};
use crate::requests::own::Ticket;

/// Time for which the committee keeps the claims of a silent member.
const LEASE: Duration = Duration::from_millis(LEASE_MS);
/// The part of it that a holder relies on. Its clock may be 2 % slower than the committee's.
const VALID: Duration = Duration::from_millis(LEASE_MS - LEASE_MS / 50);
/// Time between two renewals of the lease.
const RENEWAL: Duration = Duration::from_millis(LEASE_MS / 3);
/// Maximum time by which a renewal goes out earlier.
const MAX_LEAD: Duration = Duration::from_millis(LEASE_MS / 4);
/// The numbers of claims begin at a multiple of this in each generation that inherits a session.
const NUMBERS: u64 = 1 << 32;
/// Number of undecided claims that were given up, from which on further claims wait before they are asked for. Without
/// a majority, a caller that claims and gives up in a loop would otherwise fill the queue of commands.
const MAX_ABANDONED: usize = 16;

/// The state of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// Others have the lock or the role.
    Waiting,
    /// The claim has it, with this fencing token.
    Granted(u64),
    /// The claim has ended. It does not come back.
    Ended,
}

#[derive(Debug)]
struct Open {
    name: Name,
    /// Whether the committee has decided about the claim.
    is_placed: bool,
    /// The token, once the claim is first in its queue. The holder gets it when the lease is long enough.
    token: Option<u64>,
    held: Held,
}

/// A command that renews the lease, between question and answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Renewal {
    /// When it was asked for, by the lease's clock.
    at: Instant,
    /// The claim that the command makes, and the caller's ticket.
    pub(super) claim: Option<(u64, Ticket)>,
    /// Whether the command does nothing else.
    pub(super) is_plain: bool,
}

#[derive(Debug)]
pub(super) struct Claims {
    me: Identity,
    started: Instant,
    /// The generation under which the registry knows this member, and what is added to the numbers of its claims there.
    session: Option<(u64, u64)>,
    last: u64,
    open: BTreeMap<u64, Open>,
    /// Claims for which the committee was not asked yet, with their tickets and notes.
    unasked: VecDeque<(u64, Ticket, String)>,
    /// Claims to give up, by the time from which on that is allowed and their number in the registry.
    /// Later claims go first, so that a release does not hand the lock to one of them.
    releases: BTreeMap<(Instant, Reverse<u64>), Name>,
    /// Claims that were given up while their command was in flight.
    abandoned: BTreeSet<u64>,
    /// Once the member stops: the claims that have no place in a queue any more. They wait until the end.
    withdrawn: Option<BTreeSet<u64>>,
    /// Whether a [`Command::Renew`] is in flight. Other commands renew the lease too, but may wait behind writes.
    is_renewing: bool,
    renew_at: Instant,
    /// Time by which a renewal goes out earlier, because answers are slow.
    pub(super) lead: Duration,
    /// Time for which the node's clock stood still. The lease's clock is ahead of it by this much.
    suspended: Duration,
    /// The end of the lease, by its clock.
    until: Option<Instant>,
    /// No claim is granted before the lease reaches this time.
    confirmed: Instant,
    /// Changes that the application has not heard of.
    pub(super) changes: Vec<(u64, Held)>,
}

impl Claims {
    pub(super) fn new(me: Identity, now: Instant) -> Self {
        Self {
            me,
            started: now,
            session: None,
            last: 0,
            open: BTreeMap::new(),
            unasked: VecDeque::new(),
            releases: BTreeMap::new(),
            abandoned: BTreeSet::new(),
            withdrawn: None,
            is_renewing: false,
            renew_at: now,
            lead: Duration::ZERO,
            suspended: Duration::ZERO,
            until: None,
            confirmed: now,
            changes: Vec::new(),
        }
    }

    /// Whether a claim waits for [`Self::inherit`].
    pub(super) fn needs_session(&self) -> bool {
        self.session.is_none() && !self.unasked.is_empty()
    }

    /// Takes over the session of an earlier generation, from locks that contain all of that generation's commands.
    /// `clock` is their decided time.
    ///
    /// A command under a new generation would end the old claims at once, while their holders may still be stopping. So
    /// this generation goes on under the old one, and releases the old locks when their lease is over.
    pub(super) fn inherit(&mut self, now: Instant, locks: &Locks, clock: u64) {
        let mut life = self.me.generation.max(locks.life(self.me.id).unwrap_or(0));
        let mut offset = 0;
        for (name, lock) in locks.iter() {
            let own = || lock.claims.iter().filter(|claim| claim.id.member == self.me.id);
            let holder = lock.claims.front().filter(|claim| claim.id.member == self.me.id);
            // The holder's generation had ended when a later one lined up. That claim stays as evidence, or quick
            // restarts would renew the lease for ever.
            let heir =
                holder.and_then(|holder| own().find(|claim| claim.id.number / NUMBERS > holder.id.number / NUMBERS));
            let rest = heir.map(|heir| LEASE.saturating_sub(Duration::from_millis(clock.saturating_sub(heir.since))));
            let over_at = rest.map_or(Instant::FAR_FUTURE, |rest| now + rest).min(self.started + LEASE);
            for claim in own() {
                let at = if Some(claim) == holder || Some(claim) == heir { over_at } else { self.started };
                self.releases.insert((at, Reverse(claim.id.number)), name.clone());
                life = claim.id.life;
                offset = offset.max((claim.id.number / NUMBERS + 1).saturating_mul(NUMBERS));
            }
        }
        self.session = Some((life, offset));
    }

    /// The name of a claim in the registry.
    pub(super) fn id(&self, number: u64) -> Option<ClaimId> {
        self.session.map(|(life, offset)| ClaimId { member: self.me.id, life, number: number.wrapping_add(offset) })
    }

    /// The number of a claim in the registry, if this generation has made it.
    fn number(&self, id: &ClaimId) -> Option<u64> {
        Some(id.number.wrapping_sub(self.session?.1)).filter(|number| self.id(*number) == Some(*id))
    }

    pub(super) fn unasked(&self) -> usize {
        self.unasked.len()
    }

    pub(super) fn add(&mut self, name: Name, note: String, ticket: Ticket) -> u64 {
        self.last += 1;
        if let Some(withdrawn) = &mut self.withdrawn {
            withdrawn.insert(self.last);
            return self.last;
        }
        self.open.insert(self.last, Open { name, is_placed: false, token: None, held: Held::Waiting });
        self.unasked.push_back((self.last, ticket, note));
        self.last
    }

    pub(super) fn withdraw_waiters(&mut self, now: Instant) {
        let waiting = self.open.iter().filter(|(_, open)| open.held == Held::Waiting);
        let waiting: Vec<u64> = waiting.map(|(number, _)| *number).collect();
        for number in &waiting {
            self.release(now, *number);
        }
        self.withdrawn.get_or_insert_default().extend(waiting);
    }

    /// Gives a claim up. Returns its ticket if the committee was never asked for it.
    pub(super) fn release(&mut self, now: Instant, number: u64) -> Option<Ticket> {
        if let Some(withdrawn) = &mut self.withdrawn {
            withdrawn.remove(&number);
        }
        let open = self.open.remove(&number)?;
        if let Some(index) = self.unasked.iter().position(|(other, ..)| *other == number) {
            return self.unasked.remove(index).map(|(_, ticket, _)| ticket);
        }
        self.releases.insert((now, Reverse(self.id(number)?.number)), open.name);
        if !open.is_placed {
            self.abandoned.insert(number);
        }
        None
    }

    pub(super) fn held(&self, number: u64, now: Instant) -> Held {
        match self.open.get(&number).map_or(Held::Ended, |open| open.held) {
            Held::Granted(_) if !self.lasts(now) => Held::Ended,
            Held::Ended if self.withdrawn.as_ref().is_some_and(|all| all.contains(&number)) => Held::Waiting,
            held => held,
        }
    }

    pub(super) fn is_holding(&self) -> bool {
        self.open.values().any(|open| matches!(open.held, Held::Granted(_)))
    }

    /// The end of the lease, by the node's clock.
    pub(super) fn valid_until(&self) -> Option<Instant> {
        self.until.map(|until| self.by_node_clock(until))
    }

    fn by_node_clock(&self, time: Instant) -> Instant {
        Instant::ZERO + time.since(Instant::ZERO + self.suspended)
    }

    fn lasts(&self, time: Instant) -> bool {
        self.until.is_some_and(|until| until > time + self.suspended)
    }

    pub(super) fn suspended(&mut self, now: Instant, time: Duration) {
        self.suspended = self.suspended.saturating_add(time);
        self.renew_at = now;
    }

    /// Hands the next command that is due to `ask`, which returns whether the committee took it. Returns the same.
    pub(super) fn ask_next(&mut self, now: Instant, ask: impl FnOnce(&Command, Renewal) -> bool) -> bool {
        let Some(ClaimId { life, .. }) = self.id(0) else { return false };
        let renewal = Renewal { at: now + self.suspended, claim: None, is_plain: false };
        if self.renewal().is_some_and(|at| at <= now) {
            self.is_renewing = ask(&Command::Renew { life }, Renewal { is_plain: true, ..renewal });
            self.renew_at = now + RENEWAL;
            return self.is_renewing;
        }
        if let Some(first) = self.releases.first_entry().filter(|first| first.key().0 <= now) {
            let (_, Reverse(number)) = *first.key();
            let release = Command::Release { life, number, name: first.get().clone() };
            return ask(&release, renewal).then(|| first.remove()).is_some();
        }
        if self.abandoned.len() >= MAX_ABANDONED {
            return false;
        }
        let Some((own, ticket, note)) = self.unasked.front() else { return false };
        let (Some(id), Some(open)) = (self.id(*own), self.open.get(own)) else { return false };
        let claim = Command::Claim { life, number: id.number, name: open.name.clone(), note: note.clone() };
        ask(&claim, Renewal { claim: Some((*own, *ticket)), ..renewal }) && self.unasked.pop_front().is_some()
    }

    /// When to renew the lease next.
    fn renewal(&self) -> Option<Instant> {
        let has_claims = self.open.values().any(|open| open.is_placed && open.held != Held::Ended);
        let at = Instant::ZERO + self.renew_at.since(Instant::ZERO + self.lead.min(MAX_LEAD));
        (has_claims && !self.is_renewing).then_some(at)
    }

    /// The next deadline after `now`. Commands that are overdue wait for room, which an answer makes.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let end = self.valid_until().filter(|_| self.is_holding());
        let release = self.releases.first_key_value().map(|((at, _), _)| *at);
        [end, release, self.renewal()].into_iter().flatten().filter(|at| *at > now).min()
    }

    /// Notes the answer to a command. `is_done` is `None` if it is lost.
    pub(super) fn answered(&mut self, renewal: Renewal, is_done: Option<bool>) {
        self.is_renewing &= !renewal.is_plain;
        if is_done == Some(true) {
            if renewal.at + VALID >= self.confirmed {
                self.renew_at = self.renew_at.max(self.by_node_clock(renewal.at) + RENEWAL);
            }
            self.until = self.until.max(Some(renewal.at + VALID));
        }
        let Some((number, _)) = renewal.claim else { return };
        self.abandoned.remove(&number);
        if is_done == Some(false) {
            self.end(number);
        } else if let Some(open) = self.open.get_mut(&number) {
            open.is_placed = true;
        }
    }

    pub(super) fn apply(&mut self, change: &Change) {
        match change {
            Change::Granted { claim, token, .. } => {
                if let Some(open) = self.number(claim).and_then(|number| self.open.get_mut(&number)) {
                    open.token = Some(*token);
                }
            }
            Change::Ended { claim, .. } => self.number(claim).into_iter().for_each(|number| self.end(number)),
            _ => {}
        }
    }

    /// Takes over what the registry says, after this member has missed decisions.
    pub(super) fn compare(&mut self, now: Instant, locks: &Locks) {
        let placed = self.open.iter().filter(|(_, open)| open.is_placed).map(|(number, _)| *number);
        for number in placed.collect::<Vec<_>>() {
            let (id, Some(open)) = (self.id(number), self.open.get_mut(&number)) else { continue };
            let lock = locks.get(&open.name);
            match lock.and_then(|lock| lock.claims.iter().position(|claim| Some(claim.id) == id)) {
                Some(0) => open.token = lock.map(|lock| lock.token),
                Some(_) => {}
                None => self.end(number),
            }
        }
        // The registry may be ahead of the log. The answer to a later renewal shows that the log has caught up.
        self.confirmed = now + self.suspended + VALID;
        self.renew_at = now;
    }

    /// Ends the claims of a committee that is gone. Those that it was not asked for wait for the next one.
    pub(super) fn end_all(&mut self) {
        let asked = self.open.keys().filter(|number| self.unasked.iter().all(|(other, ..)| other != *number));
        asked.copied().collect::<Vec<_>>().into_iter().for_each(|number| self.end(number));
        self.releases.clear();
        self.abandoned.clear();
        (self.session, self.until) = (None, None);
    }

    /// Forgets a claim that the registry does not have.
    fn end(&mut self, number: u64) {
        if self.open.remove(&number).is_some_and(|open| open.held != Held::Ended) {
            self.changes.push((number, Held::Ended));
        }
    }

    /// Ends the claims whose lease is over. It grants those that are first, if enough of the lease is left to use them.
    pub(super) fn update(&mut self, now: Instant) {
        let is_valid = self.lasts(now);
        let is_fresh = self.lasts(now + LEASE / 2) && self.until >= Some(self.confirmed);
        for (number, open) in &mut self.open {
            open.held = match (open.held, open.token) {
                (Held::Granted(_), _) if !is_valid => Held::Ended,
                (Held::Waiting, Some(token)) if is_fresh => Held::Granted(token),
                _ => continue,
            };
            self.changes.push((*number, open.held));
        }
    }
}
