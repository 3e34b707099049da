//! Fuzz target for the files with keys: keyring, key pair and members.

use gossip_core::{KeyPair, Keyring, NodeId, Roster};

/// The rules of a generated members file name this many ids.
const IDS: u8 = 3;
const MAX_RULES: usize = 6;

/// Reads any text as each of the files, alone and with a line that the reader accepts.
///
/// # Panics
/// If an error message contains a key, or if a members file accepts other members than its rules say.
pub fn secrets(bytes: &[u8]) {
    check_roster(&bytes[..bytes.len().min(MAX_RULES)]);
    let text = String::from_utf8_lossy(bytes);
    for line in [String::new(), Keyring::line(&[0xab; 32]), KeyPair::line(&[0xab; 32])] {
        let file = format!("{line}\n{text}");
        let errors = [
            Keyring::parse(&file).err().map(|error| error.to_string()),
            KeyPair::parse(&file).err().map(|error| error.to_string()),
            Roster::parse(&file).err().map(|error| error.to_string()),
        ];
        let shows = |error: &String| error.contains("abababab");
        assert!(!errors.iter().flatten().any(shows) || text.contains("abababab"), "{errors:?}");
    }
}

/// Makes a rule from each byte, and compares the decisions of the members file with its documentation.
fn check_roster(bytes: &[u8]) {
    let id = |number: u8| NodeId::from_bytes([number; 16]);
    let rule = |byte: &u8| (["allow", "admit", "deny", "# deny"][usize::from(byte % 4)], byte / 4 % IDS);
    let rules: Vec<(&str, u8)> = bytes.iter().map(rule).collect();
    let ending = |byte: &u8| ["\n", "\r\n", "\r", " # unsigned\n\n"][usize::from(byte >> 6)];
    let lines = rules.iter().zip(bytes).map(|((word, of), byte)| format!("{word} {}{}", id(*of), ending(byte)));
    let file: String = lines.collect();
    let roster = Roster::parse(&file).expect("a valid members file");

    let has = |word, number| rules.contains(&(word, number));
    let is_open = !rules.iter().any(|(word, _)| ["allow", "admit"].contains(word));
    assert!(!roster.takes_unsigned(), "{file}");
    assert_eq!(roster.has_rules(), rules.iter().any(|(word, _)| *word != "# deny"), "{file}");
    for member in 0..=IDS {
        let is_allowed = (is_open || has("allow", member)) && !has("deny", member);
        assert_eq!(roster.admits(id(member)), is_allowed, "{member} in {file}");
        for issuer in 0..=IDS {
            let is_admitted = has("admit", issuer) && !has("deny", issuer) && !has("deny", member);
            assert_eq!(roster.takes_pass(id(member), id(issuer)), is_admitted, "{member} from {issuer} in {file}");
        }
    }
}
