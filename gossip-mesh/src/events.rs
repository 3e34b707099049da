//! All events of a member in one stream.

use std::collections::{HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use futures_lite::future::{or, pending};
use gossip_core::broadcast::MessageId;
use gossip_core::reserved::topic::PREFIX;
use gossip_core::{MemberChange, MemberEvent};
use gossip_member::Placement;

use crate::lock;
use crate::members::Arrivals;
use crate::mesh::{Mesh, Shared};
use crate::messages::{Backlog, Message, Queue, QueueItem, Received, StoredMessage};
use crate::subscription::{Source, Subscription};
use crate::transport::Address;

/// Number of own messages after which the node's events get a turn. Without one, their reader would count as stuck.
const MAX_OWN_IN_A_ROW: u32 = 4;

/// An item of [`Mesh::events`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event<P = SocketAddr> {
    /// A member has changed. A new one is reported once its name is known, or after two seconds without one.
    Member(MemberEvent<P>),
    /// A message of any topic, also one of this member.
    Message(Message),
    /// Any other event of the node, such as a changed key, a partition, or the number of events that a slow reader missed.
    Node(gossip_core::Event<P>),
}

impl<P: Address> Mesh<P> {
    /// Subscribes to all events from now on, for logs and monitors.
    pub fn events(&self) -> Subscription<Event<P>> {
        Subscription::new(Events::new(&self.shared, false))
    }

    /// As [`Mesh::events`], and begins with the recent messages, the oldest first. They include those from before this
    /// member joined, and those that it received before a restart.
    #[doc(hidden)]
    pub fn events_with_history(&self) -> Subscription<Event<P>> {
        Subscription::new(Events::new(&self.shared, true))
    }
}

pub(crate) struct Events<P: Address> {
    pub(crate) shared: Arc<Shared<P>>,
    node: gossip_handle::Events<P>,
    /// The messages of this member. `None` if they are not wanted, or have ended.
    own: Option<Queue>,
    /// Number of own messages since the node's events last had a turn.
    own_in_a_row: u32,
    arrivals: Arrivals<P>,
    /// Messages that wait for older ones. Only a subscription with history has a backlog.
    backlog: Option<Backlog<StoredMessage>>,
    /// Messages of the history, whose events are skipped.
    listed: HashSet<MessageId>,
    ready: VecDeque<Event<P>>,
}

enum Woken<P> {
    Own(Option<QueueItem>),
    Node(Option<gossip_core::Event<P>>),
    Due,
}

impl<P: Address> Events<P> {
    fn of(shared: &Arc<Shared<P>>, node: gossip_handle::Events<P>) -> Self {
        Self {
            shared: Arc::clone(shared),
            node,
            own: None,
            own_in_a_row: 0,
            arrivals: Arrivals::new(),
            backlog: None,
            listed: HashSet::new(),
            ready: VecDeque::new(),
        }
    }

    pub(crate) fn without_messages(shared: &Arc<Shared<P>>) -> Self {
        Self::of(shared, shared.handle.events_without_messages())
    }

    fn new(shared: &Arc<Shared<P>>, has_history: bool) -> Self {
        let mut events = Self::of(shared, shared.handle.events());
        events.own = Some(shared.topics.subscribe_own());
        events.backlog = has_history.then(Backlog::new);
        if has_history {
            let recent = lock(&shared.past).recent();
            events.listed.extend(recent.iter().map(|kept| kept.id));
            recent.into_iter().filter(|kept| !kept.topic.starts_with(PREFIX)).for_each(|kept| events.report(kept));
        }
        events
    }

