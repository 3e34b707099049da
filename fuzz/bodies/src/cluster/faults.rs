//! Faults of the network and of machines: partitions, loss, delay, NAT, pauses and restarts.

use std::time::Duration;

use gossip_core::{Identity, Instant, Lane, NodeId};

use super::member::{Disk, Member, Start};
use super::network::Cluster;
use super::setup::MAX_MEMBERS;
use crate::input::Input;
use crate::network::DELAY;
use crate::snapshot::mutate;

/// A member also has the address that is this much higher, which its NAT uses. Nobody has the addresses above those.
pub(super) const SECOND_ADDRESS: u64 = MAX_MEMBERS as u64;
/// The longest time that a datagram waits for a slow uplink.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Faults([Link; MAX_MEMBERS]);

/// One member's connection to the network.
#[derive(Clone, Copy, Default)]
struct Link {
    /// A bit for each member that the packets do not reach.
    cut: u8,
    blocked_lane: Option<Lane>,
    /// Every datagram whose number is a multiple of this is lost.
    loss_period: Option<u32>,
    datagrams: u32,
    /// Longer datagrams are lost.
    mtu: Option<usize>,
    delay: Duration,
    /// Whether datagrams are delayed by different amounts, which reorders them.
    has_jitter: bool,
    time_per_byte: Duration,
    busy_until: Instant,
    /// A firewall admits only the members whose bit is set, which are those that have been sent a packet.
    firewall: Option<u8>,
    has_second_address: bool,
}

pub(super) struct Route {
    pub(super) source: u64,
    pub(super) to: usize,
    pub(super) arrival: Instant,
}

impl Faults {
    /// Returns where and when a packet arrives, unless it is lost.
    pub(super) fn route(&mut self, now: Instant, from: usize, addr: u64, lane: Lane, len: usize) -> Option<Route> {
        let to = (addr < 2 * SECOND_ADDRESS).then_some((addr % SECOND_ADDRESS) as usize)?;
        let receiver = self.0[to];
        let sender = &mut self.0[from];
        sender.firewall.iter_mut().for_each(|admitted| *admitted |= 1 << to);
        let is_blocked = sender.cut >> to & 1 == 1
            || [sender.blocked_lane, receiver.blocked_lane].contains(&Some(lane))
            || receiver.firewall.is_some_and(|admitted| admitted >> from & 1 == 0)
            || receiver.has_second_address != (addr >= SECOND_ADDRESS);
        if is_blocked || lane == Lane::Datagram && sender.loses_datagram(now, len) {
            return None;
        }

        sender.busy_until = sender.busy_until.max(now) + sender.time_per_byte * len as u32;
        let jitter = if sender.has_jitter && lane == Lane::Datagram { sender.datagrams * 7 % 16 } else { 0 };
        let arrival = sender.busy_until + sender.delay + DELAY * (1 + jitter);
        Some(Route { source: self.address(from), to, arrival })
    }

    pub(super) fn address(&self, at: usize) -> u64 {
        at as u64 + u64::from(self.0[at].has_second_address) * SECOND_ADDRESS
    }
}

impl Link {
    fn loses_datagram(&mut self, now: Instant, len: usize) -> bool {
        self.datagrams += 1;
        self.loss_period.is_some_and(|period| self.datagrams.is_multiple_of(period))
            || self.mtu.is_some_and(|mtu| len > mtu)
            || self.busy_until > now + MAX_QUEUE_TIME
    }
}

impl Cluster {
    pub(super) fn fault(&mut self, at: usize, input: &mut Input<'_>) {
        let links = &mut self.faults.0;
        let member = &mut self.members[at];
        match input.below(16) {
            0 => self.heal(),
            1 => self.partition(1 << at),
            2 => self.partition(input.byte()),
            3 => links[at].cut ^= 1 << input.below(self.members.len()),
            4 => links[at].blocked_lane = Some(if input.flag() { Lane::Datagram } else { Lane::Stream }),
            5 => links[at].loss_period = Some(2 + input.below(8) as u32),
            6 => links[at].mtu = Some(500 + 4 * input.below(256)),
            7 => links[at].delay = DELAY * 4 * u32::from(input.byte()),
            8 => links[at].has_jitter ^= true,
            9 => links[at].time_per_byte = Duration::from_micros(1 << input.below(8)),
            10 => links[at].firewall = Some(0),
            11 => links[at] = Link { firewall: Some(0), has_second_address: true, ..links[at] },
            12 => {
                links[at].has_second_address ^= true;
                let addr = self.faults.address(at);
                member.subject.run(|node| node.set_address(self.now, addr));
            }
            13 => member.is_paused ^= true,
            14 => member.reads_events ^= true,
            _ => self.heal(),
        }
    }

    /// Cuts the members whose bit is set off from the others.
    fn partition(&mut self, side: u8) {
        for (at, link) in self.faults.0.iter_mut().enumerate() {
            link.cut = if side >> at & 1 == 1 { !side } else { side };
        }
    }

    /// Ends all faults. Members keep their addresses.
    pub(super) fn heal(&mut self) {
        for link in &mut self.faults.0 {
            *link = Link { has_second_address: link.has_second_address, ..Link::default() };
        }
        for member in &mut self.members {
            member.is_paused = false;
            member.reads_events = true;
        }
    }

    /// Saves a member's state, or replaces its process. The new one has no data, or data that is current, old, damaged or
    /// another member's.
    pub(super) fn restart(&mut self, at: usize, input: &mut Input<'_>) {
        let kind = input.below(8);
        if kind < 5 {
            self.members[at].save(self.now);
        }
        let mut disk = self.members[at].disk.clone();
        match kind {
            0 | 1 => return,
            4 => {
                let place = input.below(disk.records.len() + 1);
                mutate(disk.records.get_mut(place).unwrap_or(&mut disk.snapshot), input);
                self.must_recover = false;
            }
            5 => disk = Disk::default(),
            6 => disk = self.members[input.below(self.members.len())].disk.clone(),
            _ => (),
        }

        let Identity { id, generation } = self.members[at].node().identity();
        let me = match input.below(8) {
            5 => Identity::new(id, generation),
            6 => Identity::new(id, 0),
            7 if !self.security.signs() => Identity::new(NodeId::from_name(&self.now.as_micros().to_string()), 1),
            _ => Identity::new(id, generation.saturating_add(1)),
        };
        self.must_recover &= me.id != id || me.generation > generation;
        let contact = self.faults.address((at + 1) % self.members.len());
        self.replace(at, me, Vec::from_iter((input.below(4) < 3).then_some(contact)), disk);
    }

    pub(super) fn replace(&mut self, at: usize, me: Identity, contacts: Vec<u64>, disk: Disk) {
        /// Starting a node costs as much as this many turns.
        const START_FUEL: isize = 20;

        self.fuel -= START_FUEL;
        let former = &self.members[at];
        let start = Start { now: self.now, me, addr: self.faults.address(at), contacts };
        let member = Member::start(&start, former.options.clone(), former.credentials.clone(), disk);
        std::mem::replace(&mut self.members[at], member).stop();
    }
}
