//! Benchmark peer for foca, with `Config::new_lan`, the postcard codec, and messages as custom broadcasts.
//!
//! With the variable `TUNED` it detects crashes and delivers messages about as fast as gossip does.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use foca::{AccumulatingRuntime, BroadcastHandler, Config, Foca, Invalidates, OwnedNotification, PostcardCodec};
use peer_control::{Command, Control, MessageId, Reporter, Result, message_id};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep_until};

/// With the probe period of 1 s, this matches gossip's suspicion timeout of 2.5 s.
const TUNED_SUSPICION: Duration = Duration::from_millis(1500);
/// Calls of `broadcast` for each new message. Each call sends it to three members.
const TUNED_BROADCASTS: usize = 2;

/// A member that was declared down joins again with the next generation.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
struct Identity {
    addr: SocketAddr,
    generation: u32,
}

impl foca::Identity for Identity {
    type Addr = SocketAddr;

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn renew(&self) -> Option<Self> {
        Some(Self { generation: self.generation + 1, ..*self })
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.generation > other.generation
    }
}

/// No message replaces another one.
struct Unique;

impl Invalidates for Unique {
    fn invalidates(&self, _: &Self) -> bool {
        false
    }
}

/// Reports each new message, and has foca pass it on.
struct Messages<'a> {
    has_news: &'a Cell<bool>,
    seen: HashSet<MessageId>,
    reporter: Reporter,
}

impl BroadcastHandler<Identity> for Messages<'_> {
    type Key = Unique;
    type Error = Infallible;

    fn receive_item(&mut self, data: &[u8], _: Option<&Identity>) -> std::result::Result<Option<Unique>, Infallible> {
        if !self.seen.insert(message_id(data)) {
            return Ok(None);
        }
        self.reporter.message(data);
        self.has_news.set(true);
        Ok(Some(Unique))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let socket = UdpSocket::bind(control.bind).await?;
    let is_tuned = std::env::var_os("TUNED").is_some();
    let mut config = Config::new_lan(control.members.try_into()?);
    if is_tuned {
        config.suspect_to_down_after = TUNED_SUSPICION;
    }
    let has_news = Cell::new(false);
    let mut packet = vec![0; config.max_packet_size.get()];
    let mut foca = Foca::with_custom_broadcast(
        Identity { addr: control.bind, generation: 0 },
        config,
        SmallRng::seed_from_u64(std::process::id().into()),
        PostcardCodec,
        Messages { has_news: &has_news, seen: HashSet::new(), reporter: control.reporter.clone() },
    );
    let mut outputs = AccumulatingRuntime::new();
    let mut timers = BinaryHeap::new();
    for &addr in &control.contacts {
        foca.announce(Identity { addr, generation: 0 }, &mut outputs)?;
    }
    control.started();

    loop {
        if is_tuned && has_news.take() {
            (0..TUNED_BROADCASTS).try_for_each(|_| foca.broadcast(&mut outputs))?;
        }
        while let Some((member, data)) = outputs.to_send() {
            socket.send_to(&data, member.addr).await?;
        }
        while let Some((delay, timer)) = outputs.to_schedule() {
            timers.push(Reverse((Instant::now() + delay, timer)));
        }
        while let Some(notification) = outputs.to_notify() {
            match notification {
                OwnedNotification::MemberUp(member) => control.reporter.up(member.addr.port()),
                OwnedNotification::MemberDown(member) => control.reporter.down(member.addr.port()),
                _ => {}
            }
        }

        let deadline = timers.peek().map(|Reverse((due, _))| *due);
        let outcome = tokio::select! {
            biased;
            length = socket.recv(&mut packet) => foca.handle_data(&packet[..length?], &mut outputs),
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                let Reverse((_, timer)) = timers.pop().expect("the deadline is that of a timer");
                foca.handle_timer(timer, &mut outputs)
            }
            command = control.next() => match command? {
                Command::Publish(payloads) => payloads.iter().try_for_each(|data| foca.add_broadcast(data).map(drop)),
                Command::Set(_) => return Err("foca has no keys".into()),
            },
        };
        // foca stays usable after an error.
        if let Err(error) = outcome {
            eprintln!("{error}");
        }
    }
}