    /// Reports every live member as if it had just come up.
    pub(crate) fn repeat_members(&mut self) {
        let up = |row: gossip_core::Member<'_, P>| MemberEvent {
            id: row.id,
            generation: row.generation,
            incarnation: row.incarnation,
            addr: row.addr.clone(),
            change: MemberChange::Up,
        };
        let live = self
            .shared
            .handle
            .with(|node, _| node.members().iter().filter(|row| row.status.is_live()).map(up).collect());
        self.take_members(live);
    }

    fn take_members(&mut self, changes: Vec<MemberEvent<P>>) {
        let Self { shared, arrivals, ready, .. } = self;
        shared.handle.with(|node, now| {
            for change in changes {
                let row = node.members().get(change.id);
                let is_named = row.as_ref().is_some_and(|row| !row.metadata.is_empty());
                let mut events = arrivals.take(now, change, is_named);
                // A member announces in its metadata that it drains. Its name and tags stay, and its goodbye follows.
                if row.is_some_and(|row| Placement::of(&row).is_draining) {
                    events.retain(|event| event.change != MemberChange::Updated);
                }
                ready.extend(events.into_iter().map(Event::Member));
            }
        });
    }

    fn take_own(&mut self, message: StoredMessage) {
        self.own_in_a_row += 1;
        if self.listed.is_empty() || !self.listed.remove(&message.id) {
            self.report(message);
        }
    }

    fn take_message(&mut self, message: &gossip_core::broadcast::Message) {
        if (!self.listed.is_empty() && self.listed.remove(&message.id)) || message.topic().starts_with(PREFIX) {
            return;
        }
        let Received { message: kept, is_new, at } = self.shared.receive(message);
        let passed = match &mut self.backlog {
            Some(backlog) => {
                let joined = lock(&self.shared.past).joined;
                backlog.take(at, joined, kept.sent, !is_new, kept)
            }
            None => is_new.then_some(kept),
        };
        passed.into_iter().for_each(|kept| self.report(kept));
    }

    fn report(&mut self, kept: StoredMessage) {
        self.ready.push_back(Event::Message(self.shared.with_sender_name(kept)));
    }

    async fn wait(&mut self) -> Woken<P> {
        if self.own_in_a_row >= MAX_OWN_IN_A_ROW {
            self.own_in_a_row = 0;
            if let Some(event) = self.node.try_recv() {
                return Woken::Node(Some(event));
            }
        }
        let due = self.arrivals.due().into_iter().chain(self.backlog.as_ref().and_then(Backlog::due)).min();
        let Self { shared, node, own, .. } = self;
        let timer = async {
            match due {
                Some(due) => shared.runtime.sleep(due.since(shared.now())).await,
                None => pending().await,
            }
            Woken::Due
        };
        let own = async {
            match own {
                Some(own) => Woken::Own(own.recv().await),
                None => pending().await,
            }
        };
        let node = async { Woken::Node(node.recv().await) };
        // Own messages come first, so that those from before the node's end are not lost.
        or(own, or(node, timer)).await
    }
}

impl<P: Address> Source for Events<P> {
    type Item = Event<P>;

    async fn next(&mut self) -> Option<Event<P>> {
        while self.ready.is_empty() {
            match self.wait().await {
                Woken::Own(Some(QueueItem::Message(message))) => self.take_own(message),
                Woken::Own(Some(QueueItem::Gap(missed))) => {
                    return Some(Event::Node(gossip_core::Event::Lagged(missed)));
                }
                Woken::Own(None) => self.own = None,
                Woken::Node(None) => return None,
                Woken::Node(Some(gossip_core::Event::Members(changes))) => self.take_members(changes),
                Woken::Node(Some(gossip_core::Event::Broadcast(message))) => self.take_message(&message),
                Woken::Node(Some(other)) => return Some(Event::Node(other)),
                Woken::Due => {
                    let now = self.shared.now();
                    self.ready.extend(self.arrivals.take_due(now).into_iter().map(Event::Member));
                    let sorted = self.backlog.as_mut().map(|backlog| backlog.take_due(now));
                    sorted.into_iter().flatten().for_each(|kept| self.report(kept));
                }
            }
        }
        self.ready.pop_front()
    }
}
