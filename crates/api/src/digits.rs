//! Hexadecimal digits, two for each byte, for bytes that JSON cannot hold as text.

/// Encodes bytes.
pub fn write(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digit = |value: u8| char::from(DIGITS[usize::from(value)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

/// Decodes pairs of hexadecimal digits. Returns `None` for any other text.
pub fn read(digits: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let (pairs, rest) = digits.as_bytes().as_chunks::<2>();
    let byte = |[high, low]: &[u8; 2]| Some((digit(high)? << 4 | digit(low)?) as u8);
    if rest.is_empty() { pairs.iter().map(byte).collect() } else { None }
}

/// Returns the fields `NAME` and `NAME_hex` for these bytes: the text, or the digits if they are not UTF-8.
pub fn split(bytes: &[u8]) -> (Option<String>, Option<String>) {
    str::from_utf8(bytes).map_or_else(|_| (None, Some(write(bytes))), |text| (Some(text.into()), None))
}

/// Returns the bytes of an answer's fields `NAME` and `NAME_hex`.
pub fn join(text: Option<&str>, digits: Option<&str>) -> Vec<u8> {
    text.map_or_else(|| digits.and_then(read).unwrap_or_default(), Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_back_from_their_digits() {
        let bytes: Vec<u8> = (0..=u8::MAX).collect();
        assert_eq!(read(&write(&bytes)), Some(bytes));
        assert_eq!((write(&[0, 255, 127]).as_str(), read("00fF")), ("00ff7f", Some(vec![0, 255])));
        for bytes in [&b"\x00\xff"[..], "ä".as_bytes()] {
            let (text, digits) = split(bytes);
            assert_eq!(join(text.as_deref(), digits.as_deref()), bytes);
        }
        assert_eq!(["0", "+1", "0x", "\u{e4}"].map(read), [None, None, None, None]);
    }
}
