//! The adapter's interface: it takes packets and the time, and returns packets and the next deadline.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use gossip_core::internal::NodeExt as _;
use gossip_core::{Clock, Instant, Lane, Node, NodeId, PacketError, Peer, Transmit};

use crate::events::Events;
use crate::handle::Handle;
use crate::internal::{EventFilter, HandleExt as _};
use crate::shared::{Shared, State};
use crate::timer_thread::TimerThread;
use crate::transport::TransportCounters;

/// Returns a clock for a new node. It starts at the highest age that a message can have on the wire, so that
/// [`Broadcasts::sent_at`](gossip_core::broadcast::Broadcasts::sent_at) can express the time of every message.
pub fn clock() -> Clock {
    Clock::starting_at(Instant::from_micros(6_554_000_000))
}

/// Drives one node. It belongs to the task that owns the socket. Dropping it closes the node.
///
/// The task waits for the first of *socket readable*, *deadline* and [`Driver::poll_wake`]. Then it takes a
/// [turn](Driver::turn): it passes on received packets, runs due timers, collects packets to send until there are none
/// or the socket is full, and reads the next deadline. Received packets come first, because a late timer must not
/// suspect a member whose response has already arrived.
#[derive(Debug)]
pub struct Driver<P: Peer> {
    shared: Arc<Shared<P>>,
    /// Started in advance, because the process may have reached its thread limit by the time a call needs an alarm.
    _timer_thread: Option<Arc<TimerThread>>,
}

/// The locked node during one turn. Keep turns short and never wait inside.
pub struct Turn<'a, P: Peer> {
    state: &'a mut State<P>,
    clock: &'a Clock,
    now: Instant,
    /// Whether attached protocols have received events since the adapter last polled for a packet.
    may_have_output: bool,
}

impl<P: Peer> Driver<P> {
    /// Creates a driver for a node that was created using timestamps from `clock`.
    pub fn new(node: Node<P>, clock: Clock) -> (Self, Handle<P>) {
        let shared = Arc::new(Shared::new(node, clock, None));
        (Self { shared: Arc::clone(&shared), _timer_thread: TimerThread::current() }, Handle::new(shared))
    }

    /// Creates a driver for a node that runs in virtual time. `read` returns the node's time, and the Unix time in
    /// milliseconds. Set timers using [`Turn::next_timeout`].
    pub fn with_clock(node: Node<P>, read: impl Fn() -> (Instant, u64) + Send + Sync + 'static) -> (Self, Handle<P>) {
        let shared = Arc::new(Shared::new(node, Clock::new(), Some(Box::new(read))));
        (Self { shared: Arc::clone(&shared), _timer_thread: None }, Handle::new(shared))
    }

    /// Locks the node for `f`, for example for a whole batch of packets, then passes its events to the subscribers.
    pub fn turn<R>(&mut self, f: impl FnOnce(&mut Turn<'_, P>) -> R) -> R {
        self.shared.coop.record_turn();
        let clock = self.shared.clock();
        let (result, needs_another_turn) = self.shared.run(|state, now| {
            let mut turn = Turn { state, clock, now, may_have_output: false };
            (f(&mut turn), turn.may_have_output)
        });
        if needs_another_turn {
            self.shared.coop.wake_driver();
        }
        result
    }

    /// Ready when a handle has used the node since the last call: it may have packets to send, or a new deadline.
    pub fn poll_wake(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.shared.coop.poll_wake(cx)
    }

    /// [`Driver::poll_wake`] as a future. This method is cancel safe.
    pub async fn woken(&mut self) {
        poll_fn(|cx| self.shared.coop.poll_wake(cx)).await;
    }

    /// Returns the counters for transport events that are not visible to the node. [`Handle::transport`] returns them.
    pub fn transport(&self) -> Arc<TransportCounters> {
        Arc::clone(self.shared.transport())
    }

    /// Stops the node from relaying packets for other members, whatever limit the application sets. Call it if your
    /// transport accepts packets only from their original sender.
    pub fn disable_relaying(&mut self) {
        // `Shared::run` would publish the node's first events before anyone has subscribed.
        self.shared.lock().node.node_mut().disable_relaying();
    }

    /// Like [`Handle::events`], for an adapter that forwards the events from the node's own task, as a libp2p behaviour
    /// does. This subscription never yields to the driver. Stop receiving packets while it
    /// [is far behind](Events::is_far_behind).
    pub fn events(&self) -> Events<P> {
        Handle::new(Arc::clone(&self.shared)).filtered_events(EventFilter::default())
    }

    /// Returns whether the node has left the cluster. After leaving, it no longer sends or receives packets.
    pub fn has_left(&self) -> bool {
        self.shared.read(|state| state.left)
    }

    /// Ends all event streams and pending calls, and makes handles reject writes. Dropping the driver does the same.
    pub fn close(self) {}
}

impl<P: Peer> Drop for Driver<P> {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl<P: Peer> Turn<'_, P> {
    /// Handles a received datagram. On an error, the node has dropped it and counted it in `Stats`.
    pub fn handle_packet(&mut self, from: &P, packet: &mut [u8]) -> Result<(), PacketError> {
        self.state.node.handle_packet(self.now, Lane::Datagram, from, packet)
    }

