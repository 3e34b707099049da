//! Direct messages in transit, and the tasks that wait for their outcome.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::{CommandError, Node, Peer};

use crate::alarm::Alarm;
use crate::coop::{Coop, STALL_TIMEOUT};
use crate::timeout::clamp_timeout;

type Outcome = Result<(), SendFailure>;

/// A direct message in transit, returned by [`crate::Handle::send_to`]. This future completes when the message was
/// delivered, or with the reason why it was not. Dropping it does not cancel the message.
#[derive(Debug)]
#[must_use = "await this future to find out whether the message was delivered"]
pub struct Sending {
    pending: Arc<Pending>,
    transit: Arc<Transit>,
    coop: Coop,
    /// When to check next whether the driver still runs.
    check_at: Instant,
    /// The driver's turns at the last check.
    turns: Option<u32>,
}

impl Sending {
    /// Whether the message has timed out, and the driver has ignored a wake-up since.
    fn has_stalled(&mut self) -> bool {
        let now = Instant::now();
        if now < self.check_at {
            return false;
        }
        let turns = Some(self.coop.turns());
        self.check_at = now + STALL_TIMEOUT;
        self.coop.wake_driver();
        std::mem::replace(&mut self.turns, turns) == turns
    }
}

impl Future for Sending {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        let Self { coop, pending, .. } = &mut *self;
        let polled = coop.poll(cx, || {
            let mut pending = pending.lock();
            if let Some(outcome) = pending.outcome {
                return Poll::Ready(outcome);
            }
            pending.reader = Some(cx.waker().clone());
            Poll::Pending
        });
        // A caller that never waits may run the driver between its polls, however rarely.
        if polled.is_pending() && self.coop.is_watched() && !cx.waker().data().is_null() {
            if self.pending.lock().outcome.is_none() && self.has_stalled() {
                return Poll::Ready(Err(SendFailure::Closed));
            }
            self.transit.start_timer();
        }
        polled
    }
}

/// The reason why a direct message was not delivered, as far as known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SendFailure {
    /// The node refused to send it.
    Command(CommandError),
    /// The node gave up on delivering the message.
    Undelivered(Undelivered),
    /// The node left, was closed or was no longer run by its executor before the outcome was known.
    Closed,
    /// The outcome was lost because too many events occurred in a burst.
    Missed,
}

impl fmt::Display for SendFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(error) => error.fmt(f),
            Self::Undelivered(reason) => reason.fmt(f),
            Self::Closed => f.write_str("the node has left or was stopped, or its runtime has shut down"),
            Self::Missed => f.write_str("the outcome was lost because too many events occurred at once"),
        }
    }
}

impl std::error::Error for SendFailure {}

/// The messages in transit. There are at most `direct.max_pending`, because the node reports an outcome for each.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Arc<Transit>);

impl Waiters {
    /// Returns the future of a message, which the node gives up on after `timeout` without progress.
    pub(crate) fn wait(&mut self, id: DirectId, timeout: Duration, coop: &Coop) -> Sending {
        let pending = Arc::new(Pending(Mutex::default()));
        self.0.pending().insert(id, Arc::clone(&pending));
        let check_at = Instant::now() + clamp_timeout(timeout);
        Sending { pending, transit: Arc::clone(&self.0), coop: coop.clone(), check_at, turns: None }
    }

    pub(crate) fn settle(&mut self, id: DirectId, result: Result<(), Undelivered>, woken: &mut Vec<Waker>) {
        if let Some(pending) = self.0.pending().remove(&id) {
            woken.extend(pending.settle(result.map_err(SendFailure::Undelivered)));
        }
    }

    /// Handles dropped events, which may have included the outcomes of these messages.
    pub(crate) fn settle_missed<P: Peer>(&mut self, node: &Node<P>, woken: &mut Vec<Waker>) {
        let mut pending = self.0.pending();
        let missed = pending.extract_if(|id, _| !node.directs().is_pending(*id));
        woken.extend(missed.filter_map(|(_, pending)| pending.settle(Err(SendFailure::Missed))));
    }

    /// Wakes all waiting tasks, because no more outcomes will arrive.
    pub(crate) fn close(&mut self, woken: &mut Vec<Waker>) {
        woken.extend(self.0.pending().drain().filter_map(|(_, pending)| pending.settle(Err(SendFailure::Closed))));
        // A handle that outlives the node must not keep the timer thread running.
        self.0.timer.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// The messages in transit, and a timer that wakes their tasks so that they can notice a stalled driver. It is cheaper
/// than a timer for each message.
#[derive(Debug, Default)]
struct Transit {
    pending: Mutex<HashMap<DirectId, Arc<Pending>>>,
    timer: Mutex<Option<Alarm>>,
    is_timer_running: AtomicBool,
}

impl Transit {
    fn start_timer(self: &Arc<Self>) {
        if self.is_timer_running.swap(true, Ordering::AcqRel) {
            return;
        }
        let Some(alarm) = Alarm::try_after(STALL_TIMEOUT) else {
            self.is_timer_running.store(false, Ordering::Release);
            return;
        };
        let waker = Waker::from(Arc::clone(self));
        let mut timer = self.timer.lock().unwrap_or_else(PoisonError::into_inner);
        let polled = Pin::new(timer.insert(alarm)).poll(&mut Context::from_waker(&waker));
        drop(timer);
        if polled.is_ready() {
            waker.wake();
        }
    }

    fn pending(&self) -> MutexGuard<'_, HashMap<DirectId, Arc<Pending>>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Transit {
    fn wake(self: Arc<Self>) {
        self.is_timer_running.store(false, Ordering::Release);
        let readers: Vec<_> = self.pending().values().filter_map(|pending| pending.lock().reader.take()).collect();
        readers.into_iter().for_each(Waker::wake);
    }
}

#[derive(Debug)]
struct Pending(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    outcome: Option<Outcome>,
    reader: Option<Waker>,
}

impl Pending {
    fn settle(&self, outcome: Outcome) -> Option<Waker> {
        let mut progress = self.lock();
        progress.outcome = Some(outcome);
        progress.reader.take()
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
