//! The mutex around the node, and the bookkeeping that runs whenever it is acquired.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_core::internal::event_queue::Kind;
use gossip_core::internal::{BroadcastsMutExt as _, NodeExt as _};
use gossip_core::{Clock, Event, Instant, Node, NodeId, Peer};

use crate::attached::Layers;
use crate::calls::Calls;
use crate::coop::Coop;
use crate::hub::EventHub;
use crate::inbox::Inboxes;
use crate::leaving::HandOverState;
use crate::member_states::StateWatchers;
use crate::readers::Readers;
use crate::recorder::KeyRecorder;
use crate::sending::Waiters;
use crate::startup::Startup;
use crate::topics::Topics;
use crate::transport::TransportCounters;
use crate::watchers::Watchers;

/// Time between updates of the node's wall clock.
const WALL_CLOCK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the node's time, and the Unix time in milliseconds.
pub(crate) type ReadClock = Box<dyn Fn() -> (Instant, u64) + Send + Sync>;

/// Returns the Unix time in milliseconds, or `None` if the clock is set before 1970. The node then orders writes by the
/// timestamps that it receives.
pub(crate) fn system_date() -> Option<u64> {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}

/// State shared by handles and the driver.
pub(crate) struct Shared<P: Peer> {
    /// A copy outside the lock, so that a closure that holds the lock can read it.
    pub(crate) id: NodeId,
    clock: Clock,
    /// Overrides the system clocks.
    read_clock: Option<ReadClock>,
    state: Mutex<State<P>>,
    pub(crate) coop: Coop,
    transport: Arc<TransportCounters>,
}

/// The data behind the lock.
pub(crate) struct State<P: Peer> {
    pub(crate) node: Box<dyn Calls<P>>,
    pub(crate) hub: EventHub<P>,
    pub(crate) topics: Topics<P>,
    pub(crate) readers: Readers,
    pub(crate) inboxes: Inboxes,
    pub(crate) sending: Waiters,
    pub(crate) layers: Layers<P>,
    pub(crate) startup: Startup<P>,
    pub(crate) hand_over: HandOverState,
    pub(crate) watchers: Watchers,
    pub(crate) state_watchers: StateWatchers<P>,
    pub(crate) recorders: Vec<Arc<dyn KeyRecorder>>,
    /// The tasks to wake when the lock is released.
    pub(crate) woken: Vec<Waker>,
    /// The node has left: [`Event::Left`] was published.
    pub(crate) left: bool,
    /// The driver has been dropped, so nothing is sent or received.
    pub(crate) closed: bool,
    /// The address of a node that has taken this node's id.
    pub(crate) replaced_by: Option<P>,
    wall_clock_due: Instant,
    /// The total suspend time that has been reported to the node.
    suspended: Duration,
}

impl<P: Peer> Shared<P> {
    pub(crate) fn new(node: Node<P>, clock: Clock, read_clock: Option<ReadClock>) -> Self {
        let now = read_clock.as_ref().map_or_else(|| clock.now(), |read| read().0);
        let limits = node.event_limits();
        let id = node.identity().id;
        let coop = Coop::new(read_clock.is_none());
        let state = State {
            startup: Startup::new(&node, now),
            hand_over: HandOverState::default(),
            watchers: Watchers::default(),
            state_watchers: StateWatchers::new(),
            recorders: Vec::new(),
            woken: Vec::new(),
            node: Box::new(node),
            hub: EventHub::new(limits),
            topics: Topics::new(),
            readers: Readers::default(),
            inboxes: Inboxes::default(),
            sending: Waiters::default(),
            layers: Layers::default(),
            left: false,
            closed: false,
            replaced_by: None,
            wall_clock_due: Instant::ZERO,
            suspended: crate::suspended(),
        };
        Self { id, clock, coop, read_clock, state: Mutex::new(state), transport: Arc::default() }
    }

    /// Locks the node, updates its wall clock, calls `f` and passes the node's events to the subscribers. Wakes them
    /// only after the lock is released, since a waker may run anything, even a call that needs the lock.
    pub(crate) fn run<R>(&self, f: impl FnOnce(&mut State<P>, Instant) -> R) -> R {
        let (mut state, now) = self.begin();
        let result = f(&mut state, now);
        if Self::end(state, now) {
            self.coop.wake_driver();
        }
        result
    }

    /// The part of [`Shared::run`] before the call. Not generic over the call, so that it is compiled once.
    fn begin(&self) -> (MutexGuard<'_, State<P>>, Instant) {
        let mut state = self.lock();
        let (now, unix_ms) = self.read_clock.as_ref().map(|read| read()).unzip();
        let now = now.unwrap_or_else(|| self.clock.now());
        state.update_wall_clock(now, unix_ms);
        state.check_readers(now);
        let State { node, inboxes, layers, .. } = &mut *state;
        inboxes.update_capacities(node.node_mut());
        layers.open_ports(node.node_mut());
        (state, now)
    }

