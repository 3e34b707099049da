//! An in-memory network, for tests in tokio's paused time. Its nodes are ordinary [`UdpNode`]s, and open no socket.
//!
//! ```
//! use std::time::Duration;
//!
//! use gossip_adapter_tokio_udp::testing::Network;
//! use gossip_adapter_tokio_udp::{Config, Options};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // In a `#[tokio::test(start_paused = true)]`:
//! let net = Network::new(1);
//! let a = net.bind(Options::named("a", Config::lan())).await?;
//! let b = net.bind(Options::named("b", Config::lan())).await?;
//! b.handle().set_contacts(["a"]);
//! b.handle().ready().await?;
//!
//! net.partition(&["b"]);
//! tokio::time::sleep(Duration::from_secs(60)).await;
//! assert_eq!(a.handle().live_members().len(), 1);
//! # Ok(()) }
//! ```

mod links;
mod pause;
mod socket;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};

use self::links::{Host, Links, address};
pub use self::pause::Pause;
pub use self::socket::Socket;
use crate::{BindError, Options, UdpNode};

/// The maximum pause, and the timer setting for a node without a deadline.
const LIMIT: Duration = Duration::from_secs(3600);
/// The resolution of tokio's clock.
const TICK: Duration = Duration::from_millis(1);
/// The nodes' initial time. It is not zero, because messages sent before a node started need earlier instants.
const NODE_START: gossip_core::Instant = gossip_core::Instant::from_micros(1 << 36);
/// The Unix time at the start, in milliseconds.
const UNIX_START: u64 = 1_800_000_000_000;

/// An in-memory network. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Network {
    links: Arc<Mutex<Links>>,
    origin: Instant,
}

impl Network {
    /// Creates a network in the caller's runtime. `seed` determines all random choices of nodes and the network.
    pub fn new(seed: u64) -> Self {
        Self { links: Arc::new(Mutex::new(Links::new(seed))), origin: Instant::now() }
    }

    /// Starts a node, as [`bind`](crate::bind) does. Its host name is its name, or else its id. A contact is such a
    /// name or an address. A node restarted under the same name keeps its address. The seed and the socket options are
    /// ignored.
    ///
    /// # Errors
    /// Returns an error if the options are invalid, or a node of that name is running.
    pub async fn bind(&self, options: Options) -> Result<UdpNode, BindError> {
        // The generation is derived from the clock, so each start needs a later time.
        sleep(TICK).await;
        self.start(options)
    }

    fn start(&self, mut options: Options) -> Result<UdpNode, BindError> {
        let name = options.name.clone().unwrap_or_else(|| options.identity.id.to_string());
        let pause = Pause::default();
        let in_use = |bind| BindError::Socket { bind, source: ErrorKind::AddrInUse.into() };
        let socket = self.open(&name, pause.clone()).map_err(in_use)?;
        options.seed = socket.seed;

        let network = self.clone();
        let addr = socket.addr();
        let drive = |driver, handle| pause.apply_to(Box::pin(socket.run(driver, handle)));
        gossip_udp::in_memory::start(&crate::runtime()?, addr, options, move || network.clock(), drive)
    }

    /// Partitions these members from all others. They can still reach each other.
    ///
    /// # Panics
    /// Panics if a name does not belong to any member.
    pub fn partition(&self, names: &[&str]) {
        lock(&self.links).partition(names);
    }

    /// Drops all packets from one member to another. The reverse direction is unaffected.
    ///
    /// # Panics
    /// Panics if a name does not belong to any member.
    pub fn cut(&self, from: &str, to: &str) {
        lock(&self.links).cut(from, to);
    }

    /// Heals all partitions, including one-way cuts.
    pub fn heal(&self) {
        lock(&self.links).heal();
    }

    /// Sets the one-way packet latency. Defaults to 1 ms.
    pub fn set_latency(&self, time: Duration) {
        lock(&self.links).latency = time;
    }

    /// Adds a random delay of up to `time` to each packet, which can reorder datagrams. Defaults to 0.
    pub fn set_jitter(&self, time: Duration) {
        lock(&self.links).jitter = time;
    }

    /// Sets the datagram loss rate, from 0 to 1. Defaults to 0.
    pub fn set_loss(&self, share: f64) {
        lock(&self.links).loss = share;
    }

    /// Suspends a member for the given duration, up to an hour. Its packets are queued and its clock keeps running.
    ///
    /// # Panics
    /// Panics if no member has the name.
    pub fn pause(&self, name: &str, time: Duration) {
        lock(&self.links).host(name).pause.begin(time.min(LIMIT));
    }

    /// Returns the virtual time since the network was created.
    pub fn elapsed(&self) -> Duration {
        self.origin.elapsed()
    }
}

/// # Running your own nodes
/// These methods are for a test kit that creates its nodes itself, as that of `gossip-mesh` does.
impl Network {
    /// Adds a host, and returns its socket. [`Network::pause`] suspends the tasks that are wrapped in `pause`.
    ///
    /// # Errors
    /// If a host with that name is running, returns its address.
    pub fn open(&self, name: &str, pause: Pause) -> Result<Socket, SocketAddr> {
        let mut links = lock(&self.links);
        let mut seed = [0; 32];
        links.random.fill(&mut seed);

        let (inbox_tx, inbox) = mpsc::unbounded_channel();
        let stop = Arc::new(Notify::new());
        let host = Host { name: name.into(), side: 0, inbox: inbox_tx, stop: Arc::clone(&stop), pause };
        let index = links.add(host).ok_or_else(|| address(links.index(name)))?;
        Ok(Socket { network: self.clone(), index, inbox, in_flight: VecDeque::new(), buffer: Vec::new(), seed, stop })
    }

    /// Returns the time of the nodes, and the Unix time in milliseconds.
    pub fn clock(&self) -> (gossip_core::Instant, u64) {
        let elapsed = self.elapsed();
        (NODE_START + elapsed, UNIX_START + elapsed.as_millis() as u64)
    }

    /// Resolves an address, or a name with an optional port.
    ///
    /// # Errors
    /// Returns a message if no host has that name.
    pub fn resolve(&self, contact: &str) -> Result<SocketAddr, String> {
        let name = contact.split_once(':').map_or(contact, |(name, _)| name);
        let found = lock(&self.links).find(name).map(address).or_else(|| contact.parse().ok());
        found.ok_or_else(|| format!("no member is named {contact}"))
    }

    /// Returns the names of the hosts.
    pub fn names(&self) -> Vec<String> {
        lock(&self.links).names().map(String::from).collect()
    }

    /// Ends the [`Socket::run`] of a host, if it exists, without waiting.
    pub fn stop(&self, name: &str) {
        lock(&self.links).stop(name);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
