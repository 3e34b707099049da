//! Delta encoding of one writer's key-value entries. Each entry encodes only the fields that differ from the previous
//! one, so a large transfer costs little more than its keys and values.

use super::super::Writer;
use super::super::codec::{DecodeError, NoSpace, Reader};
use super::{Entry, MAX_KEY, State};
use crate::identity::Identity;

/// A writer's current entries within a range of counters. Writes in the range that have no entry have been overwritten.
///
/// Encoding: `more` (1 byte), the writer's id and life (varint), `after` (8 bytes), `through` (8 bytes), and then the
/// entries in counter order, encoded as described at [`Previous`].
#[derive(Clone, Copy, Debug)]
pub struct Delta<'a> {
    /// Whether the sender has more entries. If so, the receiver should request them immediately.
    pub more: bool,
    /// The writer.
    pub writer: Identity,
    /// The exclusive lower bound of the counter range.
    pub after: u64,
    /// The inclusive upper bound of the counter range.
    pub through: u64,
    /// The encoded entries.
    entries: Reader<'a>,
}

impl<'a> Delta<'a> {
    #[cfg(feature = "kv")]
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let more = reader.flag()?;
        let writer = Identity { id: reader.id()?, generation: reader.varint()? };
        let (after, through) = (reader.u64()?, reader.u64()?);
        if after >= through {
            return Err(DecodeError::OutOfRange);
        }
        let delta = Self { more, writer, after, through, entries: *reader };
        if !reader.is_validated() {
            let mut previous = Previous::new(after);
            while !reader.is_empty() {
                previous.read(writer, reader)?;
            }
            if previous.counter > through {
                return Err(DecodeError::OutOfRange);
            }
        }
        *reader = reader.over(&[]);
        Ok(delta)
    }

    pub(super) fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(u8::from(self.more))?;
        writer.id(self.writer.id)?;
        writer.varint(self.writer.generation)?;
        writer.u64(self.after)?;
        writer.u64(self.through)?;
        let mut previous = Previous::new(self.after);
        self.entries().try_for_each(|entry| previous.write(&entry, writer))
    }

    /// The length of the encoded entries.
    #[cfg(feature = "kv")]
    pub(crate) fn bytes(&self) -> usize {
        self.entries.rest().len()
    }

    /// Returns an iterator that decodes the entries lazily.
    pub fn entries(&self) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let (mut reader, writer, mut previous) = (self.entries, self.writer, Previous::new(self.after));
        core::iter::from_fn(move || if reader.is_empty() { None } else { previous.read(writer, &mut reader).ok() })
    }
}

/// The state of the delta encoder or decoder: the fields of the previous entry.
///
/// Each entry starts with a flags byte:
///
/// | flag | meaning |
/// |---|---|
/// | 1 | the writer owns the key |
/// | 2 | the key has a TTL |
/// | 4, 8 | the kind of state, as in [`Entry`] |
/// | 16 | the counter is not the previous one plus 1 |
/// | 32 | the key length has changed |
/// | 64 | the timestamp is not the previous one plus 1 |
/// | 128 | the value length has changed |
///
/// These fields follow, if the flags call for them: the number of skipped writes minus one, TTL in milliseconds, key
/// length, key, timestamp, value length, value. Integers are varints.
///
/// A timestamp is encoded as the milliseconds since the previous timestamp, modulo 2^48, shifted left by one bit. If
/// the timestamp's logical counter is nonzero, the lowest bit is set and the logical counter follows.
///
/// The previous timestamp and lengths are initially zero. Only entries that set a plain value update the previous
/// timestamp and value length.
#[derive(Clone, Copy, Debug)]
pub struct Previous {
    counter: u64,
    stamp: u64,
    key: usize,
    value: usize,
}

const SKIPS_WRITES: u8 = 16;
const KEY: u8 = 32;
const STAMP: u8 = 64;
const VALUE: u8 = 128;
const MILLIS: u64 = (1 << 48) - 1;

impl Previous {
    /// Creates the initial state for a range that starts after the counter `after`.
    pub fn new(after: u64) -> Self {
        Self { counter: after, stamp: 0, key: 0, value: 0 }
    }

