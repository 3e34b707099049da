//! Direct messages waiting to be read, in a bounded queue per port.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use gossip_core::direct::{Direct, PORTS};
use gossip_core::internal::NodeExt as _;
use gossip_core::internal::event_queue::Kind;
use gossip_core::{Node, Peer};

use crate::coop::Coop;

/// The direct messages of one port, returned by [`crate::Handle::try_inbox`]. It also implements
/// [`futures_core::Stream`].
///
/// Accepted messages are never dropped. Senders are notified when the inbox is full, and get the same response after it
/// is dropped. With a memory budget, it may be full before it has reached its capacity.
#[derive(Debug)]
pub struct Inbox {
    queue: Arc<Queue>,
    coop: Coop,
}

impl Inbox {
    /// Waits for the next message. Returns `None` once the node is closed and all messages were read.
    ///
    /// This method is cancel safe: dropping an unfinished call loses no message.
    pub async fn recv(&mut self) -> Option<Direct> {
        poll_fn(|cx| self.poll_recv(cx, false)).await
    }

    /// Returns the next message if one is waiting.
    pub fn try_recv(&mut self) -> Option<Direct> {
        self.queue.lock().pop()
    }

    /// Polls for the next message, which counts against the inbox's capacity until [`Self::set_held`] frees it.
    pub fn poll_hold(&mut self, cx: &Context<'_>) -> Poll<Option<Direct>> {
        self.poll_recv(cx, true)
    }

    /// Sets the number of messages that the reader holds. They count against the capacity.
    pub fn set_held(&mut self, count: usize) {
        self.queue.lock().held = count;
    }

    /// Returns the number of unread messages.
    pub fn waiting(&self) -> usize {
        self.queue.lock().waiting.len()
    }

    fn poll_recv(&mut self, cx: &Context<'_>, holds: bool) -> Poll<Option<Direct>> {
        self.coop.poll(cx, || self.queue.poll_next(cx, holds))
    }
}

impl Stream for Inbox {
    type Item = Direct;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Direct>> {
        self.get_mut().poll_recv(cx, false)
    }
}

/// The inboxes of a node, at most one per port.
#[derive(Debug, Default)]
pub(crate) struct Inboxes {
    ports: [Option<Arc<Queue>>; PORTS as usize],
    /// A port whose messages are acknowledged and discarded while it has no reader.
    pub(crate) discarded: Option<u8>,
    /// The ports whose capacity is managed by an attached protocol.
    pub(crate) delegated: [bool; PORTS as usize],
    closed: bool,
}

impl Inboxes {
    /// Opens an inbox. The port must exist and have no reader.
    pub(crate) fn open(&mut self, port: u8, capacity: usize, coop: &Coop) -> Inbox {
        let inner = Inner { waiting: VecDeque::new(), bytes: 0, held: 0, closed: self.closed, reader: None };
        let queue = Arc::new(Queue { capacity, inner: Mutex::new(inner) });
        self.ports[usize::from(port)] = Some(Arc::clone(&queue));
        Inbox { queue, coop: coop.clone() }
    }

    /// Whether this port has a reader.
    pub(crate) fn is_open(&self, port: u8) -> bool {
        self.ports.get(usize::from(port)).is_some_and(|queue| queue.as_ref().is_some_and(|queue| queue.has_reader()))
    }

    /// Updates the free capacity of each inbox in the node. Call this before each packet that the node handles.
    pub(crate) fn update_capacities<P: Peer>(&self, node: &mut Node<P>) {
        let max_bytes = node.event_limits().bytes_of(Kind::Direct);
        for (port, queue) in (0..).zip(&self.ports).filter(|(port, _)| !self.delegated[usize::from(*port)]) {
            let queue = queue.as_ref().filter(|queue| queue.has_reader());
            let unread = if self.discarded == Some(port) { usize::MAX } else { 0 };
            node.set_inbox_room(port, queue.map_or(unread, |queue| queue.free_capacity(max_bytes)));
        }
    }

    pub(crate) fn deliver(&mut self, message: Direct, woken: &mut Vec<Waker>) {
        // The node only accepts messages while there is free capacity, so this cannot overflow.
        if let Some(Some(queue)) = self.ports.get(usize::from(message.port))
            && queue.has_reader()
        {
            let mut inner = queue.lock();
            inner.bytes += bytes_of(&message);
            inner.waiting.push_back(message);
            woken.extend(inner.reader.take());
        }
    }

    /// Ends all inboxes. Queued messages can still be read.
    pub(crate) fn close(&mut self, woken: &mut Vec<Waker>) {
        self.closed = true;
        for queue in self.ports.iter_mut().filter_map(Option::take) {
            let mut inner = queue.lock();
            inner.closed = true;
            woken.extend(inner.reader.take());
        }
    }
}

/// The unread messages of one port. It has its own lock, so that reading never waits for the node.
struct Queue {
    capacity: usize,
    inner: Mutex<Inner>,
}

struct Inner {
    /// At most `capacity` messages.
    waiting: VecDeque<Direct>,
    /// Memory used by `waiting`.
    bytes: usize,
    held: usize,
    closed: bool,
    reader: Option<Waker>,
}

impl Inner {
    fn pop(&mut self) -> Option<Direct> {
        let message = self.waiting.pop_front()?;
        self.bytes -= bytes_of(&message);
        Some(message)
    }
}

/// Returns the memory used by a queued message, including the queue's spare capacity.
fn bytes_of(message: &Direct) -> usize {
    message.data.len() + 2 * size_of::<Direct>()
}

impl Queue {
    fn poll_next(&self, cx: &Context<'_>, holds: bool) -> Poll<Option<Direct>> {
        let mut inner = self.lock();
        if let Some(message) = inner.pop() {
            inner.held = inner.held.saturating_add(usize::from(holds));
            return Poll::Ready(Some(message));
        }
        if inner.closed {
            return Poll::Ready(None);
        }
        match &mut inner.reader {
            Some(reader) => reader.clone_from(cx.waker()),
            reader @ None => *reader = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    fn free_capacity(&self, max_bytes: usize) -> usize {
        let inner = self.lock();
        if inner.bytes >= max_bytes {
            return 0;
        }
        self.capacity.saturating_sub(inner.waiting.len()).saturating_sub(inner.held)
    }

    /// Whether the [`Inbox`] still exists.
    fn has_reader(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = self.lock();
        f.debug_struct("Queue").field("waiting", &inner.waiting.len()).field("closed", &inner.closed).finish()
    }
}
