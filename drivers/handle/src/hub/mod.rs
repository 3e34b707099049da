//! Distributes each event to many subscribers, each with its own bounded queue.

mod indexed;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use gossip_core::internal::event_queue::{EventQueue, Kind, Limits, Loss};
use gossip_core::internal::unread::Arrears;
use gossip_core::{Event, Instant};

use self::indexed::IndexedQueues;
use crate::filter::EventFilter;
use crate::sweep::Sweeper;

/// All subscriptions to one node.
pub(crate) struct EventHub<P> {
    /// The subscriptions that are not restricted to topics.
    queues: Vec<Arc<Queue<P>>>,
    sweeper: Sweeper,
    indexed: IndexedQueues<P>,
    limits: Limits,
    closed: bool,
}

/// The unread events of one subscription. It has its own lock, so that reading never waits for the node.
pub(crate) struct Queue<P> {
    selection: Selection<P>,
    inner: Mutex<Inner<P>>,
}

enum Selection<P> {
    Events(fn(&Event<P>) -> bool),
    Kinds(EventFilter),
}

impl<P> Selection<P> {
    fn wants(&self, kind: Kind, event: &Event<P>) -> bool {
        match self {
            Self::Events(wants) => wants(event),
            Self::Kinds(filter) if matches!(event, Event::Unacknowledged(_)) => filter.wants_unacknowledged(),
            Self::Kinds(filter) => filter.wants(kind),
        }
    }

    fn filter(&self) -> Option<&EventFilter> {
        match self {
            Self::Events(_) => None,
            Self::Kinds(filter) => Some(filter),
        }
    }

    fn may_want(&self, kind: Kind) -> bool {
        match self {
            Self::Events(_) => true,
            Self::Kinds(filter) => filter.wants(kind),
        }
    }
}

struct Inner<P> {
    waiting: EventQueue<P>,
    closed: bool,
    reader: Option<Waker>,
    /// Whether [`IndexedQueues`] lists the queue among those that may have unread messages.
    is_backlogged: bool,
}

impl<P: Clone> EventHub<P> {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { queues: Vec::new(), sweeper: Sweeper::default(), indexed: IndexedQueues::new(), limits, closed: false }
    }

    /// Subscribes to future events that `wants` selects. [`Event::Lagged`] is always included.
    pub(crate) fn subscribe(&mut self, capacity: usize, wants: fn(&Event<P>) -> bool) -> Arc<Queue<P>> {
        self.add_queue(capacity, Selection::Events(wants))
    }

    /// Subscribes to future events of the selected kinds, and to notifications that such events were dropped.
    pub(crate) fn subscribe_kinds(&mut self, capacity: usize, filter: EventFilter) -> Arc<Queue<P>> {
        self.add_queue(capacity, Selection::Kinds(filter))
    }

    fn add_queue(&mut self, capacity: usize, selection: Selection<P>) -> Arc<Queue<P>> {
        self.sweeper.sweep_if_due(|| {
            self.queues.retain(Queue::has_reader);
            self.queues.len()
        });
        let mut limits = self.limits;
        limits.events = capacity;
        limits.bytes = limits.bytes.into_iter().chain(selection.filter().and_then(EventFilter::max_bytes)).min();
        let inner = Inner { waiting: EventQueue::new(limits), closed: self.closed, reader: None, is_backlogged: false };
        let queue = Arc::new(Queue { selection, inner: Mutex::new(inner) });
        if self.closed {
            return queue;
        }
        match queue.selection.filter().and_then(EventFilter::topics) {
            Some(topics) => self.indexed.add(&queue, topics),
            None => self.queues.push(Arc::clone(&queue)),
        }
        queue
    }

    /// Queues `event` for each subscriber and collects the wakers of waiting readers.
    pub(crate) fn publish(&mut self, now: Instant, event: Event<P>, woken: &mut Vec<Waker>) {
        self.forget_abandoned();
        let (kind, _) = Kind::of(&event);
        self.indexed.publish(now, kind, &event, woken);

        let mut wanting = self.queues.iter().filter(|queue| queue.selection.wants(kind, &event));
        let Some(last) = wanting.next_back() else { return };
        for queue in wanting {
            queue.add(now, woken, |waiting| waiting.push(event.clone()));
        }
        last.add(now, woken, |waiting| waiting.push(event));
    }

    /// Notifies each interested subscriber that the node has dropped events.
    pub(crate) fn publish_loss(&mut self, now: Instant, loss: &Loss, woken: &mut Vec<Waker>) {
        self.forget_abandoned();
        let queues = self.queues.iter().cloned().chain(self.indexed.all());
        for queue in queues.filter(|queue| queue.selection.may_want(loss.kind())) {
            queue.add(now, woken, |waiting| waiting.push_loss(loss));
        }
    }

    /// Returns the lag of the slowest message subscriber.
    pub(crate) fn take_arrears(&mut self, now: Instant) -> Arrears {
        self.forget_abandoned();
        let each = self.queues.iter().map(|queue| queue.lock().waiting.take_arrears(now));
        each.fold(self.indexed.take_arrears(now), Arrears::worst)
    }

    /// Ends all subscriptions. Queued events can still be read.
    pub(crate) fn close(&mut self, woken: &mut Vec<Waker>) {
        self.closed = true;
        let indexed = std::mem::replace(&mut self.indexed, IndexedQueues::new());
        woken.extend(self.queues.drain(..).chain(indexed.all()).filter_map(|queue| {
            let mut inner = queue.lock();
            inner.closed = true;
            inner.reader.take()
        }));
    }

    /// Whether any subscription still exists.
    pub(crate) fn is_read(&mut self) -> bool {
        self.forget_abandoned();
        !self.queues.is_empty() || self.indexed.all().next().is_some()
    }

    fn forget_abandoned(&mut self) {
        self.queues.retain(Queue::has_reader);
    }
}

