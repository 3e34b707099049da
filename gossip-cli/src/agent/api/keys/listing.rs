//! Lists keys piece by piece, so that a large map is neither copied nor locked for long.

use std::net::SocketAddr;

use gossip_api::current::{Entries, Entry, Json as _, ListKeys};
use gossip_handle::Handle;
use hyper::body::Bytes;
use tokio::sync::mpsc;

use super::selection::{Pages, Selection};
use crate::agent::api::error::ApiError;
use crate::agent::api::http::answer::{Answer, Reply};
use crate::agent::api::state::State;
use crate::agent::content;
use crate::{digits, task};

/// Length at which a piece of the answer is sent, in bytes.
const PIECE: usize = 64 << 10;
/// Length up to which an answer is sent as a whole, with its length in front, in bytes.
const WHOLE: usize = 1 << 20;
/// Maximum number of pieces queued for a slow reader.
const WAITING: usize = 4;

pub(crate) fn list(state: &State, request: ListKeys) -> Result<Listing, ApiError> {
    let pages = Pages::new(Selection::new(state, request.prefix, request.own)?);
    Ok(Listing { handle: state.handle.clone(), pages, begun: false })
}

/// Each of the `entries` is on a line of its own, so that commands can read them one at a time.
impl Reply<Entries> for Listing {
    fn into_answer(mut self) -> Answer {
        let mut text = String::from("{\"entries\":[");
        while text.len() < WHOLE {
            if !self.read(&mut text) {
                return Answer::Text("application/json", text);
            }
        }
        let (to, pieces) = mpsc::channel(WAITING);
        task::spawn(self.send(text, to));
        Answer::Pieces("application/json", pieces)
    }
}

/// A list that is being read.
pub(crate) struct Listing {
    handle: Handle<SocketAddr>,
    pages: Pages,
    /// Whether an entry was written.
    begun: bool,
}

impl Listing {
    /// Adds the next entries to the text, or the end of the list. Returns whether more follows.
    fn read(&mut self, text: &mut String) -> bool {
        let Self { handle, pages, begun } = self;
        let end = text.len() + PIECE;
        let more = handle.inspect(|node, _| {
            pages.next(node, |key, entry| {
                let key_hex = str::from_utf8(entry.key()).is_err().then(|| digits::write(entry.key()));
                let row = Entry { key_hex, ..content::entry(key, entry) };
                text.push_str(if std::mem::replace(begun, true) { ",\n" } else { "\n" });
                text.push_str(&row.to_json().to_string());
                text.len() < end
            })
        });
        if !more {
            text.push_str("\n]}\n");
        }
        more
    }

    /// Sends the text and then the rest of the list, as fast as the client reads.
    async fn send(mut self, mut text: String, to: mpsc::Sender<Bytes>) {
        let mut more = true;
        while to.send(Bytes::from(std::mem::take(&mut text))).await.is_ok() && more {
            more = self.read(&mut text);
        }
    }
}
