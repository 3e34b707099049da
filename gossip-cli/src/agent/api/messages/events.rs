//! The stream of events.

use gossip_api::current::{Event, EventKind, WatchEvents};
use gossip_handle::EventFilter;

use super::chunks::Chunks;
use crate::agent::api::http::stream::{Sender, Stream, channel};
use crate::agent::api::state::State;
use crate::agent::feed::{Item, Subscription, set_filter};
use crate::task;

/// Maximum number of chunks queued for the connection. A long payload takes three.
const WAITING: usize = 8;

/// Streams events of the kinds that were asked for. The first line says that the stream has begun.
pub(crate) fn watch(state: &State, WatchEvents { kind: kinds, history }: WatchEvents) -> Stream<Event> {
    if kinds.is_empty() || kinds.iter().any(|kind| kind.is_of_committee()) {
        state.committee.follow();
    }
    // `lagged` is always sent: wanted events may be missing.
    let wanted = move |kind| kinds.is_empty() || kind == EventKind::Lagged || kinds.contains(&kind);
    let filter = EventFilter::default();
    set_filter(&filter, &wanted);
    let source = state.feed.subscribe(filter, history);

    let (to, stream) = channel(WAITING);
    let mut chunks = Chunks::default();
    chunks.push(Item::Line(Event::Start { name: state.name.clone() }.into()));
    task::spawn(forward(source, wanted, chunks, to));
    stream
}

/// Passes on the wanted events. Events that are ready at the same time share a chunk.
async fn forward(mut source: Subscription, wanted: impl Fn(EventKind) -> bool, mut chunks: Chunks, to: Sender<Event>) {
    let mut has_ended = false;
    while !(has_ended && chunks.is_empty()) {
        let send = tokio::select! {
            biased;
            send = to.reserve_text(), if chunks.is_long() => send,
            item = source.next(&wanted), if !has_ended && chunks.has_room() => {
                has_ended = item.map(|item| chunks.push(item)).is_none();
                tokio::task::coop::consume_budget().await;
                continue;
            }
            send = to.reserve_text(), if !chunks.is_empty() => send,
            () = to.closed() => None,
        };
        let Some(send) = send else { return };
        send(chunks.pop());
    }
}