    /// Handles a frame from the stream lane. `from` is the address at which its sender can be reached, if known.
    pub fn handle_frame(&mut self, from: &P, packet: &mut [u8]) -> Result<(), PacketError> {
        self.state.node.handle_packet(self.now, Lane::Stream, from, packet)
    }

    /// Returns the claimed sender of a packet: see [`Node::sender_of`].
    pub fn sender_of(&self, from: &P, packet: &[u8]) -> Option<NodeId> {
        self.state.node.node().sender_of(from, packet)
    }

    /// Returns whether to keep the connection of a frame from an unknown address: see [`Node::is_guest`].
    pub fn is_guest(&self, from: &P) -> bool {
        self.state.node.node().is_guest(from)
    }

    /// Reports that `peer` cannot be reached over the stream lane.
    pub fn handle_no_stream(&mut self, peer: &P) {
        self.state.node.handle_no_stream(self.now, peer);
    }

    /// Reports that a packet could not reach `peer`. This is only a hint, which the node verifies.
    pub fn handle_unreachable(&mut self, peer: &P) {
        self.state.node.handle_unreachable(self.now, peer);
    }

    /// Reports that a datagram of this length was too long for the path to `peer`.
    pub fn handle_too_large(&mut self, peer: &P, len: usize) {
        self.state.node.handle_too_large(self.now, peer, len);
    }

    /// Runs the timers that are due. Attached protocols get their events first, so that their responses are sent in
    /// this turn.
    pub fn handle_timeout(&mut self) {
        self.may_have_output |= self.state.fan_out(self.now);
        if self.state.node.poll_timeout().is_some_and(|deadline| deadline <= self.now) {
            self.state.node.handle_timeout(self.now);
        }
        self.state.layers.handle_timeout(self.state.node.node_mut(), self.now);
        self.state.startup.handle_timeout(self.state.node.node_mut(), self.now);
        self.state.watchers.retries.handle_timeout(self.now, &mut self.state.woken);
    }

    /// Returns the next contact to resolve; call it after [`Turn::handle_timeout`]. Resolve it outside of the turn, and
    /// pass the outcome to [`Handle::handle_resolved`]. The same contact is not returned again before that.
    pub fn poll_lookup(&mut self) -> Option<String> {
        self.state.startup.contacts.poll_lookup()
    }

    /// Writes the next datagram to the front of `buf`, which must hold `transport.datagram_mtu` bytes. Returns `None`
    /// if there is nothing to send until the next packet, command or deadline.
    pub fn next_transmit(&mut self, buf: &mut [u8]) -> Option<Transmit<P>> {
        self.may_have_output = false;
        self.state.node.poll_transmit(self.now, Lane::Datagram, buf)
    }

    /// Writes the next packet for the stream lane to the front of `buf`, which must hold `transport.stream` bytes. An
    /// adapter with a stream lane must call this whenever it takes datagrams.
    pub fn next_frame(&mut self, buf: &mut [u8]) -> Option<Transmit<P>> {
        self.state.node.poll_transmit(self.now, Lane::Stream, buf)
    }

    /// Returns when [`Turn::handle_timeout`] is due next. Read it last, since everything else in a turn may change it.
    pub fn deadline(&self) -> Option<std::time::Instant> {
        self.next_timeout().map(|deadline| self.clock.to_std(deadline))
    }

    /// Like [`Turn::deadline`], but on the node's clock.
    pub fn next_timeout(&self) -> Option<Instant> {
        let State { node, layers, startup, watchers, .. } = &*self.state;
        [node.poll_timeout(), layers.poll_timeout(), startup.poll_timeout(), watchers.retries.retry_at]
            .into_iter()
            .flatten()
            .min()
    }
}
