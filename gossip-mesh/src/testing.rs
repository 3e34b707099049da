//! Runs members and the application's own async code in one thread, on a simulated network and in virtual time.
//!
//! Time is that of a paused tokio runtime: it jumps to the next timer whenever all tasks wait. So the timers of the
//! application are virtual, too, and a minute passes in milliseconds.
//!
//! ```
//! use gossip_mesh::testing::Network;
//! # use std::time::Duration;
//! Network::run(1, async |net| {
//!     let [a, _b, c] = net.start(["a", "b", "c"]).await?;
//!     net.partition(&["a"]);
//!     a.counter("visits").add(1).await?;
//!     net.sleep(Duration::from_secs(60)).await;
//!     assert_eq!(c.counter("visits").get(), 0);
//!     net.heal();
//!     net.until(|| c.counter("visits").get() == 1).await;
//!     Ok(())
//! });
//! ```

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_lite::future::or;
use gossip_core::Lane;
use gossip_handle::{Driver, Handle};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::builder::Builder;
use crate::error::{BoxError, Error, ErrorKind, Result};
use crate::lock;
use crate::mesh::Mesh;
use crate::transport::{DEFAULT_PORT, Link, Runtime, Start, Tokio, Transport, Work};

/// Virtual time after which [`Network::run`] gives up.
const LIMIT: Duration = Duration::from_secs(3600);
/// The smallest step of tokio's clock.
const TICK: Duration = Duration::from_millis(1);
/// The Unix time at the start, in milliseconds.
const UNIX_START: u64 = 1_800_000_000_000;
/// The time of the nodes at the start. Messages that are older than a node need earlier instants.
const NODE_START: gossip_core::Instant = gossip_core::Instant::from_micros(1 << 36);

/// A simulated network. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Network {
    state: Arc<Mutex<State>>,
    origin: Instant,
}

#[derive(Debug)]
struct State {
    /// Every name that was ever started. Its place gives its address.
    hosts: Vec<Host>,
    latency: Duration,
    loss: f64,
    random: fastrand::Rng,
}

#[derive(Debug)]
struct Host {
    name: String,
    /// Hosts reach each other if this is equal.
    side: usize,
    inbox: mpsc::UnboundedSender<Packet>,
    stop: Arc<Notify>,
}

#[derive(Debug)]
struct Packet {
    arrival: Instant,
    from: SocketAddr,
    lane: Lane,
    bytes: Vec<u8>,
}

