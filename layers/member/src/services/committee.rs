//! Integrates the committee with the member's lifecycle: bootstrapping, resizing, readiness and seat handoff.

use std::time::Duration;

use gossip_committee::registry::ClientNews;
use gossip_committee::{Faults, Refused};
use gossip_core::internal::{ContactsExt as _, Heard, ReadinessExt as _};
use gossip_core::{Instant, Node, Peer};

use super::Services;
use crate::health::{self, Problem};
use crate::internal::ServicesExt;
use crate::lifecycle::{Awaited, Component, Phase, UnfinishedWork};
use crate::output::Output;
use crate::seats::{Cx, Growth, Seats, find_waiting, is_valid_size};

/// Time for other members to learn of a committee. The `awaits_contact` flag stays set for at least this long.
const PROPAGATION_TIME: Duration = Duration::from_secs(30);

impl<P: Peer> Services<P> {
    /// Founds a committee of the requested size, or grows or shrinks the existing one.
    ///
    /// The work starts once the member knows its cluster, and supersedes any earlier call. A request with
    /// [`Faults::Lies`] leaves a crash-tolerant committee unchanged.
    ///
    /// # Errors
    /// [`Refused::Members`], [`Refused::NoKey`].
    pub fn resize_committee(&mut self, now: Instant, growth: Growth, faults: Faults) -> Result<(), Refused> {
        if !is_valid_size(growth.size) {
            return Err(Refused::Members);
        }
        if [faults, self.committee.committee().faults()].contains(&Faults::Lies) && !self.committee.has_key_pair() {
            return Err(Refused::NoKey);
        }
        self.seats.resize(now, growth, faults);
        Ok(())
    }

    /// Returns whether [`Self::resize_committee`] is still in progress. Afterwards, [`Growth::of`] shows the result.
    pub fn is_resizing_committee(&self) -> bool {
        self.seats.is_resizing()
    }

    /// Cancels [`Self::resize_committee`]. Commands in flight are still decided.
    pub fn cancel_resize(&mut self, node: &mut Node<P>, now: Instant) {
        self.with_seats(node, now, Seats::cancel_resize);
    }

    /// Waits again for the committee's state and this member's vote, as a joining member does. The phase does not
    /// change.
    pub fn await_committee(&mut self, now: Instant) {
        self.seats.restart_startup(now);
    }

    /// Returns whether the member is waiting for the committee's state or its vote. The wait ends even without a
    /// majority.
    pub fn awaits_committee(&self) -> bool {
        self.seats.awaited().is_some()
    }

    /// Runs on committee and membership events, when the member has joined or starts draining, and on the seats' timer.
    pub(super) fn advance_seats(&mut self, node: &mut Node<P>, now: Instant) {
        let knows_cluster = self.knows_cluster();
        let is_draining = self.phase() >= Phase::Draining;
        self.with_seats(node, now, |seats, cx| seats.advance(cx, knows_cluster, is_draining));
        self.contacts.set_has_seat(self.committee.committee().has_vote());
        self.contacts.handle_timeout(node, now);
        self.announce_awaited_contact(node, now);
        // Founding requires responses from more contacts than readiness does.
        if knows_cluster && self.awaits_contact() {
            self.readiness.resume(now);
        }
    }

    /// Advertises an unresponsive contact, so that members that joined through this one do not found a committee.
    fn announce_awaited_contact(&mut self, node: &mut Node<P>, now: Instant) {
        let known_since = self.seats.known_since();
        if !self.readiness.has_heard(Heard::Nobody) || known_since.is_some_and(|since| now < since + PROPAGATION_TIME) {
            return;
        }
        let has_late_contact = self.placement.awaits_contact || self.contacts.silent().next().is_some();
        // Members that join later cannot read the flag of a member that is gone.
        let inherits_flag =
            || self.seats.declared.is_some() && find_waiting(&node.members()).is_some_and(|it| !it.status.is_live());
        let awaits_contact = known_since.is_none() && (has_late_contact && self.awaits_contact() || inherits_flag());
        if awaits_contact != self.placement.awaits_contact {
            self.placement.awaits_contact = awaits_contact;
            self.announce_placement(node, now);
        }
    }

