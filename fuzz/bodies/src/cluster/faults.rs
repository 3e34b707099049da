//! Faults of the network and of machines: partitions, loss, delay, NAT and pauses.

use std::time::Duration;

use gossip_core::{Identity, Instant, Lane, Status};

use super::member::Member;
use super::network::Cluster;
use super::oracle::Network;
use super::setup::MAX_MEMBERS;
use crate::input::Input;
use crate::network::DELAY;

/// A member also has the address that is this much higher, which its NAT uses. Nobody has the addresses above those.
pub(super) const SECOND_ADDRESS: u64 = MAX_MEMBERS as u64;
/// The longest time that a datagram waits for a slow uplink.
const MAX_QUEUE_TIME: Duration = Duration::from_millis(500);
/// The numbers of some kinds of faults.
pub(super) const HEAL: u8 = 0;
pub(super) const ISOLATE: u8 = 1;
pub(super) const DELAY_PACKETS: u8 = 7;
pub(super) const PAUSE: u8 = 13;
pub(super) const STOP_READING: u8 = 14;

#[derive(Default)]
pub(super) struct Faults([Link; MAX_MEMBERS]);

/// One member's connection to the network.
#[derive(Clone, Copy, Default, PartialEq)]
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

    /// Whether all members are connected without loss or delay, at their first addresses.
    pub(super) fn are_over(&self) -> bool {
        self.0
            .iter()
            .all(|link| *link == Link { datagrams: link.datagrams, busy_until: link.busy_until, ..Link::default() })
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
        let kind = input.below(16) as u8;
        self.report_fault(at, kind);
        let links = &mut self.faults.0;
        let member = &mut self.members[at];
        match kind {
            HEAL => self.heal(),
            ISOLATE => self.partition(1 << at),
            2 => self.partition(input.byte()),
            3 => links[at].cut ^= 1 << input.below(self.members.len()),
            4 => links[at].blocked_lane = Some(if input.flag() { Lane::Datagram } else { Lane::Stream }),
            5 => links[at].loss_period = Some(2 + input.below(8) as u32),
            6 => links[at].mtu = Some(500 + 4 * input.below(256)),
            DELAY_PACKETS => links[at].delay = DELAY * 4 * u32::from(input.byte()),
            8 => links[at].has_jitter ^= true,
            9 => links[at].time_per_byte = Duration::from_micros(1 << input.below(8)),
            10 => links[at].firewall = Some(0),
            11 => links[at] = Link { firewall: Some(0), has_second_address: true, ..links[at] },
            12 => {
                links[at].has_second_address ^= true;
                let addr = self.faults.address(at);
                member.subject.run(|node| node.set_address(self.now, addr));
            }
            PAUSE if member.is_paused => self.resume(at),
            PAUSE => {
                member.is_paused = true;
                member.paused_at = self.now;
            }
            STOP_READING => member.reads_events ^= true,
            _ => self.heal(),
        }
    }

    fn report_fault(&mut self, at: usize, kind: u8) {
        self.tell(at, |oracle, scene, members| {
            let conditions = &mut oracle.conditions;
            let has_relay = members.len() >= 3 && !members.iter().any(|member| member.options.is_minimal);
            if matches!(kind, 11 | 12) {
                conditions.has_moved = true;
                conditions.has_wrong_contacts |=
                    members.iter().any(|member| !member.node().kv_completeness(scene.now).has_copy());
            }
            match kind {
                HEAL | 15 => return,
                3 if conditions.is_calm() && has_relay && !conditions.is_cold => conditions.network = Network::OneCut,
                STOP_READING => {
                    conditions.slow_readers.insert(at);
                    oracle.directs.handle_slow_reader(at);
                }
                _ => conditions.disturb(),
            }
            oracle.replication.interrupt_catch_ups();
        });
    }

    fn resume(&mut self, at: usize) {
        let member = &mut self.members[at];
        member.is_paused = false;
        let is_noticeable = self.now.since(member.paused_at) > 2 * member.options.config.membership.probe_interval;
        // Otherwise the member may take itself to be partitioned.
        let is_listed = |other: &Member| {
            let Identity { id, generation } = other.node().identity();
            let row = self.members[at].node().members().get(id);
            row.is_some_and(|row| row.status == Status::Alive && row.generation == generation)
        };
        if is_noticeable && self.members.iter().all(is_listed) {
            self.expect_catch_up(at);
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
        for at in 0..self.members.len() {
            let member = &mut self.members[at];
            if !std::mem::replace(&mut member.reads_events, true) {
                member.due = Some(self.now);
            }
            if member.is_paused {
                self.resume(at);
            }
        }
    }
}
