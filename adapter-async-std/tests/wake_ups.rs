//! No datagram stays in the socket, although a node does not read until the socket is empty.

use std::net::UdpSocket;
use std::time::Instant;

use gossip_adapter_async_std::{Config, Identity, NodeId, Options, UdpNode};
use gossip_conformance::timeouts::LIMIT;

use crate::sized;

fn socket() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").unwrap()
}

fn options() -> Options {
    let mut config = Config::lan();
    // Another test may be using the TCP port with the socket's number.
    config.transport.stream = Some(0);
    Options::new(Identity::new(NodeId::from_name("a"), 1), config)
}

/// Sends bursts of each length, and waits until the node has read each. `shared` is the node's own socket.
fn check_bursts(node: &UdpNode, shared: &UdpSocket) {
    let sender = socket();
    // A connected socket answers all other peers with an ICMP error.
    let refusing = socket();
    refusing.connect(sender.local_addr().unwrap()).unwrap();
    let read = || {
        let stats = node.handle().stats();
        stats.dropped_checksum + stats.dropped_malformed + stats.dropped_version
    };

    let first_with_errors = sized(40, 80);
    let mut sent = 0;
    for round in 0..sized(80, 200) {
        for number in 0..=round % 40 {
            sender.send_to(b"no packet", node.local_addr()).unwrap();
            sent += 1;
            if round >= first_with_errors && number % 7 == round % 7 {
                // This call may report the previous error instead.
                _ = shared.send_to(b"x", refusing.local_addr().unwrap());
            }
        }
        let deadline = Instant::now() + LIMIT;
        while read() < sent {
            assert!(Instant::now() < deadline, "round {round}: {} of {sent} datagrams were read", read());
            std::thread::yield_now();
        }
    }
}

#[test]
fn tokio_reads_each_burst_to_its_end_also_among_icmp_errors() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let shared = socket();
    let _inside = runtime.enter();
    let node = gossip_adapter_tokio_udp::from_sockets(shared.try_clone().unwrap(), None, options());
    check_bursts(&node.unwrap(), &shared);
}

#[test]
fn smol_reads_each_burst_to_its_end_also_among_icmp_errors() {
    let shared = socket();
    let node = gossip_adapter_async_std::from_sockets(shared.try_clone().unwrap(), None, options());
    check_bursts(&node.unwrap(), &shared);
}
