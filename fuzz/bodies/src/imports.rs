//! Fuzz target for the files of `gossip import`.

use gossip_cli_common::entries::{self, Writer};

/// Reads any text as an object of keys, and as objects with a key in their field `k`.
///
/// # Panics
/// If the reader panics, an error does not name the file, or the entries differ after an export and another import.
pub fn imports(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    for key in [None, Some("k")] {
        let imported = match entries::parse(text, key, "FILE") {
            Ok(parsed) => parsed,
            Err(error) => {
                assert!(error.message.starts_with("FILE"), "{}", error.message);
                continue;
            }
        };
        let mut writer = Writer::default();
        let written = imported.entries.iter().map(|(key, value)| {
            writer.entry(key, value, imported.deadlines.get(key).copied()).expect("it can be exported")
        });
        let export = written.collect::<String>() + writer.end();
        let again = entries::parse(&export, None, "FILE").expect("an export can be imported");
        assert_eq!(again, imported, "{export}");
    }
}
