//! Encodes records of retired writers, following `docs/internals/wire-format.md`. Their keys are hashes, which a fuzzer cannot
//! guess.

use gossip_collections::varint;
use siphasher::sip::SipHasher13;

use crate::input::Input;

/// Returns the key and the value of a record. Its count may be wrong, and its hashes may be out of order.
pub(super) fn record(input: &mut Input<'_>) -> (Vec<u8>, Vec<u8>) {
    let writers = input.below(4) as u64;
    let count = if input.flag() { input.number() } else { writers };
    let mut value: Vec<u8> = [input.number(), input.number(), count].into_iter().flat_map(varint::encode).collect();
    for _ in 0..writers {
        let writer = input.identity();
        value.extend(hash(&[&writer.id.as_bytes()[..], &writer.generation.to_be_bytes()].concat()));
    }
    (0..2 * writers).for_each(|_| value.extend(varint::encode(input.number())));

    ([&b"@retired/"[..], &hash(&value)].concat(), value)
}

fn hash(bytes: &[u8]) -> [u8; 8] {
    SipHasher13::new().hash(bytes).to_be_bytes()
}
