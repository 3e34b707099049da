//! Errors returned by the aggregate API.

use core::fmt;

use super::contribution::{MAX_NAME, MAX_NUMBER, MAX_TEXT};
use crate::kv::KvError;

/// An error from updating or querying an aggregate. The failed call has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AggregateError {
    /// The name is empty, too long, or contains a control character.
    InvalidName,
    /// The number is infinite, not a number, or too large.
    InvalidNumber,
    /// The text is too long or contains a control character.
    InvalidText,
    /// Another live member contributes values of another type under this name.
    OtherType,
    /// No live member contributes a valid value under this name.
    Unknown,
    /// The key-value store rejected the write.
    Kv(KvError),
}

impl fmt::Display for AggregateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidName => {
                write!(
                    f,
                    "the name of an aggregate must be 1 to {MAX_NAME} bytes long and contain no control characters"
                )
            }
            Self::InvalidNumber => write!(f, "the number must be between -{MAX_NUMBER:e} and {MAX_NUMBER:e}"),
            Self::InvalidText => {
                write!(f, "the text must be at most {MAX_TEXT} bytes long and contain no control characters")
            }
            Self::OtherType => f.write_str("other members contribute values of another type under this name"),
            Self::Unknown => f.write_str("no live member contributes to this aggregate"),
            Self::Kv(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for AggregateError {}

impl From<KvError> for AggregateError {
    fn from(error: KvError) -> Self {
        Self::Kv(error)
    }
}
