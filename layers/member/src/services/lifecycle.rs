//! Moves a member through its lifecycle phases, from joining to a graceful shutdown, by polling its components.

use std::time::Duration;

use gossip_core::internal::{
    Heard, NodeDirectExt as _, NodeExt as _, NodeHandOverExt as _, ReadinessExt as _, StartupLayer,
};
use gossip_core::lifecycle::Contacts;
use gossip_core::reserved::port;
use gossip_core::{CommandError, Instant, Node, Peer, Unconfirmed};

use super::Services;
use crate::lifecycle::{Awaited, Component, InboxComponent, NodeComponent, Phase, UnfinishedWork};
use crate::output::Output;
use crate::profile::{Metadata, Profile};

/// The default of [`Services::set_drain_time`].
pub(super) const DRAIN_TIME: Duration = Duration::from_secs(5);
/// Maximum additional time for tasks, requests and the seat to finish or be handed off.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum time after that for other members to receive the writes and messages.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a member advertises that it is draining. Most shutdowns complete sooner.
const ANNOUNCE_DELAY: Duration = Duration::from_millis(20);
/// How long a member that gives up its data directory stays, so that the others learn of it. They do not fetch the
/// metadata of a member that has left.
const FAREWELL_TIME: Duration = Duration::from_secs(1);
/// The components are polled again after the elapsed time divided by this, within the limits below.
const POLL_BACKOFF_DIVISOR: u32 = 16;
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The phase, with draining split into stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Joining,
    Ready,
    /// The member was ready, but the cluster has refused it access.
    #[cfg_attr(not(feature = "access"), allow(dead_code))]
    Suspended {
        since: Instant,
    },
    /// Tasks, requests and the seat are finishing or being handed off. They may still write and publish.
    Finishing {
        since: Instant,
    },
    /// The node is handing off its writes and messages, and rejects new ones.
    Delivering {
        since: Instant,
        work_until: Instant,
    },
    HandedOver,
    Stopped,
}

impl<P: Peer> Services<P> {
    /// Returns the member's phase. [`Output::Ready`] and [`Output::HandedOver`] signal changes.
    pub fn phase(&self) -> Phase {
        match self.step {
            Step::Joining | Step::Suspended { .. } => Phase::Joining,
            Step::Ready => Phase::Ready,
            Step::Finishing { .. } | Step::Delivering { .. } | Step::HandedOver => Phase::Draining,
            Step::Stopped => Phase::Stopped,
        }
    }

    /// Returns whether the member has the cluster's keys, after meeting another member or finding that it is its own
    /// only contact.
    pub fn knows_cluster(&self) -> bool {
        self.readiness.knows_cluster()
    }

    /// Returns what a joining member is still waiting for.
    pub fn awaited(&self, node: &Node<P>) -> Vec<Awaited> {
        match self.step {
            Step::Joining => self.collect_from_components(|component| component.awaited(node)),
            Step::Suspended { .. } => vec![Awaited::Access],
            _ => Vec::new(),
        }
    }

    /// Returns the work that the member has not handed off. Call it after [`Output::HandedOver`], or after the node has
    /// left.
    pub fn owed(&self, node: &Node<P>) -> Vec<UnfinishedWork> {
        self.collect_from_components(|component| component.owed(node))
    }

    /// Sets how long running tasks have to finish after [`Self::leave`]. Default 5 s.
    pub fn set_drain_time(&mut self, time: Duration) {
        self.drain_time = time;
    }

    /// Returns the time that [`Services::set_drain_time`] has set.
    pub fn drain_time(&self) -> Duration {
        self.drain_time
    }

    /// Starts draining: the member finishes or hands off all accepted work. Once no task or request is running, the
    /// node rejects writes and broadcast messages.
    ///
    /// [`Output::HandedOver`] follows within 20 s, or within 15 s of the end of a longer drain time. [`Self::owed`]
    /// then reports what remains.
    pub fn leave(&mut self, node: &mut Node<P>, now: Instant) {
        if self.phase() >= Phase::Draining {
            return;
        }
        self.step = Step::Finishing { since: now };
        self.queries.drain();
        #[cfg(feature = "tasks")]
        self.drain_tasks(node, now);
        #[cfg(feature = "committee")]
        self.advance_seats(node, now);
        self.advance(node, now);
    }

