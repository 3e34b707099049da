//! An attacker who has the cluster key. It changes packets in flight, sends recorded ones again, and forges new ones in
//! the name of members that exist or that it invents.

use std::collections::BTreeMap;
use std::rc::Rc;

use gossip_core::internal::wire::membership::{Claim, Record};
use gossip_core::internal::wire::{Writer, tag};
use gossip_core::{Identity, Lane};

use super::Reached;
use super::faults::SECOND_ADDRESS;
use super::keys::{HASHES, Seal};
use super::network::{Cluster, Flight};
use super::packet::Packet;
use super::setup::MAX_MEMBERS;
use crate::edit::Edit;
use crate::input::Input;
use crate::sections::Model;

const MAX_RULES: usize = 4;

pub(super) struct Attacker {
    rules: Vec<Rule>,
    /// The latest packet with each tag.
    recorded: BTreeMap<u8, Rc<Intercepted>>,
    senders: [Sender; MAX_MEMBERS],
    /// A bit for each tag that was accepted in a genuine packet, and in a forged one.
    genuine: u128,
    forged: u128,
}

/// The encrypted packets of one member. They are renumbered, so that forged ones fit in without counting as replays.
#[derive(Default)]
struct Sender {
    latest: Option<Seal>,
    forged: u32,
}

#[derive(Clone)]
struct Intercepted {
    flight: Flight,
    packet: Packet,
}

/// What happens to the sections that have certain tags.
struct Rule {
    /// A bit for each tag.
    tags: u128,
    /// For each tag, the rule ignores this many sections, and then applies to `times` sections.
    skip: u8,
    times: u8,
    counts: [u16; 128],
    action: Action,
}

#[derive(Clone)]
enum Action {
    /// Replaces the section by a changed one.
    Change(Edit),
    /// Delivers copies that are changed at many positions, before the packet itself.
    Sweep(Edit),
    Drop,
    Duplicate,
}

impl Attacker {
    pub(super) fn new() -> Self {
        Self { rules: Vec::new(), recorded: BTreeMap::new(), senders: Default::default(), genuine: 0, forged: 0 }
    }

    pub(super) fn end_rules(&mut self) {
        self.rules.clear();
    }

    pub(super) fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Returns how often the rules let a packet arrive, if they only drop and duplicate.
    pub(super) fn copies_of(&mut self, packet: &Packet) -> usize {
        match self.action_for(packet) {
            Some((_, Action::Drop)) => 0,
            Some(_) => 2,
            None => 1,
        }
    }

    pub(super) fn reached(&self) -> Reached {
        let tags = |bits: u128| (0..128).filter(|tag| bits >> tag & 1 == 1).collect();
        Reached { genuine: tags(self.genuine), forged: tags(self.forged) }
    }

    /// Returns the first section of a packet to which a rule applies, and that rule's action.
    fn action_for(&mut self, packet: &Packet) -> Option<(usize, Action)> {
        packet.sections.iter().enumerate().find_map(|(place, (tag, _))| {
            let rule = self.rules.iter_mut().find_map(|rule| rule.applies_to(*tag % 128).then_some(&*rule))?;
            Some((place, rule.action.clone()))
        })
    }
}

impl Rule {
    fn applies_to(&mut self, tag: u8) -> bool {
        if self.tags >> tag & 1 == 0 {
            return false;
        }
        let count = &mut self.counts[usize::from(tag)];
        *count = count.saturating_add(1);
        *count > self.skip.into() && *count - u16::from(self.skip) <= self.times.into()
    }
}

impl Action {
    fn choose(input: &mut Input<'_>) -> Self {
        match input.below(6) {
            0 | 1 => Self::Change(Edit::choose(input)),
            2 | 3 => Self::Sweep(Edit::choose(input)),
            4 => Self::Drop,
            _ => Self::Duplicate,
        }
    }

    /// Chooses among the actions that need no key.
    fn choose_fault(input: &mut Input<'_>) -> Self {
        if input.below(6) == 5 { Self::Duplicate } else { Self::Drop }
    }
}

