//! Integer encoding, the read cursor, backoff and the token bucket. The models use wider integers instead of saturation.

use std::time::Duration;

use gossip_collections::varint::{self, Invalid};
use gossip_collections::{Cursor, TokenBucket, backoff, doubled};

use crate::input::Input;

/// The length of the longest variable-length integer.
const MAX_VARINT: usize = 10;

pub(super) fn varints(input: &mut Input<'_>) {
    let value = input.number().rotate_left(input.below(64) as u32).wrapping_sub(input.flag().into());
    let encoded: Vec<u8> = varint::encode(value).collect();
    assert_eq!(decode(&encoded), Ok((value, &[][..])));
    for bytes in [&encoded[..], input.rest()] {
        assert_eq!(varint::decode(bytes), decode(bytes));
    }
}

/// Decodes LEB128 in its shortest form.
fn decode(bytes: &[u8]) -> Result<(u64, &[u8]), Invalid> {
    let Some(last) = bytes.iter().take(MAX_VARINT).position(|byte| *byte < 0x80) else {
        return Err(if bytes.len() < MAX_VARINT { Invalid::Truncated } else { Invalid::OutOfRange });
    };
    if last > 0 && bytes[last] == 0 {
        return Err(Invalid::NonCanonical);
    }
    let value = bytes[..=last].iter().rfold(0, |value, byte| value << 7 | u128::from(byte & 0x7f));
    Ok((u64::try_from(value).map_err(|_| Invalid::OutOfRange)?, &bytes[last + 1..]))
}

pub(super) fn cursor(input: &mut Input<'_>) {
    let mut rest = input.bytes(32);
    let mut cursor = Cursor::new(rest);
    while !input.is_empty() {
        match input.below(3) {
            0 => {
                let len = input.number() as usize;
                assert_eq!(cursor.bytes(len), rest.split_off(..len));
            }
            1 => assert_eq!(cursor.array::<3>().as_ref().map(|array| &array[..]), rest.split_off(..3)),
            _ => {
                let expected = decode(rest);
                assert_eq!(cursor.varint(), expected.map(|(value, _)| value));
                rest = expected.map_or(rest, |(_, rest)| rest);
            }
        }
        assert_eq!((cursor.rest(), cursor.is_empty()), (rest, rest.is_empty()));
    }
}

pub(super) fn backoffs(input: &mut Input<'_>) {
    let [first, longest] = [(); 2].map(|()| Duration::new(input.number(), input.byte().into()));
    let [tries, max_doublings] = [(); 2].map(|()| input.number() as u32);

    let factor = 2_u32.saturating_pow(tries.min(max_doublings));
    let nanos = (first.as_nanos() * u128::from(factor)).min(Duration::MAX.as_nanos());
    assert_eq!(backoff(first, tries, max_doublings).as_nanos(), nanos);
    assert_eq!(doubled(first, longest).as_nanos(), (2 * first.as_nanos()).min(longest.as_nanos()));
}

pub(super) fn bucket(input: &mut Input<'_>) {
    let mut bucket = TokenBucket::default();
    let mut missing = 0_u128;
    let mut refilled_at = 0;
    while !input.is_empty() {
        let number = input.number();
        match input.below(3) {
            0 => {
                let rate = input.number();
                bucket.refill(number, rate);
                // Time that goes back earns nothing, and does not earn again when it advances.
                if number > refilled_at {
                    missing -= missing.min(u128::from(number - refilled_at) * u128::from(rate));
                    refilled_at = number;
                }
            }
            1 => {
                bucket.spend(number);
                missing = (missing + u128::from(number)).min(u64::MAX.into());
            }
            _ => {
                bucket.set_missing(number);
                missing = number.into();
            }
        }
        assert_eq!((u128::from(bucket.missing()), bucket.refilled_at()), (missing, refilled_at));
    }
}
