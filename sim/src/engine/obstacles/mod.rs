//! Connectivity obstacles between healthy nodes: cut paths, NAT, and firewalls that allow only one transport.
//!
//! A node's address is its number. A NAT translates it to external addresses, which carry a port in their upper bits.

mod events;
mod router;

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use gossip_core::Instant;
use router::Router;

use crate::scenario::spec::{Filter, Nat, NatKind};

/// Time without a frame after which the adapters close a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// All maps are looked up only, or filtered.
#[derive(Debug, Default)]
pub(crate) struct Obstacles {
    cuts: Vec<Cut>,
    routers: HashMap<usize, Router>,
    filters: HashMap<usize, Filter>,
    /// Connections that nodes behind a NAT or without UDP have opened, and the time of their last frame.
    dialled: HashMap<(usize, usize), Instant>,
    /// Connections that a new NAT does not know. Those who opened them have not noticed yet.
    orphaned: HashSet<(usize, usize)>,
    /// The last port that a NAT has used. No port is used twice.
    port: u32,
}

/// Groups of nodes that do not reach each other. A node without a group reaches all.
#[derive(Debug)]
struct Cut {
    number: usize,
    groups: Vec<Option<usize>>,
    /// Only packets from a lower to a higher group are lost.
    one_way: bool,
}

/// The node behind an address.
pub(crate) fn node_of(address: u64) -> usize {
    address as u32 as usize
}

fn port_of(address: u64) -> u32 {
    (address >> 32) as u32
}

fn address(node: usize, port: u32) -> u64 {
    u64::from(port) << 32 | node as u64
}

impl Obstacles {
    /// Cuts the paths between groups, until [`Obstacles::reconnect`] is called with the same number.
    pub(super) fn cut(&mut self, number: usize, groups: Vec<Option<usize>>, one_way: bool) {
        self.cuts.push(Cut { number, groups, one_way });
    }

