//! The canonical binary encoding of CRDT values. Each value has exactly one encoding, and any other input is rejected.
//!
//! ```text
//! number    LEB128 in its shortest form; signed: 0, -1, 1, -2 ... as 0, 1, 2, 3
//! bytes     length, then the bytes
//! dots      number of dots, then each ascending: writer, counter, written value
//! map       number of keys, then each ascending: key, value
//! context   number of writers, then each ascending: writer, number of runs, then each run:
//!           unseen counters before it, less one except for the first run; length less one
//! ```

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use gossip_collections::{BTreeMap, Cursor, varint};

/// An error decoding a value. Packets and `gossip-reconcile` messages have their own error types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The bytes end inside a field.
    Truncated,
    /// Bytes are left over after the value.
    TrailingBytes,
    /// A field is not in its canonical form: not the shortest, not ascending, or empty where it should be left out.
    NonCanonical,
    /// A number is out of range.
    OutOfRange,
    /// Maps are nested more than [`MAX_DEPTH`] deep.
    TooDeep,
}

/// Maximum nesting depth of maps.
pub const MAX_DEPTH: u8 = 8;

/// Length of the encoding of `u64::MAX`.
const MAX_NUMBER_LEN: usize = 10;

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Truncated => "the value ends in the middle of a field",
            Self::TrailingBytes => "the value has trailing bytes",
            Self::NonCanonical => "a field is not in its canonical form",
            Self::OutOfRange => "a number is out of range",
            Self::TooDeep => "maps are nested too deeply",
        })
    }
}

impl core::error::Error for DecodeError {}

/// A type that can be encoded as bytes and decoded again. An encoding is never empty.
pub trait Codec: Sized {
    /// Passes the encoding to `to`, piece by piece.
    fn encode(&self, to: &mut dyn FnMut(&[u8]));

    /// Decodes a value from the front of `from`.
    ///
    /// # Errors
    /// If the bytes there are not a valid encoding.
    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Length of the encoding in bytes.
    fn size(&self) -> usize {
        let mut size = 0;
        self.encode(&mut |bytes| size += bytes.len());
        size
    }

    /// The whole encoding.
    fn to_bytes(&self) -> Vec<u8> {
        let mut all = Vec::new();
        self.encode(&mut |bytes| all.extend_from_slice(bytes));
        all
    }

    /// Decodes a value from all of `bytes`. Memory use is bounded by their length.
    ///
    /// # Errors
    /// If the bytes are not exactly one encoding.
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Reader::new(bytes);
        let value = Self::decode(&mut from)?;
        if from.0.is_empty() { Ok(value) } else { Err(DecodeError::TrailingBytes) }
    }
}

/// Reads bytes from front to back.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(
    Cursor<'a>,
    #[cfg_attr(not(feature = "values"), expect(dead_code, reason = "no value nests"))] u8,
);

impl<'a> Reader<'a> {
    /// A reader at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(Cursor::new(bytes), 0)
    }

    /// Takes the next `len` bytes.
    ///
    /// # Errors
    /// If fewer bytes are left.
    pub fn bytes(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        self.0.bytes(len).ok_or(DecodeError::Truncated)
    }

    /// The bytes not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.0.rest()
    }

    /// Reads a value nested one level deeper.
    #[cfg(feature = "values")]
    pub(crate) fn deeper<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        if self.1 == MAX_DEPTH {
            return Err(DecodeError::TooDeep);
        }
        self.1 += 1;
        let value = read(self);
        self.1 -= 1;
        value
    }

    pub(crate) fn counter(&mut self) -> Result<u64, DecodeError> {
        u64::decode(self).and_then(|counter| if counter == 0 { Err(DecodeError::OutOfRange) } else { Ok(counter) })
    }
}

fn invalid(error: varint::Invalid) -> DecodeError {
    match error {
        varint::Invalid::Truncated => DecodeError::Truncated,
        varint::Invalid::NonCanonical => DecodeError::NonCanonical,
        varint::Invalid::OutOfRange => DecodeError::OutOfRange,
    }
}

impl Codec for u64 {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        let mut buffer = [0; MAX_NUMBER_LEN];
        let bytes = &mut buffer[..self.size()];
        for (slot, byte) in bytes.iter_mut().zip(varint::encode(*self)) {
            *slot = byte;
        }
        to(bytes);
    }

    #[inline]
    fn size(&self) -> usize {
        (self | 1).ilog2() as usize / 7 + 1
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        from.0.varint().map_err(invalid)
    }
}

impl Codec for i64 {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        (((*self << 1) ^ (*self >> 63)) as u64).encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        u64::decode(from).map(|number| (number >> 1) as Self ^ -((number & 1) as Self))
    }
}

impl Codec for Vec<u8> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        (self.len() as u64).encode(to);
        to(self);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let len = usize::try_from(u64::decode(from)?).map_err(|_| DecodeError::Truncated)?;
        from.bytes(len).map(<[u8]>::to_vec)
    }
}

impl Codec for String {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        (self.len() as u64).encode(to);
        to(self.as_bytes());
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::from_utf8(Vec::decode(from)?).map_err(|_| DecodeError::OutOfRange)
    }
}

#[cfg(feature = "values")]
pub(crate) fn write_map<K: Codec, V: Codec>(map: &BTreeMap<K, V>, to: &mut dyn FnMut(&[u8])) {
    (map.len() as u64).encode(to);
    for (key, value) in map {
        key.encode(to);
        value.encode(to);
    }
}

pub(crate) fn read_map<K: Codec + Ord, V>(
    from: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<V, DecodeError>,
) -> Result<BTreeMap<K, V>, DecodeError> {
    let mut map = BTreeMap::new();
    for _ in 0..u64::decode(from)? {
        let key = K::decode(from)?;
        if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
            return Err(DecodeError::NonCanonical);
        }
        let value = read(from)?;
        map.insert(key, value);
    }
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_they_were_written() {
        for number in (0..64).flat_map(|bit| [1 << bit, u64::MAX >> bit]).chain([0, 300]) {
            assert_eq!(u64::from_bytes(&number.to_bytes()), Ok(number));
            assert_eq!(number.size(), number.to_bytes().len());
            let signed = number as i64;
            assert_eq!(i64::from_bytes(&signed.to_bytes()), Ok(signed));
        }
        assert_eq!(
            [0_i64, -1, 1, -2].map(|number| number.to_bytes()),
            [[0], [1], [2], [3]].map(|bytes| bytes.to_vec())
        );
    }

    #[test]
    fn a_number_has_one_encoding() {
        assert_eq!(u64::from_bytes(&[0x80, 0]), Err(DecodeError::NonCanonical));
        assert_eq!(u64::from_bytes(&[0xff; 10]), Err(DecodeError::OutOfRange));
        assert_eq!(u64::from_bytes(&[0x80]), Err(DecodeError::Truncated));
        assert_eq!(u64::from_bytes(&[1, 1]), Err(DecodeError::TrailingBytes));
    }

    #[test]
    fn a_length_beyond_the_end_takes_no_memory() {
        assert_eq!(Vec::from_bytes(&[0xff, 0xff, 0xff, 0xff, 0x0f, 1]), Err(DecodeError::Truncated));
        assert_eq!(String::from_bytes(&[1, 0xff]), Err(DecodeError::OutOfRange));
    }
}
