//! Hexadecimal encoding of binary values.

use gossip_api::digits::{join, read, split, write};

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