    /// Like [`Self::leave`], for a member that is being decommissioned. It gives up its committee seat even if it has a
    /// disk.
    ///
    /// It keeps the seat if the other live seats would not be a majority, so that its disk can still restore the
    /// quorum.
    pub fn leave_for_good(&mut self, node: &mut Node<P>, now: Instant) {
        #[cfg(feature = "committee")]
        if self.is_seat_needed(node) {
            return self.leave(node, now);
        }
        if self.phase() < Phase::Draining {
            self.placement.has_disk = Some(false);
            self.placement.is_draining = true;
            self.announce_placement(node, now);
        }
        self.leave(node, now);
    }

    /// Advertises a name and tags, with this member's [`Placement`](crate::Placement) if it fits. The application's
    /// [metadata](Node::set_metadata) is unchanged.
    ///
    /// # Errors
    /// Fails if the node is leaving, or if name, tags and metadata together exceed `membership.max_metadata` or do not
    /// fit into a packet.
    pub fn set_profile(&self, node: &mut Node<P>, now: Instant, profile: &Profile) -> Result<(), CommandError> {
        let application_len = node.members().get(node.identity().id).map_or(0, |me| me.application_metadata().len());
        // A zero byte precedes the application's metadata.
        let reserved = application_len + usize::from(application_len > 0);
        let max = node.config().membership.max_metadata.saturating_sub(reserved);

        let object = profile.encode_with(&self.placement, max).map_err(|_| CommandError::TooLarge { max })?;
        node.set_profile(now, &object)
    }

    /// Makes all transitions that the components allow, and schedules the next check.
    pub(crate) fn advance(&mut self, node: &mut Node<P>, now: Instant) {
        self.check_at = None;
        if self.readiness.is_arriving() {
            self.advance_join(node, now);
        }
        match self.step {
            Step::Joining if !self.readiness.is_ready() => {}
            Step::Joining if !self.awaited(node).is_empty() => self.check_later(self.started, now),
            Step::Joining => {
                self.step = Step::Ready;
                self.outputs.push_back(Output::Ready);
            }
            Step::Finishing { since } => self.finish_work(node, since, now),
            Step::Delivering { since, work_until } => self.deliver(node, since, work_until, now),
            Step::Ready | Step::Suspended { .. } | Step::HandedOver | Step::Stopped => {}
        }
        #[cfg(feature = "access")]
        self.follow_suspension(node, now);
    }

    /// Withdraws readiness while the node is suspended, and restores it once the node has a key that it may use.
    #[cfg(feature = "access")]
    pub(super) fn follow_suspension(&mut self, node: &Node<P>, now: Instant) {
        let Some(status) = node.access_status() else { return };
        match self.step {
            Step::Ready if status.is_suspended => self.step = Step::Suspended { since: now },
            Step::Suspended { .. } if !status.is_suspended && status.number.is_some() => self.step = Step::Ready,
            _ => {}
        }
    }

    pub(super) fn lifecycle_timeout(&self) -> Option<Instant> {
        [self.check_at, self.readiness.poll_timeout()].into_iter().flatten().min()
    }

    fn advance_join(&mut self, node: &mut Node<P>, now: Instant) {
        let had_copy = node.kv_completeness(now).has_copy();
        #[allow(unused_variables, reason = "only the committee needs it")]
        let has_found_cluster = self.readiness.advance_until(self.wanted_contacts(), node, &self.contacts, now);
        if let Some(disk) = self.disk.as_mut().filter(|_| !had_copy && node.kv_completeness(now).has_copy()) {
            disk.keys.handle_first_copy();
        }

        #[cfg(feature = "tasks")]
        self.advance_tasks(node, now);
        #[cfg(feature = "committee")]
        {
            if has_found_cluster {
                self.await_committee(now);
            }
            self.advance_seats(node, now);
        }
    }

    #[cfg_attr(not(feature = "committee"), allow(clippy::unused_self))]
    pub(super) fn wanted_contacts(&self) -> Heard {
        #[cfg(feature = "committee")]
        if !self.committee.committee().exists() {
            return self.seats.wanted_contacts(self.contacts.names().next().is_some());
        }
        Heard::Some
    }

