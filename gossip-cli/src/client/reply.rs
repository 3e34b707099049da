//! Typed requests to the agent, and their responses.

use std::marker::PhantomData;
use std::ops::Deref;

use gossip_api::current::{self as api, Entry, Json, Request};
use serde_json::Value;

use super::body::Lines;
use super::http::{CUT_OFF, Client, RESPONSE_TIMEOUT, parse, unreadable};
use crate::exit::Failure;
use crate::output;

/// The first line of a list of keys.
const LIST_START: &[u8] = b"{\"entries\":[";

/// An answer, or one line of it. It keeps its JSON, so that `--json` also prints fields that only a newer agent has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reply<T> {
    pub(crate) typed: T,
    pub(crate) json: Value,
}

impl<T: Json> Reply<T> {
    pub(crate) fn read(json: Value) -> Result<Self, Failure> {
        Ok(Self { typed: T::from_json(&json).map_err(|error| unreadable(&error.to_string()))?, json })
    }

    /// Prints the answer: as JSON, or else by `print`.
    pub(super) fn show(&self, json: bool, print: impl FnOnce(&T) -> Result<(), Failure>) -> Result<(), Failure> {
        if json { output::json(&self.json) } else { print(&self.typed) }
    }
}

impl<T> Deref for Reply<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.typed
    }
}

/// An answer that arrives line by line.
pub(crate) struct Stream<T> {
    pub(super) lines: Lines,
    line: PhantomData<T>,
}

impl<T: Json> Stream<T> {
    /// Returns the next line, or `None` after the agent has ended the answer. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Reply<T>>, Failure> {
        self.lines.next().await?.map(Reply::read).transpose()
    }

    /// Returns the next line of an answer that does not end while the agent runs. Cancel safe.
    pub(super) async fn expect(&mut self) -> Result<Reply<T>, Failure> {
        Reply::read(self.expect_json().await?)
    }

    /// Like [`Self::expect`], for a line that is only passed on.
    pub(super) async fn expect_json(&mut self) -> Result<Value, Failure> {
        self.lines.next().await?.ok_or_else(|| Failure::failed("the agent has stopped"))
    }

    /// Flushes `out` unless the next line has already arrived. Call this before each read.
    pub(super) async fn flush_if_idle(&mut self, out: &mut output::Buffered) -> Result<(), Failure> {
        if self.lines.has_line().await { Ok(()) } else { out.flush() }
    }
}

/// Entries of a list of keys, read one at a time.
pub(super) struct Entries {
    lines: Lines,
    /// The position at which the list continues, if a limit has ended it. It is set after the last entry.
    pub(super) next_page: Option<String>,
}

impl Entries {
    /// Returns the next entry, or `None` after the last one.
    pub(super) async fn next(&mut self) -> Result<Option<Entry>, Failure> {
        self.next_json().await?.map(|json| Ok(Reply::read(json)?.typed)).transpose()
    }

    /// Like [`Self::next`], for an entry that is only passed on.
    pub(super) async fn next_json(&mut self) -> Result<Option<Value>, Failure> {
        self.next_with(parse).await?.transpose()
    }

    /// Like [`Self::next`], but passes the entry's JSON text to `read`.
    pub(super) async fn next_with<T>(&mut self, read: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, Failure> {
        loop {
            let line = tokio::time::timeout(RESPONSE_TIMEOUT, self.lines.line()).await.unwrap_or(Ok(None))?;
            let line = line.ok_or_else(|| {
                Failure::failed("the agent's response ended too early: the list is incomplete").hint(CUT_OFF)
            })?;
            match line {
                LIST_START => {}
                [b']', ..] => {
                    let without_entries = parse(&[LIST_START, line].concat())?;
                    self.next_page = Reply::<api::Entries>::read(without_entries)?.typed.next;
                    return Ok(None);
                }
                entry => return Ok(Some(read(entry.strip_suffix(b",").unwrap_or(entry)))),
            }
        }
    }
}

impl Client {
    /// Sends a request, and waits for its answer.
    pub(crate) async fn call<R: Request<Answer: Json>>(&self, request: &R) -> Result<Reply<R::Answer>, Failure> {
        Reply::read(self.exchange(request.encode()).await??)
    }

    /// Like [`Self::call`], for a write or a message that may wait for other members. If only that wait has failed, the
    /// answer comes with the failure.
    pub(super) async fn call_with_wait<R: Request<Answer: Json>>(
        &self,
        request: &R,
    ) -> Result<(Reply<R::Answer>, Result<(), Failure>), Failure> {
        let (json, verdict) = self.exchange_with_wait(request.encode()).await?;
        Ok((Reply::read(json)?, verdict))
    }

    /// Like [`Self::call`]. The inner failure is the agent's refusal; the outer one means that no answer came.
    pub(super) async fn try_call<R: Request<Answer: Json>>(
        &self,
        request: &R,
    ) -> Result<Result<Reply<R::Answer>, Failure>, Failure> {
        match self.exchange(request.encode()).await? {
            Ok(json) => Reply::read(json).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    /// Sends a request whose answer arrives line by line.
    pub(crate) async fn stream<T>(&self, request: &impl Request<Answer = api::Lines<T>>) -> Result<Stream<T>, Failure> {
        Ok(Stream { lines: self.start(request.encode()).await?, line: PhantomData })
    }

    /// Like [`Self::stream`]. The inner failure is the agent's refusal; the outer one means that no answer came.
    pub(super) async fn try_stream<T>(
        &self,
        request: &impl Request<Answer = api::Lines<T>>,
    ) -> Result<Result<Stream<T>, Failure>, Failure> {
        let mut lines = self.with_timeout(self.try_start(request.encode())).await?;
        lines.iter_mut().for_each(|lines| lines.connection = None);
        Ok(lines.map(|lines| Stream { lines, line: PhantomData }))
    }

    /// Requests a list of keys, which may be larger than the memory.
    pub(super) async fn list(&self, request: &api::ListKeys) -> Result<Entries, Failure> {
        Ok(Entries { lines: self.with_timeout(self.start(request.encode())).await?, next_page: None })
    }
}

/// Returns a text without its quotes, and any other value as JSON.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), ToString::to_string)
}
