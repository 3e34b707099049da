//! This member's claims to locks and roles, and the lease that keeps them alive.
//!
//! This file is the client's side: it turns claims into commands for the registry, and decides when the application may
//! rely on a lock. See [`crate::registry`] and [`crate::committee`] for the terms.
//!
//! This member counts the lease from the time at which it submitted the command that extended it, so the lease ends on
//! this member before it ends in the registry.
//!
//! - A command that has its place in the committee's order is *decided*. From its submission until then it is *in
//!   flight*.
//! - Commands call a generation `life`.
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
/// The part of the lease that a holder relies on. It is 2 % shorter than the lease, in case the holder's clock runs
/// slower than the committee's.
const USABLE_LEASE_DURATION: Duration = Duration::from_millis(LEASE_MS - LEASE_MS / 50);
/// A lock is handed to the application only if more than this is left of the lease.
const MIN_LEASE_TO_GRANT: Duration = Duration::from_millis(LEASE_MS / 2);
/// Interval between lease renewals. The remainder of the lease must allow for a failed round and two decisions on slow
/// disks.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(LEASE_MS / 4);
/// Maximum time by which a renewal is sent early when the committee is slow.
const MAX_RENEWAL_ADVANCE: Duration = Duration::from_millis(LEASE_MS / 6);
/// Size of the range of registry numbers that each generation uses for its claims.
const CLAIM_NUMBERS_PER_GENERATION: u64 = 1 << 32;
/// New claims stay unsubmitted while this many claims have been released with their [`Command::Claim`] still in flight.
/// While the committee has no majority, a caller that claims and releases in a loop would otherwise fill the queue of
/// commands.
const MAX_CLAIMS_RELEASED_IN_FLIGHT: usize = 16;
/// The note of a claim that only records the time of a restart.
const RESTART_MARKER_NOTE: &str = "restarted";

/// The state of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// The claim waits for the lock or the role.
    Waiting,
    /// The claim holds the lock or the role, with this fencing token.
    Granted(u64),
    /// The claim has ended permanently.
    Ended,
}

/// A claim that the application has not released.
#[derive(Debug)]
struct OpenClaim {
    name: Name,
    /// Whether the committee has decided the claim's command, which puts the claim into the lock's queue.
    is_in_lock_queue: bool,
    /// The state that the application sees.
    state: Held,
}

/// A submitted command that extends the lease if the registry accepts it: a renewal, a claim or a release.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseCommand {
    /// When the command was submitted, by the lease clock.
    submitted_at: Instant,
    /// The call that waits for the result. It is set only for a claim of the application.
    pub(super) claim_call: Option<ClaimCall>,
    /// Whether the command is a [`Command::Renew`], which only extends the lease.
    pub(super) is_renewal: bool,
}

/// The application's call that made a claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClaimCall {
    pub(super) local_number: u64,
    /// The id of the call. The command's result is reported to the caller under this id.
    pub(super) ticket: Ticket,
}

/// A claim that is not submitted to the committee yet.
#[derive(Debug)]
struct UnsubmittedClaim {
    call: ClaimCall,
    /// Free text for operators, which the registry stores with the claim.
    note: String,
}

/// A release that waits to be submitted. Releases are submitted in the order of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScheduledRelease {
    /// The earliest time to submit the release, by the node's clock.
    due_at: Instant,
    /// The registry number of the claim to release. It sorts in reverse, so that of two releases with the same `due_at`
    /// that of the newer claim is submitted first. Otherwise a release could hand the lock to a claim that is about to
    /// be released too.
    registry_number: Reverse<u64>,
}

/// How the registry identifies the claims of this member.
#[derive(Clone, Copy, Debug)]
struct Session {
    /// The generation that this member's commands carry. After a restart it may be that of an earlier run.
    generation: u64,
    /// The offset that is added to a claim's local number to get its registry number.
    number_offset: u64,
}

