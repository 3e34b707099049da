//! A relay between nodes that delays, drops, repeats and reorders their datagrams.
//!
//! A node behind the relay advertises an address of the relay. Datagrams sent there are forwarded to the node, from the
//! relay's address for their sender, so that all nodes see each other at the addresses that they advertise. The relay
//! refuses connections, so everything is sent in datagrams.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Faults that affect each datagram independently.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Faults {
    /// Share of datagrams that are lost, from 0 to 1.
    pub loss: f64,
    /// Share of the remaining datagrams that arrive twice, from 0 to 1.
    pub repeated: f64,
    /// Maximum delay. It is drawn for each datagram, so that later ones overtake earlier ones.
    pub delay_max: Duration,
}

impl Faults {
    /// A perfect network.
    pub const NONE: Self = Self { loss: 0.0, repeated: 0.0, delay_max: Duration::ZERO };
}

/// A relay on loopback, with its own threads. It stops when it is dropped.
#[derive(Debug)]
pub struct Relay {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Signals that something is due earlier than before, or that the relay ends.
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    faults: Faults,
    random: fastrand::Rng,
    /// The relay's sockets by address, and the node behind each.
    endpoints: BTreeMap<SocketAddr, Endpoint>,
    /// The relay's address for each node.
    nodes: HashMap<SocketAddr, SocketAddr>,
    /// The directions that are cut, by the relay's addresses for sender and receiver.
    blocked: HashSet<(SocketAddr, SocketAddr)>,
    under_way: BinaryHeap<Reverse<Datagram>>,
    sent: u64,
    ended: bool,
}

#[derive(Debug)]
struct Endpoint {
    socket: Arc<UdpSocket>,
    node: Option<SocketAddr>,
    cut: bool,
}

/// Ordered by due time, then by number.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Datagram {
    due: Instant,
    number: u64,
    /// The relay's addresses for both ends.
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

impl Relay {
    /// Creates a relay. Its decisions follow from `seed` and from the order in which datagrams arrive.
    pub fn new(faults: Faults, seed: u64) -> Self {
        let state = State {
            faults,
            random: fastrand::Rng::with_seed(seed),
            endpoints: BTreeMap::new(),
            nodes: HashMap::new(),
            blocked: HashSet::new(),
            under_way: BinaryHeap::new(),
            sent: 0,
            ended: false,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), changed: Condvar::new() });
        let carrier = thread::spawn({
            let shared = Arc::clone(&shared);
            move || shared.forward_all()
        });
        Self { shared, threads: vec![carrier] }
    }

    /// Opens an address for a node to advertise. It forwards nothing until [`Relay::attach`] is called.
    ///
    /// # Errors
    /// Fails if the system cannot provide a socket.
    pub fn open(&mut self) -> io::Result<SocketAddr> {
        let socket = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
        let address = socket.local_addr()?;
        let endpoint = Endpoint { socket: Arc::clone(&socket), node: None, cut: false };
        self.shared.lock().endpoints.insert(address, endpoint);
        let shared = Arc::clone(&self.shared);
        self.threads.push(thread::spawn(move || shared.receive(&socket, address)));
        Ok(address)
    }

    /// Forwards datagrams for `address` to the node that listens at `node`.
    pub fn attach(&self, address: SocketAddr, node: SocketAddr) {
        let mut state = self.shared.lock();
        state.nodes.insert(node, address);
        if let Some(endpoint) = state.endpoints.get_mut(&address) {
            endpoint.node = Some(node);
        }
    }

    /// Cuts the node that advertises `address` off from all others, or connects it again.
    pub fn cut(&self, address: SocketAddr, cut: bool) {
        if let Some(endpoint) = self.shared.lock().endpoints.get_mut(&address) {
            endpoint.cut = cut;
        }
    }

    /// Drops all further datagrams from the node that advertises `from` to the one that advertises `to`.
    pub fn cut_one_way(&self, from: SocketAddr, to: SocketAddr) {
        self.shared.lock().blocked.insert((from, to));
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.ended = true;
        // Wake the receiving threads, each of which waits for a datagram.
        for (address, endpoint) in &state.endpoints {
            _ = endpoint.socket.send_to(&[], address);
        }
        drop(state);
        self.shared.changed.notify_all();
        for thread in self.threads.drain(..) {
            _ = thread.join();
        }
    }
}

