//! Hex encoding for bytes that JSON cannot represent as text.

/// Encodes bytes.
pub fn write(bytes: &[u8]) -> String {
    let mut digits = Vec::new();
    append(bytes, &mut digits);
    String::from_utf8(digits).unwrap_or_default()
}

/// Encodes bytes at the end of a buffer.
pub fn append(bytes: &[u8], to: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    // Plain loops are fast at the low optimisation of this crate, and an input of a task has up to 16 MiB.
    let start = to.len();
    to.resize(start + 2 * bytes.len(), 0);
    let (place, mut at) = (&mut to[start..], 0);
    while at < bytes.len() {
        (place[2 * at], place[2 * at + 1]) = (DIGITS[bytes[at] as usize >> 4], DIGITS[bytes[at] as usize & 15]);
        at += 1;
    }
}

/// The value of each digit, and 16 for any other byte.
static VALUES: [u8; 256] = {
    let (mut values, mut byte) = ([16; 256], 0);
    while byte < values.len() {
        if let Some(value) = (byte as u8 as char).to_digit(16) {
            values[byte] = value as u8;
        }
        byte += 1;
    }
    values
};

/// Decodes pairs of hexadecimal digits. Returns `None` for any other text.
pub fn read(digits: &str) -> Option<Vec<u8>> {
    let (digits, mut bytes) = (digits.as_bytes(), vec![0; digits.len() / 2]);
    let (place, mut at, mut all) = (bytes.as_mut_slice(), 0, 0);
    while 2 * at + 1 < digits.len() {
        let (high, low) = (VALUES[digits[2 * at] as usize], VALUES[digits[2 * at + 1] as usize]);
        (place[at], all, at) = (high << 4 | low, all | high | low, at + 1);
    }
    (all < 16 && 2 * at == digits.len()).then_some(bytes)
}

/// Returns the fields `NAME` and `NAME_hex` for these bytes: the text, or the digits if they are not UTF-8.
pub fn split(bytes: &[u8]) -> (Option<String>, Option<String>) {
    str::from_utf8(bytes).map_or_else(|_| (None, Some(write(bytes))), |text| (Some(text.into()), None))
}

/// Returns the bytes of an answer's fields `NAME` and `NAME_hex`.
pub fn join(text: Option<&str>, digits: Option<&str>) -> Vec<u8> {
    text.map_or_else(|| digits.and_then(read).unwrap_or_default(), Into::into)
}