impl Network {
    /// Runs a test in a new runtime with virtual time. `seed` decides the random choices of the members and the losses.
    ///
    /// # Panics
    /// If the test fails, or has not ended after an hour of virtual time.
    pub fn run(seed: u64, test: impl AsyncFnOnce(Self) -> Result<(), BoxError>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        match runtime.expect("a runtime without I/O").block_on(async { timeout(LIMIT, test(Self::new(seed))).await }) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => panic!("the test failed with seed {seed}: {error}"),
            Err(_) => panic!("the test still waits after {LIMIT:?} of virtual time, with seed {seed}"),
        }
    }

    /// Creates a network in the caller's runtime, such as that of `#[tokio::test(start_paused = true)]`.
    pub fn new(seed: u64) -> Self {
        let state = State { hosts: Vec::new(), latency: TICK, loss: 0.0, random: fastrand::Rng::with_seed(seed) };
        Self { state: Arc::new(Mutex::new(state)), origin: Instant::now() }
    }

    /// Begins the settings of a member. Its contacts are the members that were started before. A name that is started
    /// again gets its former address.
    pub fn member(&self, name: &str) -> Builder<Simulated> {
        let others: Vec<_> =
            lock(&self.state).hosts.iter().map(|host| host.name.clone()).filter(|it| it != name).collect();
        Builder::new(name, Simulated { network: self.clone(), name: name.into() }).join(others)
    }

    /// Starts members with the default settings, and waits until they know each other and are ready.
    ///
    /// # Errors
    /// If a name is invalid or in use.
    pub async fn start<const N: usize>(&self, names: [&str; N]) -> Result<[Mesh; N]> {
        let mut members = Vec::new();
        for name in names {
            members.push(self.member(name).start().await?);
        }
        self.until(|| members.iter().all(|member| names.iter().all(|name| member.members().get(name).is_some()))).await;
        for member in &members {
            member.ready().await?;
        }
        Ok(std::array::from_fn(|at| members[at].clone()))
    }

    /// Cuts these members off from all others. They still reach each other.
    ///
    /// # Panics
    /// If no member has one of the names.
    pub fn partition(&self, names: &[&str]) {
        let hosts = &mut lock(&self.state).hosts;
        let side = hosts.iter().map(|host| host.side + 1).max().unwrap_or(0);
        for name in names {
            hosts
                .iter_mut()
                .find(|host| host.name == *name)
                .unwrap_or_else(|| panic!("no member has the name {name}"))
                .side = side;
        }
    }

    /// Ends all partitions.
    pub fn heal(&self) {
        lock(&self.state).hosts.iter_mut().for_each(|host| host.side = 0);
    }

    /// Sets the time that a packet takes. Default 1 ms.
    pub fn set_latency(&self, time: Duration) {
        lock(&self.state).latency = time;
    }

    /// Sets the share of datagrams that are lost, from 0 to 1. Default 0.
    pub fn set_loss(&self, share: f64) {
        lock(&self.state).loss = share;
    }

    /// Stops a member without a word to the others. Its data directory gets the last writes, and is free afterwards.
    pub async fn crash(&self, member: &Mesh) {
        lock(&self.state)
            .hosts
            .iter()
            .filter(|host| host.name == member.name())
            .for_each(|host| host.stop.notify_one());
        _ = member.stopped().await;
    }

    /// Lets virtual time pass.
    pub async fn sleep(&self, time: Duration) {
        sleep(time).await;
    }

    /// Lets virtual time pass until a condition holds. It is checked every 10 ms.
    pub async fn until(&self, mut condition: impl FnMut() -> bool) {
        while !condition() {
            sleep(10 * TICK).await;
        }
    }

    /// The virtual time since the network was created.
    pub fn elapsed(&self) -> Duration {
        self.origin.elapsed()
    }

    fn send(&self, from: usize, to: SocketAddr, lane: Lane, bytes: &[u8]) {
        let State { hosts, latency, loss, random } = &mut *lock(&self.state);
        let is_lost = lane == Lane::Datagram && random.f64() < *loss;
        let target = (0..hosts.len()).find(|at| address(*at) == to && hosts[*at].side == hosts[from].side && !is_lost);
        if let Some(to) = target {
            // A member that has stopped receives nothing.
            _ = hosts[to].inbox.send(Packet {
                arrival: Instant::now() + *latency,
                from: address(from),
                lane,
                bytes: bytes.into(),
            });
        }
    }

    /// Moves the packets and timers of one node, until it has left.
    async fn drive(
        self,
        host: usize,
        mut driver: Driver<SocketAddr>,
        mut inbox: mpsc::UnboundedReceiver<Packet>,
        room: usize,
    ) {
        let (mut buffer, mut waiting) = (vec![0; room], None::<Packet>);
        while !driver.has_left() {
            let deadline = driver.turn(|turn| {
                while let Some(mut packet) = waiting.take_if(|packet| packet.arrival <= Instant::now()) {
                    // The node counts the packets that it drops.
                    _ = match packet.lane {
                        Lane::Datagram => turn.handle_packet(&packet.from, &mut packet.bytes),
                        Lane::Stream => turn.handle_frame(&packet.from, &mut packet.bytes),
                    };
                    waiting = inbox.try_recv().ok();
                }
                turn.handle_timeout();
                while let Some(transmit) = turn.next_transmit(&mut buffer) {
                    self.send(host, transmit.to, Lane::Datagram, &buffer[..transmit.len]);
                }
                while let Some(transmit) = turn.next_frame(&mut buffer) {
                    self.send(host, transmit.to, Lane::Stream, &buffer[..transmit.len]);
                }
                turn.next_timeout().map_or(Instant::now() + LIMIT, |at| self.origin + at.since(NODE_START))
            });
            let timer = sleep_until(deadline.max(Instant::now() + TICK));
            let arrival = async {
                match waiting.as_ref().map(|packet| packet.arrival) {
                    Some(arrival) => sleep_until(arrival).await,
                    None => waiting = inbox.recv().await,
                }
            };
            or(driver.woken(), or(arrival, timer)).await;
        }
    }
}