    /// Encodes the next entry, which must be a later write by the same writer. On error, the state is unchanged.
    ///
    /// # Errors
    /// Returns [`NoSpace`] if the entry does not fit.
    pub fn write(&mut self, entry: &Entry<'_>, w: &mut Writer<'_>) -> Result<(), NoSpace> {
        let skipped = entry.counter.saturating_sub(self.counter).checked_sub(2);
        let (mut next, key) = (Self { counter: entry.counter, ..*self }, entry.key.len());
        let mut flags = u8::from(entry.own) | u8::from(entry.expires.is_some()) << 1 | entry.state.flags();
        flags |= if skipped.is_some() { SKIPS_WRITES } else { 0 } | if key == self.key { 0 } else { KEY };
        next.key = key;
        if let State::Value { stamp, value } = entry.state {
            flags |= if stamp == self.stamp.wrapping_add(1) { 0 } else { STAMP };
            flags |= if value.len() == self.value { 0 } else { VALUE };
            (next.stamp, next.value) = (stamp, value.len());
        }
        w.u8(flags)?;
        for number in skipped.into_iter().chain(entry.expires).chain((flags & KEY != 0).then_some(key as u64)) {
            w.varint(number)?;
        }
        w.bytes(entry.key)?;
        match entry.state {
            State::Value { stamp, value } => {
                if flags & STAMP != 0 {
                    let (later, count) = ((stamp >> 16).wrapping_sub(self.stamp >> 16) & MILLIS, stamp & 0xffff);
                    w.varint(later << 1 | u64::from(count != 0))?;
                    if count != 0 {
                        w.varint(count)?;
                    }
                }
                if flags & VALUE != 0 {
                    w.varint(value.len() as u64)?;
                }
                w.bytes(value)?;
            }
            State::Deleted | State::Gone => (),
            State::Full(bytes) => w.blob(bytes)?,
        }
        *self = next;
        Ok(())
    }

    fn read<'a>(&mut self, writer: Identity, reader: &mut Reader<'a>) -> Result<Entry<'a>, DecodeError> {
        let flags = reader.u8()?;
        let skipped = if flags & SKIPS_WRITES == 0 {
            0
        } else {
            reader.varint()?.checked_add(1).ok_or(DecodeError::OutOfRange)?
        };
        let counter = self.counter.checked_add(1).and_then(|counter| counter.checked_add(skipped));
        self.counter = counter.ok_or(DecodeError::OutOfRange)?;
        let expires = if flags & 2 == 0 { None } else { Some(reader.varint()?) };
        if flags & KEY != 0 {
            self.key = read_changed_len(self.key, reader)?;
        }
        if self.key > MAX_KEY {
            return Err(DecodeError::OutOfRange);
        }
        let key = reader.bytes(self.key)?;
        let state = match flags >> 2 & 3 {
            0 => self.read_value(flags, reader)?,
            _ if flags & (STAMP | VALUE) != 0 => return Err(DecodeError::NonCanonical),
            1 => State::Deleted,
            2 => State::Gone,
            _ => State::Full(reader.blob(usize::MAX)?),
        };
        Ok(Entry { writer, counter: self.counter, own: flags & 1 == 1, expires, key, state })
    }

    fn read_value<'a>(&mut self, flags: u8, reader: &mut Reader<'a>) -> Result<State<'a>, DecodeError> {
        let next = self.stamp.wrapping_add(1);
        if flags & STAMP == 0 {
            self.stamp = next;
        } else {
            let later = reader.varint()?;
            let count = if later & 1 == 0 { 0 } else { reader.varint()? };
            if later >> 1 > MILLIS || count > 0xffff {
                return Err(DecodeError::OutOfRange);
            }
            self.stamp = (self.stamp >> 16).wrapping_add(later >> 1) << 16 | count;
            if self.stamp == next || later & 1 == 1 && count == 0 {
                return Err(DecodeError::NonCanonical);
            }
        }
        if flags & VALUE != 0 {
            self.value = read_changed_len(self.value, reader)?;
        }
        Ok(State::Value { stamp: self.stamp, value: reader.bytes(self.value)? })
    }
}

