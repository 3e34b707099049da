//! An attacker without a key, who drops, duplicates and replays the packets of honest members.

use std::collections::{BTreeSet, VecDeque};

use gossip_core::internal::wire::kv::{Entry, State};
use gossip_core::internal::wire::membership::{Claim, Probe, Record};
use gossip_core::{Identity, Node, NodeId};

use super::attacks::sections;
use super::network::{Cluster, Flight};
use super::packet::Packet;
use super::security::Security;
use crate::input::Input;
use crate::sections::Model;

const MAX_RECORDED: usize = 128;

/// The latest packets that have reached a receiver or a rule, oldest first.
#[derive(Default)]
pub(super) struct Recorder {
    packets: VecDeque<Recorded>,
    /// The receivers that had forgotten a sender when its packet was replayed.
    lost_windows: BTreeSet<(usize, NodeId)>,
    pub(super) is_stopped: bool,
}

#[derive(Clone)]
struct Recorded {
    flight: Flight,
    receiver: Identity,
    is_accepted: bool,
}

/// The state that a replay must not add to: the live members, the keys, and the counts of handled content.
#[derive(Debug, PartialEq)]
struct Holdings {
    live: Vec<NodeId>,
    fingerprint: u64,
    counts: [u64; 5],
}

impl Holdings {
    fn of(node: &Node<u64>) -> Self {
        let stats = node.stats();
        let messages = node.broadcasts().history_len() as u64;
        Self {
            live: node.members().iter().filter(|row| row.status.is_live()).map(|row| row.id).collect(),
            fingerprint: node.kv().fingerprint(),
            counts: [
                messages,
                stats.broadcast_duplicates,
                stats.kv_duplicates,
                stats.direct_received,
                stats.direct_duplicates,
            ],
        }
    }
}

impl Cluster {
    /// Delivers a packet as often as the rules say, and records it.
    pub(super) fn carry(&mut self, flight: Flight) {
        if self.recorder.is_stopped {
            self.deliver(flight);
            return;
        }
        let sender = flight.sender;
        let receiver = self.members[flight.to].node().identity();
        let packet = self.attacker.has_rules().then(|| Packet::parse(&flight.bytes, flight.lane, sender, receiver));
        let mut is_accepted = false;
        for _ in 0..packet.flatten().map_or(1, |packet| self.attacker.copies_of(&packet)) {
            is_accepted |= self.deliver(flight.clone());
        }

        // The replay window for a generation begins when the receiver lists it.
        let row = self.members[flight.to].node().members().get(sender.id);
        is_accepted &= row.is_some_and(|row| row.generation >= sender.generation);

        let packets = &mut self.recorder.packets;
        if packets.len() == MAX_RECORDED {
            packets.pop_front();
        }
        packets.push_back(Recorded { flight, receiver, is_accepted });
    }

    /// Sends one of the recorded packets again, or all of them.
    pub(super) fn replay(&mut self, input: &mut Input<'_>) {
        let packets = &self.recorder.packets;
        if input.escape() {
            for recorded in packets.clone() {
                self.replay_packet(recorded, &mut Input::new(input.rest()));
            }
        } else if let Some(back) = input.place(packets.len()) {
            self.replay_packet(packets[packets.len() - 1 - back].clone(), input);
        }
    }

    /// If the packet is encrypted and was accepted before, it must have no effect.
    fn replay_packet(&mut self, mut recorded: Recorded, input: &mut Input<'_>) {
        self.disturb();
        let to = recorded.flight.to;
        // A node has no replay window for a sender that it has forgotten, and trusts it while joining its address.
        let id = recorded.flight.sender.id;
        if self.members[to].node().members().get(id).is_none() {
            self.recorder.lost_windows.insert((to, id));
        }
        let has_window = recorded.is_accepted && !self.recorder.lost_windows.contains(&(to, id));
        if self.security == Security::None || !has_window || self.members[to].is_paused {
            self.deliver(recorded.flight);
            return;
        }

        if input.flag() {
            recorded.add_content(input);
        }
        let Flight { from, lane, source, mut bytes, .. } = recorded.flight;
        let subject = &mut self.members[to].subject;
        let before = Holdings::of(subject.node());
        _ = subject.deliver(self.now, lane, source, &mut bytes);
        assert_eq!(Holdings::of(subject.node()), before, "a replay from m{from} has changed m{to}");
        self.settle(to);
    }
}

impl Recorded {
    /// Gives the packet an ack, and a new member or key, but keeps its number. It then stands for a recorded packet
    /// whose content the receiver has since forgotten, which would take a real cluster days.
    fn add_content(&mut self, input: &mut Input<'_>) {
        let Self { flight, receiver, .. } = self;
        let packet = Packet::parse(&flight.bytes, flight.lane, flight.sender, *receiver);
        let Some(mut packet) = packet.filter(|it| it.seal.as_ref().is_some_and(|seal| !seal.is_access())) else {
            return;
        };

        let member = Identity::new(NodeId::from_name("forgotten"), 1);
        let record = Record { member, incarnation: 0, claim: Claim::Alive, addr: 99, profile: 0 };
        let state = State::Value { stamp: 1, value: b"" };
        let entry = Entry { writer: member, counter: 1, own: false, expires: None, key: b"forgotten", state };
        let content = if input.flag() { Model::Updates(vec![record]) } else { Model::Entries(vec![entry]) };
        packet.sections = sections(&Model::Ack(Probe { number: 0, fingerprint: 0 }), packet.sender);
        packet.sections.extend(sections(&content, packet.sender));
        packet.is_full |= input.flag();
        if input.flag() {
            // An attacker without a key can always send plaintext.
            packet.seal = None;
        }
        flight.bytes = packet.encode(flight.lane, *receiver);
    }
}
