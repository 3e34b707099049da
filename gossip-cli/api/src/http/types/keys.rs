//! The key-value store: reading, writing, listing, watching and comparing keys.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use super::values::Typed;
use crate::change::{Change, Stored};
use crate::http::codec::whole;
use crate::http::lifetime;

/// The form of `wait`.
#[cfg(feature = "routes")]
const QUORUM: &str = "^([1-9][0-9]*|all|majority)$";

parameters! {
    /// Read a key.
    pub struct GetKey {
        /// A shared key, or @NAME/KEY for the own key of member NAME.
        pub key: String,
        /// Use this member's own keys.
        pub own: bool,
        /// Respond immediately from the keys that this agent has. Otherwise status 503 means that it may be missing some.
        pub local: bool,
    }

    /// Delete a key.
    pub struct DeleteKey {
        /// The key.
        pub key: String,
        /// Use this member's own keys.
        pub own: bool,
        /// Delete only if this version is the key's only last write, as far as this agent sees it. Otherwise status 412.
        pub if_version: Option<String>,
        /// Members that must acknowledge the write before the agent responds: a number of other members, all live
        /// members, or a majority of the cluster including this one. Nothing is written if too few are alive. After
        /// the timeout, the response is the error `unconfirmed`.
        #[cfg_attr(feature = "routes", schemars(regex(pattern = QUORUM)))]
        pub wait: Option<String>,
        /// Maximum time to wait, in milliseconds. Only with `wait`.
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// List keys and values.
    ///
    /// Shared keys come first, in ascending order, followed by the own keys of each member. A long list is sent in
    /// chunks. Keys that are written or deleted in the meantime may be missing.
    pub struct ListKeys {
        /// Only keys with this prefix; @NAME/ selects the own keys of member NAME.
        pub prefix: Option<String>,
        /// Use this member's own keys.
        pub own: bool,
        /// Respond immediately from the keys that this agent has. Otherwise status 503 means that it may be missing some.
        pub local: bool,
        /// Start after this key, which need not exist. To read the next page, pass `next` from the previous response.
        pub after: Option<String>,
        /// Maximum number of entries.
        pub limit: Option<NonZeroU64>,
        /// Maximum size of the entries, in bytes of JSON. The first entry is returned even if it is larger.
        pub max_bytes: Option<NonZeroU64>,
    }

    /// Delete all keys with a prefix.
    ///
    /// The deletion is not atomic: keys that are written in the meantime may remain. Internal keys are never deleted.
    /// Status 503 means that this agent may be missing keys, and has deleted none.
    #[non_exhaustive]
    pub struct DeleteKeys {
        /// The prefix, which may not be empty; @NAME/ selects the own keys of member NAME.
        pub prefix: String,
        /// Use this member's own keys.
        pub own: bool,
        /// Start after this key. To continue a deletion, pass `next` from the previous response.
        pub after: Option<String>,
        /// Delete the keys that this agent has, even if it has refused others because of its limits.
        pub force: bool,
        /// Maximum number of keys to delete.
        pub limit: Option<NonZeroU64>,
        /// Members that must acknowledge each deletion before the agent responds: a number of other members, all live
        /// members, or a majority of the cluster including this one. Nothing is deleted if too few are alive. After a
        /// timeout, the remaining keys are deleted without waiting, and the response is the error `unconfirmed`.
        #[cfg_attr(feature = "routes", schemars(regex(pattern = QUORUM)))]
        pub wait: Option<String>,
        /// Maximum time to wait for each batch of up to 64 deletions, in milliseconds. Only with `wait`.
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Stream changes of keys as they happen: one JSON object per line.
    ///
    /// The first line is the event `start`. With `list`, a line for each current key follows, and then the event
    /// `listed`. Later changes follow without a gap or a repetition. A slow reader, or one that uses `from`, gets each
    /// changed key once, with its current value. The event `lagged` has the number of changes that may have been missed.
    pub struct WatchKeys {
        /// Only keys with this prefix; @NAME/ selects the own keys of member NAME.
        pub prefix: Option<String>,
        /// Use this member's own keys.
        pub own: bool,
        /// Start after this revision. Revisions that are too old, or from another agent or run, are refused.
        pub from: Option<String>,
        /// Start with the current keys.
        pub list: bool,
        /// Respond immediately from the keys that this agent has. Otherwise status 503 means that it may be missing some.
        pub local: bool,
    }

    /// Compare the keys of this agent with those of another member, and exchange missing writes.
    pub struct ShowDiff {
        /// Name or id of the member.
        pub member: String,
        /// Maximum number of keys to list.
        #[cfg_attr(feature = "routes", schemars(extend("default" = 100)))]
        pub limit: Option<u64>,
        /// Maximum time to wait for the member, in milliseconds.
        #[cfg_attr(feature = "routes", schemars(range(min = 100, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }
}

bodies! {
    /// Write a key.
    #[cfg_attr(
        feature = "routes",
        schemars(extend("oneOf" = [{ "required": ["value"] }, { "required": ["value_hex"] }, { "required": ["pick"] }]))
    )]
    pub struct SetKey {
        /// A shared key, at most 255 bytes; it may not start with @.
        pub key: String,
        /// Text that replaces everything in the key, as far as this agent has seen it.
        pub value: Option<String>,
        /// Bytes as pairs of hexadecimal digits, instead of `value`.
        #[cfg_attr(feature = "routes", schemars(regex(pattern = "^([0-9a-fA-F]{2})*$")))]
        pub value_hex: Option<String>,
        /// Version of the sibling to keep, instead of a value. Status 412 if there is none. If the key has a TTL,
        /// `expires_ms` is required, and `"never"` removes the TTL.
        pub pick: Option<String>,
        /// Use this member's own keys.
        #[serde(default)]
        pub own: bool,
        /// Time in milliseconds after which the key is removed everywhere, unless it is written again. With `"run"`, an
        /// own key is removed when this run of the agent ends.
        #[serde(default, serialize_with = "lifetime::write_request", deserialize_with = "lifetime::read_request")]
        #[cfg_attr(feature = "routes", schemars(transform = lifetime::allow_words))]
        pub expires_ms: Option<u64>,
        /// Write only if this agent sees no such key. Otherwise status 412.
        #[serde(default)]
        pub if_absent: bool,
        /// Write only if this version is the key's only last write, as far as this agent sees it. Otherwise status 412.
        pub if_version: Option<String>,
        /// Members that must acknowledge the write before the agent responds: a number of other members, all live
        /// members, or a majority of the cluster including this one. Nothing is written if too few are alive. After
        /// the timeout, the response is the error `unconfirmed`.
        #[cfg_attr(feature = "routes", schemars(regex(pattern = QUORUM)))]
        pub wait: Option<String>,
        /// Maximum time to wait, in milliseconds. Only with `wait`.
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Update a typed value: increment a counter, add to a set, or write a field of a map.
    pub struct ChangeKey {
        /// A shared key, at most 255 bytes; it may not start with @.
        pub key: String,
        pub change: Change,
        /// Return only the fields of a map and the elements of a set that `change` names, instead of the whole value.
        /// This is much faster for a large value.
        #[serde(default)]
        pub changed_only: bool,
        /// Use this member's own keys.
        #[serde(default)]
        pub own: bool,
        /// Time in milliseconds after which the key is removed everywhere, unless it is written again. With `"run"`, an
        /// own key is removed when this run of the agent ends. Required if the key has a TTL; `"never"` removes it.
        #[serde(default, serialize_with = "lifetime::write_request", deserialize_with = "lifetime::read_request")]
        #[cfg_attr(feature = "routes", schemars(transform = lifetime::allow_words))]
        pub expires_ms: Option<u64>,
        /// Write only if this agent sees no such key. Otherwise status 412.
        #[serde(default)]
        pub if_absent: bool,
        /// Write only if this version is the key's only last write, as far as this agent sees it. Otherwise status 412.
        pub if_version: Option<String>,
        /// Members that must acknowledge the write before the agent responds: a number of other members, all live
        /// members, or a majority of the cluster including this one. Nothing is written if too few are alive. After
        /// the timeout, the response is the error `unconfirmed`.
        #[cfg_attr(feature = "routes", schemars(regex(pattern = QUORUM)))]
        pub wait: Option<String>,
        /// Maximum time to wait, in milliseconds. Only with `wait`.
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Write multiple keys; the limit is 1 MiB on a TCP port and 80 MiB on the socket.
    ///
    /// If any key cannot be written, none is.
    #[non_exhaustive]
    pub struct ImportKeys {
        /// Keys, each with the text or the typed values that replace everything in it. A key is shared, or @NAME/KEY for
        /// an own key. Own keys of other members, internal keys and expired entries are left out.
        pub entries: Vec<(String, Stored)>,
        /// Deadlines of individual entries, by key, as Unix times in milliseconds. `expires_ms` overrides them.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        pub expires_at: BTreeMap<String, u64>,
        /// Fail without writing if an entry would be left out.
        #[serde(default)]
        pub strict: bool,
        /// Write the entries as this member's own keys.
        #[serde(default)]
        pub own: bool,
        /// Write nothing, but check that all entries could be written after this many other new keys. Clients check all
        /// parts of a large import before they write the first one.
        pub check: Option<usize>,
        /// Time in milliseconds after which the keys are removed everywhere, unless they are written again. With
        /// `"run"`, an own key is removed when this run of the agent ends.
        #[serde(default, serialize_with = "lifetime::write_request", deserialize_with = "lifetime::read_request")]
        #[cfg_attr(feature = "routes", schemars(transform = lifetime::allow_words))]
        pub expires_ms: Option<u64>,
    }

    /// Compare the keys of this agent with those of another member, and exchange missing writes.
    pub struct Compare {
        /// Name or id of the member.
        pub member: String,
        /// Maximum number of keys to list.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(extend("default" = 100)))]
        pub limit: Option<u64>,
        /// Maximum time to wait for the member, in milliseconds.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 100, max = 60_000), extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }
}

/// An empty change of a map, so that [`ChangeKey`] has a default like all requests.
impl Default for Change {
    fn default() -> Self {
        Self::Map(BTreeMap::new())
    }
}

words! {
    /// The comparison method: matching fingerprints, rateless IBLT cells, or key ranges.
    pub enum DiffMethod {
        Fingerprint = "fingerprint",
        Cells = "cells",
        Ranges = "ranges",
    }
}

variants! {
    #[serde(untagged)]
    pub enum ImportOutcome {
        /// The response to a check.
        Checked {
            /// Number of new keys, including those counted by `check`.
            new: usize,
        },
        Imported(Imported),
    }

    /// One line of the stream. The `event` field identifies its kind.
    #[serde(tag = "event", rename_all = "lowercase")]
    #[cfg_attr(feature = "routes", schemars(rename = "Change"))]
    pub enum WatchLine {
        Start {
            name: String,
            /// Revision after which the changes begin.
            revision: String,
        },
        Key(KeyChange),
        Listed {
            /// Number of keys in the list.
            entries: usize,
            /// Revision of the agent: its id, its start time and the number of changes since.
            revision: String,
        },
        Lagged {
            /// Number of changes that may have been missed. Read the list again if that matters.
            missed: u64,
            /// Revision of the agent: its id, its start time and the number of changes since.
            revision: String,
        },
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

answers! {
    pub struct Entries {
        pub entries: Vec<Entry>,
        /// The value of `after` for the next page. Only if more keys follow.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub next: Option<String>,
    }

    pub struct Entry {
        pub key: String,
        /// Bytes of the key, if it is not UTF-8 text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub key_hex: Option<String>,
        #[serde(flatten)]
        pub content: Typed,
        /// Version of the last write.
        pub version: String,
        /// Versions of the latest writes, if several are concurrent.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub versions: Vec<String>,
        /// Concurrently written values, if there are several. `value` is the latest of them according to the writers'
        /// clocks.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub siblings: Vec<Sibling>,
        /// Time in milliseconds until the key is removed, if it expires. `THIS_RUN_MS` if it ends with its run.
        #[serde(flatten, serialize_with = "lifetime::write_answer", deserialize_with = "lifetime::read_answer")]
        #[cfg_attr(feature = "routes", schemars(with = "lifetime::AnswerFields"))]
        pub expires_ms: Option<u64>,
    }

    pub struct Sibling {
        #[serde(skip_serializing_if = "Option::is_none")]
        pub value: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub value_hex: Option<String>,
        pub version: String,
    }

    /// The result of a write. After an update to a typed value, it includes the new value, if there is one.
    pub struct Written {
        pub key: String,
        /// The version of the write.
        pub version: String,
        #[serde(flatten)]
        pub content: Option<Typed>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub acks: Option<Acks>,
    }

    /// Acknowledgements, with the names of the members. Only with `wait`.
    pub struct Acks {
        /// Whether enough members acknowledged the write before the timeout. The write is applied either way.
        pub enough: bool,
        /// Other members that have the write.
        pub have: Vec<String>,
        /// Members that were alive at the time of the write and have not acknowledged it. They may still have received
        /// it.
        pub missing: Vec<String>,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct KeyChange {
        pub key: String,
        /// The version of the write.
        pub version: String,
        pub deleted: bool,
        #[serde(flatten)]
        pub content: Option<Typed>,
        /// Revision of the agent at this change. Only in /v1/watch, and missing in its initial list.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub revision: Option<String>,
    }

    pub struct Imported {
        pub imported: usize,
        /// Size of all values in bytes.
        pub bytes: usize,
        /// The version of the last write.
        pub version: Option<String>,
        /// Number of skipped entries, if any.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub left_out: Option<usize>,
        /// The reason why the first of them was skipped.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub why: Option<String>,
    }

    #[non_exhaustive]
    pub struct DeletedKeys {
        /// Number of deleted keys.
        pub deleted: u64,
        /// The version of the last deletion.
        pub version: Option<String>,
        /// The value of `after` that continues the deletion. Only if `limit` was reached and more keys follow.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub next: Option<String>,
        /// Acknowledgements of the last deletion, or of the first one that too few members acknowledged in time.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub acks: Option<Acks>,
    }

    pub struct Diff {
        pub member: String,
        /// Whether both have the same keys.
        pub equal: bool,
        /// Whether all differences were counted. At most 8192 keys are counted, and only those received before the
        /// timeout.
        pub complete: bool,
        pub way: DiffMethod,
        /// Number of keys that only this agent had.
        pub only_here: usize,
        /// Number of keys that only the other member had.
        pub only_there: usize,
        /// Number of keys with different last writes.
        pub different: usize,
        pub keys: Vec<Difference>,
        pub comparison: Cost,
        pub exchange: Cost,
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub time_ms: f64,
    }

    pub struct Difference {
        pub key: String,
        /// Last writes here; empty if this agent did not have the key.
        pub here: Vec<String>,
        /// Last writes there; empty if the other member did not have the key.
        pub there: Vec<String>,
    }

    /// Traffic of the comparison, or of the exchanged entries.
    pub struct Cost {
        pub bytes_sent: u64,
        pub bytes_received: u64,
        pub packets_sent: u64,
        pub packets_received: u64,
    }
}
