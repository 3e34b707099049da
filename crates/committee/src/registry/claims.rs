//! This member's claims to locks and roles, and the lease that keeps them alive.
//!
//! A *claim* is a request for a lock or a role. The *registry* is the state machine that the committee replicates. It
//! has a queue of claims for each lock, and the first claim holds the lock. This file is the client's side: it turns
//! claims into commands for the registry, and decides when the application may rely on a lock.
//!
//! All claims of a member share one *session* in the registry, and that session has one *lease*. Each accepted claim,
//! release or renewal extends the lease. The client counts the lease from the submission of that command, so it ends
//! here before it ends in the registry.
//!
//! - A *generation* is one run of a member's program. Commands call it `life`.
//! - A claim's *local number* counts from 1 in each generation. Its *registry number* is the local number plus the
//!   session's offset, so that it differs from the numbers of earlier generations.
//! - The *node's clock* gives `now`. It may stand still while the machine is suspended. The *lease clock* is the node's
//!   clock plus the time spent suspended.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use gossip_core::{Identity, Instant};

use super::{Change, Claim, ClaimId, Command, LEASE_MS, Locks, Name};
use crate::requests::pending::Ticket;

/// Time for which the registry keeps the claims of a member that does not renew its lease.
const LEASE_DURATION: Duration = Duration::from_millis(LEASE_MS);
/// The part of the lease that a holder relies on. The holder's clock may be 2 % slower than the committee's.
const USABLE_LEASE_DURATION: Duration = Duration::from_millis(LEASE_MS - LEASE_MS / 50);
/// A lock is handed to the application only if more than this is left of the lease.
const MIN_LEASE_TO_GRANT: Duration = Duration::from_millis(LEASE_MS / 2);
/// Time between two renewals of the lease.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(LEASE_MS / 3);
/// Maximum time by which a renewal is sent early when the committee is slow.
const MAX_RENEWAL_LEAD: Duration = Duration::from_millis(LEASE_MS / 4);
/// Size of the range of registry numbers that each generation uses for its claims.
const CLAIM_NUMBERS_PER_GENERATION: u64 = 1 << 32;
/// New claims are held back while this many claims are released but not yet decided. Without a majority, a caller that
/// claims and releases in a loop would otherwise fill the queue of commands.
const MAX_ABANDONED_CLAIMS: usize = 16;

/// The state of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// The claim waits for the lock or the role.
    Waiting,
    /// The claim holds the lock or the role, with this fencing token.
    Granted(u64),
    /// The claim has ended for good.
    Ended,
}

/// A claim that the application has not released.
#[derive(Debug)]
struct Open {
    name: Name,
    /// Whether the committee has decided the claim's command, which puts the claim into the lock's queue.
    is_placed: bool,
    /// The fencing token, once the claim is first in its queue. The application gets it when enough of the lease is
    /// left.
    token: Option<u64>,
    /// The state that the application sees.
    held: Held,
}

/// A submitted command that extends the lease if the registry accepts it: a renewal, a claim or a release.
#[derive(Clone, Copy, Debug)]
pub(super) struct Renewal {
    /// When the command was submitted, by the lease clock.
    at: Instant,
    /// For a [`Command::Claim`]: the claim's local number, and the ticket under which the caller gets the result.
    pub(super) claim: Option<(u64, Ticket)>,
    /// Whether the command is a [`Command::Renew`], which only extends the lease.
    pub(super) is_plain: bool,
}

/// What the registry did with a decided command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CommandOutcome {
    Accepted,
    Rejected,
    /// This member missed the decision, so it does not know the result.
    Unknown,
}

/// All claims of this member, and their lease.
#[derive(Debug)]
pub(super) struct Claims {
    me: Identity,
    /// When this generation started.
    started: Instant,
    /// The generation under which the registry knows this member, and the offset from local to registry numbers.
    /// `None` until [`Self::adopt_session`].
    session: Option<(u64, u64)>,
    /// The local number of the newest claim.
    last: u64,
    /// The claims that the application has not released, by local number.
    open: BTreeMap<u64, Open>,
    /// Claims that are not submitted to the committee yet: the local number, the caller's ticket, and the note.
    unasked: VecDeque<(u64, Ticket, String)>,
    /// Releases to submit, keyed by their earliest time and the claim's registry number. At equal times newer claims go
    /// first, so that a release does not hand the lock to a claim that is about to be released too.
    releases: BTreeMap<(Instant, Reverse<u64>), Name>,
    /// Local numbers of claims that were released while their [`Command::Claim`] was in flight.
    abandoned: BTreeSet<u64>,
    /// Set once the member shuts down: the local numbers of claims that have left their queue, or never entered it.
    /// The application goes on seeing them as waiting.
    withdrawn: Option<BTreeSet<u64>>,
    /// Whether a [`Command::Renew`] is in flight. Claims and releases extend the lease too, but may queue behind
    /// writes.
    is_renewing: bool,
    /// When the next renewal is due, by the node's clock and before `lead` is subtracted.
    renew_at: Instant,
    /// Time by which renewals are sent early, because the committee is slow.
    pub(super) lead: Duration,
    /// Total time for which the machine was suspended. The lease clock is ahead of the node's clock by this much.
    suspended: Duration,
    /// The end of the lease, by the lease clock.
    until: Option<Instant>,
    /// No claim is granted until the end of the lease is at least this time. [`Self::resync`] uses it to demand a new
    /// renewal.
    confirmed: Instant,
    /// New states of claims, by local number, that are not yet reported to the application.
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

