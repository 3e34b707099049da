//! Membership and broadcasts on the bare core, over a transport that belongs to the application.
//!
//! Like a QUIC transport with client endpoints, this one receives on one socket and sends from another. To use your own,
//! replace [`Transport`]. "From foca" in `docs/comparison.md` explains the address prefix.

use std::error::Error;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, UNIX_EPOCH};

use gossip_core::broadcast::{BroadcastError, Message};
use gossip_core::watch::{MemberUpdate, MemberView};
use gossip_core::{Clock, CommandError, Config, Event, Identity, Instant, Keyring, Lane, Node, NodeId, Peer, Transmit};

/// The largest UDP datagram.
const MAX_DATAGRAM: usize = 65_535;
/// The shortest read timeout, because sockets reject a timeout of zero.
const MIN_TIMEOUT: Duration = Duration::from_millis(1);

/// Sends and receives datagrams that begin with the address at which their sender receives.
#[derive(Debug)]
pub struct Transport {
    server: UdpSocket,
    client: UdpSocket,
    /// The server's encoded address, preceded by its length.
    prefix: Vec<u8>,
}

impl Transport {
    /// Listens at `addr`, which other members must be able to reach.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        let server = UdpSocket::bind(addr)?;
        let client = UdpSocket::bind((addr.ip(), 0))?;
        let mut encoded = [0; SocketAddr::MAX_LEN];
        let len = server.local_addr()?.encode(&mut encoded);
        Ok(Self { server, client, prefix: [&[len as u8], &encoded[..len]].concat() })
    }

    /// Returns the address to advertise.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.server.local_addr()
    }

    fn send(&self, to: SocketAddr, packet: &[u8]) -> io::Result<()> {
        self.client.send_to(&[&self.prefix, packet].concat(), to).map(drop)
    }

    /// Waits for a datagram, and returns its sender and packet. Receive errors are never fatal, so they count as loss.
    fn receive<'b>(&self, buf: &'b mut [u8], timeout: Duration) -> Option<(SocketAddr, &'b mut [u8])> {
        self.server.set_read_timeout(Some(timeout.max(MIN_TIMEOUT))).ok()?;
        let len = self.server.recv(buf).ok()?;
        let (addr_len, rest) = buf[..len].split_first_mut()?;
        let (addr, packet) = rest.split_at_mut_checked(usize::from(*addr_len))?;
        Some((SocketAddr::decode(addr).ok()?, packet))
    }
}

/// What the cluster reports to the application.
// Exhaustive: the application that copies this example owns the type.
#[derive(Debug)]
pub enum Notification {
    /// A member is up, has changed, is down or has left.
    Member(MemberUpdate<SocketAddr>),
    /// Another member has published a message.
    Message(Message),
    /// Messages may have been lost, so the application should resynchronise its data.
    Missed,
    /// A seed node has not responded. The node keeps retrying it.
    SeedUnreachable(SocketAddr),
    /// This node has left the cluster, and can be dropped.
    Left,
}

/// One member of a cluster. Call [`Cluster::turn`] in a loop.
#[derive(Debug)]
pub struct Cluster {
    node: Node<SocketAddr>,
    view: MemberView<SocketAddr>,
    transport: Transport,
    clock: Clock,
    buf: Vec<u8>,
}

impl Cluster {
    /// Creates a member and starts to join the seed nodes.
    ///
    /// Anyone can forge the transport's address prefix, so the keyring is required to authenticate packets. You can
    /// omit it if your transport authenticates its peers.
    pub fn start(
        name: &str,
        transport: Transport,
        config: Config,
        keyring: Keyring,
        seeds: &[SocketAddr],
    ) -> Result<Self, Box<dyn Error>> {
        // The generation must increase with every start, and the random seed must be unpredictable.
        let me = Identity::new(NodeId::from_name(name), UNIX_EPOCH.elapsed()?.as_millis() as u64);
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| error.to_string())?;

        let clock = Clock::new();
        let now = clock.now();
        let mut node = Node::new(me, transport.local_addr()?, config, random, now)?;
        node.set_keyring(now, keyring);
        node.set_name(now, name)?;
        node.skip_history(now);
        for seed in seeds {
            node.join(now, *seed)?;
        }
        Ok(Self { node, view: MemberView::new(), transport, clock, buf: vec![0; MAX_DATAGRAM] })
    }

    /// Publishes a message, which may be larger than a datagram. After `Busy`, take some turns and try again.
    pub fn publish(&mut self, topic: &[u8], payload: &[u8]) -> Result<(), BroadcastError> {
        self.node.broadcasts_mut(self.clock.now()).send(topic, payload).map(drop)
    }

    /// Announces this member again with a new generation, as foca's `change_identity` does.
    pub fn rejoin(&mut self) -> Result<(), CommandError> {
        self.node.renew(self.clock.now())
    }

    /// Starts to leave. Keep taking turns until [`Notification::Left`].
    pub fn leave(&mut self) {
        self.node.leave(self.clock.now());
    }

    /// Sends queued packets, waits at most `max_wait` for a packet or the node's deadline, and returns what happened.
    pub fn turn(&mut self, max_wait: Duration) -> Vec<Notification> {
        self.transmit();
        let until_deadline = self.node.poll_timeout().unwrap_or(Instant::FAR_FUTURE) - self.clock.now();
        if let Some((from, packet)) = self.transport.receive(&mut self.buf, until_deadline.min(max_wait)) {
            // The node counts the packets that it rejects.
            _ = self.node.handle_packet(self.clock.now(), Lane::Datagram, &from, packet);
        }
        self.node.handle_timeout(self.clock.now());
        self.transmit();

        let members = self.view.refresh(&self.node.members()).into_iter().map(Notification::Member);
        let events = std::iter::from_fn(|| self.node.poll_event()).filter_map(notification);
        members.chain(events).collect()
    }

    fn transmit(&mut self) {
        let now = self.clock.now();
        while let Some(Transmit { to, len }) = self.node.poll_transmit(now, Lane::Datagram, &mut self.buf) {
            if self.transport.send(to, &self.buf[..len]).is_err() {
                self.node.handle_unreachable(now, &to);
            }
        }
    }
}

fn notification(event: Event<SocketAddr>) -> Option<Notification> {
    match event {
        Event::Broadcast(message) => Some(Notification::Message(message)),
        Event::Gap { .. } | Event::Lagged(_) => Some(Notification::Missed),
        Event::Join { contact, result: Err(_) } => Some(Notification::SeedUnreachable(contact)),
        Event::Left => Some(Notification::Left),
        _ => None,
    }
}
