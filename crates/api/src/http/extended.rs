//! Additional options for requests that version 0.1.4 released in `current` as exhaustive structs.
//!
//! Adding fields to those structs would break struct literals in user code. The agent and the OpenAPI document use the
//! types in this file instead.

use super::codec::{Encoded, Input, Invalid, Lines, Pairs, Text};
use super::lifetime;
use super::routes::{Request, target};
use super::types::{Event, EventKind, ImportKeys, ImportOutcome, SaveSnapshot, WatchEvents};
use crate::change::Stored;

bodies! {
    /// Write multiple keys; the limit is 1 MiB on a TCP port and 80 MiB on the socket.
    ///
    /// If any key cannot be written, none is.
    #[non_exhaustive]
    pub struct ImportKeysWith {
        /// Keys, each with the text or the typed values that replace everything in it. A key is shared, or @NAME/KEY for
        /// an own key. Own keys of other members are left out.
        pub entries: Vec<(String, Stored)>,
        /// Write the entries as this member's own keys.
        #[serde(default)]
        pub own: bool,
        /// Write nothing, but check that all entries could be written after this many other new keys. Clients check all
        /// parts of a large import before they write the first one.
        pub check: Option<usize>,
        /// Time in milliseconds after which the keys are removed everywhere, unless they are written again. With
        /// `"run"`, an own key is removed when this run of the agent ends.
        #[serde(default, serialize_with = "lifetime::write_request", deserialize_with = "lifetime::read_request")]
        #[cfg_attr(feature = "routes", schemars(transform = lifetime::allow_run))]
        pub expires_ms: Option<u64>,
    }
}

impl Request for ImportKeysWith {
    type Answer = ImportOutcome;

    fn encode(&self) -> Encoded {
        Encoded { body: self.body(), ..ImportKeys::default().encode() }
    }

    fn decode(query: &str, body: &[u8]) -> Result<Self, Invalid> {
        Self::read(query, body)
    }
}

/// Save the shared keys, the agreed keys and the highest fencing token. The response is a snapshot file.
///
/// If no majority of the committee is available, the response has the header `gossip-unconfirmed`.
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct SaveSnapshotWith {
    /// Save even if this agent has refused keys because of a limit. The response then has the header `gossip-partial`.
    pub force: bool,
}

impl Request for SaveSnapshotWith {
    type Answer = Text;

    fn encode(&self) -> Encoded {
        let mut encoded = SaveSnapshot.encode();
        if self.force {
            encoded.target.push_str("?force=true");
        }
        encoded
    }

    fn decode(query: &str, _: &[u8]) -> Result<Self, Invalid> {
        // This route has always ignored other parameters.
        let pair = query.split('&').find(|pair| pair.starts_with("force=")).unwrap_or_default();
        Ok(Self { force: Pairs::parse(pair, &["force"])?.get("force")? })
    }
}

parameters! {
    /// Stream events as they happen: one JSON object per line.
    ///
    /// The first line is the event `start`. All later events follow. If a reader is too slow, the event `lagged` has the
    /// number of missed events.
    #[non_exhaustive]
    pub struct WatchEventsWith {
        /// Only events of this kind. Repeatable: any may match. `start` and `lagged` are always sent.
        pub kind: Vec<EventKind>,
        /// Include recent past messages, oldest first.
        pub history: bool,
        /// Only messages of this topic. Repeatable: any may match. Other kinds of events, such as `gap`, are not affected.
        pub topic: Vec<String>,
    }
}

impl Request for WatchEventsWith {
    type Answer = Lines<Event>;

    fn encode(&self) -> Encoded {
        let plain = WatchEvents::default().encode();
        Encoded { target: target(&plain.target, &self.query()), ..plain }
    }

    fn decode(query: &str, body: &[u8]) -> Result<Self, Invalid> {
        Self::read(query, body)
    }
}
