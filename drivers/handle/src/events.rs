//! Subscriptions to the events of a node.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use gossip_core::Event;
use gossip_core::internal::event_queue::Loss;

use crate::coop::Coop;
use crate::hub::Queue;
use crate::internal::EventsExt;

/// A subscription from [`crate::Handle::events`]: all events from then on, in order. It also implements
/// [`futures_core::Stream`].
///
/// The queue holds `Config::max_events` events of each kind, and whole bursts for a reader that keeps it empty. At the
/// limit, new events of that kind are dropped and replaced by a single [`Event::Lagged`] with their count. The member
/// table and the key-value store hold the current state. Broadcast messages apply backpressure to their senders
/// instead, as those of a [`Topic`](crate::Topic) do.
#[derive(Debug)]
pub struct Events<P> {
    queue: Arc<Queue<P>>,
    /// `None` for the internal readers of this workspace, which bound their own work.
    coop: Option<Coop>,
}

impl<P> Events<P> {
    pub(crate) fn new(queue: Arc<Queue<P>>) -> Self {
        Self { queue, coop: None }
    }

    /// Makes the subscription yield to a starved driver.
    pub(crate) fn cooperating(self, coop: &Coop) -> Self {
        Self { coop: Some(coop.clone()), ..self }
    }

    fn poll_recv(&mut self, cx: &Context<'_>) -> Poll<Option<Event<P>>> {
        match &mut self.coop {
            Some(coop) => coop.poll(cx, || self.queue.poll_next(cx)),
            None => self.queue.poll_next(cx),
        }
    }

    /// Waits for the next event. Returns `None` once the node is closed and all events were read.
    ///
    /// This method is cancel safe: dropping an unfinished call loses no event.
    pub async fn recv(&mut self) -> Option<Event<P>> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Returns the next event if one is waiting.
    pub fn try_recv(&mut self) -> Option<Event<P>> {
        self.queue.try_next()
    }

    /// Returns whether the unread events are halfway to being dropped or to applying backpressure.
    pub fn is_far_behind(&self) -> bool {
        self.queue.is_far_behind()
    }
}

impl<P> Stream for Events<P> {
    type Item = Event<P>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event<P>>> {
        self.get_mut().poll_recv(cx)
    }
}

impl<P> EventsExt<P> for Events<P> {
    fn try_recv_while(&mut self, take: impl FnMut(Event<P>) -> bool) {
        self.queue.take_while(take);
    }

    fn last_loss(&self) -> Loss {
        self.queue.last_loss()
    }
}
