//! Writer for export files: one JSON object with an entry per line, so that files can be compared line by line.

use serde::Serialize;

use super::json::{is_json, is_marked};
use super::stable::{is_stable, quote_long_integers};
use crate::change::{MARK, Stored};
use crate::exit::Failure;

/// Writes a file piece by piece.
#[derive(Debug, Default)]
pub struct Writer {
    begun: bool,
}

impl Writer {
    /// Returns the text of the next entry. The caller must pass the keys in order. `expires_at` is the key's deadline,
    /// as a Unix time in milliseconds.
    pub fn entry(&mut self, key: &str, value: &Stored, expires_at: Option<u64>) -> Result<String, Failure> {
        let before = if std::mem::replace(&mut self.begun, true) { ",\n  " } else { "{\n  " };
        Ok(format!("{before}{}: {}", quoted(key)?, exported(value, expires_at)?))
    }

    /// Returns the text after the last entry.
    pub fn end(self) -> &'static str {
        if self.begun { "\n}\n" } else { "{}\n" }
    }
}

fn exported(value: &Stored, expires_at: Option<u64>) -> Result<String, Failure> {
    match (value, expires_at) {
        (Stored::Text(text), None) if !is_json(text) => quoted(text),
        (Stored::Text(text), None) if stands_for_itself(text) => Ok(text.clone()),
        _ => marked(value.clone(), expires_at),
    }
}

/// Returns true if an import reads this JSON as the same text, byte for byte, also after a pass through a JSON tool.
fn stands_for_itself(json: &str) -> bool {
    is_stable(json) && !json.starts_with('"') && !is_marked(json)
}

fn marked(value: Stored, expires_at: Option<u64>) -> Result<String, Failure> {
    let mut parts = Vec::new();
    for change in value.into_changes() {
        let mut part = serde_json::to_value(change).map_err(|error| unwritable(&error))?;
        quote_long_integers(&mut part);
        if let Some(at) = expires_at {
            part["expires_at"] = at.into();
        }
        parts.push(part);
    }
    let content = if let [part] = &parts[..] { quoted(part)? } else { quoted(&parts)? };
    Ok(format!("{{{}: {content}}}", quoted(MARK)?))
}

fn quoted(value: &(impl Serialize + ?Sized)) -> Result<String, Failure> {
    serde_json::to_string(value).map_err(|error| unwritable(&error))
}

fn unwritable(error: &serde_json::Error) -> Failure {
    Failure::failed(format!("cannot write JSON: {error}"))
}
