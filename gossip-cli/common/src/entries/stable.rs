//! Determines whether JSON text survives a round trip through tools such as `jq` unchanged.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::change::MAX_EXACT;

/// Maximum nesting. `jq` refuses files with more than 128 nested objects.
const MAX_DEPTH: usize = 100;

/// Returns true if a tool that parses this valid JSON and writes it again keeps every byte: it has no white space, no
/// repeated field, and all its numbers and strings have their usual spelling.
pub(super) fn is_stable(json: &str) -> bool {
    // The names of the fields so far, for each open array and object.
    let mut open: Vec<BTreeSet<&str>> = Vec::new();
    let mut rest = json;
    while let Some(first) = rest.bytes().next() {
        let token;
        (token, rest) = rest.split_at(match first {
            b'"' => string_len(rest),
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            _ => rest.find([',', ']', '}']).unwrap_or(rest.len()),
        });
        let is_stable = match first {
            b'{' | b'[' => {
                open.push(BTreeSet::new());
                open.len() <= MAX_DEPTH
            }
            b'}' | b']' => open.pop().is_some(),
            b',' | b':' => true,
            b'"' => {
                let is_repeated = rest.starts_with(':') && open.last_mut().is_some_and(|names| !names.insert(token));
                !is_repeated && is_usual_string(token)
            }
            _ => matches!(token, "true" | "false" | "null") || is_usual_number(token),
        };
        if !is_stable {
            return false;
        }
    }
    true
}

/// Length of the string at the start of the text, with its quotes.
fn string_len(json: &str) -> usize {
    let mut is_escaped = true;
    let is_end = |byte: u8| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    };
    json.bytes().position(is_end).map_or(json.len(), |end| end + 1)
}

/// Some tools escape the character DEL, and others do not.
fn is_usual_string(token: &str) -> bool {
    let written = serde_json::from_str::<Value>(token).map(|text| text.to_string());
    !token.contains('\x7f') && written.is_ok_and(|written| written == token)
}

/// Tools keep a number as a float, and write its shortest digits. They write small ones with an exponent.
fn is_usual_number(token: &str) -> bool {
    let is_plain = |number: f64| (1e-4..=MAX_EXACT as f64).contains(&number.abs());
    token == "0" || token.parse().is_ok_and(|number: f64| is_plain(number) && number.to_string() == token)
}

/// Turns integers that a float would round into strings of digits.
pub(super) fn quote_long_integers(value: &mut Value) {
    match value {
        Value::Number(number) if number.as_i128().is_some_and(|number| number.abs() > MAX_EXACT) => {
            *value = number.to_string().into();
        }
        Value::Array(values) => values.iter_mut().for_each(quote_long_integers),
        Value::Object(fields) => fields.values_mut().for_each(quote_long_integers),
        _ => {}
    }
}
