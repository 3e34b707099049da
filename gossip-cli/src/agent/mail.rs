//! The agent's own inbox: messages of `gossip send`, kept until somebody has read them.
//!
//! An agent that stops writes its unread messages to the data directory, and reads them at its next start.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use gossip_core::NodeId;
use gossip_handle::{Handle, Inbox};
use tokio::sync::OwnedMutexGuard;

use crate::digits;

/// Port of the direct messages that `gossip send` sends.
pub(super) const PORT: u8 = gossip_core::reserved::port::MESSAGES;
/// Maximum number of messages that wait for a reader. Senders are refused beyond it: the inbox is full.
const CAPACITY: usize = 1024;
/// Maximum time to wait for the former reader, which may be about to end.
const HANDOVER: Duration = Duration::from_secs(1);
/// The file with unread messages. Each line has the sender's id and the data, in hexadecimal digits.
const FILE: &str = "inbox";

#[derive(Clone)]
pub(super) struct Message {
    pub(super) from: NodeId,
    pub(super) data: Arc<[u8]>,
}

/// The inbox, which has one reader at a time.
#[derive(Clone)]
pub(super) struct Mail {
    queue: Arc<Mutex<Queue>>,
    reader: Arc<tokio::sync::Mutex<()>>,
}

struct Queue {
    handle: Handle<SocketAddr>,
    /// New messages. It stays closed while the messages of earlier runs fill the inbox.
    inbox: Option<Inbox>,
    /// Older messages: those of earlier runs, and those that a reader has seen but not removed.
    kept: VecDeque<Message>,
    /// Number of messages removed in this run. Messages are numbered from 1.
    removed: u64,
    /// Number of the last message in the file, until that is removed.
    saved: Option<u64>,
    folder: Option<PathBuf>,
}

/// Exclusive access to the inbox, until this is dropped.
pub(super) struct Reader {
    pub(super) mail: Mail,
    /// Number of the last message that this reader has seen.
    seen: u64,
    _turn: OwnedMutexGuard<()>,
}

impl Mail {
    pub(super) fn new(handle: &Handle<SocketAddr>, folder: Option<&Path>) -> Self {
        let kept = folder.map(|folder| load(&folder.join(FILE))).unwrap_or_default();
        let (saved, folder) = ((!kept.is_empty()).then_some(kept.len() as u64), folder.map(Path::to_path_buf));
        let queue = Queue { handle: handle.clone(), inbox: None, kept, removed: 0, saved, folder };
        let mail = Self { queue: Arc::new(Mutex::new(queue)), reader: Arc::default() };
        mail.queue().open();
        mail
    }

    /// Gives the inbox to a reader, or returns `None` if another one keeps it.
    pub(super) async fn read(&self) -> Option<Reader> {
        let turn = tokio::time::timeout(HANDOVER, Arc::clone(&self.reader).lock_owned()).await.ok()?;
        Some(Reader { mail: self.clone(), seen: 0, _turn: turn })
    }

    pub(super) fn waiting(&self) -> usize {
        let queue = self.queue();
        queue.kept.len() + queue.inbox.as_ref().map_or(0, Inbox::waiting)
    }

    /// Removes the messages up to this number. Returns how many were still there.
    pub(super) fn remove(&self, through: u64) -> usize {
        let mut queue = self.queue();
        let count = through.saturating_sub(queue.removed).min(queue.kept.len() as u64);
        queue.kept.drain(..count as usize);
        queue.removed += count;
        queue.open();
        if queue.saved.is_some_and(|last| last <= queue.removed) {
            queue.saved = None;
            let file = queue.folder.as_ref().map(|folder| folder.join(FILE));
            if let Some(Err(error)) = file.map(std::fs::remove_file) {
                tracing::warn!(
                    "cannot remove `{FILE}` in the data directory, so its messages will come again: {error}"
                );
            }
        }
        count as usize
    }

    /// Writes the unread messages to the data directory, after the node has ended.
    pub(super) fn save(&self) {
        let queue = &mut *self.queue();
        let new = std::iter::from_fn(|| queue.inbox.as_mut()?.try_recv());
        queue.kept.extend(new.map(|message| Message { from: message.from.id, data: message.data }));
        let count = queue.kept.len();
        let line = |message: &Message| format!("{} {}\n", message.from, digits::write(&message.data));
        match &queue.folder {
            _ if count == 0 => {}
            None => tracing::warn!("{count} unread messages are lost: only an agent with --data-dir keeps them"),
            Some(folder) => {
                let text: String = queue.kept.iter().map(line).collect();
                if let Err(error) = gossip_store::atomic::write(folder, FILE, text.as_bytes()) {
                    tracing::error!("cannot write {count} unread messages to {}: {error}", folder.join(FILE).display());
                }
            }
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    fn open(&mut self) {
        if self.inbox.is_none() && self.kept.len() < CAPACITY {
            self.inbox = self.handle.inbox(PORT, CAPACITY);
        }
    }

    fn poll_after(&mut self, seen: u64, cx: &mut Context<'_>) -> Poll<Option<(u64, Message)>> {
        let seen = seen.max(self.removed);
        let at = (seen - self.removed) as usize;
        if at == self.kept.len()
            && let Some(inbox) = &mut self.inbox
        {
            let new = ready!(pin!(inbox.recv()).poll(cx));
            self.kept.extend(new.map(|message| Message { from: message.from.id, data: message.data }));
        }
        Poll::Ready(self.kept.get(at).map(|message| (seen + 1, message.clone())))
    }
}

impl Reader {
    /// Waits for the next message, which stays in the inbox, and returns it with its number. `None` means that the node
    /// has ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<(u64, Message)> {
        let next = poll_fn(|cx| self.mail.queue().poll_after(self.seen, cx)).await?;
        self.seen = next.0;
        Some(next)
    }
}

fn load(file: &Path) -> VecDeque<Message> {
    let bytes = std::fs::read(file).unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            tracing::error!("cannot read the unread messages in {}: {error}", file.display());
        }
        Vec::new()
    });
    let parse = |line: &str| {
        let (from, data) = line.split_once(' ')?;
        Some(Message { from: from.parse().ok()?, data: digits::read(data)?.into() })
    };
    let text = String::from_utf8_lossy(&bytes);
    let messages: VecDeque<Message> = text.lines().filter_map(parse).collect();
    if let damaged @ 1.. = text.lines().count() - messages.len() {
        tracing::error!("{damaged} unread messages in {} are damaged, and left out", file.display());
    }
    messages
}
