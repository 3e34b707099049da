//! The agent's own inbox: messages of `gossip send`, kept until somebody has read them.
//!
//! The data directory has a copy of the unread messages, which follows each change after a moment.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use gossip_core::NodeId;
use gossip_core::direct::Direct;
use gossip_handle::{Handle, Inbox};
use tokio::sync::{OwnedMutexGuard, watch};

use crate::{digits, task};

/// Port of the direct messages that `gossip send` sends.
pub(super) const PORT: u8 = gossip_core::reserved::port::MESSAGES;
/// Maximum number of messages that wait for a reader. Senders are refused beyond it: the inbox is full.
const CAPACITY: usize = 1024;
/// Maximum time to wait for the former reader, which may be about to end.
const HANDOVER: Duration = Duration::from_secs(1);
/// Minimum pause between two writes of the file, and the pause after one that failed.
const PAUSE: Duration = Duration::from_millis(20);
const RETRY: Duration = Duration::from_secs(5);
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
    /// Signals each change of the queue.
    changes: watch::Sender<()>,
    reader: Arc<tokio::sync::Mutex<()>>,
    file: Option<Arc<Mutex<File>>>,
}

struct Queue {
    /// The node's inbox, until the node has ended. The unread messages count against its capacity.
    inbox: Option<Inbox>,
    unread: VecDeque<Message>,
    /// Number of messages removed in this run. Messages are numbered from 1.
    removed: u64,
}

struct File {
    folder: PathBuf,
    /// The numbers of the messages in it, less one.
    holds: std::ops::Range<u64>,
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
        let unread = folder.map(|folder| load(&folder.join(FILE))).unwrap_or_default();
        let mut inbox = handle.inbox(PORT, CAPACITY);
        inbox.iter_mut().for_each(|inbox| inbox.set_held(unread.len()));
        let file = folder.map(|folder| File { folder: folder.into(), holds: 0..unread.len() as u64 });
        let mail = Self {
            queue: Arc::new(Mutex::new(Queue { inbox, unread, removed: 0 })),
            changes: watch::Sender::new(()),
            reader: Arc::default(),
            file: file.map(|file| Arc::new(Mutex::new(file))),
        };
        task::spawn(mail.clone().collect());
        if mail.file.is_some() {
            task::spawn(mail.clone().keep_saved(mail.changes.subscribe()));
        }
        mail
    }

    /// Gives the inbox to a reader, or returns `None` if another one keeps it.
    pub(super) async fn read(&self) -> Option<Reader> {
        let turn = tokio::time::timeout(HANDOVER, Arc::clone(&self.reader).lock_owned()).await.ok()?;
        Some(Reader { mail: self.clone(), seen: 0, _turn: turn })
    }

    pub(super) fn waiting(&self) -> usize {
        let queue = lock(&self.queue);
        queue.unread.len() + queue.inbox.as_ref().map_or(0, Inbox::waiting)
    }

    /// Removes the messages up to this number. Returns how many were still there.
    pub(super) fn remove(&self, through: u64) -> usize {
        let Queue { inbox, unread, removed } = &mut *lock(&self.queue);
        let count = through.saturating_sub(*removed).min(unread.len() as u64);
        unread.drain(..count as usize);
        *removed += count;
        inbox.iter_mut().for_each(|inbox| inbox.set_held(unread.len()));
        self.changes.send_replace(());
        count as usize
    }

    /// Writes the unread messages to the data directory, after the node has ended.
    pub(super) fn save(&self) {
        let count = {
            let Queue { inbox, unread, .. } = &mut *lock(&self.queue);
            unread.extend(std::iter::from_fn(|| inbox.as_mut()?.try_recv()).map(Message::from));
            unread.len()
        };
        if self.file.is_none() && count > 0 {
            tracing::warn!("{count} unread messages are lost: only an agent with --data-dir keeps them");
        }
        self.write();
    }

    /// Moves messages from the node to the queue, until the node ends.
    async fn collect(self) {
        let take = |cx: &mut Context<'_>| {
            let queue = &mut *lock(&self.queue);
            let Some(inbox) = &mut queue.inbox else { return Poll::Ready(false) };
            match ready!(inbox.poll_hold(cx)) {
                Some(message) => queue.unread.push_back(message.into()),
                None => queue.inbox = None,
            }
            self.changes.send_replace(());
            Poll::Ready(true)
        };
        while poll_fn(take).await {}
    }

    async fn keep_saved(self, mut changes: watch::Receiver<()>) {
        while changes.changed().await.is_ok() {
            let (mail, began) = (self.clone(), Instant::now());
            if tokio::task::spawn_blocking(move || mail.write()).await.unwrap_or(false) {
                // A long inbox takes at most a fifth of the time.
                tokio::time::sleep(PAUSE.max(began.elapsed() * 4)).await;
            } else {
                changes.mark_changed();
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    /// Brings the file up to date. Returns false if that has failed.
    fn write(&self) -> bool {
        let Some(mut file) = self.file.as_deref().map(lock) else { return true };
        let (first, messages) = {
            let queue = lock(&self.queue);
            (queue.removed, queue.unread.clone())
        };
        let written = file.replace(first, &messages);
        if let Err(error) = &written {
            tracing::error!("cannot write the unread messages to {}: {error}", file.folder.join(FILE).display());
        }
        written.is_ok()
    }
}

impl File {
    fn replace(&mut self, first: u64, messages: &VecDeque<Message>) -> io::Result<()> {
        let numbers = first..first + messages.len() as u64;
        if numbers == self.holds || numbers.is_empty() && self.holds.is_empty() {
            return Ok(());
        }
        let line = |message: &Message| format!("{} {}\n", message.from, digits::write(&message.data));
        gossip_store::atomic::write(&self.folder, FILE, messages.iter().map(line).collect::<String>().as_bytes())?;
        self.holds = numbers;
        Ok(())
    }
}

impl Reader {
    /// Waits for the next message, which stays in the inbox, and returns it with its number. `None` means that the node
    /// has ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<(u64, Message)> {
        let mut changes = self.mail.changes.subscribe();
        loop {
            {
                let queue = lock(&self.mail.queue);
                self.seen = self.seen.max(queue.removed);
                if let Some(message) = queue.unread.get((self.seen - queue.removed) as usize) {
                    self.seen += 1;
                    return Some((self.seen, message.clone()));
                }
                queue.inbox.as_ref()?;
            }
            changes.changed().await.ok()?;
        }
    }
}

impl From<Direct> for Message {
    fn from(direct: Direct) -> Self {
        Self { from: direct.from.id, data: direct.data }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
