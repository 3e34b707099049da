//! The stream of events.

use gossip_api::{Event, EventKind, WatchEvents};

use crate::agent::api::http::stream::{Source, Stream, start};
use crate::agent::api::state::State;
use crate::agent::feed::Subscription;

/// Streams events of the kinds that were asked for. The first line says that the stream has begun.
pub(crate) fn watch(state: &State, WatchEvents { kind: kinds, history }: WatchEvents) -> Stream<Event> {
    if kinds.is_empty() || kinds.iter().any(|kind| kind.is_of_committee()) {
        state.committee.follow();
    }
    let source = state.feed.subscribe(history);
    start(&Event::Start { name: state.name.clone() }, Events { source, kinds })
}

/// Events of these kinds, or of all kinds if none is given. `lagged` is always sent: wanted events may be missing.
struct Events {
    source: Subscription,
    kinds: Vec<EventKind>,
}

impl Source for Events {
    async fn next(&mut self) -> Option<Vec<String>> {
        let kinds = &self.kinds;
        let wanted = |kind| kinds.is_empty() || kind == EventKind::Lagged || kinds.contains(&kind);
        Some(vec![self.source.next(wanted).await?.body.to_string()])
    }
}
