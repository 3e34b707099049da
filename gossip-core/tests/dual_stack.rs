//! A node on a dual-stack socket, which reports IPv4 senders as IPv4-mapped IPv6 addresses.

#![cfg(feature = "broadcast")]

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Config, Event, Identity, Instant, Lane, MemberChange, Node};

use crate::cluster::id;

#[derive(Clone, Copy, Debug, Default)]
struct Driver {
    /// The node that has the dual-stack socket. Node 0 is the contact of the others.
    at: usize,
    is_minimal: bool,
    maps_contact: bool,
    /// Whether its datagrams to plain IPv4 addresses are lost.
    sends_only_to_mapped: bool,
}

fn ipv4(at: usize) -> SocketAddr {
    ([192, 0, 2, at as u8], 7946).into()
}

fn mapped(at: usize) -> SocketAddr {
    ([0, 0, 0, 0, 0, 0xffff, 0xc000, 0x0200 + at as u16], 7946).into()
}

fn start(at: usize, driver: Driver) -> Node<SocketAddr> {
    let new = if at == driver.at && driver.is_minimal { Node::minimal } else { Node::new };
    let mut node =
        new(Identity::new(id(at as u64), 1), ipv4(at), Config::lan(), [at as u8; 32], Instant::ZERO).unwrap();
    if at > 0 {
        let contact = if at == driver.at && driver.maps_contact { mapped(0) } else { ipv4(0) };
        node.join(Instant::ZERO, contact).unwrap();
    }
    node
}

/// Runs three nodes for a minute, and checks that they join and stay up. Returns the number of times that a large
/// message of the last node was delivered.
fn assert_works(driver: Driver) -> usize {
    let mut nodes = [0, 1, 2].map(|at| start(at, driver));
    let (mut now, mut buf, mut joins) = (Instant::ZERO, [0; 1200], 0);
    let mut deliveries = 0;
    for step in 0..6000 {
        now += Duration::from_millis(10);
        if step == 1000 {
            nodes[2].broadcasts_mut(now).send(b"topic", &[7; 100_000]).unwrap();
        }
        for from in 0..nodes.len() {
            nodes[from].handle_timeout(now);
            while let Some(sent) = nodes[from].poll_transmit(now, Lane::Datagram, &mut buf) {
                if from == driver.at && driver.sends_only_to_mapped && sent.to.is_ipv4() {
                    continue;
                }
                let to = (0..nodes.len()).find(|to| [ipv4(*to), mapped(*to)].contains(&sent.to)).unwrap();
                let source = if to == driver.at { mapped(from) } else { ipv4(from) };
                _ = nodes[to].handle_packet(now, Lane::Datagram, &source, &mut buf[..sent.len]);
            }
            while let Some(event) = nodes[from].poll_event() {
                joins += usize::from(matches!(event, Event::Join { result: Ok(_), .. }));
                deliveries += usize::from(matches!(event, Event::Broadcast(_)));
                if let Event::Members(changes) = event {
                    assert!(changes.iter().all(|it| it.change != MemberChange::Down), "{driver:?}: {changes:?}");
                }
            }
        }
    }
    assert_eq!((joins, nodes.map(|node| node.members().live())), (2, [3; 3]), "{driver:?}");
    deliveries
}

#[test]
fn a_node_on_a_dual_stack_socket_works_with_ipv4_members() {
    for (at, is_minimal) in [(0, false), (1, false), (0, true), (1, true)] {
        assert_eq!(assert_works(Driver { at, is_minimal, ..Driver::default() }), 2, "{at}, minimal: {is_minimal}");
    }
}

#[test]
fn a_driver_that_uses_mapped_addresses_keeps_working() {
    assert_works(Driver { at: 1, maps_contact: true, ..Driver::default() });
    assert_works(Driver { at: 1, maps_contact: true, is_minimal: true, ..Driver::default() });
    assert_works(Driver { at: 1, maps_contact: true, sends_only_to_mapped: true, ..Driver::default() });
}
