//! The inbox. A reader either takes the messages out, or reserves them and acknowledges them later.

use gossip_api::{ReadInbox, Received, Removed, ReserveMessages};

use crate::agent::api::error::ApiError;
use crate::agent::api::http::stream::{Stream, channel};
use crate::agent::api::names::name_of;
use crate::agent::api::state::State;
use crate::{digits, task};

/// Maximum number of messages that a reader reserves.
const MAX_RESERVED: u64 = 100;

/// Streams the messages that are in the inbox and those that arrive. It ends after `count` messages, if that is given.
pub(crate) async fn take(state: &State, request: ReadInbox) -> Result<Stream<Received>, ApiError> {
    stream(state, request.count.map_or(u64::MAX, u64::from), None).await
}

/// Streams messages, each with a receipt, and leaves them in the inbox. No other reader gets them while the stream lasts.
pub(crate) async fn reserve(state: &State, request: ReserveMessages) -> Result<Stream<Received>, ApiError> {
    let count = request.count.unwrap_or(MAX_RESERVED);
    if !(1..=MAX_RESERVED).contains(&count) {
        return Err(ApiError::input(format!("`count` must be 1 to {MAX_RESERVED}, not {count}")));
    }
    stream(state, count, Some(state.run())).await
}

/// Removes the message of a receipt from the inbox, and all before it.
pub(crate) fn acknowledge(state: &State, receipt: &str) -> Result<Removed, ApiError> {
    let number = receipt.strip_prefix(&format!("{}-", state.run())).and_then(|number| number.parse().ok());
    let number = number.ok_or_else(|| {
        ApiError::not_found("the receipt is not from this run of the agent").hint("reserve the messages again")
    })?;
    Ok(Removed { removed: state.mail.remove(number) })
}

/// Streams up to `count` messages, until the node ends or the reader goes away. With `run`, the prefix of the receipts,
/// they stay in the inbox. Otherwise a message is removed when the queue to the reader has room for it.
async fn stream(state: &State, count: u64, run: Option<String>) -> Result<Stream<Received>, ApiError> {
    let Some(mut reader) = state.mail.read().await else {
        return Err(ApiError::failed("somebody reads the inbox already").hint("the inbox has one reader at a time"));
    };
    let (node, (to, lines)) = (state.handle.clone(), channel(1));
    let start = Received::Start { waiting: run.as_ref().map(|_| state.mail.waiting()) };
    task::spawn(async move {
        to.send(&start).await.then_some(())?;
        for _ in 0..count {
            let send = to.reserve().await?;
            let (number, message) = tokio::select! {
                biased;
                () = to.closed() => return None,
                next = reader.next() => next?,
            };
            let (data, data_hex) = digits::split(&message.data);
            let from = node.with(|node, _| name_of(&node.members(), message.from));
            let receipt = run.as_ref().map(|run| format!("{run}-{number}"));
            if receipt.is_none() {
                reader.mail.remove(number);
            }
            send(&Received::Direct { from, id: message.from.to_string(), data, data_hex, receipt });
        }
        run?;
        to.closed().await;
        Some(())
    });
    Ok(lines)
}