impl Shared {
    /// Receives datagrams at one address, until the relay ends.
    fn receive(&self, socket: &UdpSocket, to: SocketAddr) {
        let mut buffer = vec![0; 65_535];
        loop {
            // An error refers to an earlier datagram, sent to a node that is gone.
            let received = socket.recv_from(&mut buffer);
            let mut state = self.lock();
            if state.ended {
                return;
            }
            if let Ok((len, node)) = received
                && let Some(from) = state.nodes.get(&node).copied()
            {
                state.accept(from, to, &buffer[..len]);
                self.changed.notify_all();
            }
        }
    }

    /// Forwards datagrams that are due, until the relay ends.
    fn forward_all(&self) {
        let mut state = self.lock();
        while !state.ended {
            let now = Instant::now();
            match state.under_way.peek().map(|Reverse(next)| next.due) {
                Some(due) if due <= now => state.forward_next(),
                Some(due) => {
                    let waited = self.changed.wait_timeout(state, due - now);
                    state = waited.unwrap_or_else(PoisonError::into_inner).0;
                }
                None => state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Decides the fate of a datagram.
    fn accept(&mut self, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        let is_cut = |address| self.endpoints.get(&address).is_none_or(|endpoint| endpoint.cut);
        if is_cut(from) || is_cut(to) || self.blocked.contains(&(from, to)) || self.random.f64() < self.faults.loss {
            return;
        }
        let copies = if self.random.f64() < self.faults.repeated { 2 } else { 1 };
        for _ in 0..copies {
            let due = Instant::now() + self.faults.delay_max.mul_f64(self.random.f64());
            self.sent += 1;
            self.under_way.push(Reverse(Datagram { due, number: self.sent, from, to, bytes: bytes.to_vec() }));
        }
    }

    /// Sends the datagram that is due first to its node, from the relay's address for its sender.
    fn forward_next(&mut self) {
        let Some(Reverse(datagram)) = self.under_way.pop() else { return };
        let node = self.endpoints.get(&datagram.to).and_then(|endpoint| endpoint.node);
        if let Some((node, from)) = node.zip(self.endpoints.get(&datagram.from)) {
            // A datagram that the system refuses is lost.
            _ = from.socket.send_to(&datagram.bytes, node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn socket() -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(crate::timeouts::LIMIT)).unwrap();
        socket
    }

    /// Sends 1000 datagrams. Returns the numbers of those under way, in order of arrival.
    fn decided(faults: Faults, seed: u64, cut: bool) -> Vec<u64> {
        let mut relay = Relay::new(Faults { delay_max: Duration::from_secs(3600), ..faults }, seed);
        let [a, b] = [relay.open().unwrap(), relay.open().unwrap()];
        relay.cut(b, cut);
        let mut state = relay.shared.lock();
        for number in 0..1000_u32 {
            state.accept(a, b, &number.to_be_bytes());
        }
        std::iter::from_fn(|| state.under_way.pop()).map(|Reverse(datagram)| datagram.number).collect()
    }

    #[test]
    fn a_share_is_lost_a_share_is_repeated_and_later_ones_overtake() {
        let all = decided(Faults::NONE, 7, false);
        assert_eq!(all.len(), 1000);
        assert!(!all.is_sorted());
        let lost = decided(Faults { loss: 0.3, ..Faults::NONE }, 7, false).len();
        assert!((600..800).contains(&lost), "{lost}");
        let repeated = decided(Faults { repeated: 0.3, ..Faults::NONE }, 7, false).len();
        assert!((1200..1400).contains(&repeated), "{repeated}");
        assert!(decided(Faults::NONE, 7, true).is_empty(), "cut off");
    }

    #[test]
    fn the_same_seed_decides_the_same() {
        let faults = Faults { loss: 0.3, repeated: 0.3, ..Faults::NONE };
        let [first, again, other] = [7, 7, 8].map(|seed| decided(faults, seed, false).len());
        assert_eq!(first, again);
        assert_ne!(first, other);
    }

    #[test]
    fn a_datagram_comes_from_the_address_of_the_relay_that_its_sender_advertises() {
        let mut relay = Relay::new(Faults::NONE, 7);
        let (a, b) = (socket(), socket());
        let [at_a, at_b] = [&a, &b].map(|socket| {
            let address = relay.open().unwrap();
            relay.attach(address, socket.local_addr().unwrap());
            address
        });
        a.send_to(b"hello", at_b).unwrap();
        let mut buffer = [0; 10];
        assert_eq!(b.recv_from(&mut buffer).unwrap(), (5, at_a));
        assert_eq!(&buffer[..5], b"hello");
    }
}