    /// Whether a claim cannot be submitted until [`Self::adopt_session`] has run.
    pub(super) fn needs_session(&self) -> bool {
        self.session.is_none() && !self.unasked.is_empty()
    }

    /// Starts the session, or takes over the one that this member left in the registry before a restart.
    ///
    /// `locks` must reflect all commands of earlier generations. `registry_time_ms` is the registry's clock in that
    /// state.
    ///
    /// A command under a new generation would end the old claims at once, while their holders may still be stopping. So
    /// this generation keeps using the old generation's number, and releases the old locks when their lease is over.
    pub(super) fn adopt_session(&mut self, now: Instant, locks: &Locks, registry_time_ms: u64) {
        let mut generation = self.me.generation.max(locks.session_generation(self.me.id).unwrap_or(0));
        let mut number_offset = 0;
        let number_range = |claim: &Claim| claim.id.number / CLAIM_NUMBERS_PER_GENERATION;

        for (name, lock) in locks.iter() {
            let our_claims = || lock.claims.iter().filter(|claim| claim.id.member == self.me.id);
            let holder = lock.claims.front().filter(|claim| claim.id.member == self.me.id);

            // A waiting claim from a later generation shows when the holder's generation had already ended. It stays in
            // the queue as long as the holder does. Otherwise quick restarts would extend the holder's lease for ever.
            let successor =
                holder.and_then(|holder| our_claims().find(|claim| number_range(claim) > number_range(holder)));
            let mut old_lease_end = self.started + LEASE_DURATION;
            if let Some(successor) = successor {
                let waited = Duration::from_millis(registry_time_ms.saturating_sub(successor.since));
                old_lease_end = old_lease_end.min(now + LEASE_DURATION.saturating_sub(waited));
            }

            for claim in our_claims() {
                let outlives_restart = Some(claim) == holder || Some(claim) == successor;
                let release_at = if outlives_restart { old_lease_end } else { self.started };
                self.releases.insert((release_at, Reverse(claim.id.number)), name.clone());

                generation = claim.id.life;
                let next_range_start = (number_range(claim) + 1).saturating_mul(CLAIM_NUMBERS_PER_GENERATION);
                number_offset = number_offset.max(next_range_start);
            }
        }
        self.session = Some((generation, number_offset));
    }

    /// The id that a claim has in the registry. `None` while there is no session.
    pub(super) fn registry_id(&self, local_number: u64) -> Option<ClaimId> {
        let (generation, number_offset) = self.session?;
        Some(ClaimId { member: self.me.id, life: generation, number: local_number.wrapping_add(number_offset) })
    }

    /// The inverse of [`Self::registry_id`]. `None` if the claim belongs to another session.
    fn local_number(&self, id: &ClaimId) -> Option<u64> {
        let (_, number_offset) = self.session?;
        let local_number = id.number.wrapping_sub(number_offset);
        (self.registry_id(local_number) == Some(*id)).then_some(local_number)
    }

    /// Number of claims that are not submitted to the committee yet.
    pub(super) fn unsubmitted_count(&self) -> usize {
        self.unasked.len()
    }

    /// Adds a claim, and returns its local number. [`Self::submit_next`] submits it, unless the member is shutting
    /// down.
    pub(super) fn add(&mut self, name: Name, note: String, ticket: Ticket) -> u64 {
        self.last += 1;
        let local_number = self.last;

        if let Some(withdrawn) = &mut self.withdrawn {
            withdrawn.insert(local_number);
            return local_number;
        }
        self.open.insert(local_number, Open { name, is_placed: false, token: None, held: Held::Waiting });
        self.unasked.push_back((local_number, ticket, note));
        local_number
    }

