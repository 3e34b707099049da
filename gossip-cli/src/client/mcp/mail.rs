//! Messages for the AI agent. Direct ones stay in the agent's inbox until they are delivered. Published ones are
//! collected here, since the agent does not keep them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::{AcknowledgeMessages, Event, EventKind, Json, Received, ReserveMessages, WatchEvents};
use rmcp::model::RequestId;
use serde_json::{Value, json};
use tokio::sync::{Mutex, OnceCell, watch};
use tokio::time::Instant;

use super::super::http::Client;
use super::super::reply::{Reply, Stream};
use super::answer::{ITEMS, List, Outcome, stopped};
use super::calls::Calls;
use crate::exit::Failure;
use crate::{output, task};

/// Maximum number of collected messages, and their maximum length together. Further ones are dropped and counted.
const MAX_WAITING: usize = 1000;
const MAX_BYTES: usize = 64 << 20;
/// Pause between two attempts to reach an agent that has stopped.
const RECONNECT: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Mail {
    is_collecting: OnceCell<()>,
    published: watch::Sender<Published>,
    /// Held from the start of a call until its messages are delivered or given back.
    turn: Arc<Mutex<()>>,
}

/// Published messages that wait for a call.
#[derive(Default)]
struct Published {
    messages: VecDeque<Value>,
    bytes: usize,
}

impl Mail {
    /// Returns the oldest messages, and takes them once the answer to the call `id` is delivered. If there is none, it
    /// waits for one.
    pub(super) async fn receive(&self, client: Client, calls: &Calls, id: &RequestId, deadline: Instant) -> Outcome {
        // A call that was just cancelled needs a moment to end.
        let patience = deadline.max(Instant::now() + Duration::from_secs(1));
        let Some(turn) = calls.wait(patience, Arc::clone(&self.turn).lock_owned()).await else {
            return Err(Failure::failed("another call receives messages at the moment").hint("wait for its answer"));
        };
        let mut inbox = client.stream(&ReserveMessages { count: Some(ITEMS as u64) }).await?;
        let waiting = if let Received::Start { waiting: Some(count) } = *next(&mut inbox).await? { count } else { 0 };
        self.collect(&client).await?;
        let (mut list, mut receipt) = (List::new(ITEMS), String::new());
        for _ in 0..waiting.clamp(1, ITEMS) {
            let mut published = self.published.subscribe();
            let mut message = tokio::select! {
                biased;
                message = next(&mut inbox) => message?,
                _ = calls.wait(deadline, has_some(&mut published)), if waiting == 0 => break,
            };
            let Received::Direct { receipt: Some(its_receipt), .. } = message.typed else { continue };
            message.json.as_object_mut().and_then(|fields| fields.remove("receipt"));
            if !list.add(&message.json) {
                break;
            }
            receipt = its_receipt;
        }
        let direct = list.items.len();
        _ = self.published.borrow().messages.iter().all(|message| list.add(message));
        let (published, shown) = (self.published.clone(), list.items.len() - direct);
        calls.on_delivery(id, async move {
            published.send_modify(|published| published.remove(shown));
            if direct > 0
                && let Err(failure) = client.call(&AcknowledgeMessages { receipt }).await
            {
                output::warn(&format!("{direct} messages may be received again: {}", failure.message));
            }
            drop((inbox, turn));
        });
        let more = list.more || waiting > direct;
        let note = match list.items.len() {
            0 => "No message came.".into(),
            number if more => format!("Messages: {number}. There are more: call again."),
            number => format!("Messages: {number}."),
        };
        Ok((note, json!({ "messages": list.items, "more": more })))
    }

    /// Begins to collect published messages, and goes on after each restart of the agent.
    async fn collect(&self, client: &Client) -> Result<(), Failure> {
        let (client, published) = (client.clone(), self.published.clone());
        let begin = || async move {
            let mut lines = subscribe(&client).await?;
            task::spawn(async move {
                loop {
                    while let Ok(Some(line)) = lines.next().await {
                        published.send_modify(|published| published.add(line.json));
                    }
                    lines = loop {
                        tokio::time::sleep(RECONNECT).await;
                        let Ok(lines) = subscribe(&client).await else { continue };
                        break lines;
                    };
                    let why = "the agent has restarted: messages that were published meanwhile may be missing";
                    published.send_modify(|published| published.add(json!({ "event": "interrupted", "why": why })));
                }
            });
            Ok(())
        };
        self.is_collecting.get_or_try_init(begin).await.copied()
    }
}

async fn has_some(published: &mut watch::Receiver<Published>) {
    _ = published.wait_for(|published| !published.messages.is_empty()).await;
}

async fn subscribe(client: &Client) -> Result<Stream<Event>, Failure> {
    let mut lines = client.stream(&WatchEvents { kind: vec![EventKind::Message], history: false }).await?;
    next(&mut lines).await.map(|_| lines)
}

async fn next<T: Json>(lines: &mut Stream<T>) -> Result<Reply<T>, Failure> {
    lines.next().await?.ok_or_else(stopped)
}

impl Published {
    /// Adds a message. Without room, a last line `lagged` counts it.
    fn add(&mut self, mut message: Value) {
        let is_full = self.messages.len() >= MAX_WAITING || self.bytes >= MAX_BYTES;
        if is_full {
            let lagged = |line: &Value| {
                if let Ok(Event::Lagged { missed }) = Event::from_json(line) { Some(missed) } else { None }
            };
            let counted = self.messages.back().and_then(lagged);
            message = Event::Lagged { missed: counted.unwrap_or(0) + lagged(&message).unwrap_or(1) }.to_json();
            self.bytes -= counted.and_then(|_| self.messages.pop_back()).map_or(0, |last| last.to_string().len());
        }
        self.bytes += message.to_string().len();
        self.messages.push_back(message);
    }

    fn remove(&mut self, count: usize) {
        self.bytes -= self.messages.drain(..count).map(|message| message.to_string().len()).sum::<usize>();
    }
}
