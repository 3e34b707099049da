//! Writer for export files: one JSON object with an entry per line, so that files can be compared line by line.

use serde::Serialize;

use super::json::{is_json, is_marked};
use super::stable::{is_stable, quote_long_integers};
use crate::change::{Change, MARK, Stored};
use crate::exit::Failure;

/// Writes a file piece by piece.
#[derive(Debug, Default)]
pub struct Writer {
    begun: bool,
}

impl Writer {
    /// Returns the text of the next entry. The caller must pass the keys in order.
    pub fn entry(&mut self, key: &str, value: &Stored) -> Result<String, Failure> {
        let before = if std::mem::replace(&mut self.begun, true) { ",\n  " } else { "{\n  " };
        Ok(format!("{before}{}: {}", quoted(key)?, exported(value)?))
    }

    /// Returns the text after the last entry.
    pub fn end(self) -> &'static str {
        if self.begun { "\n}\n" } else { "{}\n" }
    }
}

fn exported(value: &Stored) -> Result<String, Failure> {
    match value {
        Stored::Text(text) if !is_json(text) => quoted(text),
        Stored::Text(text) if stands_for_itself(text) => Ok(text.clone()),
        Stored::Text(text) => marked(&Change::Register(text.clone().into())),
        Stored::Typed(changes) => match &changes[..] {
            [change] => marked(change),
            several => marked(several),
        },
    }
}

/// Returns true if an import reads this JSON as the same text, byte for byte, also after a pass through a JSON tool.
fn stands_for_itself(json: &str) -> bool {
    let is_string_of_text = || serde_json::from_str::<String>(json).is_ok_and(|text| !is_json(&text));
    is_stable(json) && !(json.starts_with('"') && is_string_of_text()) && !is_marked(json)
}

fn marked(changes: &(impl Serialize + ?Sized)) -> Result<String, Failure> {
    let mut changes = serde_json::to_value(changes).map_err(|error| unwritable(&error))?;
    quote_long_integers(&mut changes);
    Ok(format!("{{{}: {changes}}}", quoted(MARK)?))
}

fn quoted(value: &(impl Serialize + ?Sized)) -> Result<String, Failure> {
    serde_json::to_string(value).map_err(|error| unwritable(&error))
}

fn unwritable(error: &serde_json::Error) -> Failure {
    Failure::failed(format!("cannot write JSON: {error}"))
}