    /// The part of [`Shared::run`] after the call. Returns whether the driver needs another turn.
    fn end(mut state: MutexGuard<'_, State<P>>, now: Instant) -> bool {
        let used = state.fan_out(now);
        let woken = state.take_woken();
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        used
    }

    pub(crate) fn now(&self) -> Instant {
        self.read_clock.as_ref().map_or_else(|| self.clock.now(), |read| read().0)
    }

    /// Provides read-only access, which produces no events to publish.
    pub(crate) fn read<R>(&self, f: impl FnOnce(&State<P>) -> R) -> R {
        f(&self.lock())
    }

    pub(crate) fn close(&self) {
        self.coop.close();
        let mut state = self.lock();
        let mut woken = std::mem::take(&mut state.woken);
        state.closed = true;
        state.hub.close(&mut woken);
        state.topics.close(&mut woken);
        state.inboxes.close(&mut woken);
        state.sending.close(&mut woken);
        state.layers.close(&mut woken);
        state.watchers.wake_all(&mut woken);
        state.recorders.iter().for_each(|recorder| recorder.handle_close(&mut woken));
        drop(state);
        woken.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn transport(&self) -> &Arc<TransportCounters> {
        &self.transport
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Ignores poisoning: see the crate's documentation.
    pub(crate) fn lock(&self) -> MutexGuard<'_, State<P>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P: Peer> fmt::Debug for Shared<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("clock", &self.clock).finish_non_exhaustive()
    }
}

impl<P: Peer> State<P> {
    /// Reports the lag of message subscribers to the node.
    fn check_readers(&mut self, now: Instant) {
        let inner = || self.hub.take_arrears(now).worst(self.topics.take_arrears(now));
        if let Some(arrears) = self.readers.check(now, inner) {
            self.node.node_mut().broadcasts_mut(now).handle_arrears(arrears);
        }
    }

    fn update_wall_clock(&mut self, now: Instant, unix_ms: Option<u64>) {
        if now < self.wall_clock_due {
            return;
        }
        self.wall_clock_due = now + WALL_CLOCK_INTERVAL;
        let slept = crate::suspended().saturating_sub(self.suspended);
        // System suspend does not affect a clock that the application supplies.
        if !slept.is_zero() && unix_ms.is_none() {
            self.suspended += slept;
            self.node.handle_sleep(now, slept);
        }
        if let Some(unix_ms) = unix_ms.or_else(system_date) {
            self.node.handle_wall_clock(now, unix_ms);
        }
    }

    /// Dispatches the node's events. Returns whether they may have created work for the driver.
    pub(crate) fn fan_out(&mut self, now: Instant) -> bool {
        let woken = &mut self.woken;
        let mut startup_due = None;
        while let Some(event) = self.node.poll_event() {
            startup_due.get_or_insert_with(|| self.startup.poll_timeout());
            self.startup.handle_event(self.node.node(), now, &event);
            self.watchers.handle_event(&event, woken);
            self.state_watchers.handle_event(&event, woken);
            if self.layers.handle_event(self.node.node_mut(), now, &event) {
                continue;
            }
            match event {
                Event::Direct(message) => {
                    self.inboxes.deliver(message, woken);
                    continue;
                }
                Event::Sent { id, result } => {
                    self.sending.settle(id, result, woken);
                    continue;
                }
                Event::Left => {
                    self.left = true;
                    self.sending.close(woken);
                    self.watchers.wake_all(woken);
                }
                Event::Broadcast(message) => {
                    self.readers.keep_checking(now);
                    if self.topics.deliver(&mut *self.node, now, &message, woken) {
                        self.hub.publish(now, Event::Broadcast(message), woken);
                    }
                    continue;
                }
                Event::Namesake { id, ref winner, .. } if id == self.node.node().identity().id => {
                    let has_won = self.node.node().members().get(id).is_some_and(|me| *me.addr == winner.addr);
                    self.replaced_by = (!has_won).then(|| winner.addr.clone());
                }
                Event::Kv(ref change) => {
                    self.recorders.iter().for_each(|recorder| recorder.handle_change(change, woken));
                }
                Event::Lagged(missed) => {
                    self.sending.settle_missed(self.node.node(), woken);
                    let loss = self.node.node().last_loss();
                    if loss.kind() == Kind::Keys {
                        self.recorders.iter().for_each(|recorder| recorder.handle_loss(missed, woken));
                    }
                    self.topics.lag(now, loss, woken);
                    self.hub.publish_loss(now, loss, woken);
                    continue;
                }
                _ => {}
            }
            self.hub.publish(now, event, woken);
        }
        startup_due.is_some_and(|before| !self.layers.is_empty() || self.startup.poll_timeout() != before)
    }

    /// Returns the wakers of tasks that have received an event, or whose awaited state has changed.
    fn take_woken(&mut self) -> Vec<Waker> {
        let woken = &mut self.woken;
        self.layers.wake(woken);
        let node = self.node.node();
        self.watchers.members.update(node.members().revision(), woken);
        if !self.watchers.progress.is_empty() {
            self.watchers.progress.update(self.startup.progress(node), woken);
        }
        std::mem::take(woken)
    }
}