    fn awaits_contact(&self) -> bool {
        !self.readiness.has_heard(self.wanted_contacts())
    }

    pub(super) fn handle_committee_news(&mut self, node: &mut Node<P>, now: Instant, news: ClientNews) {
        self.advance_seats(node, now);
        let (ticket, answer) = match &news {
            ClientNews::Answer { ticket, answer } => (*ticket, answer.as_ref()),
            ClientNews::Refused { ticket, .. } => (*ticket, None),
            _ => return self.outputs.push_back(Output::Committee(news)),
        };
        if self.with_seats(node, now, |seats, cx| seats.handle_answer(cx, ticket, answer)) {
            return;
        }
        #[cfg(feature = "tasks")]
        {
            let mut cx = crate::permits::Cx { node, now, tasks: &mut self.tasks, committee: &mut self.committee };
            if self.permits.handle_answer(&mut cx, ticket, answer) {
                return;
            }
        }
        self.outputs.push_back(Output::Committee(news));
    }

    fn with_seats<R>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        f: impl FnOnce(&mut Seats, &mut Cx<'_, P>) -> R,
    ) -> R {
        let has_disk = self.placement.has_disk == Some(true);
        let has_contacts = self.contacts.names().next().is_some();
        let awaits_contact = self.awaits_contact();
        let is_finishing_work = self.phase() == Phase::Draining && self.has_work(node);
        f(
            &mut self.seats,
            &mut Cx {
                node,
                now,
                client: &mut self.committee,
                has_disk,
                has_contacts,
                awaits_contact,
                is_finishing_work,
            },
        )
    }

    fn has_work(&self, node: &Node<P>) -> bool {
        #[cfg(feature = "tasks")]
        if super::tasks::TaskComponent(self).is_busy(node) {
            return true;
        }
        self.queries.is_busy(node)
    }
}

pub(super) struct CommitteeComponent<'a, P: Peer>(pub(super) &'a Services<P>);

impl<P: Peer> Component<P> for CommitteeComponent<'_, P> {
    fn awaited(&self, _: &Node<P>) -> Option<Awaited> {
        self.0.seats.awaited().filter(|_| self.0.knows_cluster())
    }

    fn is_busy(&self, _: &Node<P>) -> bool {
        self.0.seats.is_handing_over()
    }

    fn owed(&self, _: &Node<P>) -> Vec<UnfinishedWork> {
        self.0.seats.owes_seat().then_some(UnfinishedWork::Seat).into_iter().collect()
    }

    fn problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem> {
        let Services { committee, seats, .. } = self.0;
        let troubles = committee.troubles(node, now);
        let describe = |trouble| health::committee::describe(node, now, committee.committee(), trouble);
        let mut problems: Vec<_> = troubles.iter().map(describe).collect();
        if self.0.phase() == Phase::Ready {
            let silent_contact = self.0.contacts.silent().next().filter(|_| self.0.awaits_contact());
            let declared = seats.declared.as_ref();
            problems.extend(health::committee::seats(node, committee.committee(), declared, silent_contact));
        }
        problems
    }
}

impl<P: Peer> Services<P> {
    /// Returns whether the other seats would lack a live majority without this one.
    pub(super) fn is_seat_needed(&self, node: &Node<P>) -> bool {
        let committee = self.committee.committee();
        let mut others = committee.seats();
        others.retain(|id| *id != node.identity().id);
        let live = others.iter().filter(|id| node.members().get(**id).is_some_and(|it| it.status.is_live()));
        committee.has_vote() && live.count() < committee.faults().quorum(others.len())
    }
}

impl<P: Peer> ServicesExt<P> for Services<P> {
    fn has_found_cluster(&self) -> bool {
        self.knows_cluster() && self.readiness.is_ready()
    }

    #[cfg(feature = "access")]
    fn drop_expelled_seats(&mut self, node: &mut Node<P>, now: Instant) -> Result<(), Refused> {
        let desired = crate::seats::Desired::of(self.committee.committee());
        let mut staying = desired.named().to_vec();
        staying.retain(|id| node.expelled().iter().all(|expelled| expelled.id != *id));
        if staying.len() == desired.named().len() {
            return Ok(());
        }
        self.committee.change_members(node, now, &staying).map(drop)
    }
}
