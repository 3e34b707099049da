//! Helpers for the raw JSON text of import and export files.

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::change::Change;

/// A `{"$gossip": ...}` wrapper for a value that would not round-trip as plain JSON.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Marked<'a> {
    /// One [`Part`], or an array of them.
    #[serde(borrow, rename = "$gossip")]
    pub(super) value: &'a RawValue,
}

/// A change inside a wrapper, with the deadline of its key.
#[derive(Deserialize)]
#[serde(expecting = "an object with `type` and `value`")]
pub(super) struct Part {
    #[serde(flatten)]
    pub(super) change: Change,
    /// Unix time in milliseconds.
    pub(super) expires_at: Option<u64>,
}

/// Returns true for an object whose only field is `$gossip`.
pub(super) fn is_marked(json: &str) -> bool {
    json.trim_start().starts_with('{') && serde_json::from_str::<Marked<'_>>(json).is_ok()
}

/// Returns true if the text is JSON. Numbers beyond 1.8e308 are not, and existing export files rely on that.
pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<Value>(text).is_ok()
}

/// Removes white space between the parts of a JSON text. Numbers and escapes stay unchanged.
pub(super) fn compact(json: &str) -> String {
    let (mut in_string, mut escaped) = (false, false);
    json.chars()
        .filter(|&c| {
            let keep = in_string || !c.is_ascii_whitespace();
            if escaped {
                escaped = false;
            } else if c == '\\' {
                escaped = in_string;
            } else if c == '"' {
                in_string = !in_string;
            }
            keep
        })
        .collect()
}
