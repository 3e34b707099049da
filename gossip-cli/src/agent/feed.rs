//! Events as JSON lines of the API, for streams and for handlers.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_api::{self as api, Divergence, EventKind, KeyChange, Split};
use gossip_core::broadcast::{Message, MessageId};
use gossip_core::kv::KvEvent;
use gossip_core::{Event, MemberChange, MemberEvent, NodeId, reserved};
use gossip_handle::{Events, Handle};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep_until};

use super::arrivals::Arrivals;
use super::backlog::Backlog;
use super::keyname::Shown;
use super::line::{Line, key_change, message_id, message_line};
use super::past::{Past, Recent};
use crate::profile::Profile;

/// Maximum number of local lines queued for a slow reader.
const LOCAL: usize = 256;

/// Source of subscriptions.
#[derive(Clone)]
pub(super) struct Feed {
    handle: Handle<SocketAddr>,
    past: Arc<Past>,
    /// Events that the node does not report: messages sent by this member, and reloads of the configuration.
    local: Sender<Line>,
}

/// All events from the start of the subscription on, in order. A reader that is too slow gets a `lagged` line.
pub(super) struct Subscription {
    handle: Handle<SocketAddr>,
    events: Events<SocketAddr>,
    local: Receiver<Line>,
    past: Arc<Past>,
    arrivals: Arrivals,
    /// Messages that wait for older ones. Only a subscription with history has a backlog.
    backlog: Option<Backlog>,
    /// Messages that [`Self::history`] returned. Their events are skipped.
    returned: HashSet<MessageId>,
}

impl Feed {
    pub(super) fn new(handle: &Handle<SocketAddr>, past: Arc<Past>) -> Self {
        Self { handle: handle.clone(), past, local: channel(LOCAL).0 }
    }

    /// Messages that this member received.
    pub(super) fn past(&self) -> &Arc<Past> {
        &self.past
    }

    /// Subscribes to all events from now on. Messages that were sent before this member joined, or that its last life
    /// received, are included only with `history`.
    pub(super) fn subscribe(&self, history: bool) -> Subscription {
        Subscription {
            handle: self.handle.clone(),
            events: self.handle.events(),
            local: self.local.subscribe(),
            past: Arc::clone(&self.past),
            arrivals: Arrivals::default(),
            backlog: history.then(Backlog::default),
            returned: HashSet::new(),
        }
    }

    /// Records a message that this member sent, and passes it to the subscribers.
    pub(super) fn emit_own(&self, id: MessageId, name: &str, topic: &[u8], payload: &[u8]) {
        self.past.keep_own(id, topic, payload);
        self.emit(message_line(id, name, topic, payload));
    }

    /// Passes an event of this program to the subscribers.
    pub(super) fn emit(&self, line: Line) {
        // Sending fails if there is no subscriber, which is no error.
        let _ = self.local.send(line);
    }
}

impl Subscription {
    /// Waits for the next event and returns its lines. There are none if `wanted` rejects the event's kind or its lines
    /// have to wait. `None` means that the node has ended. Cancel safe.
    pub(super) async fn next(&mut self, wanted: impl Fn(EventKind) -> bool) -> Option<Vec<Line>> {
        let due = self.arrivals.due().into_iter().chain(self.backlog.as_ref().and_then(Backlog::due)).min();
        tokio::select! {
            // Local lines come first, so that those from before the node's end are not lost.
            biased;
            local = self.local.recv() => Some(match local {
                Ok(line) if wanted(line.kind) => vec![line],
                Ok(_) => Vec::new(),
                Err(RecvError::Lagged(missed)) => vec![api::Event::Lagged { missed }.into()],
                Err(RecvError::Closed) => return None,
            }),
            event = self.events.recv() => Some(self.lines(&event?, wanted)),
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => Some(self.due()),
        }
    }

    /// Recent messages, sent or received, the oldest first. The subscription does not repeat them afterwards.
    pub(super) fn history(&mut self) -> Vec<Line> {
        let recent = self.past.recent();
        self.returned.extend(recent.iter().map(|message| message.id));
        let line = |message: &Recent| {
            message_line(message.id, &self.name_of(message.id.origin), &message.topic, &message.payload)
        };
        recent.iter().map(line).collect()
    }

    /// Lines whose waiting time is over.
    fn due(&mut self) -> Vec<Line> {
        let mut lines: Vec<Line> = self.arrivals.take_due().iter().map(|event| self.member(event)).collect();
        if let Some(backlog) =
            self.backlog.as_mut().filter(|backlog| backlog.due().is_some_and(|due| due <= Instant::now()))
        {
            lines.extend(backlog.take_all());
        }
        lines
    }

    fn message(&mut self, message: &Message) -> Vec<Line> {
        let (id, news) = (message.id, self.past.is_news(message));
        if self.returned.remove(&id) || !news && self.backlog.is_none() {
            return Vec::new();
        }
        let line = message_line(id, &self.name_of(id.origin), message.topic(), message.payload());
        if let Some(backlog) = &mut self.backlog {
            let (joined, now) = self.past.joined();
            if backlog.take(self.past.sent(id), &line, joined.map(|joined| now.since(joined)), !news) {
                return Vec::new();
            }
        }
        vec![line]
    }

