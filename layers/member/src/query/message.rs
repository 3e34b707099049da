//! The wire format of cluster-wide queries. A query (*question*) is a broadcast on a reserved topic, and every reply is
//! a direct message to its sender.
//!
//! ```text
//! question = one line of JSON (Header), then the data
//! request  = 5, then a question: a direct message to the one member that is asked
//! reply    = kind (1 byte), id of the query (8 bytes, big-endian), the rest by kind
//! ```

use std::collections::BTreeMap;

use gossip_core::{Members, Node, NodeId, Peer};
use serde::{Deserialize, Serialize};

use crate::Profile;

/// Maximum query timeout, in milliseconds.
pub(super) const MAX_TIMEOUT_MS: u64 = 3_600_000;
/// The first byte of a request, distinct from all reply kinds.
pub(super) const REQUEST: u8 = 5;
/// Size of a reply's header, in bytes.
pub(super) const REPLY_OVERHEAD: usize = 9;
/// Maximum clock skew that does not make a current query look expired.
const CLOCK_TOLERANCE_MS: u64 = 30_000;

/// The header of a query, which precedes its data.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Header {
    /// Id of the query.
    pub(super) id: u64,
    /// Name of the query, which selects the handler.
    pub(super) name: String,
    /// The timeout in milliseconds.
    pub(super) ms: u64,
    /// The deadline in Unix milliseconds, by the sender's clock. A query that arrives much later is ignored.
    pub(super) until: u64,
    /// Only members with these tags are queried.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) tags: BTreeMap<String, String>,
}

impl Header {
    pub(super) fn encode(&self, data: &[u8]) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("a map with texts as keys is JSON");
        bytes.push(b'\n');
        bytes.extend_from_slice(data);
        bytes
    }

    /// Splits a query into its header and data.
    pub(super) fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let end = bytes.iter().position(|byte| *byte == b'\n')?;
        Some((serde_json::from_slice(&bytes[..end]).ok()?, &bytes[end + 1..]))
    }

    /// Returns whether the query has expired.
    pub(super) fn is_expired(&self, unix_ms: u64) -> bool {
        self.until.saturating_add(CLOCK_TOLERANCE_MS) < unix_ms
    }

    /// Returns whether a member has all the tags that the query requires.
    pub(super) fn selects<P: Peer>(&self, members: &Members<'_, P>, id: NodeId) -> bool {
        self.tags.is_empty() || {
            let has = Profile::of(members, id).tags;
            self.tags.iter().all(|(key, value)| has.get(key) == Some(value))
        }
    }
}

/// The reason with which a draining member rejects a query. It is part of the wire format, because the sender does not
/// count this reply as a failure.
pub(super) const STOPPING: &str = "the member is stopping";

/// Returns the maximum size of a response, in bytes.
pub fn max_answer<P: Peer>(node: &Node<P>) -> usize {
    node.directs().max_len().saturating_sub(REPLY_OVERHEAD)
}

/// A reply to the sender of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The member has a handler for the query, and is about to run it.
    Acknowledged,
    /// The handler's standard output.
    Answer(Vec<u8>),
    /// The query failed, for this reason.
    Failed(String),
    /// The member has no handler for the query.
    NoHandler,
}

impl Reply {
    pub(super) fn encode(&self, id: u64) -> Vec<u8> {
        let (kind, rest) = match self {
            Self::Acknowledged => (1, &[][..]),
            Self::Answer(output) => (2, &output[..]),
            Self::Failed(why) => (3, why.as_bytes()),
            Self::NoHandler => (4, &[][..]),
        };
        [&[kind], &id.to_be_bytes()[..], rest].concat()
    }

    /// Splits a reply into the id of its query and the rest.
    pub(super) fn decode(bytes: &[u8]) -> Option<(u64, Self)> {
        let (kind, rest) = bytes.split_first()?;
        let (id, rest) = rest.split_first_chunk::<8>()?;
        let reply = match kind {
            1 => Self::Acknowledged,
            2 => Self::Answer(rest.to_vec()),
            3 => Self::Failed(String::from_utf8_lossy(rest).into_owned()),
            4 => Self::NoHandler,
            _ => return None,
        };
        Some((u64::from_be_bytes(*id), reply))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_survives_its_bytes_with_any_data() {
        let header =
            Header { id: 7, name: "load".into(), ms: 5, until: 9, tags: [("role".into(), "web\n".into())].into() };
        let bytes = header.encode(b"a\n\xff");
        assert!(bytes.starts_with(br#"{"id":7,"name":"load","ms":5,"until":9,"tags":{"role":"web\n"}}"#));
        assert_eq!(Header::decode(&bytes), Some((header, &b"a\n\xff"[..])));
        for bad in [&b""[..], b"{}\n", b"no json\n", b"{\"id\":1}"] {
            assert_eq!(Header::decode(bad), None);
        }
    }

    #[test]
    fn a_question_is_over_some_time_after_its_deadline() {
        let header = Header { id: 7, name: "load".into(), ms: 5_000, until: 6_000, tags: BTreeMap::new() };
        assert!(!header.is_expired(36_000) && header.is_expired(36_001));
    }

    /// These are the bytes of version 0.1.2. They never change.
    #[test]
    fn questions_and_replies_have_their_released_bytes() {
        let header = Header { id: 7, name: "load".into(), ms: 5, until: 9, tags: BTreeMap::new() };
        let request = b"\x05{\"id\":7,\"name\":\"load\",\"ms\":5,\"until\":9}\ndata";
        assert_eq!([&[REQUEST], &header.encode(b"data")[..]].concat(), request);
        assert_eq!(Header::decode(&request[1..]), Some((header, &b"data"[..])));
        for (reply, bytes) in [
            (Reply::Acknowledged, &b"\x01\0\0\0\0\0\0\x01\x02"[..]),
            (Reply::Answer(b"0.25".to_vec()), b"\x02\0\0\0\0\0\0\x01\x020.25"),
            (Reply::Failed("why".into()), b"\x03\0\0\0\0\0\0\x01\x02why"),
            (Reply::NoHandler, b"\x04\0\0\0\0\0\0\x01\x02"),
        ] {
            assert_eq!(reply.encode(258), bytes);
            assert_eq!(Reply::decode(bytes), Some((258, reply)));
        }
    }

    #[test]
    fn a_reply_survives_its_bytes() {
        let replies =
            [Reply::Acknowledged, Reply::Answer(b"\x00x".to_vec()), Reply::Failed("why".into()), Reply::NoHandler];
        for reply in replies {
            assert_eq!(Reply::decode(&reply.encode(7)), Some((7, reply)));
        }
        assert!(Reply::decode(b"\x01short").is_none() && Reply::decode(b"\x09........").is_none());
    }
}
