//! Lists keys piece by piece, so that a large map is neither copied nor locked for long.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::sync::Arc;

use gossip_api::current::{Entries, Entry, Json as _, ListKeys};
use gossip_handle::Handle;
use hyper::body::Bytes;
use serde_json::json;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cursor;
use super::selection::{PAGE_BYTES, Pages, Selection};
use crate::agent::api::error::ApiError;
use crate::agent::api::gate;
use crate::agent::api::http::answer::{Answer, Reply};
use crate::agent::api::http::budget::SMALL;
use crate::agent::api::http::pipe::{self, pipe};
use crate::agent::api::state::State;
use crate::agent::content;
use crate::{digits, task};

/// Length up to which an answer is sent as a whole, with its length in front, in bytes.
const WHOLE: usize = 1 << 20;
/// Maximum number of responses that are buffered beyond [`SMALL`] for that purpose. Further ones are sent in pieces.
const MAX_WHOLE_LISTS: usize = 32;
/// Maximum number of pieces queued for a slow reader.
const WAITING: usize = 4;

/// The permits to buffer a response.
pub(crate) struct WholeLists(Arc<Semaphore>);

impl Default for WholeLists {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_WHOLE_LISTS)))
    }
}

/// Text that keeps its permit until it has been sent.
struct Buffered {
    text: String,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Buffered {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

pub(crate) async fn list(state: &State, request: ListKeys) -> Result<Listing, ApiError> {
    let ListKeys { prefix, own, local, after, limit, max_bytes } = request;
    let after = cursor::parse(after.as_deref(), own, state.me)?;
    if !local {
        gate::await_keys(state).await?;
    }
    Ok(Listing {
        handle: state.handle.clone(),
        pages: Pages::new(Selection::new(state, prefix, own)?, after),
        keys_left: or_unlimited(limit),
        bytes_left: or_unlimited(max_bytes),
        last: None,
        permits: Arc::clone(&state.whole_key_lists.0),
    })
}

fn or_unlimited(limit: Option<NonZeroU64>) -> usize {
    limit.and_then(|limit| limit.get().try_into().ok()).unwrap_or(usize::MAX)
}

/// Each of the `entries` is on a line of its own, so that commands can read them one at a time.
impl Reply<Entries> for Listing {
    fn into_answer(mut self) -> Answer {
        let mut text = String::from("{\"entries\":[");
        let mut more = self.read_up_to(SMALL, &mut text);
        let permit = more.then(|| Arc::clone(&self.permits).try_acquire_owned().ok()).flatten();
        if permit.is_some() {
            more = self.read_up_to(WHOLE, &mut text);
        }
        text.shrink_to_fit();
        let text = Bytes::from_owner(Buffered { text, _permit: permit });
        if !more {
            return Answer::Rendered(text);
        }

        let (to, pieces) = pipe(WAITING);
        task::spawn(self.send(text, to));
        Answer::Pieces("application/json", pieces)
    }
}

/// A list that is being read.
pub(crate) struct Listing {
    handle: Handle<SocketAddr>,
    pages: Pages,
    /// The remainders of the request's limits.
    keys_left: usize,
    bytes_left: usize,
    /// The position of the last entry that was written.
    last: Option<String>,
    permits: Arc<Semaphore>,
}

impl Listing {
    /// Adds entries until the text has `len` bytes, or the list ends. Returns whether more follows.
    fn read_up_to(&mut self, len: usize, text: &mut String) -> bool {
        while text.len() < len {
            if !self.read(text) {
                return false;
            }
        }
        true
    }

    /// Adds the next entries to the text, or the end of the list. Returns whether more follows.
    fn read(&mut self, text: &mut String) -> bool {
        let mut rows = Vec::new();
        let mut len = 0;
        let mut exceeds_limit = false;
        let more = self.handle.inspect(|node, _| {
            self.pages.next(node, |key, entry| {
                exceeds_limit = rows.len() == self.keys_left;
                if exceeds_limit {
                    return false;
                }
                let position = cursor::format(&key, entry.scope(), entry.key());
                let key_hex = str::from_utf8(entry.key()).is_err().then(|| digits::write(entry.key()));
                let row = Entry { key_hex, ..content::entry(key, entry) };
                len += size(&row);
                rows.push((row, position));
                len < PAGE_BYTES.min(self.bytes_left)
            })
        });

        let all_fit = rows.into_iter().all(|(row, position)| self.write(&row, position, text));
        if exceeds_limit || !all_fit {
            text.push_str(&format!("\n],\"next\":{}}}\n", json!(self.last)));
            return false;
        }
        if !more {
            text.push_str("\n]}\n");
        }
        more
    }

    /// Adds an entry to the text. Returns false if it would exceed the limit on bytes.
    fn write(&mut self, row: &Entry, position: String, text: &mut String) -> bool {
        let json = row.to_json().to_string();
        let is_first = self.last.is_none();
        if json.len() > self.bytes_left && !is_first {
            return false;
        }
        text.push_str(if is_first { "\n" } else { ",\n" });
        text.push_str(&json);
        self.keys_left -= 1;
        self.bytes_left = self.bytes_left.saturating_sub(json.len());
        self.last = Some(position);
        true
    }

    /// Sends the first piece and then the rest of the list, as fast as the client reads.
    async fn send(mut self, first: Bytes, to: pipe::Sender) {
        let mut more = to.send(first).await;
        while more && let Some(send) = to.reserve().await {
            let mut text = String::new();
            more = self.read(&mut text);
            send(text.into_bytes().into_boxed_slice().into());
            to.take_turn().await;
        }
    }
}

fn size(row: &Entry) -> usize {
    let siblings = row.siblings.iter().flat_map(|sibling| sibling.value.iter().chain(&sibling.value_hex));
    row.key.len() + content::size(&row.content) + siblings.map(String::len).sum::<usize>()
}
