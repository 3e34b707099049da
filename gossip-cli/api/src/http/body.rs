//! Reads the JSON body of a request. As in JSON Schema, `5000.0` and `5e3` are integers.

use std::ops::Range;

use serde::de::DeserializeOwned;

use super::codec::{Invalid, MAX_EXACT};

/// Only a body that serde refuses is searched for such numbers.
pub(super) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Invalid> {
    serde_json::from_slice(body).or_else(|error| {
        if !error.is_data() {
            return Err(invalid(body, &error));
        }
        let body = with_integers(body);
        serde_json::from_slice(&body).map_err(|error| invalid(&body, &error))
    })
}

/// Reads a whole number that may have a point or an exponent.
pub(super) fn integer(text: &str) -> Option<i64> {
    let number: f64 = serde_json::from_str(text).ok()?;
    (number.fract() == 0.0 && number.abs() < MAX_EXACT).then_some(number as i64)
}

fn with_integers(json: &[u8]) -> Vec<u8> {
    let mut rewritten = Vec::with_capacity(json.len());
    for token in tokens(json).map(|range| &json[range]) {
        let number = str::from_utf8(token).ok().filter(|_| matches!(token, [b'-' | b'0'..=b'9', ..]));
        match number.and_then(integer) {
            Some(whole) => {
                let digits = whole.to_string();
                // The padding keeps the columns in errors.
                rewritten.resize(rewritten.len() + token.len().saturating_sub(digits.len()), b' ');
                rewritten.extend(digits.bytes());
            }
            None => rewritten.extend_from_slice(token),
        }
    }
    rewritten
}

fn invalid(json: &[u8], error: &serde_json::Error) -> Invalid {
    let reason = error.to_string();
    let is_about_value = error.is_data() && (reason.starts_with("invalid ") || reason.contains("not a whole number"));
    let field = is_about_value.then(|| field_at(json, error)).flatten();
    Invalid {
        message: format!("the body is invalid: {reason}"),
        hint: field.map(|name| format!("check the field {name:.80}")),
    }
}

/// The name of the last field before the place of an error, in quotes.
fn field_at<'a>(json: &'a [u8], error: &serde_json::Error) -> Option<&'a str> {
    let earlier_lines = json.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let place = earlier_lines.map(<[u8]>::len).sum::<usize>() + error.column();

    let mut string = None;
    let mut field = None;
    for token in tokens(json).take_while(|range| range.end <= place).map(|range| &json[range]) {
        match token {
            [b'"', ..] => string = Some(token),
            b":" => field = string,
            _ => {}
        }
    }
    str::from_utf8(field?).ok()
}

/// Splits JSON into strings, numbers, and single other bytes.
fn tokens(json: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end;
        let first = json.get(start)?;
        end += 1;
        match first {
            b'"' => {
                while let Some(byte) = json.get(end).filter(|byte| **byte != b'"') {
                    end += if *byte == b'\\' { 2 } else { 1 };
                }
                end = json.len().min(end + 1);
            }
            b'-' | b'0'..=b'9' => {
                end += json[end..].iter().take_while(|byte| b"0123456789.eE+-".contains(byte)).count();
            }
            _ => {}
        }
        Some(start..end)
    })
}