impl Cluster {
    pub(super) fn add_rule(&mut self, input: &mut Input<'_>) {
        let tags = match input.byte() {
            tag @ 0..128 => 1 << tag,
            // The tags of a protocol are close together.
            first @ 128..224 => 0xff << (first - 128),
            _ => u128::MAX,
        };
        let skip = [0, 0, 1, 2, 5, 20][input.below(6)];
        let times = [1, 1, 3, u8::MAX][input.below(4)];
        let action = if self.is_honest() { Action::choose_fault(input) } else { Action::choose(input) };
        self.disturb();
        self.must_recover &= matches!(action, Action::Drop | Action::Duplicate);

        let rules = &mut self.attacker.rules;
        rules.truncate(MAX_RULES - 1);
        rules.insert(0, Rule { tags, skip, times, counts: [0; 128], action });
    }

    /// Records a packet that has arrived, and delivers it according to the rules.
    pub(super) fn intercept(&mut self, mut flight: Flight) {
        let [sender, receiver] = [flight.from, flight.to].map(|at| self.members[at].node().identity());
        let Some(mut packet) = Packet::parse(&flight.bytes, flight.lane, sender, receiver) else {
            self.deliver(flight);
            return;
        };
        if let Some(seal) = packet.seal.as_mut().filter(|seal| !seal.is_access()) {
            let sender = &mut self.attacker.senders[flight.from];
            seal.set_number(seal.number().wrapping_add(sender.forged));
            sender.latest = Some(seal.clone());
            if sender.forged > 0 {
                flight.bytes = packet.encode(flight.lane, receiver);
            }
        }

        let bytes = std::mem::take(&mut flight.bytes);
        let intercepted = Rc::new(Intercepted { flight, packet });
        let Intercepted { flight, packet } = &*intercepted;
        for (tag, _) in &packet.sections {
            self.attacker.recorded.insert(*tag, Rc::clone(&intercepted));
        }
        match self.attacker.action_for(packet) {
            Some((place, action)) => self.act(&intercepted, place, &action, true),
            None if self.deliver(Flight { bytes, ..flight.clone() }) => self.attacker.genuine |= packet.tags(),
            None => (),
        }
    }

    /// Sends the latest packet with some tag again, perhaps changed, to another member or from another sender.
    pub(super) fn resend(&mut self, input: &mut Input<'_>) {
        let recorded = &self.attacker.recorded;
        let Some((tag, latest)) = recorded.range(input.byte() % 128..).next().or(recorded.first_key_value()) else {
            return;
        };
        let place =
            latest.packet.sections.iter().position(|(other, _)| other == tag).expect("it was recorded for that");
        let mut copy = Intercepted::clone(latest);
        let flags = input.byte();
        match flags % 8 {
            3 => copy.packet.isolate(place),
            4 => copy.flight.to = input.below(self.members.len()),
            5 => copy.flight.source = input.number(),
            6 => copy.packet.is_full ^= true,
            7 => self.impersonate(&mut copy, input),
            _ => (),
        }
        if flags >> 3 & 7 == 7 {
            copy.flight.lane = if copy.flight.lane == Lane::Stream { Lane::Datagram } else { Lane::Stream };
        }
        self.must_recover = false;
        self.act(&copy, place, &Action::choose(input), flags >> 6 != 3);
    }

    /// Sends a generated section to a member, in the name of the next member or of an invented one.
    pub(super) fn forge(&mut self, to: usize, input: &mut Input<'_>) {
        let flags = input.byte();
        let mut forged = self.blank(to);
        forged.packet.is_full = flags & 1 == 1;
        forged.flight.lane = if flags >> 1 & 3 == 3 { Lane::Stream } else { Lane::Datagram };
        if flags >> 3 & 1 == 1 {
            self.impersonate(&mut forged, input);
        }
        let action = if flags >> 4 & 3 == 3 { Some(Action::Sweep(Edit::choose(input))) } else { None };

        let mut model = if flags >> 6 == 3 {
            Model::Apart(input.byte() % 128, input.bytes(255).to_vec())
        } else {
            Model::choose(input)
        };
        model.aim(|_| HASHES.short(self.members[to].node().identity()));
        forged.packet.sections = sections(&model, forged.packet.sender);
        self.must_recover = false;
        match action.filter(|_| !forged.packet.sections.is_empty()) {
            Some(action) => self.act(&forged, 0, &action, true),
            None => self.inject(forged, true),
        }
    }