/// The new state of a claim.
#[derive(Debug)]
pub(super) struct ClaimStateChange {
    pub(super) local_number: u64,
    pub(super) state: Held,
}

/// The outcome of a decided command in the registry.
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
    identity: Identity,
    /// When this generation started.
    generation_started_at: Instant,
    /// This member's session in the registry. `None` until [`Self::adopt_session`].
    session: Option<Session>,
    /// The local number of the newest claim.
    last_local_number: u64,
    /// The claims that the application has not released, by local number.
    open_claims: BTreeMap<u64, OpenClaim>,
    /// The fencing tokens of claims that have become first in their queue, by local number. The application gets them
    /// when enough of the lease is left.
    pending_grants: BTreeMap<u64, u64>,
    /// Claims that are not submitted to the committee yet, oldest first.
    unsubmitted_claims: VecDeque<UnsubmittedClaim>,
    /// Restart markers that are not submitted yet, each with its registry number: see [`Self::adopt_session`].
    unsubmitted_markers: Vec<(u64, Name)>,
    /// Releases that are not submitted yet, each with the name of its lock.
    scheduled_releases: BTreeMap<ScheduledRelease, Name>,
    /// Local numbers of claims that were released while their [`Command::Claim`] was in flight.
    released_in_flight: BTreeSet<u64>,
    /// The local numbers of the waiting claims that the shutdown has released, and of the claims made since then. The
    /// application goes on seeing them as waiting. `None` until the member shuts down.
    withdrawn_at_shutdown: Option<BTreeSet<u64>>,
    /// Whether a [`Command::Renew`] is in flight. A claim or release in flight does not count here: it extends the
    /// lease too, but may wait behind this member's other commands.
    is_renewal_in_flight: bool,
    /// When the next renewal is due, by the node's clock and before `extra_latency` is subtracted.
    renew_at: Instant,
    /// How much longer than usual a command takes. Renewals are sent early by this time, up to a limit.
    pub(super) extra_latency: Duration,
    /// Total time for which the machine was suspended. The lease clock is ahead of the node's clock by this much.
    time_suspended: Duration,
    /// The end of the lease, by the lease clock.
    lease_end: Option<Instant>,
    /// No claim is granted until `lease_end` is at least this time. [`Self::reload_claim_states`] raises it after
    /// missed decisions, so that the lease has to be extended once more first.
    min_lease_end_to_grant: Instant,
    /// New states of claims that are not yet reported to the application.
    pub(super) unreported_changes: Vec<ClaimStateChange>,
}

impl Claims {
    pub(super) fn new(identity: Identity, now: Instant) -> Self {
        Self {
            identity,
            generation_started_at: now,
            session: None,
            last_local_number: 0,
            open_claims: BTreeMap::new(),
            pending_grants: BTreeMap::new(),
            unsubmitted_claims: VecDeque::new(),
            unsubmitted_markers: Vec::new(),
            scheduled_releases: BTreeMap::new(),
            released_in_flight: BTreeSet::new(),
            withdrawn_at_shutdown: None,
            is_renewal_in_flight: false,
            renew_at: now,
            extra_latency: Duration::ZERO,
            time_suspended: Duration::ZERO,
            lease_end: None,
            min_lease_end_to_grant: now,
            unreported_changes: Vec::new(),
        }
    }

    /// Whether a claim waits to be submitted while there is no session. [`Self::adopt_session`] must then be called.
    pub(super) fn needs_session(&self) -> bool {
        self.session.is_none() && !self.unsubmitted_claims.is_empty()
    }

