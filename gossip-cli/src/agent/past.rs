//! Decides which messages are news. Other members keep a history of minutes and send it to every member that joins. A
//! new member hands out only messages sent since it joined. A restarted one skips those that its last life received.

use std::collections::{HashSet, VecDeque};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_core::broadcast::{Message, MessageId};
use gossip_core::{Event, Instant};
use gossip_handle::Handle;
use gossip_store::Seen;

use crate::exit::Failure;

/// Tolerance in the age of messages, which is sent in tenths of a second. Others also notice a join a little earlier.
const SLACK: Duration = Duration::from_millis(250);
/// Maximum size of the messages kept for `subscribe --history`, in bytes.
const MAX_BYTES: usize = 4 << 20;
/// Size of a kept message besides its topic and payload, in bytes.
const OVERHEAD: usize = 96;

/// Messages that this member received, in this life and in the last one.
pub(super) struct Past {
    handle: Handle<SocketAddr>,
    /// Messages of the last life. None if there was no such life, or it was always alone.
    before: Option<HashSet<MessageId>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The time at which this member first saw another live one.
    joined: Option<Instant>,
    /// The newest messages, in order of arrival.
    recent: VecDeque<Recent>,
    /// Ids of the messages in `recent`.
    ids: HashSet<MessageId>,
    bytes: usize,
    /// The address at which others see this member, if it is not the advertised one.
    seen_at: Option<SocketAddr>,
    folder: Option<Folder>,
}

struct Folder {
    path: std::path::PathBuf,
    /// Opened when this member first sees another live one.
    seen: Option<Seen>,
    failed: bool,
}

/// A message that was received or sent recently.
#[derive(Clone, Debug)]
pub(super) struct Recent {
    pub(super) id: MessageId,
    pub(super) sent: Instant,
    pub(super) topic: Vec<u8>,
    pub(super) payload: Vec<u8>,
}

impl Past {
    pub(super) fn new(handle: Handle<SocketAddr>, folder: Option<&Path>) -> Result<Self, Failure> {
        let cannot = |path: &Path, error| Failure::failed(format!("cannot read {}: {error}", path.display()));
        let before = match folder {
            Some(path) => Seen::read(path).map_err(|error| cannot(path, error))?,
            None => None,
        };
        let folder = folder.map(|path| Folder { path: path.to_path_buf(), seen: None, failed: false });
        Ok(Self { handle, before, state: Mutex::new(State { folder, ..State::default() }) })
    }

    /// Records an event. Must be called with every event of the node.
    pub(super) fn note(&self, event: &Event<SocketAddr>) {
        match event {
            Event::Members(_) => {
                let (live, now) = self.handle.with(|node, now| (node.members().live(), now));
                let mut state = self.lock();
                if live > 1 && state.joined.is_none() {
                    state.joined = Some(now);
                    self.record(&mut state, None);
                }
            }
            Event::SeenAt { observed, advertised } => {
                self.lock().seen_at = Some(*observed).filter(|observed| observed != advertised);
            }
            Event::Broadcast(message) => self.receive(message),
            _ => {}
        }
    }

    /// Keeps a received message and writes its id to the data folder, the first time that it comes.
    fn receive(&self, message: &Message) {
        let sent = self.sent(message.id);
        let mut state = self.lock();
        if !state.ids.contains(&message.id) {
            self.record(&mut state, Some(message.id));
            state.keep(recent(message, sent));
        }
    }

    /// Keeps a message that this member sent.
    pub(super) fn keep_own(&self, id: MessageId, topic: &[u8], payload: &[u8]) {
        let sent = self.handle.with(|_, now| now);
        self.lock().keep(Recent { id, sent, topic: topic.to_vec(), payload: payload.to_vec() });
    }

    /// A message is news if the last life did not receive it or, without one, if it was sent since this member joined.
    /// Its id is written first, so that a process killed while it hands the message out does not repeat it later.
    pub(super) fn is_news(&self, message: &Message) -> bool {
        self.receive(message);
        let id = message.id;
        if let Some(before) = &self.before {
            return !before.contains(&id);
        }
        let sent = self.sent(id);
        let mut state = self.lock();
        let joined = *state.joined.get_or_insert_with(|| self.handle.with(|_, now| now));
        sent + SLACK >= joined
    }

    /// The kept messages, sorted by the time at which they were sent.
    pub(super) fn recent(&self) -> Vec<Recent> {
        let mut recent: Vec<Recent> = self.lock().recent.iter().cloned().collect();
        recent.sort_by_key(|recent| recent.sent);
        recent
    }

    /// The address at which others see this member, if it is not the advertised one.
    pub(super) fn seen_at(&self) -> Option<SocketAddr> {
        self.lock().seen_at
    }

    /// The time at which this member first saw another live one, and the present time.
    pub(super) fn joined(&self) -> (Option<Instant>, Instant) {
        let joined = self.lock().joined;
        (joined, self.handle.with(|_, now| now))
    }

    /// The time at which a message was sent, or the present time if the node no longer keeps the message.
    pub(super) fn sent(&self, id: MessageId) -> Instant {
        self.handle.with(|node, now| node.broadcasts().sent_at(id).unwrap_or(now))
    }

    /// Writes the id of a received message to the data folder. Without an id it only creates the file.
    fn record(&self, state: &mut State, id: Option<MessageId>) {
        let Some(folder) = &mut state.folder else { return };
        let written = (|| {
            if folder.seen.is_none() {
                // Remember as many messages as other members can keep.
                let kept = self.handle.with(|node, _| node.config().broadcast.history_bytes) / OVERHEAD;
                folder.seen = Some(Seen::open(&folder.path, kept.clamp(1024, 1 << 20))?);
            }
            match (&mut folder.seen, id) {
                (Some(seen), Some(id)) => seen.add(id),
                _ => Ok(()),
            }
        })();
        match written {
            Ok(()) => folder.failed = false,
            Err(error) if !folder.failed => {
                folder.failed = true;
                let path = folder.path.display();
                tracing::warn!(
                    "cannot write the list of received messages to {path}, so they may be repeated after a restart: {error}"
                );
            }
            Err(_) => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn keep(&mut self, recent: Recent) {
        self.bytes += recent.len();
        self.ids.insert(recent.id);
        self.recent.push_back(recent);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.recent.pop_front()
        {
            self.bytes -= oldest.len();
            self.ids.remove(&oldest.id);
        }
    }
}

impl Recent {
    fn len(&self) -> usize {
        self.topic.len() + self.payload.len() + OVERHEAD
    }
}

fn recent(message: &Message, sent: Instant) -> Recent {
    Recent { id: message.id, sent, topic: message.topic().to_vec(), payload: message.payload().to_vec() }
}
