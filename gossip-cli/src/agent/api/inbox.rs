//! The inbox. A reader either takes the messages out, or reserves them and acknowledges them later.

use hyper::body::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use super::answer::Answer;
use super::error::ApiError;
use super::names::name_of;
use super::request::{Body, Query, whole};
use super::state::State;
use crate::digits::put_text;
use crate::task;

/// Maximum number of messages that a reader reserves.
const MAX_RESERVED: u64 = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reserve {
    #[serde(default, deserialize_with = "whole")]
    count: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Acknowledge {
    receipt: String,
}

/// Streams the messages that are in the inbox and those that arrive. It ends after `count` messages, if that is given.
pub(super) async fn take(state: &State, query: Option<&str>) -> Result<Answer, ApiError> {
    let query = Query::parse(query, &["count"])?;
    let count = match query.one("count") {
        None => u64::MAX,
        Some(text) => text
            .parse()
            .ok()
            .filter(|count| *count > 0)
            .ok_or_else(|| ApiError::input(format!("`count` must be a number from 1, not `{text}`")))?,
    };
    stream(state, count, None).await
}

/// Streams messages, each with a receipt, and leaves them in the inbox. No other reader gets them while the stream lasts.
pub(super) async fn reserve(state: &State, body: Body) -> Result<Answer, ApiError> {
    let count = body.json::<Reserve>().await?.count.unwrap_or(MAX_RESERVED);
    if !(1..=MAX_RESERVED).contains(&count) {
        return Err(ApiError::input(format!("`count` must be 1 to {MAX_RESERVED}, not {count}")));
    }
    stream(state, count, Some(state.run())).await
}

/// Removes the message of a receipt from the inbox, and all before it.
pub(super) async fn acknowledge(state: &State, body: Body) -> Result<Answer, ApiError> {
    let Acknowledge { receipt } = body.json().await?;
    let number = receipt.strip_prefix(&format!("{}-", state.run())).and_then(|number| number.parse().ok());
    let number = number.ok_or_else(|| {
        ApiError::not_found("the receipt is not from this run of the agent").hint("reserve the messages again")
    })?;
    Ok(json!({ "removed": state.mail.remove(number) }).into())
}

/// Streams up to `count` messages, until the node ends or the reader goes away. With `run`, the prefix of the receipts,
/// they stay in the inbox. Otherwise a message is removed when the queue to the reader has room for it.
async fn stream(state: &State, count: u64, run: Option<String>) -> Result<Answer, ApiError> {
    let Some(mut reader) = state.mail.read().await else {
        return Err(ApiError::failed("somebody reads the inbox already").hint("the inbox has one reader at a time"));
    };
    let line = |value: Value| Bytes::from(format!("{value}\n"));
    let (node, (to, lines)) = (state.handle.clone(), mpsc::channel(1));
    let mut start = json!({ "event": "start" });
    if run.is_some() {
        start["waiting"] = state.mail.waiting().into();
    }
    task::spawn(async move {
        to.send(line(start)).await.ok()?;
        for _ in 0..count {
            let place = to.reserve().await.ok()?;
            let (number, message) = tokio::select! {
                biased;
                () = to.closed() => return None,
                next = reader.next() => next?,
            };
            let mut fields = Map::new();
            fields.insert("event".into(), "direct".into());
            fields.insert("from".into(), node.with(|node, _| name_of(&node.members(), message.from)).into());
            fields.insert("id".into(), message.from.to_string().into());
            put_text(&mut fields, "data", &message.data);
            match &run {
                Some(run) => _ = fields.insert("receipt".into(), format!("{run}-{number}").into()),
                None => _ = reader.mail.remove(number),
            }
            place.send(line(fields.into()));
        }
        run?;
        to.closed().await;
        Some(())
    });
    Ok(Answer::Stream(lines))
}
