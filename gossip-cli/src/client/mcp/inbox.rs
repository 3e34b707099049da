//! Direct messages. They stay in the agent's inbox, or in the store of a named member, until the model has them.

use std::time::Duration;

use gossip_api::current::{AcknowledgeMessages, Json, Received, ReserveMessages};
use tokio::time::{sleep, timeout};

use super::super::http::Client;
use super::super::reply::{Reply, Stream};
use super::answer::{ITEMS, List, stopped};
use super::backlog::{Backlog, Shown};
use super::link::{Link, RECONNECT};
use crate::exit::Failure;
use crate::output;

/// Time for a message that the agent has just confirmed to reach the store.
const IN_FLIGHT: Duration = Duration::from_millis(50);

/// The unread messages, as one call sees them.
pub(super) enum Inbox {
    Agent(Box<Reserved>),
    Stored { messages: Backlog, shown: Option<Shown> },
}

impl Inbox {
    pub(super) async fn open(client: Client, stored: Option<Backlog>) -> Result<Self, Failure> {
        let Some(messages) = stored else { return Ok(Self::Agent(Box::new(Reserved::open(client).await?))) };
        _ = timeout(IN_FLIGHT, messages.arrival()).await;
        Ok(Self::Stored { messages, shown: None })
    }

    /// Waits until there is a message. Cancel safe.
    pub(super) async fn arrival(&mut self) -> Result<(), Failure> {
        match self {
            Self::Agent(reserved) => reserved.arrival().await?,
            Self::Stored { messages, .. } => messages.arrival().await,
        }
        Ok(())
    }

    /// Adds the oldest messages to a list, as far as they fit.
    pub(super) async fn show(&mut self, list: &mut List) -> Result<(), Failure> {
        match self {
            Self::Agent(reserved) => reserved.show(list).await?,
            Self::Stored { messages, shown } => *shown = Some(messages.show(list)),
        }
        Ok(())
    }

    /// Whether there are messages that the list was not offered.
    pub(super) fn has_more(&self) -> bool {
        matches!(self, Self::Agent(reserved) if reserved.has_more())
    }

    /// Removes the shown messages.
    pub(super) async fn acknowledge(self) {
        match self {
            Self::Agent(reserved) => reserved.acknowledge().await,
            Self::Stored { shown, .. } => shown.into_iter().for_each(Shown::remove),
        }
    }
}

/// Moves each message from the agent to the store. While that is full, the agent's inbox fills and refuses senders.
pub(super) async fn store_all(link: Link, stored: Backlog) {
    loop {
        // The session reports the end of its member.
        if store_some(&link, &stored).await.is_err() {
            sleep(RECONNECT).await;
        }
    }
}

/// Moves the messages of one reservation.
async fn store_some(link: &Link, stored: &Backlog) -> Result<(), Failure> {
    let Reserved { client, mut lines, .. } = Reserved::open(link.client()?).await?;
    for _ in 0..ITEMS {
        stored.room().await;
        let mut message = next(&mut lines).await?;
        let Received::Direct { receipt: Some(receipt), .. } = message.typed else { continue };
        message.json.as_object_mut().and_then(|fields| fields.remove("receipt"));
        stored.keep(message.json);
        client.call(&AcknowledgeMessages { receipt }).await?;
    }
    Ok(())
}

/// A reservation of the agent's inbox. The messages stay there unless they are acknowledged.
pub(super) struct Reserved {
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

impl Reserved {
    async fn open(client: Client) -> Result<Self, Failure> {
        let mut lines = client.stream(&ReserveMessages { count: Some(ITEMS as u64) }).await?;
        let waiting = if let Received::Start { waiting: Some(count) } = *next(&mut lines).await? { count } else { 0 };
        Ok(Self { client, lines, waiting, first: None, shown: 0, receipt: None })
    }

    /// Waits until there is a message. Cancel safe.
    async fn arrival(&mut self) -> Result<(), Failure> {
        if self.waiting == 0 {
            self.first = Some(next(&mut self.lines).await?);
            self.waiting = 1;
        }
        Ok(())
    }

    /// Adds the oldest messages to a list, as far as they fit.
    async fn show(&mut self, list: &mut List) -> Result<(), Failure> {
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

    fn has_more(&self) -> bool {
        self.waiting > self.shown
    }

    /// Removes the shown messages from the inbox.
    async fn acknowledge(self) {
        if let Some(receipt) = self.receipt
            && let Err(failure) = self.client.call(&AcknowledgeMessages { receipt }).await
        {
            output::warn(&format!("{} messages may be received again: {}", self.shown, failure.message));
        }
    }
}

pub(super) async fn next<T: Json>(lines: &mut Stream<T>) -> Result<Reply<T>, Failure> {
    lines.next().await?.ok_or_else(stopped)
}