    /// Starts the session, or takes over the one that this member left in the registry before a restart.
    ///
    /// `locks` must reflect all commands of earlier generations. `registry_time_ms` is the registry's clock in that
    /// state.
    ///
    /// A command under a new generation would end the old claims immediately, while their holders may still be
    /// stopping, so while old claims exist, the new session's commands carry the old generation. The old locks are
    /// released when their lease is over.
    ///
    /// This generation may crash before that, too, so it queues a *restart marker* behind each old holder: a claim
    /// whose time tells later generations when the holder's lease is over. Markers take the first registry numbers.
    pub(super) fn adopt_session(&mut self, now: Instant, locks: &Locks, registry_time_ms: u64) {
        let mut generation = self.identity.generation.max(locks.session_generation(self.identity.id).unwrap_or(0));
        let mut number_offset = 0_u64;
        let mut unmarked_locks = Vec::new();
        // A new generation takes its registry numbers from a range above all claims that this member still has in the
        // registry, so a claim in a higher range is from a later generation.
        let generation_index = |claim: &Claim| claim.id.number / CLAIM_NUMBERS_PER_GENERATION;

        for (name, lock) in locks.iter() {
            let our_claims = || lock.claims.iter().filter(|claim| claim.id.member == self.identity.id);
            let holder = lock.claims.front().filter(|claim| claim.id.member == self.identity.id);

            // `successor` is a waiting claim that this member made in a later generation than the holder's claim. The
            // holder's generation had ended when `successor` entered the queue, so the holder's lease ends at most one
            // lease duration after that. `successor` stays queued as long as the holder, to keep that time known.
            // Otherwise each quick restart would extend the holder's lease again.
            let successor =
                holder.and_then(|holder| our_claims().find(|claim| generation_index(claim) > generation_index(holder)));
            let mut old_lease_end = self.generation_started_at + LEASE_DURATION;
            if let Some(successor) = successor {
                let waited = Duration::from_millis(registry_time_ms.saturating_sub(successor.since));
                old_lease_end = old_lease_end.min(now + LEASE_DURATION.saturating_sub(waited));
            } else if holder.is_some() && old_lease_end > now {
                unmarked_locks.push(name.clone());
            }

            for claim in our_claims() {
                let is_kept_until_lease_end = Some(claim) == holder || Some(claim) == successor;
                let release_at = if is_kept_until_lease_end { old_lease_end } else { self.generation_started_at };
                let release = ScheduledRelease { due_at: release_at, registry_number: Reverse(claim.id.number) };
                self.scheduled_releases.insert(release, name.clone());

                generation = claim.id.life;
                let next_range_start = (generation_index(claim) + 1).saturating_mul(CLAIM_NUMBERS_PER_GENERATION);
                number_offset = number_offset.max(next_range_start);
            }
        }

        let due_at = self.generation_started_at + LEASE_DURATION;
        for name in unmarked_locks {
            number_offset = number_offset.saturating_add(1);
            let release = ScheduledRelease { due_at, registry_number: Reverse(number_offset) };
            self.scheduled_releases.insert(release, name.clone());
            self.unsubmitted_markers.push((number_offset, name));
        }
        self.session = Some(Session { generation, number_offset });
    }

    /// The id that a claim has in the registry. `None` while there is no session.
    pub(super) fn registry_id(&self, local_number: u64) -> Option<ClaimId> {
        let Session { generation, number_offset } = self.session?;
        Some(ClaimId { member: self.identity.id, life: generation, number: local_number.wrapping_add(number_offset) })
    }

    /// The inverse of [`Self::registry_id`]. `None` if the claim belongs to another session.
    fn local_number(&self, id: &ClaimId) -> Option<u64> {
        let Session { number_offset, .. } = self.session?;
        let local_number = id.number.wrapping_sub(number_offset);
        (self.registry_id(local_number) == Some(*id)).then_some(local_number)
    }

    /// Number of claims that are not submitted to the committee yet.
    pub(super) fn unsubmitted_count(&self) -> usize {
        self.unsubmitted_claims.len()
    }