    pub(super) fn reconnect(&mut self, number: usize) {
        self.cuts.retain(|cut| cut.number != number);
    }

    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cuts.iter().any(|cut| match (cut.groups[from], cut.groups[to]) {
            (Some(a), Some(b)) => a < b || (a > b && !cut.one_way),
            _ => false,
        })
    }

    /// Puts nodes behind one new NAT, or none. They lose their mappings and connections.
    pub(crate) fn set_nat(&mut self, nodes: &[usize], nat: Option<Nat>) {
        let lan = self.port;
        for node in nodes {
            self.orphaned.extend(self.dialled.keys().filter(|(from, _)| from == node));
            self.dialled.retain(|(from, to), _| from != node && to != node);
            self.port += 1;
            match nat {
                Some(nat) => self.routers.insert(*node, Router::new(nat, lan, self.port)),
                None => self.routers.remove(node),
            };
        }
    }

    /// Gives a node a new address that all reach, and returns it. Packets to its former address are lost.
    pub(super) fn renumber(&mut self, node: usize) -> u64 {
        self.set_nat(&[node], Some(Nat { kind: NatKind::OneToOne, expires: Duration::ZERO }));
        address(node, self.port)
    }

    pub(super) fn nat(&self, node: usize) -> Option<Nat> {
        self.routers.get(&node).map(|router| router.nat)
    }

    pub(crate) fn set_filter(&mut self, node: usize, filter: Option<Filter>) {
        match filter {
            Some(filter) => self.filters.insert(node, filter),
            None => self.filters.remove(&node),
        };
    }

    /// Lets a datagram leave a node. Returns the sender's address as the receiver sees it.
    pub(super) fn leave(&mut self, now: Instant, from: usize, to: u64) -> Option<u64> {
        if self.filters.get(&from) == Some(&Filter::TcpOnly { sends_udp: false }) {
            return None;
        }
        let is_local = port_of(to) == 0 && self.share_lan(from, node_of(to));
        let router = self.routers.get_mut(&from).filter(|_| !is_local);
        Some(address(from, router.map_or(0, |router| router.map(now, to, &mut self.port))))
    }

    /// Whether a datagram from one address to another reaches the receiver's socket.
    pub(super) fn admits(&self, now: Instant, from: u64, to: u64) -> bool {
        let node = node_of(to);
        !self.is_tcp_only(node)
            && match (self.routers.get(&node), port_of(to)) {
                (None, port) => port == 0,
                (Some(_), 0) if self.share_lan(node_of(from), node) => true,
                (Some(router), port) => router.admits(now, from, port),
            }
    }

    /// Whether a frame can be sent to an address: over a new connection, or over one that the receiver has opened.
    pub(super) fn connect(&mut self, now: Instant, from: usize, to: u64) -> bool {
        let node = node_of(to);
        if [from, node].iter().any(|end| self.filters.get(end) == Some(&Filter::UdpOnly)) {
            return false;
        }
        let is_its_address = to == self.stream_address(node, from);
        if let Some(used) = self.dialled.get_mut(&(node, from))
            && is_its_address
            && now.since(*used) < IDLE_TIMEOUT
        {
            *used = now;
            return true;
        }
        let accepts = port_of(to) == 0 && (!self.is_hidden(node) || self.share_lan(from, node));
        let is_forwarded = self.routers.get(&node).is_some_and(|router| router.forwards(port_of(to)));
        let accepts = (accepts || is_forwarded) && !self.is_tcp_only(node);
        if accepts && self.is_hidden(from) {
            self.dialled.insert((from, node), now);
        }
        accepts
    }

    /// Whether a frame goes into a connection from before the sender's move. It is lost, and ends that connection.
    pub(super) fn resets(&mut self, from: usize, to: usize) -> bool {
        self.orphaned.remove(&(from, to))
    }

    /// The address under which `peer` sees the frames of a node: the outer IP address, and the node's own port.
    pub(crate) fn stream_address(&self, node: usize, peer: usize) -> u64 {
        let router = self.routers.get(&node).filter(|_| !self.share_lan(node, peer));
        address(node, router.map_or(0, |router| router.kept_port))
    }

    /// Closes the connections of a node.
    pub(super) fn hang_up(&mut self, node: usize) {
        self.dialled.retain(|(from, to), _| *from != node && *to != node);
        self.orphaned.retain(|(from, to)| *from != node && *to != node);
    }

    pub(super) fn is_hidden(&self, node: usize) -> bool {
        self.routers.contains_key(&node) || self.is_tcp_only(node)
    }

    pub(super) fn is_tcp_only(&self, node: usize) -> bool {
        matches!(self.filters.get(&node), Some(Filter::TcpOnly { .. }))
    }

    fn share_lan(&self, a: usize, b: usize) -> bool {
        self.routers.get(&a).is_some_and(|a| self.routers.get(&b).is_some_and(|b| a.lan == b.lan))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEPS: Nat = Nat { kind: NatKind::KeepsPorts, expires: Duration::from_secs(30) };
    const STRICT: Nat = Nat { kind: NatKind::Strict, ..KEEPS };

    fn at(second: u64) -> Instant {
        Instant::from_micros(second * 1_000_000)
    }

    /// Node 0 is behind this NAT.
    fn behind(nat: Nat) -> Obstacles {
        let mut obstacles = Obstacles::default();
        obstacles.set_nat(&[0], Some(nat));
        obstacles
    }

    #[test]
    fn a_nat_admits_only_answers_and_only_until_the_mapping_expires() {
        let mut net = behind(KEEPS);
        let outer = net.leave(at(0), 0, 1).unwrap();
        assert!(net.admits(at(29), 1, outer));
        assert!(!net.admits(at(1), 2, outer) && !net.admits(at(1), 1, 0) && !net.admits(at(30), 1, outer));
        assert_eq!(net.leave(at(40), 0, 2), Some(outer));
    }

    #[test]
    fn a_strict_nat_has_a_port_for_each_peer_and_a_new_one_after_a_pause() {
        let mut net = behind(STRICT);
        let (first, second) = (net.leave(at(0), 0, 1).unwrap(), net.leave(at(0), 0, 2).unwrap());
        assert!(net.admits(at(1), 2, second) && !net.admits(at(1), 2, first));
        assert_eq!(net.leave(at(29), 0, 1), Some(first));
        assert_ne!(net.leave(at(31), 0, 2), Some(second));
    }

    #[test]
    fn a_one_to_one_nat_admits_everybody_and_a_firewall_keeps_the_address() {
        let mut net = behind(Nat { kind: NatKind::OneToOne, ..KEEPS });
        let outer = net.stream_address(0, 1);
        assert!(net.admits(at(0), 1, outer) && net.connect(at(0), 1, outer) && !net.admits(at(0), 1, 0));
        let mut net = behind(Nat { kind: NatKind::Firewall, ..KEEPS });
        assert_eq!(net.leave(at(0), 0, 1), Some(0));
        assert!(net.admits(at(1), 1, 0) && !net.admits(at(1), 2, 0) && !net.connect(at(1), 1, 0));
    }

    #[test]
    fn a_new_nat_ends_the_old_address_and_its_connections() {
        let mut net = behind(KEEPS);
        let outer = net.leave(at(0), 0, 1).unwrap();
        assert!(net.connect(at(0), 0, 1) && net.connect(at(1), 1, outer));
        net.set_nat(&[0], Some(KEEPS));
        let moved = net.leave(at(2), 0, 1).unwrap();
        assert!(net.admits(at(3), 1, moved) && !net.admits(at(3), 1, outer));
        assert!(!net.connect(at(3), 1, outer) && !net.connect(at(3), 1, moved));
        assert_eq!([net.resets(0, 1), net.resets(0, 1), net.resets(1, 0)], [true, false, false]);
    }

    #[test]
    fn nodes_behind_one_nat_reach_each_other_at_their_own_addresses() {
        let mut net = behind(STRICT);
        net.set_nat(&[1, 2], Some(STRICT));
        assert_eq!(net.leave(at(0), 1, 2), Some(1));
        assert!(net.admits(at(0), 1, 2) && net.connect(at(0), 1, 2));
        let other = net.leave(at(0), 0, 2).unwrap();
        assert!(!net.admits(at(0), other, 2) && !net.connect(at(0), 0, 2));
    }

    #[test]
    fn a_node_without_udp_is_reached_only_over_its_own_connection_until_that_is_idle() {
        let mut net = Obstacles::default();
        net.set_filter(0, Some(Filter::TcpOnly { sends_udp: false }));
        assert!(net.leave(at(0), 0, 1).is_none() && !net.admits(at(0), 1, 0) && !net.connect(at(0), 1, 0));
        assert!(net.connect(at(0), 0, 1) && net.connect(at(59), 1, 0) && !net.connect(at(59), 2, 0));
        assert!(!net.connect(at(119), 1, 0));
    }

    #[test]
    fn a_cut_spares_nodes_without_a_group_and_may_have_one_direction() {
        let mut net = Obstacles::default();
        net.cut(7, vec![Some(0), None, Some(1)], true);
        assert_eq!([(0, 2), (2, 0), (0, 1), (1, 2)].map(|(a, b)| net.is_cut(a, b)), [true, false, false, false]);
        net.cut(8, vec![Some(0), None, Some(1)], false);
        assert!(net.is_cut(2, 0));
        net.reconnect(8);
        assert!(!net.is_cut(2, 0));
    }
}
