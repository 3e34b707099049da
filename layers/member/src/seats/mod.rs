//! Reconciles the committee's membership with the desired one as members start, stop and fail.
//!
//! [`desired`] holds the desired membership, [`plan`] computes the next list of members, and [`reconfiguration`]
//! commits it. The other modules decide when to do that.

mod absences;
mod choice;
mod context;
mod desired;
mod founder;
mod handoff;
mod maintenance;
mod plan;
mod reconfiguration;
mod resize;
mod startup;

use std::time::Duration;

use gossip_committee::registry::Reply;
use gossip_committee::{Answer, Faults, MAX_SEATS, Ticket};
use gossip_core::internal::Heard;
use gossip_core::{Instant, NodeId, Peer};

use crate::lifecycle::Awaited;
pub use choice::has_tags;
pub(crate) use context::Cx;
pub(crate) use desired::Desired;
pub use desired::Growth;
use founder::Founder;
pub(crate) use founder::{find, find_waiting};
use handoff::Handoff;
use maintenance::Maintenance;
use reconfiguration::Reconfiguration;
use resize::Resize;
use startup::Startup;

/// The delay between steps is the job's elapsed time divided by this, within the limits below.
const STEP_BACKOFF_DIVISOR: u32 = 16;
const MIN_STEP_INTERVAL: Duration = Duration::from_millis(5);
const MAX_STEP_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between checks for vacant seats.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// A committee declared in the configuration, which must be the same on every member.
///
/// It is founded once all of its members are live, unless the cluster already has a committee. A declaration never
/// changes an existing committee, but a mismatch is reported as a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Declared {
    /// The members with these names.
    Names(Vec<String>),
    /// A number of members.
    Size(Growth),
}

impl Declared {
    /// Returns whether it has 1 to 13 members and no duplicate names. An invalid declaration is never founded.
    pub fn is_valid(&self) -> bool {
        let repeats = |names: &[String]| names.iter().enumerate().any(|(index, name)| names[..index].contains(name));
        is_valid_size(self.size()) && !matches!(self, Self::Names(names) if repeats(names))
    }

    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Names(names) => names.len(),
            Self::Size(growth) => growth.size,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Seats {
    pub(crate) declared: Option<Declared>,
    /// When this member first knew its cluster.
    joined: Option<Instant>,
    /// When this member learned of the committee.
    known_since: Option<Instant>,
    founder: Founder,
    startup: Option<Startup>,
    resize: Option<Resize>,
    maintenance: Maintenance,
    handoff: Option<Handoff>,
    reconfiguration: Reconfiguration,
    busy_since: Instant,
    step_at: Option<Instant>,
}

impl Seats {
    pub(crate) fn new(declared: Option<Declared>, now: Instant) -> Self {
        Self {
            declared,
            joined: None,
            known_since: None,
            founder: Founder::default(),
            startup: Some(Startup::default()),
            resize: None,
            maintenance: Maintenance::default(),
            handoff: None,
            reconfiguration: Reconfiguration::default(),
            busy_since: now,
            step_at: None,
        }
    }

    pub(crate) fn awaited(&self) -> Option<Awaited> {
        self.startup.as_ref().map(|startup| if startup.has_state() { Awaited::Vote } else { Awaited::Committee })
    }

    /// Returns which contacts must have responded before a founding.
    pub(crate) fn wanted_contacts(&self, has_contacts: bool) -> Heard {
        match self.declared {
            Some(Declared::Size(_)) => Heard::All,
            Some(Declared::Names(_)) => Heard::Callers,
            None if self.resize.is_some() && has_contacts => Heard::Callers,
            None => Heard::Some,
        }
    }

    pub(crate) fn known_since(&self) -> Option<Instant> {
        self.known_since
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        self.handoff.as_ref().is_some_and(|handoff| !handoff.is_over)
    }

    pub(crate) fn owes_seat(&self) -> bool {
        self.handoff.as_ref().is_some_and(|handoff| handoff.owes_seat)
    }

    /// Includes a pending founding, which only completes once the other members know of the committee.
    pub(crate) fn is_resizing(&self) -> bool {
        self.resize.is_some() || self.known_since.is_some() && !self.founder.tickets.is_empty()
    }