    /// Adds a claim, and returns its local number. [`Self::submit_next`] submits it, unless the member is shutting
    /// down.
    pub(super) fn add(&mut self, name: Name, note: String, ticket: Ticket) -> u64 {
        self.last_local_number += 1;
        let local_number = self.last_local_number;

        if let Some(withdrawn) = &mut self.withdrawn_at_shutdown {
            withdrawn.insert(local_number);
            return local_number;
        }
        self.open_claims.insert(local_number, OpenClaim { name, is_in_lock_queue: false, state: Held::Waiting });
        self.unsubmitted_claims.push_back(UnsubmittedClaim { call: ClaimCall { local_number, ticket }, note });
        local_number
    }

    /// Releases all waiting claims, because the member is shutting down. Granted claims keep their locks.
    pub(super) fn withdraw_waiters(&mut self, now: Instant) {
        let waiting = self.open_claims.iter().filter(|(_, claim)| claim.state == Held::Waiting);
        let waiting: Vec<u64> = waiting.map(|(local_number, _)| *local_number).collect();
        for local_number in &waiting {
            self.release(now, *local_number);
        }
        self.withdrawn_at_shutdown.get_or_insert_default().extend(waiting);
    }

    /// Ends a claim, and schedules a [`Command::Release`] for it. A claim that was never submitted needs no command. In
    /// that case the ticket of the call that made the claim is returned, because no result will arrive for it.
    pub(super) fn release(&mut self, now: Instant, local_number: u64) -> Option<Ticket> {
        if let Some(withdrawn) = &mut self.withdrawn_at_shutdown {
            withdrawn.remove(&local_number);
        }
        let claim = self.open_claims.remove(&local_number)?;
        self.pending_grants.remove(&local_number);

        if let Some(index) = self.unsubmitted_claims.iter().position(|claim| claim.call.local_number == local_number) {
            return self.unsubmitted_claims.remove(index).map(|claim| claim.call.ticket);
        }

        let registry_number = self.registry_id(local_number)?.number;
        let release = ScheduledRelease { due_at: now, registry_number: Reverse(registry_number) };
        self.scheduled_releases.insert(release, claim.name);
        if !claim.is_in_lock_queue {
            self.released_in_flight.insert(local_number);
        }
        None
    }

    /// The state of a claim at `now`. A granted claim counts as ended as soon as the lease is over.
    pub(super) fn state(&self, local_number: u64, now: Instant) -> Held {
        match self.open_claims.get(&local_number).map_or(Held::Ended, |claim| claim.state) {
            Held::Granted(_) if !self.is_lease_valid_at(now) => Held::Ended,
            Held::Ended
                if self.withdrawn_at_shutdown.as_ref().is_some_and(|withdrawn| withdrawn.contains(&local_number)) =>
            {
                Held::Waiting
            }
            state => state,
        }
    }

    pub(super) fn holds_any_lock(&self) -> bool {
        self.open_claims.values().any(|claim| matches!(claim.state, Held::Granted(_)))
    }

    /// The end of the lease, by the node's clock.
    pub(super) fn valid_until(&self) -> Option<Instant> {
        self.lease_end.map(|end| self.to_node_clock(end))
    }

    fn to_node_clock(&self, lease_time: Instant) -> Instant {
        Instant::ZERO + lease_time.since(Instant::ZERO + self.time_suspended)
    }

    fn to_lease_clock(&self, node_time: Instant) -> Instant {
        node_time + self.time_suspended
    }

    fn is_lease_valid_at(&self, node_time: Instant) -> bool {
        self.lease_end.is_some_and(|end| end > self.to_lease_clock(node_time))
    }

    /// Shortens the remaining lease by the `duration` for which the machine was suspended, and makes a renewal due
    /// immediately.
    pub(super) fn on_suspended(&mut self, now: Instant, duration: Duration) {
        self.time_suspended = self.time_suspended.saturating_add(duration);
        self.renew_at = now;
    }

