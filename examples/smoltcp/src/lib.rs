//! A sensor without an operating system: `gossip-core` over smoltcp's UDP, with encrypted packets and a name. It copies the
//! key `sensor/command` to the key `sensor/state`.
//!
//! The board provides the network device, a clock, a random seed, and a generation that increases with each start.
#![no_std]

extern crate alloc;

#[cfg(feature = "host")]
pub mod host;

use alloc::boxed::Box;
use alloc::{format, vec};
use core::error::Error;
use core::net::{SocketAddr, SocketAddrV4};
use core::time::Duration;

use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Identity, Instant, Keyring, Lane, Node, NodeId, Transmit};
use smoltcp::iface::{Interface, SocketHandle, SocketSet};
use smoltcp::phy::Device;
use smoltcp::socket::udp::{PacketBuffer, PacketMetadata, Socket};
use smoltcp::wire::IpAddress;

/// The result of the calls here.
pub type Result<T> = core::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Length of the longest datagram of an agent.
const MTU: usize = 1200;
/// Number of datagrams that the socket holds in each direction.
const QUEUED: usize = 4;
/// Time for which a datagram may wait for the hardware address of its receiver. Answers to pings wait behind it.
const ARP_TIMEOUT: Duration = Duration::from_millis(10);

/// The things that a sensor needs from its board and its owner.
#[derive(Debug)]
pub struct Settings<'a> {
    /// The name under which agents list the sensor: letters, digits, `.`, `_` and `-`.
    pub name: &'a str,
    /// The address of the interface, and the port to listen on.
    pub addr: SocketAddrV4,
    /// A member to join through.
    pub contact: SocketAddrV4,
    /// The cluster's keys.
    pub keyring: Keyring,
    /// A number that is higher at each start, such as a counter in flash.
    pub generation: u64,
    /// Random bytes that are new at each start.
    pub seed: [u8; 32],
}

/// A node and its UDP socket.
pub struct Sensor {
    node: Node<SocketAddr>,
    sockets: SocketSet<'static>,
    socket: SocketHandle,
    /// When the last datagram went into the socket.
    queued_at: Instant,
}

impl Sensor {
    /// Creates the node, which begins to join.
    ///
    /// # Errors
    /// If the name is invalid, or the port is 0.
    pub fn new(settings: Settings<'_>, now: Instant) -> Result<Self> {
        let mut sockets = SocketSet::new(vec![]);
        let socket = sockets.add(open_socket(settings.addr.port())?);

        let mut config = Config::lan();
        config.transport.stream = None;
        let me = Identity::new(NodeId::from_name(settings.name), settings.generation);
        let mut node = Node::minimal(me, settings.addr.into(), config, settings.seed, now)?;
        node.set_keyring(now, settings.keyring);
        node.set_name(now, settings.name)?;
        node.join(now, settings.contact.into())?;
        Ok(Self { node, sockets, socket, queued_at: now })
    }

    /// The node, to read its members and keys.
    pub fn node(&self) -> &Node<SocketAddr> {
        &self.node
    }

    /// Moves packets and runs timers. Returns the time for which the board may sleep, unless a packet arrives.
    ///
    /// # Errors
    /// If the node refuses a write.
    pub fn poll(&mut self, now: Instant, interface: &mut Interface, device: &mut impl Device) -> Result<Duration> {
        let timestamp = smoltcp::time::Instant::from_micros(now.as_micros() as i64);

        // The socket is small, so each packet goes on to the node before the next one comes.
        for _ in 0..QUEUED {
            interface.poll_ingress_single(timestamp, device, &mut self.sockets);
            self.receive(now);
        }
        self.node.handle_timeout(now);
        while let Some(event) = self.node.poll_event() {
            self.handle(now, &event)?;
        }

        if self.drop_at().is_some_and(|at| at <= now) {
            self.drop_queued_datagram()?;
        }
        let has_more = self.send(now);
        interface.poll_egress(timestamp, device, &mut self.sockets);

        let node = self.node.poll_timeout().map(|deadline| deadline.since(now));
        let stack = interface.poll_delay(timestamp, &self.sockets).map(Duration::from);
        let sending = self.drop_at().map(|at| at.since(now)).or(has_more.then_some(Duration::ZERO));
        Ok([node, stack, sending].into_iter().flatten().min().unwrap_or(Duration::MAX))
    }

    /// When to give up the datagram that waits in the socket, if one does.
    fn drop_at(&self) -> Option<Instant> {
        (self.sockets.get::<Socket<'_>>(self.socket).send_queue() > 0).then(|| self.queued_at + ARP_TIMEOUT)
    }

    /// smoltcp keeps a datagram until its receiver answers ARP, and sends nothing else from that socket meanwhile. A node
    /// also pings members that are switched off. Only a new socket ends that wait.
    fn drop_queued_datagram(&mut self) -> Result<()> {
        let port = self.sockets.get::<Socket<'_>>(self.socket).endpoint().port;
        self.sockets.remove(self.socket);
        self.socket = self.sockets.add(open_socket(port)?);
        Ok(())
    }

    fn receive(&mut self, now: Instant) {
        let socket = self.sockets.get_mut::<Socket<'_>>(self.socket);
        let mut buffer = [0; MTU];
        while socket.can_recv() {
            let Ok((len, meta)) = socket.recv_slice(&mut buffer) else { continue };
            let IpAddress::Ipv4(ip) = meta.endpoint.addr;
            // The node counts the packets that it refuses.
            _ = self.node.handle_packet(now, Lane::Datagram, &(ip, meta.endpoint.port).into(), &mut buffer[..len]);
        }
    }

    /// Takes one packet from the node if the socket is empty. The node builds packets late, so that they hold the newest
    /// state. Returns whether it may have more.
    fn send(&mut self, now: Instant) -> bool {
        let socket = self.sockets.get_mut::<Socket<'_>>(self.socket);
        if socket.send_queue() > 0 {
            return true;
        }
        let mut buffer = [0; MTU];
        let Some(Transmit { to, len }) = self.node.poll_transmit(now, Lane::Datagram, &mut buffer) else {
            return false;
        };
        self.queued_at = now;
        let is_queued = matches!(to, SocketAddr::V4(to) if socket.send_slice(&buffer[..len], to).is_ok());
        if !is_queued {
            self.node.handle_unreachable(now, &to);
        }
        true
    }

    fn handle(&mut self, now: Instant, event: &Event<SocketAddr>) -> Result<()> {
        let Event::Kv(change) = event else { return Ok(()) };
        if *change.key == *b"sensor/command"
            && let Some(command) = self.node.kv().get(Scope::Shared, &change.key).map(|entry| entry.value.to_vec())
        {
            self.node.kv_mut(now).set(Scope::Shared, b"sensor/state", &command)?;
        }
        Ok(())
    }
}

fn open_socket(port: u16) -> Result<Socket<'static>> {
    let buffer = || PacketBuffer::new(vec![PacketMetadata::EMPTY; QUEUED], vec![0; QUEUED * MTU]);
    let mut socket = Socket::new(buffer(), buffer());
    socket.bind(port).map_err(|error| format!("cannot bind: {error}"))?;
    Ok(socket)
}
