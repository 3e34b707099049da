//! The guarantees of direct messages: each arrives at most once, has one outcome, and has arrived if it was acknowledged.

use std::collections::{BTreeMap, VecDeque};

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::internal::MembersExt as _;
use gossip_core::{CommandError, Event, Identity, Instant, NodeId};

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
    /// The earliest time at which a message can time out.
    deadline: Option<Instant>,
    sent: usize,
    received: usize,
    acknowledged: usize,
}

/// A call that changes how a port accepts or acknowledges messages.
#[derive(Clone, Copy)]
pub(in crate::cluster) enum PortChange {
    Room(usize),
    Close,
    Defer,
    Piggyback,
    Saved(usize),
}

/// A model of the ports of one run of a member.
#[derive(Default)]
struct Ports {
    room: [Option<usize>; 2],
    is_closed: [bool; 2],
    deferring: Option<u8>,
    /// Piggybacking overrides the deferral of acknowledgements.
    has_piggybacked: bool,
    unsaved: VecDeque<Envelope>,
}

impl Ports {
    fn handle_message(&mut self, at: usize, envelope: Envelope) {
        let port = usize::from(envelope.port);
        assert!(!self.is_closed[port] && self.room[port] != Some(0), "m{at} has no room for {envelope:?}");
        self.room[port] = self.room[port].map(|room| room - 1);
        if self.deferring == Some(envelope.port) {
            self.unsaved.push_back(envelope);
        }
    }
}

#[derive(Default)]
pub(in crate::cluster) struct Directs {
    ports: [Ports; MAX_MEMBERS],
    log: BTreeMap<Envelope, Tally>,
    /// For each member, the messages of its current run that have no outcome yet.
    pending: [Vec<(DirectId, Envelope)>; MAX_MEMBERS],
    /// The members that have changed how their ports accept or acknowledge messages.
    restricted: MemberSet,
    /// The members that may have dropped a message after acknowledging it, because they did not read it.
    forgetful: MemberSet,
    /// When a message last arrived or had its outcome.
    last_progress: Instant,
}

impl Directs {
    pub(in crate::cluster) fn handle_send(
        &mut self,
        Scene { now, at, node }: Scene<'_>,
        id: DirectId,
        port: u8,
        payload: Payload,
        members: &[Member],
    ) {
        let envelope = Envelope { from: node.identity(), to: id.to, port, payload };
        let tally = self.log.entry(envelope).or_default();
        tally.sent += 1;
        tally.deadline.get_or_insert(now + node.config().direct.timeout);
        tally.receiver = members.iter().position(|member| member.node().identity().id == id.to);
        tally.accepts_messages = tally.receiver.is_some_and(|to| members[to].node().config().direct.enabled);
        self.pending[at].push((id, envelope));
    }

    /// Checks that a node has accepted or rejected a message of this length according to its limits.
    pub(in crate::cluster) fn check_call(
        &self,
        Scene { at, node, .. }: Scene<'_>,
        to: NodeId,
        len: usize,
        result: Result<DirectId, CommandError>,
        conditions: &Conditions,
    ) {
        let limits = &node.config().direct;
        let is_remote = to != node.identity().id;
        let is_live = node.members().get(to).is_some_and(|row| row.status.is_live());
        let pending = self.pending[at].iter().filter(|(id, _)| id.to == to).count();
        // A message to a member that accepts none fails immediately.
        let is_exact = node.members().accepts_direct_messages(to)
            && conditions.is_prompt(at)
            && is_remote
            && conditions.restarted.is_empty();
        let is_justified = match result {
            Ok(_) if is_remote && len > node.max_direct_len(to) => false,
            Ok(_) if is_exact && pending >= limits.max_pending_per_peer => false,
            Ok(_) => limits.enabled && is_live && len <= limits.max_payload,
            Err(CommandError::Disabled) => !limits.enabled,
            Err(CommandError::TooLarge { max }) => len > max && len > node.max_direct_len(to),
            Err(CommandError::UnknownMember | CommandError::NotLive) => !is_live,
            Err(CommandError::TooManyPending { max }) => {
                self.pending[at].len() >= max || node.config().memory.is_some()
            }
            Err(error) => error == CommandError::Leaving && conditions.has_departure,
        };
        assert!(is_justified, "m{at} returns {result:?} for {len} bytes to {to}, with {pending} messages pending");
    }

