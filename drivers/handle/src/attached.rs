//! Protocols that are layered on the node and driven together with it.

use std::fmt;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use atomic_waker::AtomicWaker;
use gossip_core::{Event, Instant, Layer, Node, Peer};

use crate::handle::Handle;

/// A protocol layered on the node, returned by [`Handle::try_attach`]. It is cheap to clone. It runs as long as the
/// node, even if all clones are dropped.
pub struct Attached<P: Peer, L> {
    handle: Handle<P>,
    pub(crate) slot: Arc<Slot<L>>,
}

impl<P: Peer, L> Clone for Attached<P, L> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), slot: Arc::clone(&self.slot) }
    }
}

impl<P: Peer, L> fmt::Debug for Attached<P, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attached").field("handle", &self.handle).finish_non_exhaustive()
    }
}

impl<P: Peer, L: Layer<P>> Attached<P, L> {
    pub(crate) fn new(handle: Handle<P>, slot: Arc<Slot<L>>) -> Self {
        Self { handle, slot }
    }

    /// Locks the node and the protocol, and calls `f` with both and the current time. The rules of [`Handle::with`]
    /// apply.
    pub fn with<R>(&self, f: impl FnOnce(&mut L, &mut Node<P>, Instant) -> R) -> R {
        self.handle.run(|state, now| f(&mut self.slot.lock(), state.node.node_mut(), now))
    }

    /// Waits until the protocol [has updates](Layer::has_news). Returns `false` once the node is closed. Only one task
    /// may wait at a time. This method is cancel safe.
    pub async fn news(&self) -> bool {
        self.handle.coop().cooperate().await;
        poll_fn(|cx| {
            self.slot.reader.register(cx.waker());
            if self.slot.lock().has_news() {
                return Poll::Ready(true);
            }
            if self.slot.closed.load(Ordering::Acquire) { Poll::Ready(false) } else { Poll::Pending }
        })
        .await
    }
}

/// A protocol, and the task that waits for its output.
pub(crate) struct Slot<L: ?Sized> {
    reader: AtomicWaker,
    closed: AtomicBool,
    /// Lock order: if the node is also locked, it must be locked first.
    layer: Mutex<L>,
}

impl<L: ?Sized> Slot<L> {
    /// Ignores poisoning: see the crate's documentation.
    pub(crate) fn lock(&self) -> MutexGuard<'_, L> {
        self.layer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type Ports = Vec<u8>;
type AnyLayer<P> = dyn Layer<P> + Send;

/// The attached protocols and their ports. Each port belongs to at most one protocol.
pub(crate) struct Layers<P: Peer>(Vec<(Ports, Arc<Slot<AnyLayer<P>>>)>);

impl<P: Peer> Default for Layers<P> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<P: Peer> Layers<P> {
    pub(crate) fn add<L: Layer<P> + Send + 'static>(&mut self, ports: Ports, layer: L) -> Arc<Slot<L>> {
        let slot = Slot { reader: AtomicWaker::new(), closed: AtomicBool::new(false), layer: Mutex::new(layer) };
        let slot = Arc::new(slot);
        self.0.push((ports, Arc::clone(&slot) as _));
        slot
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has(&self, port: u8) -> bool {
        self.0.iter().any(|(used, _)| used.contains(&port))
    }

    /// Lets the node accept messages to the protocols' ports.
    pub(crate) fn open_ports(&self, node: &mut Node<P>) {
        self.0.iter().flat_map(|(ports, _)| ports).for_each(|port| node.set_inbox_room(*port, usize::MAX));
    }

    /// Passes an event to each protocol, until one of them consumes it.
    pub(crate) fn handle_event(&self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        self.0.iter().any(|(_, slot)| slot.lock().handle_event(node, now, event))
    }

    pub(crate) fn handle_timeout(&self, node: &mut Node<P>, now: Instant) {
        for (_, slot) in &self.0 {
            let mut layer = slot.lock();
            if layer.poll_timeout().is_some_and(|deadline| deadline <= now) {
                layer.handle_timeout(node, now);
            }
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.0.iter().filter_map(|(_, slot)| slot.lock().poll_timeout()).min()
    }

    /// Collects the wakers of tasks whose protocol has output.
    pub(crate) fn wake(&self, woken: &mut Vec<Waker>) {
        woken.extend(
            self.0.iter().filter(|(_, slot)| slot.lock().has_news()).filter_map(|(_, slot)| slot.reader.take()),
        );
    }

    pub(crate) fn close(&self, woken: &mut Vec<Waker>) {
        for (_, slot) in &self.0 {
            slot.closed.store(true, Ordering::Release);
            woken.extend(slot.reader.take());
        }
    }
}
