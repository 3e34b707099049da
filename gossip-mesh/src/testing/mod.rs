//! Runs members and the application's own async code in one thread, on a simulated network and in virtual time.
//!
//! Time is that of a paused tokio runtime: it jumps to the next timer whenever all tasks wait. So the timers of the
//! application and the leases of locks are virtual, too.
//!
//! ```
//! use gossip_mesh::testing::Network;
//! # use std::time::Duration;
//! Network::check(1, async |net| {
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
//!
//! # One seed, one run
//! The seed decides everything that members and network do. The application must add no randomness of its own.
//! `tokio::select!` picks among its ready branches at random, unless it begins with `biased;`:
//!
//! ```
//! # gossip_mesh::testing::Network::check(1, async |net| {
//! # let [mesh] = net.start(["a"]).await?;
//! let mut stops = mesh.topic("stop").subscribe();
//! let mut jobs = mesh.topic("job").subscribe();
//! # mesh.topic("job").publish("").await?;
//! tokio::select! {
//!     biased;
//!     _ = stops.next() => return Ok(()),
//!     job = jobs.next() => println!("{job:?}"),
//! }
//! # Ok(()) });
//! ```
//!
//! The order of a `HashMap`, other threads and the system's clock differ from run to run, too.
//!
//! # Limits
//! - A blocking handler runs on the test's thread and takes no time. It panics if it has to wait for a call to a member.
//! - A crash and a pause do not reach tasks that the application has spawned itself. A panic in such a task fails the test
//!   only if the test awaits the task.
//! - Three members need about a second for a virtual minute in a debug build. `opt-level = 1` under
//!   `[profile.dev.package."*"]` makes that faster.

mod runtime;
mod transport;

use std::pin::Pin;
use std::time::Duration;

use futures_lite::future::or;
use gossip_adapter_tokio_udp::testing::Network as Links;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::builder::Builder;
use crate::error::{BoxError, Result};
use crate::mesh::Mesh;
pub(crate) use runtime::refuse_to_wait;
pub use transport::Simulated;

/// Virtual time after which a test is given up.
const LIMIT: Duration = Duration::from_secs(3600);
/// The smallest step of tokio's clock.
const TICK: Duration = Duration::from_millis(1);

/// A simulated network. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Network {
    links: Links,
    /// Describes the first panic of a handler.
    panic: watch::Sender<Option<String>>,
}

impl Network {
    /// Runs a test in a new runtime with virtual time. `seed` decides the random choices of members and network.
    ///
    /// # Panics
    /// If the test fails, a handler of a request or a task panics, or the test has not ended after an hour of virtual time.
    pub fn check(seed: u64, test: impl AsyncFnOnce(Self) -> Result<(), BoxError>) {
        Self::run(seed, async |net| {
            let mut panics = net.panic.subscribe();
            let first_panic = async {
                _ = panics.wait_for(Option::is_some).await;
                Ok(())
            };
            let outcome = or(first_panic, test(net.clone())).await;
            net.panic.borrow().clone().map_or(outcome, |panic| Err(panic.into()))
        });
    }

    /// As [`Network::check`], but a panic of a handler only fails its request or its attempt, as it does in production.
    /// That hides a failed assertion in a worker, because the task is tried again.
    ///
    /// # Panics
    /// If the test fails, or has not ended after an hour of virtual time.
    pub fn run(seed: u64, test: impl AsyncFnOnce(Self) -> Result<(), BoxError>) {
        Self::run_boxed(seed, Box::pin(async move { test(Self::new(seed)).await }));
    }

    /// Not generic, so that tokio's scheduler is compiled once instead of once per test.
    fn run_boxed(seed: u64, test: Pin<Box<dyn Future<Output = Result<(), BoxError>> + '_>>) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        match runtime.expect("a runtime without I/O").block_on(async { timeout(LIMIT, test).await }) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => panic!("the test failed with seed {seed}: {error}"),
            Err(_) => panic!("the test still waits after {LIMIT:?} of virtual time, with seed {seed}"),
        }
    }

    /// Creates a network in the caller's runtime, such as that of `#[tokio::test(start_paused = true)]`.
    pub fn new(seed: u64) -> Self {
        Self { links: Links::new(seed), panic: watch::Sender::new(None) }
    }

    /// Begins the settings of a member. Its contacts are the members that were started before. A name that is started
    /// again gets its former address.
    pub fn member(&self, name: &str) -> Builder<Simulated> {
        let others = self.links.names().into_iter().filter(|other| other != name);
        Builder::new(name, Simulated::new(self.clone(), name)).join(others)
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
        self.links.partition(names);
    }

    /// Drops all packets from one member to another. The way back stays open.
    ///
    /// # Panics
    /// If no member has one of the names.
    pub fn cut(&self, from: &str, to: &str) {
        self.links.cut(from, to);
    }

    /// Ends all partitions and cuts.
    pub fn heal(&self) {
        self.links.heal();
    }

    /// Sets the time that a packet takes. Default 1 ms.
    pub fn set_latency(&self, time: Duration) {
        self.links.set_latency(time);
    }

    /// Delays each packet by a further random time up to this one, so that datagrams overtake each other. Default 0.
    pub fn set_jitter(&self, time: Duration) {
        self.links.set_jitter(time);
    }

    /// Sets the share of datagrams that are lost, from 0 to 1. Default 0.
    pub fn set_loss(&self, share: f64) {
        self.links.set_loss(share);
    }

    /// Halts a member and its handlers for a time from now, as a frozen process is halted. Its packets wait, and its clock
    /// goes on. This call returns at once.
    ///
    /// # Panics
    /// If the member is not of this network.
    pub fn pause(&self, member: &Mesh, time: Duration) {
        self.links.pause(member.name(), time);
    }

    /// Stops a member without a word to the others. Its data directory gets the last writes, and is free afterwards.
    pub async fn crash(&self, member: &Mesh) {
        self.links.stop(member.name());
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
        self.links.elapsed()
    }
}