    /// Releases all waiting claims, because the member is shutting down. Granted claims keep their locks.
    pub(super) fn withdraw_waiters(&mut self, now: Instant) {
        let waiting = self.open.iter().filter(|(_, claim)| claim.held == Held::Waiting);
        let waiting: Vec<u64> = waiting.map(|(local_number, _)| *local_number).collect();
        for local_number in &waiting {
            self.release(now, *local_number);
        }
        self.withdrawn.get_or_insert_default().extend(waiting);
    }

    /// Releases a claim. If it was never submitted, no command is needed, and its caller's ticket is returned.
    pub(super) fn release(&mut self, now: Instant, local_number: u64) -> Option<Ticket> {
        if let Some(withdrawn) = &mut self.withdrawn {
            withdrawn.remove(&local_number);
        }
        let claim = self.open.remove(&local_number)?;

        if let Some(index) = self.unasked.iter().position(|(other, ..)| *other == local_number) {
            return self.unasked.remove(index).map(|(_, ticket, _)| ticket);
        }

        let registry_number = self.registry_id(local_number)?.number;
        self.releases.insert((now, Reverse(registry_number)), claim.name);
        if !claim.is_placed {
            self.abandoned.insert(local_number);
        }
        None
    }

    /// The state of a claim at `now`. A granted claim counts as ended as soon as the lease is over.
    pub(super) fn state(&self, local_number: u64, now: Instant) -> Held {
        match self.open.get(&local_number).map_or(Held::Ended, |claim| claim.held) {
            Held::Granted(_) if !self.is_lease_valid_at(now) => Held::Ended,
            Held::Ended if self.withdrawn.as_ref().is_some_and(|all| all.contains(&local_number)) => Held::Waiting,
            held => held,
        }
    }

    pub(super) fn holds_any_lock(&self) -> bool {
        self.open.values().any(|claim| matches!(claim.held, Held::Granted(_)))
    }

    /// The end of the lease, by the node's clock.
    pub(super) fn valid_until(&self) -> Option<Instant> {
        self.until.map(|until| self.to_node_clock(until))
    }

    fn to_node_clock(&self, lease_time: Instant) -> Instant {
        Instant::ZERO + lease_time.since(Instant::ZERO + self.suspended)
    }

    fn to_lease_clock(&self, node_time: Instant) -> Instant {
        node_time + self.suspended
    }

    fn is_lease_valid_at(&self, node_time: Instant) -> bool {
        self.until.is_some_and(|until| until > self.to_lease_clock(node_time))
    }

    /// Counts a suspend of the machine against the lease, and makes a renewal due at once.
    pub(super) fn on_suspended(&mut self, now: Instant, duration: Duration) {
        self.suspended = self.suspended.saturating_add(duration);
        self.renew_at = now;
    }

    /// Passes the most urgent due command to `submit`: a renewal, else a release, else a new claim.
    ///
    /// `submit` returns whether the committee has queued the command. This function returns whether one was queued.
    pub(super) fn submit_next(&mut self, now: Instant, submit: impl FnOnce(&Command, Renewal) -> bool) -> bool {
        let Some((generation, _)) = self.session else { return false };
        let renewal = Renewal { at: self.to_lease_clock(now), claim: None, is_plain: false };

        if self.next_renewal_at().is_some_and(|at| at <= now) {
            self.is_renewing = submit(&Command::Renew { life: generation }, Renewal { is_plain: true, ..renewal });
            self.renew_at = now + RENEWAL_INTERVAL;
            return self.is_renewing;
        }

        if let Some((&(release_at, Reverse(number)), name)) = self.releases.first_key_value()
            && release_at <= now
        {
            let is_queued = submit(&Command::Release { life: generation, number, name: name.clone() }, renewal);
            if is_queued {
                self.releases.pop_first();
            }
            return is_queued;
        }

        if self.abandoned.len() >= MAX_ABANDONED_CLAIMS {
            return false;
        }
        let Some((local_number, ticket, note)) = self.unasked.front() else { return false };
        let Some(id) = self.registry_id(*local_number) else { return false };
        let Some(claim) = self.open.get(local_number) else { return false };
        let command =
            Command::Claim { life: generation, number: id.number, name: claim.name.clone(), note: note.clone() };
        let is_queued = submit(&command, Renewal { claim: Some((*local_number, *ticket)), ..renewal });
        if is_queued {
            self.unasked.pop_front();
        }
        is_queued
    }

    /// When to renew the lease. `None` while a renewal is in flight, or if no claim needs the lease.
    fn next_renewal_at(&self) -> Option<Instant> {
        let needs_lease = self.open.values().any(|claim| claim.is_placed && claim.held != Held::Ended);
        let lead = self.lead.min(MAX_RENEWAL_LEAD);
        let at = Instant::ZERO + self.renew_at.since(Instant::ZERO + lead);
        (needs_lease && !self.is_renewing).then_some(at)
    }

