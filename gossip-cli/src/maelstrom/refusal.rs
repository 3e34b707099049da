//! Error responses to Maelstrom requests.

use gossip_core::kv::KvError;

/// A request that definitely had no effect, with one of Maelstrom's codes.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) code: u16,
    pub(super) text: String,
}

impl Refusal {
    pub(super) fn unsupported(text: impl Into<String>) -> Self {
        Self { code: 10, text: text.into() }
    }

    pub(super) fn unavailable(text: impl Into<String>) -> Self {
        Self { code: 11, text: text.into() }
    }

    pub(super) fn malformed(text: impl Into<String>) -> Self {
        Self { code: 12, text: text.into() }
    }
}

impl From<KvError> for Refusal {
    fn from(error: KvError) -> Self {
        Self::unavailable(error.to_string())
    }
}
