//! Runs members and the application's own async code in one thread, on a simulated network and in virtual time.
//!
//! Time is that of a paused tokio runtime: it jumps to the next timer whenever all tasks are idle. Application timers
//! and lock leases are therefore virtual, too.
//!
//! ```
//! use gossip_mesh::testing::Network;
//! # use std::time::Duration;
//! Network::check(1, async |net| {
//!     let [a, _b, c] = net.start(["a", "b", "c"]).await?;
//!     net.partition(&["a"]);
//!     a.counter("visits").add(1).await?;
//!     net.sleep(Duration::from_secs(60)).await;
//!     assert_eq!(c.counter("visits").get()?, 0);
//!     net.heal();
//!     net.until(|| c.counter("visits").get() == Ok(1)).await;
//!     Ok(())
//! });
//! ```
//!
//! # One seed, one run
//! The seed fully determines the behaviour of the members and the network. The application must add no randomness of
//! its own. `tokio::select!` picks among its ready branches at random, unless it begins with `biased;`:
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
//! The iteration order of a `HashMap`, other threads and the system's clock differ from run to run, too.
//!
//! # Limits
//! - A blocking handler runs on the test's thread and takes no time. It panics if it has to wait for a call to a member.
//! - Simulated crashes and pauses do not affect tasks that the application has spawned itself. A panic in such a task
//!   fails the test only if the test awaits the task.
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

/// A simulated network. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Network {
    links: Links,
    /// Describes the first panic of a handler.
    panic: watch::Sender<Option<String>>,
}

impl Network {
    /// Runs a test in a new runtime with virtual time. `seed` determines the random choices of members and the network.
    ///
    /// # Panics
    /// Panics if the test fails, a handler of a request or a task panics, or the test has not ended after an hour of
    /// virtual time.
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

    /// Like [`Network::check`], but a panic in a handler only fails its request or its attempt, as it does in
    /// production. That hides a failed assertion in a worker, because the task is retried.
    ///
    /// # Panics
    /// Panics if the test fails, or has not ended after an hour of virtual time.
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

    /// Creates a builder for a member. Its contacts are the members that were started before. A member restarted under
    /// the same name keeps its address.
    pub fn member(&self, name: &str) -> Builder<Simulated> {
        let others = self.links.names().into_iter().filter(|other| other != name);
        Builder::new(name, Simulated::new(self.clone(), name)).join(others)
    }

    /// Starts members with the default settings, and waits until they know each other and are ready.
    ///
    /// # Errors
    /// Returns an error if a name is invalid or in use.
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

    /// Partitions these members from all others. They can still reach each other.
    ///
    /// # Panics
    /// Panics if a name does not belong to any member.
    pub fn partition(&self, names: &[&str]) {
        self.links.partition(names);
    }

    /// Drops all packets from one member to another. The reverse direction is unaffected.
    ///
    /// # Panics
    /// Panics if a name does not belong to any member.
    pub fn cut(&self, from: &str, to: &str) {
        self.links.cut(from, to);
    }

    /// Heals all partitions, including one-way cuts.
    pub fn heal(&self) {
        self.links.heal();
    }

    /// Sets the one-way packet latency. Defaults to 1 ms.
    pub fn set_latency(&self, time: Duration) {
        self.links.set_latency(time);
    }

    /// Adds a random delay of up to `time` to each packet, which can reorder datagrams. Defaults to 0.
    pub fn set_jitter(&self, time: Duration) {
        self.links.set_jitter(time);
    }

    /// Sets the datagram loss rate, from 0 to 1. Defaults to 0.
    pub fn set_loss(&self, share: f64) {
        self.links.set_loss(share);
    }

    /// Suspends a member and its handlers for the given duration, simulating a frozen process. Its packets are queued
    /// and its clock keeps running. Returns immediately.
    ///
    /// # Panics
    /// Panics if the member does not belong to this network.
    pub fn pause(&self, member: &Mesh, time: Duration) {
        self.links.pause(member.name(), time);
    }

    /// Stops a member without notifying its peers. Pending writes are flushed to its data directory, which is then
    /// released.
    pub async fn crash(&self, member: &Mesh) {
        self.links.stop(member.name());
        _ = member.stopped().await;
    }

    /// Sleeps for the given duration of virtual time.
    pub async fn sleep(&self, time: Duration) {
        sleep(time).await;
    }

    /// Advances virtual time until a condition holds. It is checked every 10 ms.
    pub async fn until(&self, mut condition: impl FnMut() -> bool) {
        while !condition() {
            sleep(10 * TICK).await;
        }
    }

    /// Returns the virtual time since the network was created.
    pub fn elapsed(&self) -> Duration {
        self.links.elapsed()
    }
}
