//! Events as JSON lines of the API, for streams and for handlers.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::broadcast::{Message, MessageId};
use gossip_core::kv::KvEvent;
use gossip_core::{Event, JoinError, MemberChange, MemberEvent, NodeId, reserved};
use gossip_handle::{Events, Handle};
use serde_json::{Value, json};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep_until};

use super::arrivals::Arrivals;
use super::backlog::Backlog;
use super::keyname::Shown;
use super::line::{Line, key_line, message_id, message_line};
use super::past::{Past, Recent};
use crate::event_kind::EventKind;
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
                Err(RecvError::Lagged(missed)) => vec![lagged(missed)],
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
        let Some(kind) = kind_of(event).filter(|kind| wanted(*kind)) else { return Vec::new() };
        let line = |body| Line { kind, body };
        match event {
            Event::Members(changes) => self.members(changes),
            Event::Kv(change) => vec![line(self.key(change))],
            // Agents use reserved topics among themselves. Users do not see those messages.
            Event::Broadcast(message) if message.topic().starts_with(reserved::topic::PREFIX) => Vec::new(),
            Event::Broadcast(message) => self.message(message),
            Event::Join { contact, result } => vec![line(join(*contact, *result))],
            Event::Lagged(missed) => vec![lagged(*missed)],
            Event::Partition { reachable, roster } | Event::Healed { reachable, roster } => {
                vec![line(json!({ "event": kind.name(), "reachable": reachable, "roster": roster }))]
            }
            Event::Diverged { lagging, known } => {
                vec![line(json!({ "event": kind.name(), "lagging": lagging, "known": known }))]
            }
            Event::Converged { known } => {
                vec![line(json!({ "event": kind.name(), "lagging": 0, "known": known }))]
            }
            Event::Namesake { id, winner, loser } => vec![line(json!({
                "event": kind.name(),
                "name": self.name_of(*id),
                "id": id.to_string(),
                "addr": winner.addr.to_string(),
                "generation": winner.generation,
                "loser_addr": loser.addr.to_string(),
                "loser_generation": loser.generation,
            }))],
            Event::SeenAt { observed, advertised } => vec![line(json!({
                "event": kind.name(),
                "observed": observed.to_string(),
                "advertised": advertised.to_string(),
            }))],
            Event::Stranger { id, addr } => {
                vec![line(json!({ "event": kind.name(), "id": id.to_string(), "addr": addr.to_string() }))]
            }
            Event::Gap { origin, first, last } => vec![line(json!({
                "event": kind.name(),
                "from": self.name_of(origin.id),
                "generation": origin.generation,
                "first": first,
                "last": last,
            }))],
            Event::Unacknowledged(id) => {
                vec![line(json!({ "event": kind.name(), "version": message_id(*id) }))]
            }
            Event::Left => vec![line(json!({ "event": kind.name() }))],
            _ => Vec::new(),
        }
    }

    fn member(&self, event: &MemberEvent<SocketAddr>) -> Line {
        let Profile { name, tags } = self.profile_of(event.id);
        let kind = EventKind::Member;
        let body = json!({
            "event": kind.name(),
            "change": change_name(event.change),
            "name": name,
            "tags": tags,
            "id": event.id.to_string(),
            "addr": event.addr.to_string(),
            "generation": event.generation,
            "incarnation": event.incarnation,
        });
        Line { kind, body }
    }

    fn key(&self, event: &KvEvent) -> Value {
        self.handle.with(|node, _| {
            let key = Shown::default().key(event.scope, &event.key, &node.members());
            // This is the newest value. If the key was written again meanwhile, another line follows.
            let held = node.kv().key(event.scope, &event.key);
            let mut line = key_line(key, event.version, held.filter(|_| !event.deleted));
            line.insert("deleted".into(), event.deleted.into());
            Value::Object(line)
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

fn join(contact: SocketAddr, result: Result<usize, JoinError>) -> Value {
    let (event, contact) = (EventKind::Join.name(), contact.to_string());
    match result {
        Ok(members) => json!({ "event": event, "contact": contact, "members": members }),
        Err(error) => json!({ "event": event, "contact": contact, "error": error.to_string() }),
    }
}

fn lagged(missed: u64) -> Line {
    let kind = EventKind::Lagged;
    Line { kind, body: json!({ "event": kind.name(), "missed": missed }) }
}

fn change_name(change: MemberChange) -> &'static str {
    match change {
        MemberChange::Up => "up",
        MemberChange::Updated => "updated",
        MemberChange::Flapping => "flapping",
        MemberChange::Suspect => "suspect",
        MemberChange::Down => "down",
        MemberChange::Left => "left",
        _ => "changed",
    }
}
