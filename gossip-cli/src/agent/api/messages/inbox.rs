//! The inbox of direct messages. A reader either consumes messages, or reserves them and acknowledges them later.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{ReadInbox, Received, Removed, ReserveMessages};

use crate::agent::api::error::ApiError;
use crate::agent::api::http::stream::{Stream, channel};
use crate::agent::api::names::name_of;
use crate::agent::api::state::State;
use crate::exit::{Failure, Kind};
use crate::{digits, task};

/// Maximum number of messages that a reader reserves.
const MAX_RESERVED: u64 = 100;
/// Maximum time to wait for the former reader, which may be about to end.
const HANDOVER: Duration = Duration::from_secs(1);
/// Time for which a reservation with unacknowledged messages outlasts its reader. A reader may exit right after it has
/// sent an acknowledgement, which uses another connection and could otherwise be overtaken by the next reader.
const ACKNOWLEDGEMENT_GRACE: Duration = Duration::from_millis(50);

/// Streams the messages that are in the inbox and those that arrive. It ends after `count` messages, if that is given.
pub(crate) async fn take(state: &State, request: ReadInbox) -> Result<Stream<Received>, ApiError> {
    stream(state, request.count.map_or(u64::MAX, u64::from), None).await
}

/// Streams messages, each with a receipt, and leaves them in the inbox. No other reader gets them while the stream lasts.
pub(crate) async fn reserve(state: &State, request: ReserveMessages) -> Result<Stream<Received>, ApiError> {
    let count = request.count.unwrap_or(MAX_RESERVED);
    if !(1..=MAX_RESERVED).contains(&count) {
        return Err(ApiError::input(format!("`count` must be between 1 and {MAX_RESERVED}, not {count}")));
    }
    stream(state, count, Some(state.run())).await
}

/// Removes the message of a receipt from the inbox, and all before it.
pub(crate) fn acknowledge(state: &State, receipt: &str) -> Result<Removed, ApiError> {
    let number = receipt.strip_prefix(&format!("{}-", state.run())).and_then(|number| number.parse().ok());
    let number = number.ok_or_else(|| {
        ApiError::not_found("the receipt is not from this run of the agent").hint("reserve the messages again")
    })?;
    Ok(Removed { removed: state.inbox.remove(number) })
}

/// Streams up to `count` messages, until the node ends or the reader goes away. With `run`, the prefix of the receipts,
/// they stay in the inbox. Otherwise a message is removed when the queue to the reader has room for it.
async fn stream(state: &State, count: u64, run: Option<String>) -> Result<Stream<Received>, ApiError> {
    let Ok(turn) = tokio::time::timeout(HANDOVER, Arc::clone(&state.inbox_reader).lock_owned()).await else {
        let failure = Failure::failed("somebody reads the inbox already").of_kind(Kind::InboxInUse);
        return Err(failure.hint("the inbox supports only one reader at a time").into());
    };
    let handle = state.handle.clone();
    let inbox = state.inbox.clone();
    let (to, lines) = channel(1);
    let start = Received::Start { waiting: run.as_ref().map(|_| inbox.waiting()) };
    task::spawn(async move {
        let _turn = turn;
        let mut last_shown = 0;
        let streaming = async {
            to.send(&start).await.then_some(())?;
            for _ in 0..count {
                let send = to.reserve().await?;
                let next = async {
                    let Some(run) = &run else { return Some((inbox.take().await?, None)) };
                    let (number, letter) = inbox.after(last_shown).await?;
                    last_shown = number;
                    Some((letter, Some(format!("{run}-{number}"))))
                };
                let (letter, receipt) = tokio::select! {
                    biased;
                    () = to.closed() => return None,
                    next = next => next?,
                };
                let (data, data_hex) = digits::split(&letter.data);
                let from = handle.inspect(|node, _| name_of(&node.members(), letter.from));
                send(&Received::Direct { from, id: letter.from.to_string(), data, data_hex, receipt });
            }
            run?;
            to.closed().await;
            Some(())
        };
        streaming.await;

        let has_unacknowledged = tokio::select! {
            biased;
            oldest = inbox.after(0) => oldest.is_some_and(|(number, _)| number <= last_shown),
            () = ready(()) => false,
        };
        if has_unacknowledged {
            tokio::time::sleep(ACKNOWLEDGEMENT_GRACE).await;
        }
    });
    Ok(lines)
}
