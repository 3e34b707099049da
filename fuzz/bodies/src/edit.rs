//! Changes the body of a section, so that handlers receive every length and boundary values in every field.

use gossip_collections::varint;

use crate::input::Input;

/// Maximum number of positions at which a sweep changes a value.
const SWEPT_POSITIONS: usize = 64;
/// Maximum number of lengths to which a sweep truncates a body.
const SWEPT_LENGTHS: usize = 320;
/// A body does not grow beyond this length by repetition.
const MAX_REPEATED: usize = 4096;

const RESIZES: [fn(usize) -> usize; 6] =
    [|len| len.saturating_sub(1), |_| 0, |_| 1, |len| len / 2, |len| len + 1, |len| len + 256];

/// One change at one position.
#[derive(Clone, Debug)]
pub(crate) struct Edit {
    change: Change,
    /// The distance from the start of the body, or from its end if negative.
    position: i8,
}

#[derive(Clone, Debug)]
enum Change {
    Truncate,
    SetByte(u8),
    AddToByte(u8),
    SetVarint(u64),
    AddToVarint(u64),
    /// Overwrites this many bytes with the low bytes of a big-endian number.
    SetInteger(usize, u64),
    Insert(Vec<u8>),
    Remove(usize),
    /// Appends the bytes after the position this many times, which lengthens a list.
    RepeatTail(usize),
    /// Appends this many zeros.
    Pad(usize),
    /// Treats the position as the start of a field with a length prefix, and changes that field's length.
    Resize(fn(usize) -> usize),
}

impl Edit {
    pub(crate) fn choose(input: &mut Input<'_>) -> Self {
        let kind = input.below(12);
        let position = input.byte() as i8;
        let change = match kind {
            0 => Change::Truncate,
            1 => Change::SetByte(input.byte()),
            2 => Change::AddToByte([1, 255, 2, 128][input.below(4)]),
            3 => Change::SetVarint(boundary(input)),
            4 => Change::AddToVarint(input.number()),
            5 => Change::SetInteger([2, 4, 8][input.below(3)], boundary(input)),
            6 => Change::Insert(input.bytes(16).to_vec()),
            7 => Change::Remove(1 + input.below(16)),
            8 => Change::RepeatTail(1 + usize::from(input.byte())),
            9 => Change::Pad(1 << input.below(12)),
            _ => Change::Resize(RESIZES[input.below(RESIZES.len())]),
        };
        Self { change, position }
    }

    pub(crate) fn apply(&self, body: &mut Vec<u8>) {
        self.apply_at(self.start(body.len()), body);
    }

    /// Returns copies of the body with this change at consecutive positions, which wrap around.
    pub(crate) fn sweep<'a>(&'a self, body: &'a [u8]) -> impl Iterator<Item = Vec<u8>> + 'a {
        let limit = if matches!(self.change, Change::Truncate) { SWEPT_LENGTHS } else { SWEPT_POSITIONS };
        let positions = (0..=body.len()).cycle().skip(self.start(body.len()));
        positions.take(limit.min(body.len() + 1)).map(|at| {
            let mut copy = body.to_vec();
            self.apply_at(at, &mut copy);
            copy
        })
    }

    fn start(&self, len: usize) -> usize {
        isize::from(self.position).rem_euclid(len as isize + 1) as usize
    }

    fn apply_at(&self, at: usize, body: &mut Vec<u8>) {
        let len = body.len();
        match &self.change {
            Change::Truncate => body.truncate(at),
            Change::SetByte(byte) => _ = body.splice(at..len.min(at + 1), [*byte]),
            Change::AddToByte(amount) => body.iter_mut().skip(at).take(1).for_each(|it| *it = it.wrapping_add(*amount)),
            Change::SetVarint(value) => change_varint(body, at, |_| *value),
            Change::AddToVarint(amount) => change_varint(body, at, |old| old.wrapping_add(*amount)),
            Change::SetInteger(width, value) => {
                body[at..].iter_mut().zip(&value.to_be_bytes()[8 - width..]).for_each(|(old, new)| *old = *new);
            }
            Change::Insert(bytes) => _ = body.splice(at..at, bytes.iter().copied()),
            Change::Remove(count) => _ = body.drain(at..len.min(at + count)),
            Change::RepeatTail(times) => {
                let times = (*times).min(MAX_REPEATED / (len - at + 1));
                (0..times).for_each(|_| body.extend_from_within(at..len));
            }
            Change::Pad(count) => body.resize(len + count, 0),
            Change::Resize(new_len) => _ = resize_field(body, at, *new_len),
        }
    }
}

/// Returns any number. The limits of the integer types are more likely.
fn boundary(input: &mut Input<'_>) -> u64 {
    match input.below(12) {
        0 => u64::MAX,
        1 => u64::MAX - 1,
        2 => i64::MAX as u64,
        3 => 1 << 63,
        4 => u32::MAX.into(),
        5 => u16::MAX.into(),
        6 => 0,
        _ => input.number(),
    }
}

fn change_varint(body: &mut Vec<u8>, at: usize, change: impl FnOnce(u64) -> u64) {
    let (old, rest) = varint::decode(&body[at..]).unwrap_or((0, &body[at..]));
    let end = body.len() - rest.len();
    body.splice(at..end, varint::encode(change(old)));
}

fn resize_field(body: &mut Vec<u8>, at: usize, new_len: fn(usize) -> usize) -> Option<()> {
    let (len, rest) = varint::decode(&body[at..]).ok()?;
    let mut field = rest.get(..usize::try_from(len).ok()?)?.to_vec();
    let end = body.len() - rest.len() + field.len();
    field.resize(new_len(field.len()), 0);
    body.splice(at..end, varint::encode(field.len() as u64).chain(field));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_truncates_to_every_length() {
        let edit = Edit { change: Change::Truncate, position: 2 };
        let lengths: Vec<usize> = edit.sweep(&[7; 4]).map(|body| body.len()).collect();
        assert_eq!(lengths, [2, 3, 4, 0, 1]);
    }
}
