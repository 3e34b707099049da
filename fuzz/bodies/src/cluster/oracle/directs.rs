//! The guarantees of direct messages: each arrives at most once, has one outcome, and has arrived if it was acknowledged.

use std::collections::BTreeMap;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::{Event, Identity, NodeId};

use super::{Conditions, MemberSet, Progress, Scene, require};
use crate::cluster::member::Member;
use crate::cluster::payload::Payload;
use crate::cluster::setup::MAX_MEMBERS;

/// Everything that a receiver learns about a message. Only empty messages can be equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Envelope {
    from: Identity,
    to: NodeId,
    port: u8,
    payload: Payload,
}

#[derive(Debug, Default)]
struct Tally {
    /// The index of the receiver, unless it has been replaced by a member with another id.
    receiver: Option<usize>,
    accepts_messages: bool,
    sent: usize,
    received: usize,
    acknowledged: usize,
}

#[derive(Default)]
pub(in crate::cluster) struct Directs {
    log: BTreeMap<Envelope, Tally>,
    /// For each member, the messages of its current run that have no outcome yet.
    pending: [Vec<(DirectId, Envelope)>; MAX_MEMBERS],
    /// The members that have changed how their ports accept or acknowledge messages.
    restricted: MemberSet,
    /// The members that may have dropped a message after acknowledging it, because they did not read it.
    forgetful: MemberSet,
}

impl Directs {
    pub(in crate::cluster) fn handle_send(
        &mut self,
        at: usize,
        id: DirectId,
        port: u8,
        payload: Payload,
        members: &[Member],
    ) {
        let envelope = Envelope { from: members[at].node().identity(), to: id.to, port, payload };
        let tally = self.log.entry(envelope).or_default();
        tally.sent += 1;
        tally.receiver = members.iter().position(|member| member.node().identity().id == id.to);
        tally.accepts_messages = tally.receiver.is_some_and(|to| members[to].node().config().direct.enabled);
        self.pending[at].push((id, envelope));
    }

    pub(in crate::cluster) fn handle_restriction(&mut self, at: usize) {
        self.restricted.insert(at);
    }

    pub(in crate::cluster) fn handle_slow_reader(&mut self, at: usize) {
        self.forgetful.insert(at);
    }

    pub(super) fn handle_restart(&mut self, at: usize) {
        self.pending[at].clear();
    }

    pub(super) fn handle_event(
        &mut self,
        Scene { at, node, .. }: Scene<'_>,
        event: &Event<u64>,
        conditions: &Conditions,
    ) {
        match event {
            Event::Direct(message) => {
                let payload = Payload::identify(&message.data);
                let envelope = Envelope { from: message.from, to: node.identity().id, port: message.port, payload };
                let tally = self.log.entry(envelope).or_default();
                tally.received += 1;
                assert!(tally.received <= tally.sent, "m{at} receives {envelope:?} too often: {tally:?}");
            }
            Event::Sent { id, result } => self.handle_outcome(at, *id, *result, conditions),
            _ => (),
        }
    }

    fn handle_outcome(&mut self, at: usize, id: DirectId, result: Result<(), Undelivered>, conditions: &Conditions) {
        // Ids are unique only within a generation, and outcomes may have been dropped.
        let is_ambiguous = self.pending[at].iter().filter(|(other, _)| *other == id).count() > 1;
        let place = self.pending[at].iter().position(|(other, _)| *other == id);
        let (_, envelope) = self.pending[at].remove(place.unwrap_or_else(|| panic!("m{at} has no pending {id:?}")));
        assert!(!is_ambiguous || !conditions.restarted.is_empty(), "m{at} uses {id:?} twice");

        let tally = self.log.get_mut(&envelope).expect("it was sent");
        let Some(to) = tally.receiver.filter(|to| !is_ambiguous && *to != at) else { return };
        match result {
            Ok(()) => {
                tally.acknowledged += 1;
                let has_arrived = tally.acknowledged <= tally.received || self.forgetful.contains(to);
                assert!(has_arrived, "m{to} has acknowledged {envelope:?} without delivering it");
            }
            Err(Undelivered::InboxFull) => (),
            Err(reason) => {
                let must_arrive = conditions.is_calm() && tally.accepts_messages && !self.restricted.contains(to);
                assert!(!must_arrive, "{envelope:?} fails with {reason:?} without a fault");
            }
        }
    }

    pub(super) fn check_settled(&self, running: &[Scene<'_>], conditions: &Conditions) -> Progress {
        for &Scene { at, node, .. } in running {
            let is_reported = self.pending[at].is_empty() || conditions.lagged.contains(at);
            require!(is_reported && node.directs().pending() == 0, "m{at} has no outcome for {:?}", self.pending[at]);
        }
        Ok(())
    }
}