    fn members(&mut self, changes: &[MemberEvent<SocketAddr>]) -> Vec<Line> {
        let mut ready = Vec::new();
        for change in changes {
            let named =
                self.handle.with(|node, _| node.members().get(change.id).is_some_and(|m| !m.metadata.is_empty()));
            ready.extend(self.arrivals.take(change.clone(), named));
        }
        ready.iter().map(|event| self.member(event)).collect()
    }

    fn lines(&mut self, event: &Event<SocketAddr>, wanted: impl Fn(EventKind) -> bool) -> Vec<Line> {
        if !kind_of(event).is_some_and(wanted) {
            return Vec::new();
        }
        let event = match *event {
            Event::Members(ref changes) => return self.members(changes),
            // Agents use reserved topics among themselves. Users do not see those messages.
            Event::Broadcast(ref message) if !message.topic().starts_with(reserved::topic::PREFIX) => {
                return self.message(message);
            }
            Event::Kv(ref change) => api::Event::Key(self.key(change)),
            Event::Join { contact, result } => api::Event::Join {
                contact: contact.to_string(),
                members: result.ok(),
                error: result.err().map(|error| error.to_string()),
            },
            Event::Lagged(missed) => api::Event::Lagged { missed },
            Event::Partition { reachable, roster } => api::Event::Partition(Split { reachable, roster }),
            Event::Healed { reachable, roster } => api::Event::Healed(Split { reachable, roster }),
            Event::Diverged { lagging, known } => api::Event::Diverged(Divergence { lagging, known }),
            Event::Converged { known } => api::Event::Converged(Divergence { lagging: 0, known }),
            Event::Namesake { id, ref winner, ref loser } => api::Event::Namesake {
                name: self.name_of(id),
                id: id.to_string(),
                addr: winner.addr.to_string(),
                generation: winner.generation,
                loser_addr: loser.addr.to_string(),
                loser_generation: loser.generation,
            },
            Event::SeenAt { observed, advertised } => {
                api::Event::Address { observed: observed.to_string(), advertised: advertised.to_string() }
            }
            Event::Stranger { id, addr } => api::Event::Stranger { id: id.to_string(), addr: addr.to_string() },
            Event::Gap { origin, first, last } => {
                api::Event::Gap { from: self.name_of(origin.id), generation: origin.generation, first, last }
            }
            Event::Unacknowledged(id) => api::Event::Unacknowledged { version: message_id(id) },
            Event::Left => api::Event::Left,
            _ => return Vec::new(),
        };
        vec![event.into()]
    }

    fn member(&self, event: &MemberEvent<SocketAddr>) -> Line {
        let Profile { name, tags } = self.profile_of(event.id);
        let (change, id, addr) = (change_of(event.change), event.id.to_string(), event.addr.to_string());
        let (generation, incarnation) = (event.generation, event.incarnation);
        api::Event::Member { change, name, id, addr, generation, incarnation, tags }.into()
    }

    fn key(&self, event: &KvEvent) -> KeyChange {
        self.handle.with(|node, _| {
            let key = Shown::default().key(event.scope, &event.key, &node.members());
            // This is the newest value. If the key was written again meanwhile, another line follows.
            let held = node.kv().key(event.scope, &event.key);
            KeyChange { deleted: event.deleted, ..key_change(key, event.version, held.filter(|_| !event.deleted)) }
        })
    }

    fn name_of(&self, id: NodeId) -> String {
        self.profile_of(id).name
    }

    fn profile_of(&self, id: NodeId) -> Profile {
        let metadata = self.handle.with(|node, _| node.members().get(id).map(|member| member.metadata.to_vec()));
        Profile::decode(id, &metadata.unwrap_or_default())
    }
}

fn kind_of(event: &Event<SocketAddr>) -> Option<EventKind> {
    Some(match event {
        Event::Members(_) => EventKind::Member,
        Event::Partition { .. } => EventKind::Partition,
        Event::Healed { .. } => EventKind::Healed,
        Event::Diverged { .. } => EventKind::Diverged,
        Event::Converged { .. } => EventKind::Converged,
        Event::Namesake { .. } => EventKind::Namesake,
        Event::SeenAt { .. } => EventKind::Address,
        Event::Stranger { .. } => EventKind::Stranger,
        Event::Join { .. } => EventKind::Join,
        Event::Kv(_) => EventKind::Key,
        Event::Broadcast(_) => EventKind::Message,
        Event::Gap { .. } => EventKind::Gap,
        Event::Unacknowledged(_) => EventKind::Unacknowledged,
        Event::Left => EventKind::Left,
        Event::Lagged(_) => EventKind::Lagged,
        _ => return None,
    })
}

fn change_of(change: MemberChange) -> api::MemberChange {
    match change {
        MemberChange::Up => api::MemberChange::Up,
        MemberChange::Updated => api::MemberChange::Updated,
        MemberChange::Flapping => api::MemberChange::Flapping,
        MemberChange::Suspect => api::MemberChange::Suspect,
        MemberChange::Down => api::MemberChange::Down,
        MemberChange::Left => api::MemberChange::Left,
        _ => api::MemberChange::Changed,
    }
}
