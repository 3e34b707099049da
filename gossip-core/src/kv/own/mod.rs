//! Values of own keys. While all members have key pairs, the owner signs each: the value is followed by its public key, the
//! signature and a mark. So all paths of the key-value store carry the signature, snapshots too, and readers see the
//! value alone.

pub(super) mod run;
#[cfg(feature = "identities")]
pub(super) mod signed;
#[cfg(not(feature = "identities"))]
#[path = "signed_off.rs"]
pub(super) mod signed;

use super::data::content::{Blob, Content};

/// The end of a signed value.
const MARK: [u8; 8] = *b"\0signed\0";
/// Length of the public key, the signature and the mark.
pub(super) const LEN: usize = 32 + 64 + MARK.len();

/// Splits a value into the part that readers see and the public key with the signature, if there is one.
pub(super) fn split(value: &[u8]) -> (&[u8], Option<&[u8; 96]>) {
    let signature = value.strip_suffix(&MARK).and_then(<[u8]>::last_chunk);
    (if signature.is_some() { &value[..value.len() - LEN] } else { value }, signature)
}

/// The value that readers see. `own` says that the key has an owner.
pub(super) fn seen(own: bool, value: &[u8]) -> &[u8] {
    if own { split(value).0 } else { value }
}

/// The content of an own key that readers see.
pub(super) fn content(mut content: Content) -> Content {
    if content.siblings().is_some() {
        content.register().replace(|value| {
            let (plain, signature) = split(value);
            signature.map(|_| Blob::from(plain))
        });
    }
    content
}

/// Adds the public key with the signature, and the mark.
#[cfg(feature = "identities")]
pub(super) fn join(value: &[u8], signature: &[u8; 96]) -> Blob {
    Blob::from(&*[value, signature, &MARK].concat())
}
