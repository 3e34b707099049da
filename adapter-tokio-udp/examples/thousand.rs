//! Runs many members in one process, each on its own UDP and TCP sockets of the loopback device. Prints a table.
//!
//! ```sh
//! ulimit -n 20000
//! cargo run --release -p gossip-adapter-tokio-udp --example thousand -- [MEMBERS]
//! ```

use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use gossip_adapter_tokio_udp::{Class, Config, Event, Events, MemberChange, Options, Scope, UdpNode, bind};
use tokio::time::{interval, sleep};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// All members share the processors, so they join and publish one after the other.
const PACE: Duration = Duration::from_millis(30);
const IDLE_TIME: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const PAYLOAD: &[u8] = &[7; 100];

/// The events of all members together.
#[derive(Default)]
struct Counts {
    messages: AtomicUsize,
    keys: AtomicUsize,
    verdicts: AtomicUsize,
}

impl Counts {
    async fn add(self: Arc<Self>, mut events: Events<SocketAddr>) {
        while let Some(event) = events.recv().await {
            let (counter, count) = match event {
                Event::Broadcast(_) => (&self.messages, 1),
                Event::Kv(_) => (&self.keys, 1),
                Event::Members(all) => {
                    (&self.verdicts, all.iter().filter(|it| it.change == MemberChange::Down).count())
                }
                _ => continue,
            };
            counter.fetch_add(count, Relaxed);
        }
    }
}

#[derive(Default)]
struct Cluster {
    nodes: Vec<UdpNode>,
    counts: Arc<Counts>,
    /// The bytes that each member had sent at the last row.
    sent: Vec<u64>,
}

impl Cluster {
    async fn add_member(&mut self) -> Result {
        let name = format!("member-{}", self.nodes.len());
        let node = bind((Ipv4Addr::LOCALHOST, 0).into(), Options::named(&name, Config::lan())).await;
        let node = node.map_err(|error| format!("{name}: {error}"))?;
        tokio::spawn(Arc::clone(&self.counts).add(node.handle().events()));
        node.handle().set_contacts(self.nodes.first().map(UdpNode::local_addr));
        self.nodes.push(node);
        self.sent.push(0);
        Ok(())
    }

    fn all_list_all(&self) -> bool {
        self.nodes.iter().all(|node| node.handle().inspect(|node, _| node.members().live()) == self.nodes.len())
    }

    /// Returns the mean of the bytes that the members have sent since the last call.
    fn take_bytes(&mut self) -> u64 {
        let mut sum = 0;
        for (node, before) in self.nodes.iter().zip(&mut self.sent) {
            let sent = node.handle().stats().bytes_sent;
            sum += sent - std::mem::replace(before, sent);
        }
        sum / self.nodes.len() as u64
    }

    /// Waits for the end of some work, and prints its row.
    async fn finish(&mut self, work: &str, is_done: impl Fn(&Self) -> bool) -> Result {
        let began = Instant::now();
        while !is_done(self) {
            if began.elapsed() > TIMEOUT {
                return Err(format!("{work}: not done after {TIMEOUT:?}").into());
            }
            sleep(POLL_INTERVAL).await;
        }
        println!("| {work} | {:.2} | {} |", began.elapsed().as_secs_f64(), self.take_bytes());
        Ok(())
    }
}

async fn run() -> Result {
    let members = std::env::args().nth(1).map_or(Some(1000), |text| text.parse::<usize>().ok());
    let members = members.filter(|count| *count >= 10).ok_or("the argument is a number of members, from 10")?;
    println!(
        "| {members} members | s from the last action until all know | bytes that a member sends |\n|---|---|---|"
    );

    let mut cluster = Cluster::default();
    let mut pace = interval(PACE);
    for _ in 0..members {
        pace.tick().await;
        cluster.add_member().await?;
    }
    cluster.finish("all join through one", Cluster::all_list_all).await?;

    sleep(IDLE_TIME).await;
    cluster.take_bytes();
    sleep(IDLE_TIME).await;
    println!("| an idle second | | {} |", cluster.take_bytes() / IDLE_TIME.as_secs());

    cluster.nodes[0].handle().publish(b"t", PAYLOAD)?;
    cluster.finish("a message", |it| it.counts.messages.load(Relaxed) == members - 1).await?;
    cluster.nodes[0].handle().set(Scope::Shared, b"k", PAYLOAD)?;
    cluster.finish("a key", |it| it.counts.keys.load(Relaxed) == members).await?;

    pace.reset();
    for node in &cluster.nodes[1..] {
        pace.tick().await;
        node.handle().publish_waiting(Class::Normal, b"t", PAYLOAD).await?;
    }
    cluster.finish("a message of each", |it| it.counts.messages.load(Relaxed) == members * (members - 1)).await?;

    let began = Instant::now();
    cluster.add_member().await?;
    let joiner = cluster.nodes[members].handle();
    joiner.ready().await?;
    println!(
        "| one more is ready, and lists {} | {:.2} | |",
        joiner.live_members().len(),
        began.elapsed().as_secs_f64()
    );

    let false_verdicts = cluster.counts.verdicts.load(Relaxed);
    for node in cluster.nodes.split_off(members - members / 10) {
        node.abort().await;
    }
    cluster.finish("a tenth is killed", Cluster::all_list_all).await?;
    println!("\nFalse verdicts before the kills: {false_verdicts}");
    Ok(())
}

#[tokio::main]
async fn main() -> ExitCode {
    run().await.map_or_else(
        |error| {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}
