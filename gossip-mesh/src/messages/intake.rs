//! Handles each received message once: writes its id to the disk, hands it to the subscribers of its topic, and keeps it
//! among the recent messages.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use gossip_core::broadcast::Message;
use gossip_core::internal::event_queue::Kind;
use gossip_core::{Event, Peer};
use gossip_handle::internal::{EventFilter, EventsExt as _, HandleExt as _};
use gossip_handle::{Events, Handle};

use super::batch::{Batch, MAX_BATCH_MESSAGES, Room};
use super::past::Past;
use super::stored::StoredMessage;
use super::topics::Topics;
use crate::lock;

/// Number of batches after which the task yields to the runtime, so that subscribers can read.
const BATCHES_BETWEEN_YIELDS: usize = 4;

pub(crate) struct Intake<P: Peer> {
    handle: Handle<P>,
    /// The node's messages and gaps. The lock is held until an event is handled, and is taken before all others.
    events: Mutex<Events<P>>,
    pub(crate) past: Mutex<Past>,
    topics: Arc<Topics>,
}

impl<P: Peer> Intake<P> {
    pub(crate) fn new(handle: Handle<P>, past: Past, topics: Arc<Topics>) -> Self {
        let events = handle.filtered_events(EventFilter::only(&[Kind::Messages, Kind::Outcomes]));
        Self { handle, events: Mutex::new(events), past: Mutex::new(past), topics }
    }

    /// Handles messages until the node stops, and then ends the subscriptions.
    pub(crate) async fn run(&self) {
        poll_fn(|cx| self.poll(cx)).await;
        self.topics.close();
    }

    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut events = lock(&self.events);
        for _ in 0..BATCHES_BETWEEN_YIELDS {
            let Some(event) = ready!(pin!(events.recv()).poll(cx)) else { return Poll::Ready(()) };
            self.handle_event(&mut events, event);
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Handles all messages that the node has delivered so far. A reader with a queue of its own calls this before it
    /// hands a message out, so that the id is on disk by then.
    pub(crate) fn catch_up(&self) {
        let mut events = lock(&self.events);
        while let Some(event) = events.try_recv() {
            self.handle_event(&mut events, event);
        }
    }

    /// See [`Past::record_skipped`].
    pub(crate) fn record_skipped(&self) {
        let skipped = self.handle.with(|node, now| node.broadcasts_mut(now).skipped_payloads().collect());
        lock(&self.past).record_skipped(skipped);
    }

    /// Writes the id of a query's message to the disk, and returns whether the message is new.
    pub(crate) fn receive_question(&self, message: &Message) -> bool {
        let (sent, now) = self.handle.inspect(|node, now| (node.broadcasts().sent_at(message.id).unwrap_or(now), now));
        let message = StoredMessage::received(sent, message.clone());
        let mut past = lock(&self.past);
        past.record_ids(now, std::slice::from_ref(&message));
        past.is_new(&message)
    }

    fn handle_event(&self, events: &mut Events<P>, event: Event<P>) {
        match event {
            Event::Broadcast(first) => {
                let Batch { now, messages, following } =
                    Batch::read(&self.handle, events, first, Room::new(MAX_BATCH_MESSAGES));
                let mut past = lock(&self.past);
                past.record_ids(now, &messages);
                self.topics.deliver(now, messages.iter().filter(|message| past.is_new(message)));
                messages.into_iter().for_each(|message| past.store(message));
                drop(past);

                if let Some(event) = following {
                    self.handle_event(events, event);
                }
            }
            // These messages have never arrived, so they may be of any topic.
            Event::Gap { first, last, .. } => self.topics.report_gap(|_| last.saturating_sub(first).saturating_add(1)),
            Event::Lagged(_) => {
                let loss = events.last_loss();
                self.topics.report_gap(|topic| loss.of_topic(topic));
            }
            _ => {}
        }
    }
}