impl<P> Queue<P> {
    fn has_reader(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }

    /// Returns the next event, or none once the node is closed and everything was read.
    pub(crate) fn poll_next(&self, cx: &Context<'_>) -> Poll<Option<Event<P>>> {
        let mut inner = self.lock();
        if let Some(event) = inner.waiting.pop() {
            return Poll::Ready(Some(event));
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

    pub(crate) fn try_next(&self) -> Option<Event<P>> {
        self.lock().waiting.pop()
    }

    pub(crate) fn take_while(&self, mut take: impl FnMut(Event<P>) -> bool) {
        let mut inner = self.lock();
        while inner.waiting.pop().is_some_and(&mut take) {}
    }

    /// Returns the details of the last [`Event::Lagged`] that was read.
    pub(crate) fn last_loss(&self) -> Loss {
        self.lock().waiting.last_loss().clone()
    }

    pub(crate) fn is_far_behind(&self) -> bool {
        self.lock().waiting.is_far_behind()
    }

    /// Calls `push` with the queue, and collects the waker of a waiting reader.
    fn add(&self, now: Instant, woken: &mut Vec<Waker>, push: impl FnOnce(&mut EventQueue<P>)) {
        let mut inner = self.lock();
        inner.waiting.advance(now);
        push(&mut inner.waiting);
        if let Some(reader) = inner.reader.take() {
            woken.push(reader);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner<P>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P> fmt::Debug for Queue<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = self.lock();
        f.debug_struct("Queue").field("closed", &inner.closed).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use gossip_core::{Config, JoinError};

    use super::*;

    type Peer = u64;

    fn hub() -> EventHub<Peer> {
        EventHub::new(Limits::new(&Config::lan()))
    }

    fn publish(hub: &mut EventHub<Peer>, event: Event<Peer>, woken: &mut Vec<Waker>) {
        match event {
            Event::Lagged(missed) => hub.publish_loss(Instant::ZERO, &Loss::new(Kind::Other, missed), woken),
            event => hub.publish(Instant::ZERO, event, woken),
        }
    }

    fn join_of(contact: Peer) -> Event<Peer> {
        Event::Join { contact, result: Err(JoinError::NoAnswer) }
    }

    fn all(_: &Event<Peer>) -> bool {
        true
    }

    fn read_all(queue: &Queue<Peer>) -> Vec<Event<Peer>> {
        std::iter::from_fn(|| queue.try_next()).collect()
    }

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn every_subscriber_gets_every_event_in_order() {
        let mut hub = hub();
        let queues = [hub.subscribe(8, all), hub.subscribe(8, all)];
        (1..=3).for_each(|contact| publish(&mut hub, join_of(contact), &mut Vec::new()));
        for queue in queues {
            assert_eq!(read_all(&queue), [join_of(1), join_of(2), join_of(3)]);
        }
    }

    #[test]
    fn a_size_limit_applies_only_to_its_own_subscription() {
        let mut hub = hub();
        let limited = hub.subscribe_kinds(1000, EventFilter::default().with_max_bytes(16 << 10));
        let unlimited = hub.subscribe_kinds(1000, EventFilter::default());
        (0..1000).for_each(|contact| publish(&mut hub, join_of(contact), &mut Vec::new()));

        let kept = read_all(&limited);
        assert_eq!((&kept[0], kept.last()), (&join_of(0), Some(&Event::Lagged(1001 - kept.len() as u64))));
        assert_eq!(read_all(&unlimited).len(), 1000);
    }

    #[test]
    fn a_slow_subscriber_is_told_where_and_how_much_it_missed() {
        let mut hub = hub();
        let queue = hub.subscribe(2, all);
        (1..=5).for_each(|contact| publish(&mut hub, join_of(contact), &mut Vec::new()));
        assert_eq!(queue.try_next(), Some(join_of(1)));
        assert_eq!(queue.try_next(), Some(join_of(2)));
        publish(&mut hub, join_of(6), &mut Vec::new());
        assert_eq!(read_all(&queue), [Event::Lagged(3), join_of(6)]);
    }

    #[test]
    fn what_the_node_dropped_itself_adds_to_what_the_queue_dropped() {
        let mut hub = hub();
        let queue = hub.subscribe(1, all);
        for event in [join_of(1), join_of(2), Event::Lagged(7)] {
            publish(&mut hub, event, &mut Vec::new());
        }
        assert_eq!(read_all(&queue), [join_of(1), Event::Lagged(8)]);
    }

    #[test]
    fn a_queue_that_nobody_reads_stays_bounded() {
        let mut hub = hub();
        let queue = hub.subscribe(4, all);
        for round in 0..1000 {
            publish(&mut hub, if round % 2 == 0 { join_of(round) } else { Event::Lagged(1) }, &mut Vec::new());
        }
        assert!(read_all(&queue).len() <= 5);
    }

    #[test]
    fn a_subscriber_gets_only_what_it_wants_and_lagged() {
        let mut hub = hub();
        let queue = hub.subscribe(8, |event| matches!(event, Event::Left));
        for event in [join_of(1), Event::Left, Event::Lagged(2)] {
            publish(&mut hub, event, &mut Vec::new());
        }
        assert_eq!(read_all(&queue), [Event::Left, Event::Lagged(2)]);
    }

    #[test]
    fn a_filter_applies_to_events_and_losses_and_can_change() {
        let mut hub = hub();
        let filter = EventFilter::without(&[Kind::Other]);
        let queue = hub.subscribe_kinds(8, filter.clone());
        for number in 1..=3 {
            publish(&mut hub, join_of(number), &mut Vec::new());
            publish(&mut hub, Event::Lagged(number), &mut Vec::new());
            filter.set(Kind::Other, number == 1);
        }
        assert_eq!(read_all(&queue), [join_of(2), Event::Lagged(2)]);
    }

    #[test]
    fn an_abandoned_subscription_is_forgotten() {
        let mut hub = hub();
        drop(hub.subscribe(8, all));
        publish(&mut hub, join_of(1), &mut Vec::new());
        assert!(hub.queues.is_empty());
    }

    #[test]
    fn a_waiting_reader_is_woken_once_and_reads_the_event() {
        let mut hub = hub();
        let count = Arc::new(Count::default());
        let mut woken = Vec::new();
        let queue = hub.subscribe(8, all);
        let waker = Waker::from(Arc::clone(&count));
        let cx = Context::from_waker(&waker);
        assert!(queue.poll_next(&cx).is_pending());
        publish(&mut hub, join_of(1), &mut woken);
        publish(&mut hub, join_of(2), &mut woken);
        woken.into_iter().for_each(Waker::wake);
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        assert_eq!(queue.poll_next(&cx), Poll::Ready(Some(join_of(1))));
    }

    #[test]
    fn a_closed_hub_lets_the_rest_be_read_then_ends() {
        let mut hub = hub();
        let queue = hub.subscribe(8, all);
        publish(&mut hub, join_of(1), &mut Vec::new());
        hub.close(&mut Vec::new());
        let cx = Context::from_waker(Waker::noop());
        assert_eq!(queue.poll_next(&cx), Poll::Ready(Some(join_of(1))));
        assert_eq!(queue.poll_next(&cx), Poll::Ready(None));
        assert_eq!(hub.subscribe(8, all).poll_next(&cx), Poll::Ready(None));
    }
}
