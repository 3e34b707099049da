//! Drives a `gossip-core` node, using Maelstrom messages as its transport.

use std::time::Duration;

use gossip_core::config::{BroadcastConfig, TransportConfig};
use gossip_core::{Config, Identity, Instant, Lane, Node, NodeId, Transmit};
use serde_json::{Map, Value};

use super::message::Message;
use crate::exit::Failure;

/// Maximum length of a packet. Messages have no limit, so this is the longest that the core allows.
const PACKET: usize = 65_507;

pub(super) struct Member {
    /// The address of a member is its place in this list, which all nodes get in the same order.
    names: Vec<String>,
    name: String,
    node: Node<u64>,
    now: Instant,
    hold: Duration,
    /// Time at which packets are sent, if there may be some.
    send_at: Option<Instant>,
    buf: Vec<u8>,
}

impl Member {
    /// Starts the member that an `init` message names. It knows all others from the start.
    pub(super) fn new(
        init: &Map<String, Value>,
        hold: Duration,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<Self, Failure> {
        let invalid =
            || Failure::input("the `init` message requires `node_id`, and a `node_ids` list that includes it");
        let names = init.get("node_ids").and_then(Value::as_array).ok_or_else(invalid)?;
        let names: Option<Vec<String>> = names.iter().map(|name| Some(name.as_str()?.to_string())).collect();
        let (names, name) = (names.ok_or_else(invalid)?, init.get("node_id").and_then(Value::as_str));
        let me = names.iter().position(|other| Some(other.as_str()) == name).ok_or_else(invalid)?;
        let transport = TransportConfig { datagram_mtu: PACKET, stream: None };
        // The test links have high latency, so use many neighbours to keep paths short. Prefer random neighbours,
        // because near ones are replaced as latency measurements vary, which delays messages in flight.
        let broadcast = BroadcastConfig {
            near_neighbours: 1,
            random_neighbours: 4,
            max_neighbours: 12,
            ..BroadcastConfig::default()
        };
        let config = Config { transport, broadcast, ..Config::lan() };
        let identity = |name: &String| Identity::new(NodeId::from_name(name), 1);
        let mut node = Node::new(identity(&names[me]), me as u64, config, seed, now)
            .map_err(|error| Failure::failed(error.to_string()))?;
        let others: Vec<_> = names.iter().map(identity).zip(0..).filter(|(_, at)| *at != me as u64).collect();
        node.assume(now, others.into_iter());
        Ok(Self { name: names[me].clone(), names, node, now, hold, send_at: None, buf: vec![0; PACKET] })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the node and the current time, for a request.
    pub(super) fn node(&mut self) -> (&mut Node<u64>, Instant) {
        (&mut self.node, self.now)
    }

    /// Advances the monotonic and wall clocks.
    pub(super) fn advance(&mut self, now: Instant, unix_ms: u64) {
        self.now = now;
        self.node.handle_wall_clock(now, unix_ms);
    }

    /// Handles a packet. The node counts those that it refuses.
    pub(super) fn receive(&mut self, from: &str, mut packet: Vec<u8>) {
        if let Some(from) = self.names.iter().position(|name| name == from) {
            let _ = self.node.handle_packet(self.now, Lane::Datagram, &(from as u64), &mut packet);
        }
    }

    /// Runs timers after packets and requests, and adds the packets that are due.
    pub(super) fn turn(&mut self, out: &mut Vec<Message>) {
        self.node.handle_timeout(self.now);
        while self.node.poll_event().is_some() {}
        if *self.send_at.get_or_insert(self.now + self.hold) > self.now {
            return;
        }
        self.send_at = None;
        while let Some(Transmit { to, len }) = self.node.poll_transmit(self.now, Lane::Datagram, &mut self.buf) {
            if let Some(to) = self.names.get(to as usize) {
                out.push(Message::of_packet(&self.name, to, &self.buf[..len]));
            }
        }
    }

    /// Returns when to call `turn` next. While packets are held for batching, timers are deferred too.
    pub(super) fn due(&self) -> Option<Instant> {
        self.send_at.or_else(|| self.node.poll_timeout())
    }
}
