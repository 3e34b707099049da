//! The registry client's methods for bootstrapping (*founding*) the committee and changing its membership.
//!
//! Once a committee is [founded](crate::registry), a key in the gossiped key-value store announces it.

use std::time::Duration;

use gossip_core::internal::MembersExt as _;
use gossip_core::kv::{Quorum, Scope};
use gossip_core::{Instant, Node, NodeId, Peer};

use super::client::{FoundingAckWait, PendingFounding};
use super::{Client, ClientNews};
use crate::discovery::notice::KEY;
use crate::refused::Refused;
use crate::requests::pending::{MAX_PENDING_COMMANDS, Ticket};
use crate::signing::Faults;
use crate::state::Answer;

/// Maximum time for which the call that founds a committee waits for all live members to learn of it.
const FOUNDING_ACK_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Changes the committee's members, or founds it if there is none. An existing committee keeps its fault model.
    ///
    /// Founding waits for the consent of all listed members, and until a majority of the cluster's known members is
    /// reachable. It succeeds if the same committee is founded elsewhere, and fails with [`Refused::Exists`] if a
    /// different one is. The result is delayed by up to two seconds until all live members know of the committee, so
    /// that they can use it immediately.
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
        self.committee.refresh_discovery(node, now);
        if self.committee.validator_config().is_some() {
            return self.change_members(node, now, members);
        }
        self.found(node, now, members, faults)
    }

    /// Like [`Self::set_members`], but it never founds a committee.
    ///
    /// # Errors
    /// The same as [`Committee::set_members`](crate::Committee::set_members).
    pub fn change_members<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
    ) -> Result<Ticket, Refused> {
        let committee_ticket = self.committee.set_members(node, now, members)?;
        Ok(self.track_call(node, now, committee_ticket))
    }

    /// Like [`Self::set_members`], but it never changes a committee.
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
        self.committee.start_founding(node, now, members, faults)?;
        if self.pending_foundings.len() >= MAX_PENDING_COMMANDS
            && let Some(oldest) = self.pending_foundings.pop_front()
        {
            self.events.push_back(ClientNews::Refused { ticket: oldest.ticket, why: Refused::Busy });
        }

        let ticket = self.next_ticket();
        self.pending_foundings.push_back(PendingFounding { ticket, members: members.to_vec(), faults });
        self.advance(node, now);
        Ok(ticket)
    }

    /// Completes the calls that wait for a committee to be founded, once one exists and the live members know of it.
    pub(super) fn answer_foundings<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        // The founder reports success only once the start of its log is on disk.
        let is_founded = !self.pending_foundings.is_empty()
            && self.committee.journal.is_first_record_synced()
            && self.committee.validator_config().is_some();
        if !is_founded && self.founding_ack_wait.is_none() {
            return;
        }
        if self.awaits_founding_acks(node, now) {
            return;
        }

        let Some((actual_members, actual_faults)) = self.committee.validator_config() else { return };
        self.events.extend(self.pending_foundings.drain(..).map(|PendingFounding { ticket, members, faults }| {
            let has_same_members =
                members.len() == actual_members.len() && members.iter().all(|id| actual_members.contains(id));
            if has_same_members && (faults == actual_faults || faults == Faults::Crashes) {
                ClientNews::Answer { ticket, answer: Some(Answer::Roster) }
            } else {
                ClientNews::Refused { ticket, why: Refused::Exists }
            }
        }));
    }

    /// Whether some live member has yet to acknowledge the key that announces the committee in the key-value store.
    ///
    /// The first call requests the acks. The wait ends after [`FOUNDING_ACK_TIMEOUT`] at the latest.
    fn awaits_founding_acks<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        if self.founding_ack_wait.is_none()
            && let stores @ 1.. = other_live_stores(node)
            && let Some(version) = node.kv().get(Scope::Shared, KEY).map(|entry| entry.version)
            && node.kv_mut(now).await_acks(version, Quorum::Count(stores)).is_ok()
        {
            self.founding_ack_wait =
                Some(FoundingAckWait { key_version: version, deadline: now + FOUNDING_ACK_TIMEOUT });
        }

        let Some(FoundingAckWait { key_version, deadline }) = self.founding_ack_wait else { return false };
        if deadline <= now || node.kv().acks(key_version).is_none_or(|acks| acks.is_enough()) {
            self.founding_ack_wait = None;
            node.kv_mut(now).forget_acks(key_version);
        }
        self.founding_ack_wait.is_some()
    }
}

/// Returns how many other members are live and may have a key-value store.
fn other_live_stores<P: Peer>(node: &Node<P>) -> usize {
    let members = node.members();
    let others = members.iter().filter(|member| member.status.is_live() && member.id != node.identity().id);
    others.filter(|member| members.has_store(member.id)).count()
}
