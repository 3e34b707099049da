//! Corrupts snapshots and other files that a member has written.

use std::hash::Hasher as _;

use gossip_collections::varint;
use siphasher::sip::SipHasher24;

use crate::input::Input;

/// Writes a valid checksum.
pub(crate) fn seal(snapshot: &mut [u8]) {
    let Some((content, sum)) = snapshot.split_last_chunk_mut::<8>() else { return };
    let mut hasher = SipHasher24::new();
    hasher.write(content);
    *sum = hasher.finish().to_be_bytes();
}

/// Makes up to three changes, and then writes a valid checksum or leaves the old one.
pub(crate) fn mutate(snapshot: &mut Vec<u8>, input: &mut Input<'_>) {
    for _ in 0..input.below(4) {
        damage(snapshot, input);
    }
    if input.flag() {
        seal(snapshot);
    }
}

/// Makes one change.
pub(crate) fn damage(bytes: &mut Vec<u8>, input: &mut Input<'_>) {
    let at = input.u32() as usize % (bytes.len() + 1);
    match input.below(6) {
        0 => bytes.get_mut(at).into_iter().for_each(|byte| *byte ^= 1 << input.below(8)),
        1 => bytes.get_mut(at).into_iter().for_each(|byte| *byte = input.byte()),
        2 => _ = bytes.splice(at..at, input.bytes(255).iter().copied()),
        3 => {
            let end = bytes.len().min(at + usize::from(input.byte()));
            bytes.drain(at..end);
        }
        4 => {
            // Puts a number around some limit in place of a short one.
            bytes.splice(at..bytes.len().min(at + 1), varint::encode(input.number()));
        }
        _ => {
            // Repeats a range of bytes.
            let end = bytes.len().min(at + usize::from(input.byte()));
            bytes.extend_from_within(at..end);
            let len = bytes.len();
            bytes[at..].rotate_right((end - at).min(len - at));
        }
    }
}
