//! A node's main task. It waits on the socket, the timer and the handles, and moves packets to and from the node.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use gossip_handle::{Driver, TransportCounters, logging};

use crate::inbox::Inbox;
use crate::outbox::Outbox;
use crate::own_address::OwnAddress;
use crate::platform::is_about_unnamed_peer;
use crate::resolver::Resolver;
use crate::runtime::{Datagrams, Runtime, Timer};
use crate::shards::Sockets;
use crate::socket::Socket;
use crate::stream::Streams;

/// Maximum number of reports of undelivered datagrams read at a time.
const MAX_REPORTS: usize = 32;
/// Number of receive errors after which a turn stops receiving. Each error may correspond to an ICMP report.
const RECEIVE_TRIES: usize = 4;
/// Delay before retrying a socket that is full or keeps failing.
const RETRY_DELAY: Duration = Duration::from_millis(1);
/// Timer setting for a node without a deadline.
const IDLE: Duration = Duration::from_secs(3600);

/// Runs until the node has left or the task is aborted. Both close the node.
pub(crate) async fn run<R: Runtime>(
    runtime: R,
    driver: Driver<SocketAddr>,
    mut sockets: Sockets<R::Datagrams>,
    streams: Option<Streams>,
    datagram_mtu: usize,
    resolver: Resolver,
    mut own_address: Option<OwnAddress<Sockets<R::Datagrams>>>,
) {
    let mut worker = Worker::new(driver, streams, datagram_mtu);
    let mut timer = runtime.node_timer(Instant::now());
    loop {
        sockets = {
            let mut report = pin!(sockets.reported());
            loop {
                worker.turn(&sockets);
                if worker.driver.has_left() {
                    return;
                }
                worker.lookups.drain(..).for_each(|contact| resolver.start(&contact));
                if let Some(moved) = own_address.as_mut().and_then(|it| it.check(Instant::now())) {
                    break moved;
                }
                if worker.busy {
                    // The socket or the node has more to do. Let other tasks run first.
                    runtime.yield_now().await;
                    continue;
                }
                timer.reset(worker.wake_at());
                if worker.wait(&sockets, &mut timer, report.as_mut()).await {
                    report.set(sockets.reported());
                }
            }
        };
    }
}

struct Worker {
    driver: Driver<SocketAddr>,
    counters: Arc<TransportCounters>,
    streams: Option<Streams>,
    inbox: Inbox,
    outbox: Outbox,
    /// Selects the socket to read next.
    turns: usize,
    /// Unreachable peers to report to the node in the next turn.
    unreachable: Vec<SocketAddr>,
    /// Contacts to resolve after this turn.
    lookups: Vec<String>,
    deadline: Option<Instant>,
    /// Whether a handle or the timer needs a turn, even if nothing was received.
    needs_turn: bool,
    /// Whether the last turn left work that can be done immediately.
    busy: bool,
    /// Whether receiving is paused because it keeps failing.
    receive_paused: bool,
}

impl Worker {
    fn new(driver: Driver<SocketAddr>, streams: Option<Streams>, datagram_mtu: usize) -> Self {
        Self {
            counters: driver.transport(),
            driver,
            inbox: Inbox::new(streams.as_ref().map_or(0, Streams::max_frame)),
            streams,
            outbox: Outbox::new(datagram_mtu),
            turns: 0,
            unreachable: Vec::new(),
            lookups: Vec::new(),
            deadline: None,
            needs_turn: true,
            busy: false,
            receive_paused: false,
        }
    }

    /// Handles a batch of received datagrams and due timers, then sends a batch. The work is bounded.
    fn turn(&mut self, sockets: &Sockets<impl Datagrams>) {
        let socket = sockets.first();
        self.receive(sockets);
        for turn in 0..sockets.len() {
            self.read_reports(sockets.at(turn));
        }
        // Other sockets may have datagrams, too.
        self.busy = self.inbox.is_full() || !self.inbox.is_empty() && sockets.len() > 1;
        let received = self.streams.as_ref().is_some_and(Streams::has_received);
        if !self.needs_turn && self.inbox.is_empty() && self.unreachable.is_empty() && !received {
            return;
        }

        let Self { driver, inbox, outbox, unreachable, streams, lookups, .. } = self;
        let (deadline, more_frames) = driver.turn(|turn| {
            inbox.drain(|from, to, packet| {
                // The node counts the packets that it drops.
                let outcome = turn.handle_packet(from, packet);
                if let Some(to) = to.filter(|_| socket.has_all_addresses()) {
                    outbox.sources.handle_received(*from, to, outcome);
                }
            });
            unreachable.drain(..).for_each(|peer| turn.handle_unreachable(&peer));
            if let Some(streams) = streams {
                streams.drain(turn);
            }
            turn.handle_timeout();
            lookups.extend(std::iter::from_fn(|| turn.poll_lookup()));
            if outbox.is_empty() {
                outbox.fill(turn);
            }
            let more_frames = streams.as_mut().is_some_and(|streams| streams.fill(turn, inbox.scratch()));
            (turn.deadline(), more_frames)
        });
        self.deadline = deadline;

        let more = self.outbox.is_full();
        self.outbox.flush(socket, &mut self.unreachable, &self.counters);
        self.needs_turn = more && self.outbox.is_empty() || more_frames;
        self.busy |= self.needs_turn || !self.unreachable.is_empty();
    }

    fn receive(&mut self, sockets: &Sockets<impl Datagrams>) {
        let (mut tries, mut silent) = (RECEIVE_TRIES, 0);
        while tries > 0 && silent < sockets.len() {
            let socket = sockets.at(self.turns);
            self.turns = self.turns.wrapping_add(1);
            match self.inbox.fill(socket) {
                Ok(()) => break,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => silent += 1,
                // The error may correspond to an ICMP report, so read those.
                Err(error) => {
                    tries -= 1;
                    if !self.read_reports(socket) && !is_about_unnamed_peer(&error) {
                        self.counters.receive_errors.count();
                        logging::emit(move || tracing::debug!("cannot receive: {error}"));
                    }
                }
            }
        }
        self.receive_paused = tries == 0;
    }

    /// Reads reports of unreachable peers, for the next turn. Returns whether there were any.
    fn read_reports(&mut self, socket: &Socket<impl Datagrams>) -> bool {
        let known = self.unreachable.len();
        self.unreachable.extend((0..MAX_REPORTS).map_while(|_| socket.next_unreachable()));
        self.unreachable.len() > known
    }

    fn wake_at(&self) -> Instant {
        if self.receive_paused || !self.outbox.is_empty() {
            // Ignore the node's deadline, which may remain expired for as long as the node cannot send.
            return Instant::now() + RETRY_DELAY;
        }
        self.deadline.unwrap_or_else(|| Instant::now() + IDLE)
    }

    /// Waits for any event. Returns whether `report` has completed and must be replaced.
    async fn wait(
        &mut self,
        sockets: &Sockets<impl Datagrams>,
        timer: &mut impl Timer,
        mut report: Pin<&mut impl Future<Output = ()>>,
    ) -> bool {
        poll_fn(|cx| {
            let readable = !self.receive_paused && sockets.poll_readable(cx).is_ready();
            let framed = self.streams.as_mut().is_some_and(|streams| streams.poll_received(cx).is_ready());
            let reported = report.as_mut().poll(cx).is_ready();
            let woken = self.driver.poll_wake(cx).is_ready();
            let due = timer.poll_due(cx).is_ready();
            self.needs_turn |= woken || due;
            if readable || framed || reported || woken || due { Poll::Ready(reported) } else { Poll::Pending }
        })
        .await
    }
}
