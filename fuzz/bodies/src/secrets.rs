//! Fuzz target for the files with keys: keyring, key pair and members.

use gossip_core::{KeyPair, Keyring, NodeId, Roster};

use crate::input::{ESCAPE, Input};

/// The rules of a generated members file name this many ids.
const IDS: u8 = 3;
const MAX_RULES: usize = 6;

/// Reads any text as each of the files, alone and with a line that the reader accepts.
///
/// # Panics
/// If an error message contains a key, or if a members file accepts other members than its rules say.
pub fn secrets(bytes: &[u8]) {
    check_roster(&bytes[..bytes.len().min(MAX_RULES)]);
    if let [ESCAPE, choices @ ..] = bytes {
        check_signatures(&mut Input::new(choices));
    }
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

/// Checks that a certificate or a signature is valid only for the member, the label and the message that it is for.
fn check_signatures(input: &mut Input<'_>) {
    let secrets = [[1; 32], [2; 32]];
    let pairs = secrets.each_ref().map(KeyPair::new);
    let [made, tested] = [(); 2].map(|()| (input.below(2), input.text(2), input.text(2)));

    let certificate = pairs[0].admit(&made.1, pairs[made.0].id());
    let holder = KeyPair::parse(&format!("{}\n{certificate}", KeyPair::line(&secrets[tested.0]))).expect("a key pair");
    assert_eq!(holder.admitted_by(), Some(pairs[0].id()));
    assert_eq!(holder.is_admitted(&tested.1), Some((made.0, &made.1) == (tested.0, &tested.1)), "{made:?} {tested:?}");

    let signature = pairs[made.0].sign_for(&made.1, made.2.as_bytes());
    let is_valid = KeyPair::has_signed(pairs[tested.0].id(), &tested.1, tested.2.as_bytes(), &signature);
    assert_eq!(is_valid, made == tested, "{made:?} {tested:?}");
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
