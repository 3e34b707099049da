//! Messages for the AI agent. Direct ones stay in the agent's inbox until they are delivered. Published ones are
//! collected here, since the agent does not keep them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{AcknowledgeMessages, Event, EventKind, Json, Received, ReserveMessages, WatchEvents};
use rmcp::model::RequestId;
use serde_json::json;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, sleep, timeout};

use super::super::http::Client;
use super::super::reply::{Reply, Stream};
use super::answer::{ITEMS, List, Outcome, stopped};
use super::backlog::Backlog;
use super::calls::Calls;
use super::link::{Link, RECONNECT};
use super::parts;
use crate::exit::Failure;
use crate::{output, task};

/// Maximum time by which an agent that hangs delays the start of the session.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time that a call which was just cancelled may need to end.
const HANDOVER: Duration = Duration::from_secs(1);
/// Number of the model's own messages that are remembered.
const MAX_OWN: usize = 1000;

#[derive(Default)]
pub(super) struct Mail {
    pub(super) published: Backlog,
    /// The versions of the last messages that the model has published.
    own: Mutex<VecDeque<String>>,
    /// Held from the start of a call until its messages are delivered or given back.
    turn: Arc<Mutex<()>>,
}

impl Mail {
    /// Collects published messages from now on, also from an agent that starts later or restarts.
    pub(super) async fn collect(&self, link: Link) {
        let first = timeout(SUBSCRIBE_TIMEOUT, subscribe(&link)).await.ok().and_then(Result::ok);
        let published = self.published.clone();
        task::spawn(async move {
            let mut lines = match first {
                Some(lines) => lines,
                None => subscribe_again(&link).await,
            };
            loop {
                while let Ok(Some(line)) = lines.next().await {
                    published.add_parts(parts::split(line.json, "payload"));
                }
                lines = subscribe_again(&link).await;
                let why = "the agent has restarted: messages that were published meanwhile may be missing";
                published.add(json!({ "event": "interrupted", "why": why }));
            }
        });
    }

    /// Notes a message that the model has published.
    pub(super) async fn note_own(&self, version: String) {
        let mut own = self.own.lock().await;
        own.truncate(MAX_OWN - 1);
        own.push_front(version);
    }

    /// Drops the collected messages that the model has published itself.
    pub(super) async fn drop_own(&self) {
        let own = self.own.lock().await;
        self.published.withdraw(|message| own.iter().any(|version| message["version"] == *version));
    }

    /// Waits until no other call hands out messages.
    pub(super) async fn turn(&self, calls: &Calls, deadline: Instant) -> Result<OwnedMutexGuard<()>, Failure> {
        let turn = calls.wait(deadline.max(Instant::now() + HANDOVER), Arc::clone(&self.turn).lock_owned()).await;
        turn.ok_or_else(|| Failure::failed("another call receives messages at the moment").hint("wait for its answer"))
    }

    /// Returns the oldest messages, and takes them once the answer to the call `id` is delivered. If there is none, it
    /// waits for one.
    pub(super) async fn receive(&self, client: Client, calls: &Calls, id: &RequestId, deadline: Instant) -> Outcome {
        let turn = self.turn(calls, deadline).await?;
        let mut inbox = Inbox::open(client).await?;
        tokio::select! {
            biased;
            arrival = inbox.arrival() => arrival?,
            _ = calls.wait(deadline, self.published.arrival()) => {}
        }

        let mut list = List::new(ITEMS);
        inbox.show(&mut list).await?;
        let published = self.published.show(&mut list);
        let more = list.more || inbox.has_more();
        calls.on_delivery(id, async move {
            published.remove();
            inbox.acknowledge().await;
            drop(turn);
        });

        let note = match list.items.len() {
            0 => "No message came.".into(),
            number if more => format!("Messages: {number}. There are more: call again."),
            number => format!("Messages: {number}."),
        };
        Ok((note, json!({ "messages": list.items, "more": more })))
    }
}

/// A reservation of the agent's inbox. The messages stay there unless they are acknowledged.
pub(super) struct Inbox {
    client: Client,
    lines: Stream<Received>,
    /// Number of messages that are known to be in the inbox.
    waiting: usize,
    /// The first message, if [`Self::arrival`] has read it.
    first: Option<Reply<Received>>,
    shown: usize,
    /// The receipt of the last message that is shown.
    receipt: Option<String>,
}

impl Inbox {
    pub(super) async fn open(client: Client) -> Result<Self, Failure> {
        let mut lines = client.stream(&ReserveMessages { count: Some(ITEMS as u64) }).await?;
        let waiting = if let Received::Start { waiting: Some(count) } = *next(&mut lines).await? { count } else { 0 };
        Ok(Self { client, lines, waiting, first: None, shown: 0, receipt: None })
    }

    /// Waits until there is a message. Cancel safe.
    pub(super) async fn arrival(&mut self) -> Result<(), Failure> {
        if self.waiting == 0 {
            self.first = Some(next(&mut self.lines).await?);
            self.waiting = 1;
        }
        Ok(())
    }

    /// Adds the oldest messages to a list, as far as they fit.
    pub(super) async fn show(&mut self, list: &mut List) -> Result<(), Failure> {
        for _ in 0..self.waiting.min(ITEMS) {
            let mut message = match self.first.take() {
                Some(message) => message,
                None => next(&mut self.lines).await?,
            };
            let Received::Direct { receipt: Some(receipt), .. } = message.typed else { continue };
            message.json.as_object_mut().and_then(|fields| fields.remove("receipt"));
            if !list.add(&message.json) {
                break;
            }
            self.shown += 1;
            self.receipt = Some(receipt);
        }
        Ok(())
    }

    pub(super) fn has_more(&self) -> bool {
        self.waiting > self.shown
    }

    /// Removes the shown messages from the inbox.
    pub(super) async fn acknowledge(self) {
        if let Some(receipt) = self.receipt
            && let Err(failure) = self.client.call(&AcknowledgeMessages { receipt }).await
        {
            output::warn(&format!("{} messages may be received again: {}", self.shown, failure.message));
        }
    }
}

async fn subscribe(link: &Link) -> Result<Stream<Event>, Failure> {
    let mut lines = link.client()?.stream(&WatchEvents { kind: vec![EventKind::Message], history: false }).await?;
    next(&mut lines).await.map(|_| lines)
}

async fn subscribe_again(link: &Link) -> Stream<Event> {
    loop {
        sleep(RECONNECT).await;
        if let Ok(lines) = subscribe(link).await {
            return lines;
        }
    }
}

async fn next<T: Json>(lines: &mut Stream<T>) -> Result<Reply<T>, Failure> {
    lines.next().await?.ok_or_else(stopped)
}
