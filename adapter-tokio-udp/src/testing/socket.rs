//! Drives one node's packets and timers on the in-memory network.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_lite::future::or;
use gossip_core::Lane;
use gossip_handle::{Driver, Handle};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep_until};

use super::links::{Packet, address};
use super::{LIMIT, NODE_START, Network, TICK, lock};

/// One node's endpoint in the network.
#[derive(Debug)]
pub struct Socket {
    pub(super) network: Network,
    pub(super) index: usize,
    pub(super) inbox: mpsc::UnboundedReceiver<Packet>,
    /// Packets in flight to this node, sorted by arrival time.
    pub(super) in_flight: VecDeque<Packet>,
    pub(super) buffer: Vec<u8>,
    /// The seed for the node.
    pub seed: [u8; 32],
    /// Ends [`Socket::run`].
    pub stop: Arc<Notify>,
}

impl Socket {
    /// Returns the address of the node.
    pub fn addr(&self) -> SocketAddr {
        address(self.index)
    }

    /// Drives a node until it has left, or is stopped.
    pub async fn run(mut self, driver: Driver<SocketAddr>, handle: Handle<SocketAddr>) {
        let sizes = handle.inspect(|node, _| node.config().transport.clone());
        // With a keyring, the configured sizes exclude the encryption overhead.
        self.buffer = vec![0; 2 * sizes.datagram_mtu.max(sizes.stream.unwrap_or(0))];
        let stop = Arc::clone(&self.stop);
        or(stop.notified(), self.drive(driver, &handle)).await;
    }

    async fn drive(mut self, mut driver: Driver<SocketAddr>, handle: &Handle<SocketAddr>) {
        let mut lookups = Vec::new();
        loop {
            let deadline = self.turn(&mut driver, &mut lookups).max(Instant::now() + TICK);
            if driver.has_left() {
                return;
            }
            for contact in lookups.drain(..) {
                handle.handle_resolved(&contact, self.network.resolve(&contact).map(|addr| vec![addr]));
            }
            or(driver.woken(), self.wait(deadline)).await;
        }
    }

    /// Handles received packets and sends new ones. Returns the node's next deadline.
    fn turn(&mut self, driver: &mut Driver<SocketAddr>, lookups: &mut Vec<String>) -> Instant {
        while let Ok(packet) = self.inbox.try_recv() {
            self.expect(packet);
        }
        let now = Instant::now();
        let arrived = self.in_flight.partition_point(|packet| packet.arrival <= now);

        driver.turn(|turn| {
            for mut packet in self.in_flight.drain(..arrived) {
                // The node counts the packets that it drops.
                _ = match packet.lane {
                    Lane::Datagram => turn.handle_packet(&packet.from, &mut packet.bytes),
                    Lane::Stream => turn.handle_frame(&packet.from, &mut packet.bytes),
                };
            }
            turn.handle_timeout();
            lookups.extend(std::iter::from_fn(|| turn.poll_lookup()));

            let mut links = lock(&self.network.links);
            while let Some(transmit) = turn.next_transmit(&mut self.buffer) {
                links.send(self.index, transmit.to, Lane::Datagram, &self.buffer[..transmit.len]);
            }
            while let Some(transmit) = turn.next_frame(&mut self.buffer) {
                links.send(self.index, transmit.to, Lane::Stream, &self.buffer[..transmit.len]);
            }
            turn.next_timeout().map_or(now + LIMIT, |at| self.network.origin + at.since(NODE_START))
        })
    }

    fn expect(&mut self, packet: Packet) {
        let index = self.in_flight.partition_point(|other| other.arrival <= packet.arrival);
        self.in_flight.insert(index, packet);
    }

    /// Waits until the deadline, until the next packet arrives, or until a new packet is sent to this node.
    async fn wait(&mut self, deadline: Instant) {
        let next = self.in_flight.front().map_or(deadline, |packet| packet.arrival.min(deadline));
        let sent = async {
            match self.inbox.recv().await {
                Some(packet) => self.expect(packet),
                None => std::future::pending().await,
            }
        };
        or(sent, sleep_until(next)).await;
    }
}
