//! The queue of one subscriber. Senders wait for a reader that falls behind, by the rule of [`Unread`]. Messages that do
//! not fit are dropped, and one *gap* marker with their number takes their place.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use gossip_core::Instant;
use gossip_core::internal::unread::{Arrears, Unread};
use tokio::sync::mpsc;

use super::stored::StoredMessage;
use crate::lock;

/// Number of unread bytes at which a queue is full. The last message may take the queue past this size.
pub(super) const MAX_UNREAD_BYTES: usize = 64 << 20;

/// An entry in a subscriber's queue.
pub(crate) enum QueueItem {
    Message(StoredMessage),
    /// Up to this many messages are missing at this point.
    Gap(u64),
}

#[derive(Default)]
struct Account {
    unread: Unread,
    /// The size of each queued gap. The last one may still grow.
    gaps: VecDeque<u64>,
    ends_in_gap: bool,
}

/// The sending end of a subscriber's queue.
#[derive(Clone)]
pub(super) struct Subscriber {
    /// `None` marks a gap.
    sender: mpsc::UnboundedSender<Option<StoredMessage>>,
    account: Arc<Mutex<Account>>,
    /// Queue capacity. Remote publishers get backpressure once it is half full. While they wait for this reader,
    /// in-flight messages may exceed the capacity by half.
    max_bytes: usize,
}

/// The receiving end of a subscriber's queue.
pub(crate) struct Queue {
    receiver: mpsc::UnboundedReceiver<Option<StoredMessage>>,
    account: Arc<Mutex<Account>>,
}

pub(super) fn channel(max_bytes: usize) -> (Subscriber, Queue) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let account = Arc::default();
    (Subscriber { sender, account: Arc::clone(&account), max_bytes }, Queue { receiver, account })
}

impl Subscriber {
    pub(super) fn is_open(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Queues a message, or a gap marker if the queue is full.
    pub(super) fn push(&self, now: Instant, message: &StoredMessage) {
        if !self.is_open() {
            return;
        }
        let mut account = lock(&self.account);
        let has_room = account.unread.bytes() < self.max_bytes;
        let is_admitted = account.unread.admit(now, message.content_len(), has_room, self.max_bytes / 2 * 3);
        account.ends_in_gap &= !is_admitted;
        drop(account);

        if is_admitted {
            _ = self.sender.send(Some(message.clone()));
        } else {
            self.push_gap(1);
        }
    }

    pub(super) fn push_gap(&self, missed: u64) {
        let mut account = lock(&self.account);
        if account.ends_in_gap
            && let Some(gap) = account.gaps.back_mut()
        {
            *gap = gap.saturating_add(missed);
            return;
        }
        account.gaps.push_back(missed);
        account.ends_in_gap = true;
        drop(account);
        _ = self.sender.send(None);
    }

    pub(super) fn has_unread(&self) -> bool {
        self.is_open() && lock(&self.account).unread.messages() > 0
    }

    /// Whether the senders on this member have to wait for the reader.
    pub(super) fn holds_up(&self, now: Instant) -> bool {
        let unread = &mut lock(&self.account).unread;
        unread.bytes() >= self.max_bytes && self.is_open() && unread.is_awaited(now)
    }

    /// Returns how far the reader is behind, for the senders on other members.
    pub(super) fn take_arrears(&self, now: Instant) -> Arrears {
        let unread = &mut lock(&self.account).unread;
        let usual_bytes = unread.bytes().checked_div(unread.messages()).unwrap_or(1);
        unread.take_arrears(now, self.max_bytes / 2 / usual_bytes)
    }
}

impl Queue {
    /// Waits for the next item. Returns `None` once the node has stopped and the queue is empty.
    pub(crate) async fn recv(&mut self) -> Option<QueueItem> {
        let item = self.receiver.recv().await?;
        self.on_read(item)
    }

    /// Returns the next item if one is waiting.
    pub(crate) fn try_recv(&mut self) -> Option<QueueItem> {
        let item = self.receiver.try_recv().ok()?;
        self.on_read(item)
    }

    fn on_read(&self, item: Option<StoredMessage>) -> Option<QueueItem> {
        let mut account = lock(&self.account);
        let Some(message) = item else { return account.gaps.pop_front().map(QueueItem::Gap) };
        account.unread.on_read(message.content_len());
        Some(QueueItem::Message(message))
    }
}