    pub(in crate::cluster) fn handle_port_change(&mut self, at: usize, port: u8, change: PortChange) {
        self.restricted.insert(at);
        let ports = &mut self.ports[at];
        match change {
            PortChange::Room(room) => ports.room[usize::from(port)] = Some(room),
            PortChange::Close => ports.is_closed[usize::from(port)] = true,
            PortChange::Defer => ports.deferring = Some(port),
            PortChange::Piggyback => ports.has_piggybacked = true,
            PortChange::Saved(count) => _ = ports.unsaved.drain(..count.min(ports.unsaved.len())),
        }
    }

    pub(in crate::cluster) fn handle_slow_reader(&mut self, at: usize) {
        self.forgetful.insert(at);
    }

    pub(super) fn handle_restart(&mut self, at: usize) {
        self.pending[at].clear();
        self.ports[at] = Ports::default();
    }

    pub(super) fn handle_event(
        &mut self,
        scene @ Scene { at, node, .. }: Scene<'_>,
        event: &Event<u64>,
        conditions: &Conditions,
    ) {
        if matches!(event, Event::Direct(_) | Event::Sent { .. }) {
            self.last_progress = scene.now;
        }
        match event {
            Event::Direct(message) => {
                let payload = Payload::identify(&message.data);
                let envelope = Envelope { from: message.from, to: node.identity().id, port: message.port, payload };
                let tally = self.log.entry(envelope).or_default();
                tally.received += 1;
                assert!(tally.received <= tally.sent, "m{at} receives {envelope:?} too often: {tally:?}");
                if !self.forgetful.contains(at) {
                    self.ports[at].handle_message(at, envelope);
                }
            }
            Event::Sent { id, result } => self.handle_outcome(scene, *id, *result, conditions),
            _ => (),
        }
    }

    fn handle_outcome(
        &mut self,
        Scene { now, at, .. }: Scene<'_>,
        id: DirectId,
        result: Result<(), Undelivered>,
        conditions: &Conditions,
    ) {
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
                let Ports { unsaved, has_piggybacked, .. } = &self.ports[to];
                let is_early = tally.sent == 1 && unsaved.contains(&envelope) && !self.forgetful.contains(to);
                assert!(!is_early || *has_piggybacked, "m{to} has acknowledged {envelope:?} before saving it");
            }
            Err(Undelivered::InboxFull) => {
                let has_arrived = tally.received == tally.sent && conditions.is_calm();
                assert!(!has_arrived, "m{to} has both rejected and delivered {envelope:?}");
            }
            Err(reason) => {
                let must_arrive = conditions.is_calm() && tally.accepts_messages && !self.restricted.contains(to);
                assert!(!must_arrive, "{envelope:?} fails with {reason:?} without a fault");
                let is_true = match reason {
                    Undelivered::NoAnswer => tally.deadline <= Some(now) || !tally.accepts_messages,
                    Undelivered::Left => conditions.has_departure,
                    Undelivered::Restarted => !conditions.restarted.is_empty(),
                    Undelivered::NotSaved => self.restricted.contains(to),
                    _ => true,
                };
                assert!(is_true, "{envelope:?} fails with {reason:?}, which is not the cause");
            }
        }
    }

    /// Checks that each message is pending until it has its outcome. That takes at most twice `direct.timeout`, which
    /// begins again whenever an earlier message arrives.
    pub(super) fn check_deadlines(&self, Scene { now, at, node }: Scene<'_>, conditions: &Conditions) {
        if !conditions.is_prompt(at) || !conditions.restarted.is_empty() || !self.forgetful.is_empty() {
            return;
        }
        for (id, envelope) in &self.pending[at] {
            let Tally { deadline, sent, .. } = self.log[envelope];
            assert!(node.directs().is_pending(*id), "m{at} has dropped {id:?} without an outcome");
            let timeout = node.config().direct.timeout;
            let latest = deadline.max(Some(self.last_progress + conditions.longest_transit + timeout));
            assert!(
                sent > 1 || latest.is_some_and(|latest| now <= latest + timeout),
                "m{at} has no outcome for {id:?} after its timeout"
            );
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