    /// Passes the most urgent due command to `submit`: a renewal, a restart marker, a release, or else a new claim.
    ///
    /// `submit` returns whether the committee has queued the command. This function returns whether one was queued.
    pub(super) fn submit_next(&mut self, now: Instant, submit: impl FnOnce(&Command, LeaseCommand) -> bool) -> bool {
        let Some(Session { generation, .. }) = self.session else { return false };
        let lease_command =
            LeaseCommand { submitted_at: self.to_lease_clock(now), claim_call: None, is_renewal: false };

        if self.next_renewal_at().is_some_and(|at| at <= now) {
            self.is_renewal_in_flight =
                submit(&Command::Renew { life: generation }, LeaseCommand { is_renewal: true, ..lease_command });
            self.renew_at = now + RENEWAL_INTERVAL;
            return self.is_renewal_in_flight;
        }

        if let Some((number, name)) = self.unsubmitted_markers.last().cloned() {
            let marker = Command::Claim { life: generation, number, name, note: RESTART_MARKER_NOTE.into() };
            let is_queued = submit(&marker, lease_command);
            if is_queued {
                self.unsubmitted_markers.pop();
            }
            return is_queued;
        }

        if let Some((release, name)) = self.scheduled_releases.first_key_value()
            && release.due_at <= now
        {
            let Reverse(number) = release.registry_number;
            let is_queued = submit(&Command::Release { life: generation, number, name: name.clone() }, lease_command);
            if is_queued {
                self.scheduled_releases.pop_first();
            }
            return is_queued;
        }

        if self.released_in_flight.len() >= MAX_CLAIMS_RELEASED_IN_FLIGHT {
            return false;
        }
        let Some(UnsubmittedClaim { call, note }) = self.unsubmitted_claims.front() else { return false };
        let Some(id) = self.registry_id(call.local_number) else { return false };
        let Some(claim) = self.open_claims.get(&call.local_number) else { return false };
        let command =
            Command::Claim { life: generation, number: id.number, name: claim.name.clone(), note: note.clone() };
        let is_queued = submit(&command, LeaseCommand { claim_call: Some(*call), ..lease_command });
        if is_queued {
            self.unsubmitted_claims.pop_front();
        }
        is_queued
    }

    /// When to renew the lease. `None` while a renewal is in flight, or if no claim needs the lease.
    fn next_renewal_at(&self) -> Option<Instant> {
        let needs_lease = self.open_claims.values().any(|claim| claim.is_in_lock_queue && claim.state != Held::Ended);
        let advance = self.extra_latency.min(MAX_RENEWAL_ADVANCE);
        let at = Instant::ZERO + self.renew_at.since(Instant::ZERO + advance);
        (needs_lease && !self.is_renewal_in_flight).then_some(at)
    }

