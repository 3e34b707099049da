//! Direct messages in transit, and the tasks that wait for their outcome.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::{CommandError, Node, Peer};

use crate::coop::Coop;

type Outcome = Result<(), SendFailure>;

/// A direct message in transit, returned by [`crate::Handle::send_to`]. This future completes when the message was
/// delivered, or with the reason why it was not. Dropping it does not cancel the message.
#[derive(Debug)]
#[must_use = "await this future to find out whether the message was delivered"]
pub struct Sending {
    pending: Arc<Pending>,
    coop: Coop,
}

impl Future for Sending {
    type Output = Outcome;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        self.coop.poll(cx, || {
            let mut pending = self.pending.lock();
            if let Some(outcome) = pending.outcome {
                return Poll::Ready(outcome);
            }
            pending.reader = Some(cx.waker().clone());
            Poll::Pending
        })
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
    /// The node left or was closed before the outcome was known.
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

impl std::error::Error for SendFailure {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Command(error) => Some(error),
            Self::Undelivered(reason) => Some(reason),
            Self::Closed | Self::Missed => None,
        }
    }
}

/// The messages in transit. There are at most `direct.max_pending`, because the node reports an outcome for each.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    pending: HashMap<DirectId, Arc<Pending>>,
}

impl Waiters {
    pub(crate) fn wait(&mut self, id: DirectId, coop: &Coop) -> Sending {
        let pending = Arc::new(Pending(Mutex::default()));
        self.pending.insert(id, Arc::clone(&pending));
        Sending { pending, coop: coop.clone() }
    }

    pub(crate) fn settle(&mut self, id: DirectId, result: Result<(), Undelivered>, woken: &mut Vec<Waker>) {
        if let Some(pending) = self.pending.remove(&id) {
            woken.extend(pending.settle(result.map_err(SendFailure::Undelivered)));
        }
    }

    /// Handles dropped events, which may have included the outcomes of these messages.
    pub(crate) fn settle_missed<P: Peer>(&mut self, node: &Node<P>, woken: &mut Vec<Waker>) {
        let missed = self.pending.extract_if(|id, _| !node.directs().is_pending(*id));
        woken.extend(missed.filter_map(|(_, pending)| pending.settle(Err(SendFailure::Missed))));
    }

    /// Wakes all waiting tasks, because no more outcomes will arrive.
    pub(crate) fn close(&mut self, woken: &mut Vec<Waker>) {
        woken.extend(self.pending.drain().filter_map(|(_, pending)| pending.settle(Err(SendFailure::Closed))));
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
