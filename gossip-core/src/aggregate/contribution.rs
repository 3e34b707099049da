//! A member's contribution to an aggregate, and its encoding in the key-value store.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write as _;

use super::AggregateError;

/// Maximum length of a name in bytes.
pub const MAX_NAME: usize = 128;
/// Maximum length of a text value in bytes.
pub const MAX_TEXT: usize = 256;
/// Maximum absolute value of a number. The squares of a million such numbers still have a finite sum.
pub const MAX_NUMBER: f64 = 1e150;

/// The value that a member contributes to an aggregate.
#[derive(Clone, Debug, PartialEq)]
pub enum Contribution {
    /// A number between -[`MAX_NUMBER`] and [`MAX_NUMBER`].
    Number(f64),
    /// A string of at most [`MAX_TEXT`] bytes, without control characters.
    Text(String),
}

impl Contribution {
    /// Whether another contribution has the same type.
    pub(super) fn has_same_type(&self, other: &Self) -> bool {
        core::mem::discriminant(self) == core::mem::discriminant(other)
    }

    /// Encodes the value for the store, as a decimal number or a quoted string.
    pub(super) fn encode(&self) -> Result<Vec<u8>, AggregateError> {
        match self {
            Self::Number(number) if !is_number(*number) => Err(AggregateError::InvalidNumber),
            Self::Number(number) => {
                // `format!` does not link without the standard library.
                let mut text = String::new();
                _ = write!(text, "{number:?}");
                Ok(text.into_bytes())
            }
            Self::Text(text) if !is_text(text) => Err(AggregateError::InvalidText),
            Self::Text(text) => Ok(["\"", text, "\""].concat().into_bytes()),
        }
    }

    /// Decodes a stored contribution, or returns `None` if it is invalid.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let value = core::str::from_utf8(bytes).ok()?;
        if let Some(quoted) = value.strip_prefix('"') {
            let text = quoted.strip_suffix('"').filter(|text| is_text(text))?;
            return Some(Self::Text(text.into()));
        }
        value.parse().ok().filter(|number| is_number(*number)).map(Self::Number)
    }
}

/// Whether a number is within the allowed range. This also rejects NaN.
fn is_number(number: f64) -> bool {
    (-MAX_NUMBER..=MAX_NUMBER).contains(&number)
}

fn is_text(text: &str) -> bool {
    text.len() <= MAX_TEXT && !text.contains(char::is_control)
}

pub(super) fn check_name(name: &str) -> Result<(), AggregateError> {
    let valid = !name.is_empty() && name.len() <= MAX_NAME && !name.contains(char::is_control);
    if valid { Ok(()) } else { Err(AggregateError::InvalidName) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_round_trips() {
        let numbers = [0.0, -0.25, 1.0, 1e-300, f64::MIN_POSITIVE, 1e150, -1e150, 0.1 + 0.2].map(Contribution::Number);
        let texts = ["", "1.2.3", "say \"hi\"", "\"", "ä"].map(|text| Contribution::Text(text.into()));
        for value in numbers.into_iter().chain(texts) {
            assert_eq!(Contribution::decode(&value.encode().unwrap()), Some(value));
        }
        assert_eq!(Contribution::Number(0.25).encode().unwrap(), b"0.25");
    }

    #[test]
    fn encoding_and_decoding_reject_invalid_values() {
        for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1.1e150] {
            assert_eq!(Contribution::Number(number).encode(), Err(AggregateError::InvalidNumber), "{number}");
        }
        for text in ["a\nb".into(), "x".repeat(257)] {
            assert_eq!(Contribution::Text(text).encode(), Err(AggregateError::InvalidText));
        }
        for bytes in ["", "NaN", "inf", "-infinity", "1e151", "\"", "\"a", "load", " 1", "\"\n\""] {
            assert_eq!(Contribution::decode(bytes.as_bytes()), None, "{bytes:?}");
        }
        assert_eq!(Contribution::decode(&[0xff]), None);
    }
}