    fn finish_work(&mut self, node: &mut Node<P>, since: Instant, now: Instant) {
        let work_until = since + self.drain_time.max(DRAIN_TIME) + HANDOFF_TIMEOUT;
        let gives_up_disk = self.placement.first_generation.is_some() && self.placement.has_disk == Some(false);
        let is_announcing = gives_up_disk && now < since + FAREWELL_TIME;
        if is_announcing || self.is_busy(node) && now < work_until {
            if now >= since + ANNOUNCE_DELAY && !self.placement.is_draining {
                self.placement.is_draining = true;
                self.announce_placement(node, now);
            }
            return self.check_later(since, now);
        }
        self.step = Step::Delivering { since: now, work_until };
        node.drain(now, now + DELIVERY_TIMEOUT);
        self.deliver(node, now, work_until, now);
    }

    fn deliver(&mut self, node: &mut Node<P>, since: Instant, work_until: Instant, now: Instant) {
        let deadline = since + DELIVERY_TIMEOUT;
        // The node knows nothing of contacts that are still being resolved, and gives up because it is alone.
        let awaits_cluster = !self.knows_cluster() && node.unconfirmed() != Unconfirmed::default();
        if awaits_cluster && !node.is_handing_over() {
            node.drain(now, deadline);
        }

        // Other members may have assigned more work in the meantime.
        let is_busy = if now < work_until { self.is_busy(node) } else { node.is_handing_over() };
        if (awaits_cluster || is_busy) && now < deadline {
            return self.check_later(since, now);
        }

        // A message that the node acknowledged after this point would be lost.
        if !self.close_inbox(node) && now < deadline {
            return self.check_later(since, now);
        }
        #[cfg(feature = "tasks")]
        self.close_tasks(node);
        node.close_port(port::QUERIES);
        self.step = Step::HandedOver;
        self.outputs.push_back(Output::HandedOver);
    }

    pub(super) fn announce_placement(&self, node: &mut Node<P>, now: Instant) {
        let me = node.members().get(node.identity().id);
        if let Some(mut metadata) = me.and_then(|me| Metadata::decode(me.metadata)) {
            metadata.has_disk = metadata.has_disk.and(self.placement.has_disk);
            metadata.is_draining = self.placement.is_draining;
            metadata.awaits_contact = self.placement.awaits_contact;
            if node.set_profile(now, &metadata.encode()).is_err() {
                // The version is only informational. If the flags do not fit without it either, the components still
                // reject new work themselves.
                metadata.release = None;
                _ = node.set_profile(now, &metadata.encode());
            }
        }
    }

    fn is_busy(&self, node: &Node<P>) -> bool {
        self.collect_from_components(|component| [component.is_busy(node)]).contains(&true)
    }

    fn check_later(&mut self, since: Instant, now: Instant) {
        self.check_at =
            Some(now + (now.since(since) / POLL_BACKOFF_DIVISOR).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
    }

    pub(super) fn collect_from_components<A: IntoIterator>(
        &self,
        query: impl Fn(&dyn Component<P>) -> A,
    ) -> Vec<A::Item> {
        let disk = self.disk.as_ref();
        let components: &[&dyn Component<P>] = &[
            &NodeComponent {
                readiness: &self.readiness,
                contacts: &self.contacts,
                event_problems: &self.event_problems,
                unsaved: &self.unsaved,
                disk,
            },
            &InboxComponent { inbox: self.inbox.as_ref(), has_disk: disk.is_some() },
            &self.queries,
            #[cfg(feature = "committee")]
            &super::committee::CommitteeComponent(self),
            #[cfg(feature = "tasks")]
            &super::tasks::TaskComponent(self),
        ];
        components.iter().flat_map(|component| query(*component)).collect()
    }
}

impl<P: Peer> StartupLayer<P> for Services<P> {
    fn contacts(&self) -> &Contacts<P> {
        &self.contacts
    }

    fn set_contacts(&mut self, node: &mut Node<P>, now: Instant, names: Vec<String>) {
        Self::set_contacts(self, now, names);
        self.advance(node, now);
    }

    fn is_ready(&self) -> bool {
        self.step != Step::Joining && self.readiness.is_ready()
    }
}
