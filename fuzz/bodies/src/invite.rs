//! Fuzz target for invites.

use gossip_mesh::Invite;

/// Reads the bytes as the text of an invite, and as its fields with a valid checksum.
///
/// # Panics
/// If the reader panics, an error quotes the invite, or an invite differs after it is written and read again.
pub fn invite(bytes: &[u8]) {
    let checksum = bytes.iter().fold(0x811c_9dc5_u32, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    let digits: String = bytes.iter().chain(&checksum.to_be_bytes()).map(|byte| format!("{byte:02x}")).collect();
    for text in [String::from_utf8_lossy(bytes).into_owned(), format!("gossip1:{digits}")] {
        match Invite::parse(&text) {
            Ok(invite) => {
                let written = invite.expose().expect("its fields were short enough");
                let again = Invite::parse(&written).expect("a written invite can be read");
                assert_eq!((again.contacts, again.cluster), (invite.contacts, invite.cluster));
                assert!(again.keyring.expose().eq(invite.keyring.expose()));
            }
            Err(error) => assert!(!error.to_string().contains(&digits), "{error}"),
        }
    }
}
