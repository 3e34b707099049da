//! Runs one member on the simulated network.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_lite::future::or;
use gossip_core::Lane;
use gossip_handle::{Driver, Handle};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

use super::links::{Host, Packet, address};
use super::runtime::{Pause, Virtual};
use super::{LIMIT, Network, TICK};
use crate::error::{Error, ErrorKind, Result};
use crate::lock;
use crate::mesh::Mesh;
use crate::transport::{Link, Runtime, Start, Tokio, Transport, Work};

/// The time of the nodes at the start. Messages that are older than a node need earlier instants.
const NODE_START: gossip_core::Instant = gossip_core::Instant::from_micros(1 << 36);

/// The transport of [`Network::member`]. It opens no socket.
#[derive(Debug)]
pub struct Simulated {
    network: Network,
    name: String,
    pause: Pause,
}

impl Transport for Simulated {
    type Address = SocketAddr;

    fn runtime(&self) -> Result<Arc<dyn Runtime>> {
        Ok(Arc::new(Virtual {
            tokio: Tokio::current()?,
            network: self.network.clone(),
            name: self.name.clone(),
            pause: self.pause.clone(),
        }))
    }

    async fn start(self, start: Start) -> Result<Mesh> {
        // The generation follows the clock, so each start needs a later time.
        sleep(TICK).await;
        self.launch(start)
    }
}

impl Simulated {
    pub(super) fn new(network: Network, name: &str) -> Self {
        Self { network, name: name.into(), pause: Pause::default() }
    }

    fn launch(self, start: Start) -> Result<Mesh> {
        let Self { network, name, pause } = self;
        let mut seed = [0; 32];
        lock(&network.links).random.fill(&mut seed);

        let (inbox_tx, inbox) = mpsc::unbounded_channel();
        let stop = Arc::new(Notify::new());
        let host = Host { name: name.clone(), side: 0, inbox: inbox_tx, stop: Arc::clone(&stop), pause };
        let in_use = || Error::new(ErrorKind::AddressInUse, format!("the member {name} is running already"));
        let place = lock(&network.links).add(host).ok_or_else(in_use)?;

        let origin = network.origin;
        let runtime = Arc::clone(start.runtime());
        let sizes = &start.plan().config.transport;
        let buffer = vec![0; sizes.datagram_mtu.max(sizes.stream.unwrap_or(0))];
        let (node, layers) = start.open(address(place), None, seed, NODE_START + origin.elapsed())?;
        let wall_clock = Arc::clone(&runtime);
        let (driver, handle) = Driver::with_clock(node, move || (NODE_START + origin.elapsed(), wall_clock.unix_ms()));
        let ready = layers.attach(&handle);

        let socket = Socket { network: network.clone(), place, inbox, on_the_way: VecDeque::new(), buffer };
        let stopped = Arc::clone(&stop);
        runtime.spawn(Box::pin(or(async move { stopped.notified().await }, socket.drive(driver))));
        Ok(ready.run(Plug { network, place, handle, stop }))
    }
}

struct Socket {
    network: Network,
    place: usize,
    inbox: mpsc::UnboundedReceiver<Packet>,
    /// Packets that were sent here, in the order of their arrival.
    on_the_way: VecDeque<Packet>,
    buffer: Vec<u8>,
}

impl Socket {
    /// Moves the packets and timers of one node, until it has left.
    async fn drive(mut self, mut driver: Driver<SocketAddr>) {
        while !driver.has_left() {
            let deadline = self.turn(&mut driver).max(Instant::now() + TICK);
            or(driver.woken(), self.wait(deadline)).await;
        }
    }

    /// Handles what has arrived, and sends. Returns the node's next deadline.
    fn turn(&mut self, driver: &mut Driver<SocketAddr>) -> Instant {
        while let Ok(packet) = self.inbox.try_recv() {
            self.expect(packet);
        }
        let now = Instant::now();
        let arrived = self.on_the_way.partition_point(|packet| packet.arrival <= now);

        driver.turn(|turn| {
            for mut packet in self.on_the_way.drain(..arrived) {
                // The node counts the packets that it drops.
                _ = match packet.lane {
                    Lane::Datagram => turn.handle_packet(&packet.from, &mut packet.bytes),
                    Lane::Stream => turn.handle_frame(&packet.from, &mut packet.bytes),
                };
            }
            turn.handle_timeout();

            let mut links = lock(&self.network.links);
            while let Some(transmit) = turn.next_transmit(&mut self.buffer) {
                links.send(self.place, transmit.to, Lane::Datagram, &self.buffer[..transmit.len]);
            }
            while let Some(transmit) = turn.next_frame(&mut self.buffer) {
                links.send(self.place, transmit.to, Lane::Stream, &self.buffer[..transmit.len]);
            }
            turn.next_timeout().map_or(now + LIMIT, |at| self.network.origin + at.since(NODE_START))
        })
    }

    fn expect(&mut self, packet: Packet) {
        let place = self.on_the_way.partition_point(|other| other.arrival <= packet.arrival);
        self.on_the_way.insert(place, packet);
    }

    /// Waits for the deadline, for the next arrival, or for a packet that is sent here.
    async fn wait(&mut self, deadline: Instant) {
        let next = self.on_the_way.front().map_or(deadline, |packet| packet.arrival.min(deadline));
        let sent = async {
            match self.inbox.recv().await {
                Some(packet) => self.expect(packet),
                None => std::future::pending().await,
            }
        };
        or(sent, sleep_until(next)).await;
    }
}

struct Plug {
    network: Network,
    place: usize,
    handle: Handle<SocketAddr>,
    stop: Arc<Notify>,
}

impl Link<SocketAddr> for Plug {
    fn local_addr(&self) -> SocketAddr {
        address(self.place)
    }

    fn resolve(&self, contact: &str) -> Work<Result<Vec<SocketAddr>>> {
        let found = match lock(&self.network.links).find(contact) {
            None => Err(Error::invalid(format!("no member has the name {contact}"))),
            Some(place) if place == self.place => Ok(Vec::new()),
            Some(place) => Ok(vec![address(place)]),
        };
        Box::pin(std::future::ready(found))
    }

    fn leave(&self) -> Work {
        let handle = self.handle.clone();
        Box::pin(async move { handle.leave().await })
    }
}

impl Drop for Plug {
    fn drop(&mut self) {
        self.stop.notify_one();
    }
}
