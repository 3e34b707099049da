//! Variable-length integers: LEB128 of at most 64 bits, in its shortest form.

/// An error decoding a variable-length integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The bytes end inside the integer.
    Truncated,
    /// The integer has a shorter form.
    NonCanonical,
    /// The integer takes more than 64 bits.
    OutOfRange,
}

/// Returns the encoded integer, byte by byte.
#[inline]
pub fn encode(value: u64) -> impl Iterator<Item = u8> {
    let mut rest = Some(value);
    core::iter::from_fn(move || {
        let value = rest?;
        rest = (value >= 0x80).then_some(value >> 7);
        Some(if rest.is_some() { value as u8 | 0x80 } else { value as u8 })
    })
}

/// Returns the integer at the start of `bytes`, and the bytes after it.
///
/// # Errors
/// See [`Invalid`].
#[inline]
pub fn decode(bytes: &[u8]) -> Result<(u64, &[u8]), Invalid> {
    // Most integers are small.
    match bytes {
        [byte @ 0..0x80, rest @ ..] => Ok((u64::from(*byte), rest)),
        _ => decode_long(bytes),
    }
}

fn decode_long(mut bytes: &[u8]) -> Result<(u64, &[u8]), Invalid> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(Invalid::Truncated)?;
        bytes = rest;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return Err(Invalid::OutOfRange);
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return if *byte == 0 && shift > 0 { Err(Invalid::NonCanonical) } else { Ok((value, rest)) };
        }
    }
    Err(Invalid::OutOfRange)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn each_integer_has_one_form() {
        for (value, bytes) in [(0, &[0][..]), (127, &[127]), (128, &[0x80, 1]), (300, &[0xac, 2])] {
            assert_eq!(encode(value).collect::<Vec<_>>(), bytes);
        }
        for value in (0..64).flat_map(|bit| [(1 << bit) - 1, 1 << bit, u64::MAX >> bit]) {
            let mut bytes: Vec<_> = encode(value).collect();
            for len in 0..bytes.len() {
                assert_eq!(decode(&bytes[..len]), Err(Invalid::Truncated));
            }
            bytes.push(9);
            assert_eq!(decode(&bytes), Ok((value, &[9][..])));
        }
        assert_eq!(decode(&[0x80, 0]), Err(Invalid::NonCanonical));
        assert_eq!(decode(&[[0xff; 9].as_slice(), &[2]].concat()), Err(Invalid::OutOfRange));
        assert_eq!(decode(&[0x80; 11]), Err(Invalid::OutOfRange));
    }
}
