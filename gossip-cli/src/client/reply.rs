//! Typed requests, and their answers.

use std::marker::PhantomData;
use std::ops::Deref;

use gossip_api::{self as api, Json, Request};
use serde_json::Value;

use super::http::{Client, Entries, Lines, Query, unreadable};
use crate::exit::Failure;
use crate::output;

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
        self.next().await?.ok_or_else(|| Failure::failed("the agent has stopped"))
    }
}

impl Client {
    /// Sends a request, and waits for its answer.
    pub(crate) async fn call<R: Request<Answer: Json>>(&self, request: &R) -> Result<Reply<R::Answer>, Failure> {
        let request = request.encode();
        Reply::read(self.ask(method(request.method), &request.target, request.body).await?)
    }

    /// Sends a request whose answer arrives line by line.
    pub(crate) async fn stream<T>(&self, request: &impl Request<Answer = api::Lines<T>>) -> Result<Stream<T>, Failure> {
        let request = request.encode();
        let lines = self.start(method(request.method), &request.target, request.body).await?;
        Ok(Stream { lines, line: PhantomData })
    }

    /// Requests a list of keys, which may be larger than the memory.
    pub(super) async fn list(&self, request: &api::ListKeys) -> Result<Entries, Failure> {
        self.entries(&request.encode().target, Query::new()).await
    }
}

fn method(name: &str) -> hyper::Method {
    name.parse().unwrap_or_default()
}
