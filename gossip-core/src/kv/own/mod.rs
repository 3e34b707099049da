//! Member-owned keys, which live in one member's namespace and may only be written by that member. `ephemeral`
//! and `runs` implement ephemeral keys, and `signed` authenticates the values of member-owned keys.
//!
//! This file defines the format of a signed value. When all members have key pairs, the owner appends its public key, a
//! signature and a marker to each value. The signature is therefore replicated and persisted along with the value, and
//! is stripped before readers see it.

pub(super) mod ephemeral;
pub(super) mod runs;
#[cfg(feature = "identities")]
pub(super) mod signed;
#[cfg(not(feature = "identities"))]
#[path = "signed_off.rs"]
pub(super) mod signed;

use super::data::content::{Blob, Content};

/// The suffix that marks a signed value.
const MARK: [u8; 8] = *b"\0signed\0";
/// Combined length of the public key, signature and marker.
pub(super) const LEN: usize = 32 + 64 + MARK.len();

/// Splits a stored value into its payload and, if it is signed, the public key and signature.
pub(super) fn split(value: &[u8]) -> (&[u8], Option<&[u8; 96]>) {
    let signature = value.strip_suffix(&MARK).and_then(<[u8]>::last_chunk);
    (if signature.is_some() { &value[..value.len() - LEN] } else { value }, signature)
}

/// Returns the value as readers see it. `own` indicates whether the key has an owner.
pub(super) fn payload(own: bool, value: &[u8]) -> &[u8] {
    if own { split(value).0 } else { value }
}

/// Returns the content of a member-owned key with the signatures stripped.
pub(super) fn content(mut content: Content) -> Content {
    if content.siblings().is_some() {
        content.register().replace(|value| {
            let (plain, signature) = split(value);
            signature.map(|_| Blob::from(plain))
        });
    }
    content
}

/// Appends the public key, signature and marker to a value.
#[cfg(feature = "identities")]
pub(super) fn join(value: &[u8], signature: &[u8; 96]) -> Blob {
    Blob::from(&*[value, signature, &MARK].concat())
}