    /// The next deadline after `now`. An overdue command needs no timer: it is tried again when a decision frees room
    /// in the committee's queue.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let lease_end = self.valid_until().filter(|_| self.holds_any_lock());
        let next_release = self.releases.first_key_value().map(|((at, _), _)| *at);
        [lease_end, next_release, self.next_renewal_at()].into_iter().flatten().filter(|at| *at > now).min()
    }

    /// Handles the outcome of a command from [`Self::submit_next`].
    pub(super) fn on_command_outcome(&mut self, renewal: Renewal, outcome: CommandOutcome) {
        if renewal.is_plain {
            self.is_renewing = false;
        }

        if outcome == CommandOutcome::Accepted {
            let lease_end = renewal.at + USABLE_LEASE_DURATION;
            // A command from before the last resync must not postpone the renewal that the resync demands.
            if lease_end >= self.confirmed {
                self.renew_at = self.renew_at.max(self.to_node_clock(renewal.at) + RENEWAL_INTERVAL);
            }
            self.until = self.until.max(Some(lease_end));
        }

        let Some((local_number, _)) = renewal.claim else { return };
        self.abandoned.remove(&local_number);
        if outcome == CommandOutcome::Rejected {
            self.end_claim(local_number);
        } else if let Some(claim) = self.open.get_mut(&local_number) {
            claim.is_placed = true;
        }
    }

    /// Updates the claim that a decided change of the registry concerns, if it is one of this member's.
    pub(super) fn on_registry_change(&mut self, change: &Change) {
        match change {
            Change::Granted { claim: id, token, .. } => {
                if let Some(local_number) = self.local_number(id)
                    && let Some(claim) = self.open.get_mut(&local_number)
                {
                    claim.token = Some(*token);
                }
            }
            Change::Ended { claim: id, .. } => {
                if let Some(local_number) = self.local_number(id) {
                    self.end_claim(local_number);
                }
            }
            _ => {}
        }
    }

    /// Reads the state of each queued claim from the table of locks, after this member has missed decisions.
    pub(super) fn resync(&mut self, now: Instant, locks: &Locks) {
        let placed = self.open.iter().filter(|(_, claim)| claim.is_placed);
        let placed: Vec<u64> = placed.map(|(local_number, _)| *local_number).collect();
        for local_number in placed {
            let id = self.registry_id(local_number);
            let Some(claim) = self.open.get_mut(&local_number) else { continue };
            let lock = locks.get(&claim.name);
            let queue_position = lock.and_then(|lock| lock.claims.iter().position(|queued| Some(queued.id) == id));
            match queue_position {
                Some(0) => claim.token = lock.map(|lock| lock.token),
                Some(_) => {}
                None => self.end_claim(local_number),
            }
        }

        // `locks` may reflect decisions that are not on disk yet. Results of commands do wait for the disk, so grant
        // nothing until a command submitted from now on has extended the lease.
        self.confirmed = self.to_lease_clock(now) + USABLE_LEASE_DURATION;
        self.renew_at = now;
    }

    /// Ends the session and all submitted claims, because their committee is gone. The other claims wait for the next
    /// committee.
    pub(super) fn on_committee_replaced(&mut self) {
        let is_submitted = |local_number: &u64| self.unasked.iter().all(|(other, ..)| other != local_number);
        let submitted: Vec<u64> = self.open.keys().copied().filter(is_submitted).collect();
        for local_number in submitted {
            self.end_claim(local_number);
        }

        self.releases.clear();
        self.abandoned.clear();
        self.session = None;
        self.until = None;
    }

    /// Removes a claim that is not in the registry, and reports its end unless that was reported before.
    fn end_claim(&mut self, local_number: u64) {
        if self.open.remove(&local_number).is_some_and(|claim| claim.held != Held::Ended) {
            self.changes.push((local_number, Held::Ended));
        }
    }

    /// Ends granted claims if the lease is over. Grants claims that are first in their queue, if enough of it is left.
    pub(super) fn update_states(&mut self, now: Instant) {
        let is_lease_valid = self.is_lease_valid_at(now);
        let may_grant = self.is_lease_valid_at(now + MIN_LEASE_TO_GRANT) && self.until >= Some(self.confirmed);
        for (local_number, claim) in &mut self.open {
            claim.held = match (claim.held, claim.token) {
                (Held::Granted(_), _) if !is_lease_valid => Held::Ended,
                (Held::Waiting, Some(token)) if may_grant => Held::Granted(token),
                _ => continue,
            };
            self.changes.push((*local_number, claim.held));
        }
    }
}
