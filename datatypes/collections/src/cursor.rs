//! A read cursor over a byte slice, on which the decoders of all formats are built.

use crate::varint;

/// A cursor over unread bytes. A failed read consumes nothing.
#[derive(Clone, Copy, Debug)]
pub struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    /// A cursor at the start of `bytes`.
    #[inline]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// The bytes that are left.
    #[inline]
    pub const fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Whether all bytes are read.
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads `len` bytes, or returns `None` if fewer remain.
    #[inline]
    pub fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    /// Reads `N` bytes, or returns `None` if fewer remain.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    /// Reads a variable-length integer.
    ///
    /// # Errors
    /// See [`varint::Invalid`].
    #[inline]
    pub fn varint(&mut self) -> Result<u64, varint::Invalid> {
        let (value, rest) = varint::decode(self.0)?;
        self.0 = rest;
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_fails_takes_nothing() {
        let mut cursor = Cursor::new(&[1, 2, 0x80]);
        assert_eq!((cursor.bytes(4), cursor.array::<4>()), (None, None));
        assert_eq!(cursor.array(), Some([1, 2]));
        assert_eq!((cursor.varint(), cursor.rest()), (Err(varint::Invalid::Truncated), &[0x80][..]));
    }
}