    /// Returns the next time after `now` at which the lease expires, or a release or renewal is due. An overdue command
    /// needs no timer, because it is submitted when a decision frees space in this member's queue.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let lease_end = self.valid_until().filter(|_| self.holds_any_lock());
        let next_release = self.scheduled_releases.first_key_value().map(|(release, _)| release.due_at);
        [lease_end, next_release, self.next_renewal_at()].into_iter().flatten().filter(|at| *at > now).min()
    }

    /// Handles the outcome of a command from [`Self::submit_next`].
    pub(super) fn on_command_outcome(&mut self, lease_command: LeaseCommand, outcome: CommandOutcome) {
        if lease_command.is_renewal {
            self.is_renewal_in_flight = false;
        }

        if outcome == CommandOutcome::Accepted {
            let lease_end = lease_command.submitted_at + USABLE_LEASE_DURATION;
            // After missed decisions, `reload_claim_states` makes a renewal due immediately. A command that was
            // submitted before that call must not postpone the renewal.
            if lease_end >= self.min_lease_end_to_grant {
                self.renew_at = self.renew_at.max(self.to_node_clock(lease_command.submitted_at) + RENEWAL_INTERVAL);
            }
            self.lease_end = self.lease_end.max(Some(lease_end));
        }

        let Some(ClaimCall { local_number, .. }) = lease_command.claim_call else { return };
        self.released_in_flight.remove(&local_number);
        if outcome == CommandOutcome::Rejected {
            self.end_claim(local_number);
        } else if let Some(claim) = self.open_claims.get_mut(&local_number) {
            claim.is_in_lock_queue = true;
        }
    }

    /// Updates the claim that a decided change of the registry concerns, if it is one of this member's.
    pub(super) fn on_registry_change(&mut self, change: &Change) {
        match change {
            Change::Granted { claim: id, token, .. } => {
                if let Some(local_number) = self.local_number(id)
                    && self.open_claims.contains_key(&local_number)
                {
                    self.pending_grants.insert(local_number, *token);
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
    pub(super) fn reload_claim_states(&mut self, now: Instant, locks: &Locks) {
        let queued_claims = self.open_claims.iter().filter(|(_, claim)| claim.is_in_lock_queue);
        let queued_claims: Vec<u64> = queued_claims.map(|(local_number, _)| *local_number).collect();
        for local_number in queued_claims {
            let id = self.registry_id(local_number);
            let Some(claim) = self.open_claims.get(&local_number) else { continue };
            let lock = locks.get(&claim.name);
            let queue_position = lock.and_then(|lock| lock.claims.iter().position(|queued| Some(queued.id) == id));
            match queue_position {
                Some(0) => self.pending_grants.extend(lock.map(|lock| (local_number, lock.token))),
                Some(_) => {}
                None => self.end_claim(local_number),
            }
        }

        // `locks` may reflect decisions that are not on disk yet. A command's result is reported only once its decision
        // is on disk, so grant no claim until a command submitted from now on has extended the lease.
        self.min_lease_end_to_grant = self.to_lease_clock(now) + USABLE_LEASE_DURATION;
        self.renew_at = now;
    }

    /// Ends the session and all submitted claims, because the committee that they were submitted to is gone. The
    /// unsubmitted claims wait for the next committee.
    pub(super) fn on_committee_replaced(&mut self) {
        let is_submitted =
            |local_number: &u64| self.unsubmitted_claims.iter().all(|claim| claim.call.local_number != *local_number);
        let submitted: Vec<u64> = self.open_claims.keys().copied().filter(is_submitted).collect();
        for local_number in submitted {
            self.end_claim(local_number);
        }

        self.unsubmitted_markers.clear();
        self.scheduled_releases.clear();
        self.released_in_flight.clear();
        self.session = None;
        self.lease_end = None;
    }

    /// Removes a claim that is not in the registry, and reports its end unless that was reported before.
    fn end_claim(&mut self, local_number: u64) {
        self.pending_grants.remove(&local_number);
        if self.open_claims.remove(&local_number).is_some_and(|claim| claim.state != Held::Ended) {
            self.unreported_changes.push(ClaimStateChange { local_number, state: Held::Ended });
        }
    }

    /// Ends granted claims if the lease is over. Grants claims that are first in their queue, if enough lease is left.
    pub(super) fn update_states(&mut self, now: Instant) {
        if !self.is_lease_valid_at(now) {
            let holders = self.open_claims.iter_mut().filter(|(_, claim)| matches!(claim.state, Held::Granted(_)));
            for (local_number, claim) in holders {
                claim.state = Held::Ended;
                self.unreported_changes.push(ClaimStateChange { local_number: *local_number, state: claim.state });
            }
        }

        let may_grant =
            self.is_lease_valid_at(now + MIN_LEASE_TO_GRANT) && self.lease_end >= Some(self.min_lease_end_to_grant);
        while may_grant && let Some((local_number, token)) = self.pending_grants.pop_first() {
            if let Some(claim) = self.open_claims.get_mut(&local_number).filter(|claim| claim.state == Held::Waiting) {
                claim.state = Held::Granted(token);
                self.unreported_changes.push(ClaimStateChange { local_number, state: claim.state });
            }
        }
    }
}
