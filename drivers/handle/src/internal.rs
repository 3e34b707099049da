//! The private API that this crate offers to the other crates of its workspace. It may change in any release.

use std::sync::Arc;

use gossip_core::internal::StartupLayer;
use gossip_core::internal::event_queue::Loss;
use gossip_core::internal::unread::Arrears;
use gossip_core::{Event, Instant, Peer};

use crate::attached::Attached;
pub use crate::by_prefix::visit_prefixes;
pub use crate::deferred::defer_wakeups;
use crate::events::Events;
pub use crate::filter::EventFilter;
use crate::handle::Handle;
pub use crate::recorder::KeyRecorder;
pub use crate::spare_thread::has_spare_thread;
pub use crate::sweep::Sweeper;

/// Advice for failed file operations.
pub mod io_hint {
    pub use crate::io_hint::{for_data_dir, for_path, is_full, is_out_of_files};
}

/// Private methods of [`Events`].
pub trait EventsExt<P> {
    /// Passes queued events to `take` until it returns false. The queue is locked during the call, so `take` must be
    /// quick and must not use the node's handle.
    fn try_recv_while(&mut self, take: impl FnMut(Event<P>) -> bool);

    /// Returns the details of the last [`Event::Lagged`] that was read.
    fn last_loss(&self) -> Loss;
}

/// Private methods of [`Handle`].
pub trait HandleExt<P: Peer> {
    /// For `gossip-mesh`, whose member has its own contacts and readiness. The handle then reports those.
    fn delegate_startup<L: StartupLayer<P> + Send + 'static>(&self, layer: &Attached<P, L>);

    /// For `gossip-mesh`, whose member waits for its cluster and reports unconfirmed data itself.
    fn delegate_hand_over(&self);

    /// Closes a node whose driver no longer runs, as dropping the driver would.
    fn force_close(&self);

    /// Extends backpressure to queues outside this crate, whose lag `read` returns. The rules of [`Handle::with`] apply
    /// to `read`.
    fn watch_arrears(&self, read: impl Fn(Instant) -> Arrears + Send + 'static);

    /// Like [`Handle::events`], for selected kinds of events. A subscription that excludes messages causes no
    /// backpressure. The subscription never yields to the driver.
    fn filtered_events(&self, filter: EventFilter) -> Events<P>;

    /// Passes all subsequent key changes to `recorder`.
    fn record_keys(&self, recorder: Arc<dyn KeyRecorder>);
}

impl<P: Peer> HandleExt<P> for Handle<P> {
    fn delegate_startup<L: StartupLayer<P> + Send + 'static>(&self, layer: &Attached<P, L>) {
        let slot = Arc::clone(&layer.slot);
        self.run(|state, now| state.startup.delegate(state.node.node(), now, slot));
    }

    fn delegate_hand_over(&self) {
        self.run(|state, _| state.hand_over.is_delegated = true);
    }

    fn force_close(&self) {
        self.shared().close();
    }

    fn watch_arrears(&self, read: impl Fn(Instant) -> Arrears + Send + 'static) {
        self.run(|state, _| state.readers.outer = Some(Box::new(read)));
    }

    fn filtered_events(&self, filter: EventFilter) -> Events<P> {
        self.run(|state, _| {
            let capacity = state.node.node().config().max_events;
            Events::new(state.hub.subscribe_kinds(capacity, filter))
        })
    }

    fn record_keys(&self, recorder: Arc<dyn KeyRecorder>) {
        self.run(|state, _| {
            if state.closed {
                recorder.handle_close(&mut state.woken);
            }
            state.recorders.push(recorder);
        });
    }
}