    /// Returns an empty packet to a member from the next one.
    fn blank(&self, to: usize) -> Intercepted {
        let from = (to + 1) % self.members.len();
        let node = self.members[from].node();
        let packet = Packet {
            sender: node.identity(),
            is_full: false,
            takes_frames: node.config().transport.stream.is_some(),
            seal: self.attacker.senders[from].latest.clone(),
            sections: Vec::new(),
        };
        let flight = Flight {
            from,
            sender: packet.sender,
            source: self.faults.address(from),
            to,
            lane: Lane::Datagram,
            sent_at: self.now,
            bytes: Vec::new(),
        };
        Intercepted { flight, packet }
    }

    /// Makes an invented member the sender of a packet, and introduces that member to the receiver.
    fn impersonate(&mut self, forged: &mut Intercepted, input: &mut Input<'_>) {
        let member = Identity::new(input.id(), 1 + input.below(4) as u64);
        let to = forged.flight.to;
        let known = self.members[to].node().members().get(member.id).map(|row| (row.generation, *row.addr));
        let addr = known.map_or(2 * SECOND_ADDRESS + u64::from(HASHES.position(member.id)), |(_, addr)| addr);
        forged.packet.sender = member;
        forged.flight.source = addr;
        if known.is_none_or(|(generation, _)| generation < member.generation) {
            let record = Record { member, incarnation: 0, claim: Claim::Alive, addr, profile: 0 };
            let mut update = self.blank(to);
            update.packet.sections = sections(&Model::Updates(vec![record]), update.packet.sender);
            self.inject(update, true);
        }
    }

    fn act(&mut self, original: &Intercepted, place: usize, action: &Action, is_fresh: bool) {
        let mut copy = original.clone();
        match action {
            Action::Change(edit) => edit.apply(&mut copy.packet.sections[place].1),
            Action::Sweep(edit) => {
                for body in edit.sweep(&original.packet.sections[place].1) {
                    let mut changed = original.clone();
                    changed.packet.sections[place].1 = body;
                    self.inject(changed, is_fresh);
                }
            }
            Action::Drop => return,
            Action::Duplicate => self.inject(original.clone(), is_fresh),
        }
        self.inject(copy, is_fresh);
    }

    /// Delivers a packet immediately. If it is encrypted, `is_fresh` gives it a packet number that has not been used.
    fn inject(&mut self, Intercepted { mut flight, mut packet }: Intercepted, is_fresh: bool) {
        let sender = &mut self.attacker.senders[flight.from];
        if let (true, Some(seal), Some(latest)) = (is_fresh, &mut packet.seal, &mut sender.latest) {
            sender.forged += 1;
            latest.set_number(latest.number().wrapping_add(1));
            seal.set_number(latest.number());
        }
        flight.bytes = packet.encode(flight.lane, self.members[flight.to].node().identity());
        if self.has_fuel() && self.deliver(flight) {
            self.attacker.forged |= packet.tags();
        }
    }
}

/// Encodes a section, followed by the list of the ids that it references.
pub(super) fn sections(model: &Model<'_>, sender: Identity) -> Vec<(u8, Vec<u8>)> {
    let mut ids = Vec::new();
    let mut buffer = [0; 2048];
    let mut writer = Writer::new(&mut buffer, &mut ids, &HASHES, sender, false).expect("room for a header");
    if model.tag() != tag::IDS {
        _ = model.write(&mut writer);
    }
    let len = writer.finish(&HASHES);
    Packet::parse(&buffer[..len], Lane::Datagram, sender, sender).expect("it was just written").sections
}
