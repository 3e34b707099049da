//! The NAT in front of one node. Most kinds admit datagrams only from addresses that the node has recently sent to, and
//! only outgoing datagrams refresh a mapping (address- and port-dependent filtering, RFC 4787).

use std::collections::HashMap;

use gossip_core::Instant;

use crate::scenario::spec::{Nat, NatKind};

#[derive(Debug)]
pub(super) struct Router {
    pub(super) nat: Nat,
    /// The same for all nodes of one private network.
    pub(super) lan: u32,
    /// The outer port if it equals the inner one.
    pub(super) kept_port: u32,
    /// By address of the peer: the outer port, and the time of the last datagram to it.
    mappings: HashMap<u64, (u32, Instant)>,
}

impl Router {
    pub(super) fn new(nat: Nat, lan: u32, kept_port: u32) -> Self {
        let kept_port = if nat.kind == NatKind::Firewall { 0 } else { kept_port };
        Self { nat, lan, kept_port, mappings: HashMap::new() }
    }

    /// Returns the outer port of a datagram to this address. A new port follows `last_port`.
    pub(super) fn map(&mut self, now: Instant, to: u64, last_port: &mut u32) -> u32 {
        let port = match self.port_for(now, to) {
            Some(port) => port,
            None if self.nat.kind != NatKind::Strict => self.kept_port,
            None => {
                *last_port += 1;
                *last_port
            }
        };
        self.mappings.insert(to, (port, now));
        port
    }

    pub(super) fn admits(&self, now: Instant, from: u64, port: u32) -> bool {
        self.forwards(port) || self.port_for(now, from) == Some(port)
    }

    /// Whether everything for this outer port gets in.
    pub(super) fn forwards(&self, port: u32) -> bool {
        self.nat.kind == NatKind::OneToOne && port == self.kept_port
    }

    fn port_for(&self, now: Instant, peer: u64) -> Option<u32> {
        self.mappings.get(&peer).filter(|(_, used)| now.since(*used) < self.nat.expires).map(|(port, _)| *port)
    }
}