fn address(host: usize) -> SocketAddr {
    (Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + host as u32), DEFAULT_PORT).into()
}

/// The transport of [`Network::member`]. It opens no socket.
#[derive(Debug)]
pub struct Simulated {
    network: Network,
    name: String,
}

/// A runtime whose Unix time is virtual, and whose blocking calls take no time.
#[derive(Debug)]
struct Virtual(Tokio, Instant);

impl Runtime for Virtual {
    fn spawn(&self, work: Work) {
        self.0.spawn(work);
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        self.0.spawn(Box::pin(async { call() }));
    }

    fn sleep(&self, time: Duration) -> Work {
        self.0.sleep(time)
    }

    fn host(&self) -> Option<String> {
        None
    }

    fn unix_ms(&self) -> u64 {
        UNIX_START + self.1.elapsed().as_millis() as u64
    }
}

impl Transport for Simulated {
    type Address = SocketAddr;

    fn runtime(&self) -> Result<Arc<dyn Runtime>> {
        Ok(Arc::new(Virtual(Tokio::current()?, self.network.origin)))
    }

    async fn start(self, start: Start) -> Result<Mesh> {
        // The generation follows the clock, so each start needs a later time.
        sleep(TICK).await;
        self.launch(start)
    }
}

impl Simulated {
    fn launch(self, start: Start) -> Result<Mesh> {
        let Self { network, name } = self;
        let ((inbox, packets), stop, mut seed) = (mpsc::unbounded_channel(), Arc::new(Notify::new()), [0; 32]);
        let mut state = lock(&network.state);
        state.random.fill(&mut seed);
        let host = state.hosts.iter().position(|host| host.name == name).unwrap_or(state.hosts.len());
        match state.hosts.get_mut(host) {
            Some(former) if former.inbox.is_closed() => (former.inbox, former.stop) = (inbox, Arc::clone(&stop)),
            Some(_) => {
                return Err(Error::new(ErrorKind::AddressInUse, format!("the member {name} is running already")));
            }
            None => state.hosts.push(Host { name, side: 0, inbox, stop: Arc::clone(&stop) }),
        }
        drop(state);

        let (origin, runtime, sizes) = (network.origin, Arc::clone(start.runtime()), &start.plan().config.transport);
        let room = sizes.datagram_mtu.max(sizes.stream.unwrap_or(0));
        let (node, layers) = start.open(address(host), None, seed, NODE_START + origin.elapsed())?;
        let (driver, handle) = Driver::with_clock(node, move || (NODE_START + origin.elapsed(), runtime.unix_ms()));
        let (ready, stopped) = (layers.attach(&handle), Arc::clone(&stop));
        tokio::spawn(or(async move { stopped.notified().await }, network.clone().drive(host, driver, packets, room)));
        Ok(ready.run(Plug { network, host, handle, stop }))
    }
}

struct Plug {
    network: Network,
    host: usize,
    handle: Handle<SocketAddr>,
    stop: Arc<Notify>,
}

impl Link<SocketAddr> for Plug {
    fn local_addr(&self) -> SocketAddr {
        address(self.host)
    }

    fn resolve(&self, contact: &str) -> Work<Result<Vec<SocketAddr>>> {
        let found = lock(&self.network.state).hosts.iter().position(|host| host.name == contact);
        let found = found.ok_or_else(|| Error::invalid(format!("no member has the name {contact}")));
        Box::pin(std::future::ready(found.map(|host| (host != self.host).then(|| address(host)).into_iter().collect())))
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
