//! Fuzz target for the address hints that a libp2p member announces in its profile.

// The adapter does not export this module, and building the adapter would compile most of libp2p.
#[path = "../../../adapter-libp2p/src/hints.rs"]
mod codec;

use libp2p_core::{Multiaddr, PeerId};

/// Maximum length of a member's hints, in bytes.
const MAX_LEN: usize = 256;

/// Decodes the bytes as hints, uses each address as a dialer would, and announces the addresses again.
///
/// # Panics
/// If an address panics when it is read or printed, or if encoding the addresses exceeds the limit or invents one.
pub fn hints(bytes: &[u8]) {
    let me = PeerId::from_bytes(&[0, 1, 7]).expect("an identity hash");
    let addresses = codec::decode(bytes);
    assert!(addresses.iter().map(Multiaddr::len).sum::<usize>() <= bytes.len());
    for address in &addresses {
        assert_eq!(address.to_string().is_empty(), address.iter().next().is_none());
    }

    let (external, listen) = addresses.split_at(addresses.len() / 3);
    let encoded = codec::encode(me, external.iter(), listen.iter());
    assert!(encoded.len() <= MAX_LEN);
    for address in codec::decode(&encoded) {
        assert!(addresses.iter().any(|given| codec::without_peer(given, me) == address), "{address} is invented");
    }
}
