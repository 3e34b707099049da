//! Paginates inputs, results and messages that are too long for one tool response.

use serde_json::Value;

use super::answer::MAX_DATA;
use crate::exit::Failure;

/// Maximum length of a part, in bytes of JSON.
const MAX_PART: usize = 60_000;
/// Maximum length of an input in a list or an event, in bytes.
pub(super) const PREVIEW: usize = 200;
/// Room for the names and numbers around a text.
const FRAME: usize = 200;

/// A text that was taken out of an item, to be put back in parts.
pub(super) struct Text {
    field: String,
    text: String,
}

impl Text {
    /// Takes the field `name` out of an item, or else its form in hexadecimal digits.
    pub(super) fn take(item: &mut Value, name: &str) -> Option<Self> {
        let field = [name.to_owned(), format!("{name}_hex")].into_iter().find(|field| item[field].is_string())?;
        let Value::String(text) = item.as_object_mut()?.remove(&field)? else { return None };
        Some(Self { field, text })
    }

    /// Puts the whole text into an item if it fits, or else the first part. Returns the offset of the next part.
    pub(super) fn put_first(&self, item: &mut Value) -> Option<usize> {
        let room = MAX_DATA.saturating_sub(item.to_string().len() + FRAME);
        if fitting(&self.text, room) < self.text.len() {
            return self.put_part(item, 0);
        }
        item[&self.field] = self.text.as_str().into();
        None
    }

    /// As [`Self::put_first`], from an offset that a model has given.
    pub(super) fn put(&self, item: &mut Value, offset: usize) -> Result<Option<usize>, Failure> {
        if offset == 0 {
            return Ok(self.put_first(item));
        }
        if !self.text.is_char_boundary(offset) {
            return Err(Failure::input(format!(
                "offset {offset} is not a character boundary in this text of {} bytes",
                self.text.len()
            ))
            .hint("pass the `next_offset` of the previous part"));
        }
        Ok(self.put_part(item, offset))
    }

    fn put_part(&self, item: &mut Value, offset: usize) -> Option<usize> {
        let end = offset + fitting(&self.text[offset..], MAX_PART);
        let next = (end < self.text.len()).then_some(end);
        item[&self.field] = self.text[offset..end].into();
        item["offset"] = offset.into();
        item["length"] = self.text.len().into();
        item["next_offset"] = next.into();
        item["cut"] = next.is_some().into();
        next
    }
}

/// The item itself, or one copy of it for each part of its field `name`.
pub(super) fn split(mut item: Value, name: &str) -> Vec<Value> {
    let Some(text) = Text::take(&mut item, name) else { return vec![item] };
    let mut first = item.clone();
    let mut next = text.put_first(&mut first);
    let mut parts = vec![first];
    while let Some(offset) = next {
        let mut part = item.clone();
        next = text.put_part(&mut part, offset);
        parts.push(part);
    }
    parts
}

/// The start of an input.
pub(super) fn preview(text: &str) -> &str {
    &text[..fitting(text, PREVIEW)]
}

/// The sentence that tells a model how to go on, if there is a further part of a task's input or result.
pub(super) fn note(next: Option<usize>) -> String {
    next.map(|offset| {
        format!(" The text is truncated: call `show_tasks` with this task and offset {offset} for the rest.")
    })
    .unwrap_or_default()
}

/// The length of the longest start of a text that takes at most `room` bytes in JSON.
fn fitting(text: &str, room: usize) -> usize {
    let mut used = 0;
    for (at, character) in text.char_indices() {
        used += match character {
            '"' | '\\' | '\n' | '\r' | '\t' | '\u{8}' | '\u{c}' => 2,
            '\0'..='\u{1f}' => 6,
            _ => character.len_utf8(),
        };
        if used > room {
            return at;
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parts_fit_an_answer_and_add_up_to_the_text() {
        for unit in ["x", "\u{1}", "\"ä\n", "😀y"] {
            let text = unit.repeat(80_000);
            let parts = split(json!({ "payload": text }), "payload");
            assert!(parts.iter().all(|part| part.to_string().len() < MAX_DATA), "{unit:?}");
            assert_eq!(parts.iter().map(|part| part["payload"].as_str().unwrap()).collect::<String>(), text);
        }
    }

    #[test]
    fn an_offset_inside_a_character_or_behind_the_end_is_refused() {
        let text = Text::take(&mut json!({ "data": "äb" }), "data").unwrap();
        assert_eq!([1, 2, 4].map(|offset| text.put(&mut json!({}), offset).is_ok()), [false, true, false]);
    }
}