    pub(crate) fn resize(&mut self, now: Instant, growth: Growth, faults: Faults) {
        self.resize = Some(Resize::new(growth, faults));
        self.wake(now);
    }

    pub(crate) fn cancel_resize<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        if self.resize.take().is_some() {
            self.founder.withdraw(cx);
        }
    }

    pub(crate) fn restart_startup(&mut self, now: Instant) {
        self.startup.get_or_insert_default();
        self.wake(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.step_at
    }

    /// Handles a command's result. Returns whether this module submitted it.
    pub(crate) fn handle_answer<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        ticket: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        self.founder.tickets.remove(&ticket)
            || self.resize.as_mut().is_some_and(|resize| resize.handle_answer(ticket, answer))
            || self.reconfiguration.handle_answer(cx, ticket, answer)
    }

    /// Runs the next step if it is due. Otherwise the call is cheap, so it can follow every decision.
    pub(crate) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, knows_cluster: bool, is_draining: bool) {
        if knows_cluster && self.joined.is_none() {
            self.joined = Some(cx.now);
            self.wake(cx.now);
        }
        if cx.committee().exists() != self.known_since.is_some() {
            self.known_since = cx.committee().exists().then_some(cx.now);
            self.end_founding(cx);
            self.wake(cx.now);
        }
        if is_draining && self.handoff.is_none() {
            cx.client.committee_mut().retire(cx.node, cx.now);
            self.handoff = Some(Handoff::new(cx));
            self.reconfiguration.reset();
            self.wake(cx.now);
        }

        if self.step_at.take_if(|at| *at <= cx.now).is_some() && self.step(cx) {
            self.step_at = Some(
                cx.now
                    + (cx.now.since(self.busy_since) / STEP_BACKOFF_DIVISOR)
                        .clamp(MIN_STEP_INTERVAL, MAX_STEP_INTERVAL),
            );
        }
        if self.step_at.is_none() && !is_draining && cx.committee().has_vote() && Desired::version(cx.committee()) > 0 {
            self.wake(cx.now + MAINTENANCE_INTERVAL);
        }
    }

    fn wake(&mut self, at: Instant) {
        self.busy_since = at;
        self.step_at = Some(at);
    }

    /// Stores a declared size in the new committee. The founder logs both in the same write.
    fn end_founding<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        if let Some(Declared::Size(growth)) = &self.declared
            && self.founder.has_invited
            && cx.committee().has_vote()
        {
            self.resize.get_or_insert_with(|| Resize::new(growth.clone(), Faults::Crashes));
        }
        self.founder.withdraw(cx);
    }

    /// Runs one step of the current job. Returns whether more are needed.
    fn step<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> bool {
        if let Some(handoff) = &mut self.handoff {
            if !handoff.is_over {
                handoff.advance(cx, &mut self.reconfiguration);
            }
            return !handoff.is_over;
        }
        let Some(joined) = self.joined else { return false };

        if self.known_since.is_none() {
            self.startup.take_if(|startup| self.declared.is_none() || startup.is_overdue(cx));
            match (&self.resize, &self.declared) {
                (Some(resize), _) => self.founder.found_by_size(cx, &resize.growth, resize.faults, joined),
                (None, Some(declared)) => self.founder.found_declared(cx, declared, joined),
                (None, None) => return false,
            }
            return true;
        }
        self.resize.take_if(|resize| resize.advance(cx, &mut self.reconfiguration));
        self.startup.take_if(|startup| startup.is_overdue(cx) || startup.advance(cx, &mut self.reconfiguration));
        self.resize.is_some() || self.startup.is_some() || self.maintenance.advance(cx, &mut self.reconfiguration)
    }
}

pub(crate) fn is_valid_size(size: usize) -> bool {
    (1..=MAX_SEATS).contains(&size)
}

/// Whether two lists have the same members, in any order.
fn are_same(one: &[NodeId], other: &[NodeId]) -> bool {
    one.len() == other.len() && one.iter().all(|id| other.contains(id))
}
