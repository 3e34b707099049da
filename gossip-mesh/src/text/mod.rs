//! Turns bytes into text. Text is UTF-8 unless it starts with the byte-order mark of UTF-16, and no encoding is guessed.

mod stream;
mod whole;

pub use stream::utf8_reader;
pub use whole::{DecodeError, Reason, decode_into, decode_lossy};
