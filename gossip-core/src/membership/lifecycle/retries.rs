//! Decides when a missing contact is asked again. A contact is asked for as long as it is no member. That includes one
//! that has left, because most stops are restarts.

use core::time::Duration;

use crate::config::MembershipConfig;
use crate::time::{Instant, earliest};

/// The pause between two questions to an address is this part of the time for which it has been missing.
const RETRY_SHARE: u32 = 16;
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Time after the goodbye of a contact in which it is asked more often than each `membership.reconnect_interval`. It
/// may come back without its memory, and is a cluster of its own until it is asked.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(30);
/// In that time, it is asked three times in each `membership.join_retry` by about this many members.
const EAGER_MEMBERS: usize = 8;

/// The state of a contact's address while no member is there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Absence {
    pub(crate) since: Instant,
    /// Whether its member has said goodbye.
    has_left: bool,
    asked_at: Instant,
}

impl Absence {
    pub(crate) fn new(now: Instant, has_left: bool) -> Self {
        Self { since: now, has_left, asked_at: now }
    }

    fn may_restart(&self, now: Instant) -> bool {
        self.has_left && now < self.since + RESTART_TIME
    }

    fn is_pause_over(&self, now: Instant) -> bool {
        now >= self.asked_at + (now.since(self.since) / RETRY_SHARE).min(MAX_RETRY_PAUSE)
    }
}

/// The timer for a list of contacts. Each time that it fires, at most one address is asked.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    pub(crate) due_at: Option<Instant>,
    /// Whether to ask once in each `membership.join_retry`, without growing pauses.
    pub(crate) is_urgent: bool,
}

impl Retries {
    /// Starts the timer if an address is missing, and stops it otherwise. `live` is the number of live members.
    pub(crate) fn plan<'a>(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        live: usize,
        missing: impl Iterator<Item = &'a Absence>,
    ) {
        let usual = if self.is_urgent { config.join_retry } else { config.reconnect_interval };
        let eager = usual.min(config.join_retry / 3 * live.div_ceil(EAGER_MEMBERS).max(1) as u32);
        let pause = missing.map(|absence| if absence.may_restart(now) { eager } else { usual }).min();
        self.due_at = pause.and_then(|pause| earliest([self.due_at, Some(now + pause)]));
    }

    /// Returns whether the timer has fired, and stops it then.
    pub(crate) fn take_due(&mut self, now: Instant) -> bool {
        self.due_at.take_if(|at| *at <= now).is_some()
    }

    /// Chooses the address whose pause has been over for longest, and counts it as asked.
    pub(crate) fn choose<'a, P>(
        &self,
        now: Instant,
        live: usize,
        missing: impl Iterator<Item = (&'a P, &'a mut Absence)>,
    ) -> Option<&'a P> {
        // A node that is alone asks a contact at each `membership.reconnect_interval` anyway.
        let is_due =
            |absence: &Absence| self.is_urgent || absence.may_restart(now) || live > 1 && absence.is_pause_over(now);
        let (addr, absence) =
            missing.filter(|(_, absence)| is_due(absence)).min_by_key(|(_, absence)| absence.asked_at)?;
        absence.asked_at = now;
        Some(addr)
    }
}
