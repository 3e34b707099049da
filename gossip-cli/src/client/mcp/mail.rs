//! Messages for the AI agent. Direct ones stay in the agent's inbox until they are delivered. Published ones are
//! collected here, since the agent does not keep them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use rmcp::model::RequestId;
use serde_json::{Value, json};
use tokio::sync::{Mutex, OnceCell, watch};
use tokio::time::Instant;

use super::super::http::{Client, Lines, Query};
use super::answer::{ITEMS, List};
use super::calls::Calls;
use super::mesh::stopped;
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
    pub(super) async fn receive(
        &self,
        client: Client,
        calls: &Calls,
        id: &RequestId,
        deadline: Instant,
    ) -> Result<Value, Failure> {
        // A call that was just cancelled needs a moment to end.
        let patience = deadline.max(Instant::now() + Duration::from_secs(1));
        let Some(turn) = calls.wait(patience, Arc::clone(&self.turn).lock_owned()).await else {
            return Err(Failure::failed("another call receives messages at the moment").hint("wait for its answer"));
        };
        let mut inbox = client.post_lines("/v1/inbox/reserve", &json!({ "count": ITEMS })).await?;
        let waiting = next(&mut inbox).await?["waiting"].as_u64().unwrap_or_default();
        self.collect(&client).await?;
        let (mut list, mut receipt) = (List::new(ITEMS), Value::Null);
        for _ in 0..waiting.clamp(1, ITEMS as u64) {
            let mut published = self.published.subscribe();
            let mut message = tokio::select! {
                biased;
                message = next(&mut inbox) => message?,
                _ = calls.wait(deadline, has_some(&mut published)), if waiting == 0 => break,
            };
            let its_receipt = message.as_object_mut().and_then(|fields| fields.remove("receipt"));
            if !list.add(&message) {
                break;
            }
            receipt = its_receipt.unwrap_or_default();
        }
        let direct = list.items.len();
        _ = self.published.borrow().messages.iter().all(|message| list.add(message));
        let (published, shown) = (self.published.clone(), list.items.len() - direct);
        calls.on_delivery(id, async move {
            published.send_modify(|published| published.remove(shown));
            if direct > 0
                && let Err(failure) = client.post("/v1/inbox/acknowledge", &json!({ "receipt": receipt })).await
            {
                output::warn(&format!("{direct} messages may be received again: {}", failure.message));
            }
            drop((inbox, turn));
        });
        Ok(json!({ "messages": list.items, "more": list.more || waiting > direct as u64 }))
    }

    /// Begins to collect published messages, and goes on after each restart of the agent.
    async fn collect(&self, client: &Client) -> Result<(), Failure> {
        let (client, published) = (client.clone(), self.published.clone());
        let begin = || async move {
            let mut lines = subscribe(&client).await?;
            task::spawn(async move {
                loop {
                    while let Ok(Some(line)) = lines.next().await {
                        published.send_modify(|published| published.add(line));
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

async fn subscribe(client: &Client) -> Result<Lines, Failure> {
    let mut lines = client.lines("/v1/events", Query::new().add("kind", "message")).await?;
    next(&mut lines).await.map(|_| lines)
}

async fn next(lines: &mut Lines) -> Result<Value, Failure> {
    lines.next().await?.ok_or_else(stopped)
}

impl Published {
    /// Adds a message. Without room, a last line `lagged` counts it.
    fn add(&mut self, mut message: Value) {
        let is_full = self.messages.len() >= MAX_WAITING || self.bytes >= MAX_BYTES;
        if is_full {
            let counted = self.messages.back().and_then(|last| last["missed"].as_u64());
            let missed = counted.unwrap_or(0) + message["missed"].as_u64().unwrap_or(1);
            message = json!({ "event": "lagged", "missed": missed });
            self.bytes -= counted.and_then(|_| self.messages.pop_back()).map_or(0, |last| last.to_string().len());
        }
        self.bytes += message.to_string().len();
        self.messages.push_back(message);
    }

    fn remove(&mut self, count: usize) {
        self.bytes -= self.messages.drain(..count).map(|message| message.to_string().len()).sum::<usize>();
    }
}