/// Reads a changed key or value length. It must differ from the previous entry's, because an unchanged length is
/// omitted.
fn read_changed_len(previous: usize, reader: &mut Reader<'_>) -> Result<usize, DecodeError> {
    let len = reader.varint_usize()?;
    if len == previous { Err(DecodeError::NonCanonical) } else { Ok(len) }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::identity::NodeId;

    const WRITER: Identity = Identity::new(NodeId::from_bytes([7; 16]), 3);

    fn entry(counter: u64, state: State<'static>) -> Entry<'static> {
        Entry { writer: WRITER, counter, own: false, expires: None, key: b"0123456789abcdef", state }
    }

    fn written(entries: &[Entry<'_>]) -> Vec<u8> {
        let (mut buf, mut ids) = ([0; 1200], Vec::new());
        let key = crate::wire::ClusterKey::new("");
        let mut writer = Writer::new(&mut buf, &mut ids, &key, WRITER, false).unwrap();
        let (start, mut previous) = (writer.position(), Previous::new(0));
        entries.iter().try_for_each(|entry| previous.write(entry, &mut writer)).unwrap();
        let end = writer.position();
        buf[start..end].to_vec()
    }

    fn read(bytes: &[u8]) -> Result<Vec<Entry<'_>>, DecodeError> {
        let (mut reader, mut previous, mut entries) = (Reader::plain(bytes), Previous::new(0), Vec::new());
        while !reader.is_empty() {
            entries.push(previous.read(WRITER, &mut reader)?);
        }
        Ok(entries)
    }

    #[test]
    fn all_entry_kinds_round_trip() {
        let value = |stamp, value| State::Value { stamp, value };
        let states = [
            value(5 << 16, b"one"),
            value(5 << 16 | 1, b"two"),
            State::Deleted,
            value(5 << 16 | 2, b""),
            State::Full(b"all that is known"),
            value(9 << 16 | 0xffff, b""),
            value(10 << 16, b""),
            value(1, b"an earlier one"),
            State::Gone,
            value(u64::MAX, b"x"),
            value(0, b"x"),
        ];
        let mut entries: Vec<Entry<'_>> = (1..).zip(states).map(|(at, state)| entry(at * at, state)).collect();
        (entries[3].own, entries[4].expires, entries[5].key) = (true, Some(300), b"");
        assert_eq!(read(&written(&entries)), Ok(entries));
    }

    #[test]
    fn consecutive_write_has_one_byte_of_overhead() {
        let row = |at| entry(at, State::Value { stamp: 1 << 40 | at, value: &[1; 32] });
        assert_eq!(written(&[row(1), row(2), row(3)]).len() - written(&[row(1), row(2)]).len(), 49);
    }

    #[test]
    fn non_canonical_entries_are_rejected() {
        assert_eq!(read(&[STAMP, 2]).unwrap()[0].state, State::Value { stamp: 1 << 16, value: b"" });
        assert_eq!(read(&[STAMP, 1, 1]), Err(DecodeError::NonCanonical), "it is the next one");
        assert_eq!(read(&[STAMP, 3, 0]), Err(DecodeError::NonCanonical), "its counter is zero");
        assert_eq!(read(&[KEY, 0]), Err(DecodeError::NonCanonical), "it is as long as the one before it");
        assert_eq!(read(&[VALUE, 0]), Err(DecodeError::NonCanonical), "it is as long as the one before it");
        assert_eq!(read(&[4 | STAMP, 2]), Err(DecodeError::NonCanonical), "a deletion has no stamp");
    }

    #[test]
    fn oversized_key_or_timestamp_counter_is_rejected() {
        let deleted = |len: usize| [&[4 | KEY, len as u8 | 0x80, (len >> 7) as u8][..], &[7; 300][..len]].concat();
        assert_eq!(read(&deleted(MAX_KEY)).map(|entries| entries.len()), Ok(1));
        assert_eq!(read(&deleted(MAX_KEY + 1)), Err(DecodeError::OutOfRange));
        assert_eq!(read(&[STAMP, 3, 0x80, 0x80, 4]), Err(DecodeError::OutOfRange), "it has 16 bits");
    }
}
