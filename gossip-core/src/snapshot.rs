//! The versioned, checksummed snapshot format for the state that a node needs after a restart.
//!
//! Version 2 has the following layout. Sizes in bytes are in parentheses, and all integers are big-endian.
//!
//! ```text
//! header    "gossip-snapshot" (15), version (1)
//! members   count (4), then for each: address length (1), address
//! runs      count (4), then for each: writer id (16), generation (8), first (8) and last (8) sequence number
//! keys      count (4), then for each: scope, key length (4), key, TTL in milliseconds (8), state length (4), state
//! checksum  SipHash-2-4 of all preceding bytes, with the all-zero key (8)
//! ```
//!
//! The scope is the byte 0 for a shared key, or the byte 1 followed by the owner's 16-byte id.
//!
//! The member list has the live members, followed by up to 64 that are down or have not been seen since the last
//! restart.
//!
//! The runs (ranges of seen versions) and keys belong to the key-value store. A node without the store writes none, and
//! skips them when reading. A key's state is encoded like a full entry in the wire format, and a TTL with all bits set
//! means no expiry. The last key may be the pseudo-key `@annex`. Its value is the *trailer*, which holds the wall-clock
//! time and the writes that are not known to be superseded (see `kv/persist/trailer.rs`).
//!
//! A node with a journal writes version 3, which adds the snapshot's 16-byte journal position after the version.
//!
//! If any member has transport hints, versions 4 and 5 replace versions 2 and 3 respectively. Each address is then
//! followed by its hints, with a 2-byte length prefix.

use alloc::vec::Vec;
use core::fmt;
use core::hash::Hasher as _;

use gossip_collections::Cursor;
use siphasher::sip::SipHasher24;

#[cfg(feature = "kv")]
use crate::kv::{KvState, SnapshotCursor};
use crate::membership::{MAX_HINTS, Membership, SavedMember, Table};
use crate::peer::Peer;
#[cfg(feature = "kv")]
use crate::time::Instant;

pub(crate) const MAGIC: &[u8; 16] = b"gossip-snapshot\x02";

/// Which optional fields a snapshot contains, as determined by its version.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) has_position: bool,
    pub(crate) has_hints: bool,
}

impl Layout {
    pub(crate) fn read(magic: &[u8; 16]) -> Result<Self, SnapshotError> {
        match magic {
            [name @ .., version @ 2..=5] if MAGIC.starts_with(name) => {
                Ok(Self { has_position: matches!(version, 3 | 5), has_hints: matches!(version, 4 | 5) })
            }
            _ => Err(SnapshotError::Format),
        }
    }

    fn put(self, out: &mut Vec<u8>) {
        let [name @ .., plain_version] = MAGIC;
        out.extend_from_slice(name);
        out.push(plain_version + u8::from(self.has_position) + 2 * u8::from(self.has_hints));
    }
}

/// The state to persist across a restart: member addresses and hints, and the key-value store. It is returned by
/// [`crate::Node::snapshot`].
#[derive(Debug)]
pub struct Snapshot<'a, P: Peer> {
    pub(crate) table: &'a Table<P>,
    pub(crate) membership: &'a Membership<P>,
    #[cfg(feature = "kv")]
    pub(crate) kv: (&'a KvState<P>, Instant),
    /// The Unix time in milliseconds, if the node knows it and has keys that expire.
    #[cfg(feature = "kv")]
    pub(crate) date: Option<u64>,
}

impl<P: Peer> Snapshot<'_, P> {
    /// Encodes the snapshot for [`crate::Node::restore`].
    pub fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put_version(&mut out);
        self.put_members(&mut out);
        #[cfg(feature = "kv")]
        self.kv.0.persist(self.kv.1, self.date, &mut out);
        seal(out)
    }

    /// Appends the next chunk of about `len` bytes to `out`, and returns whether more may follow. You can keep using
    /// the node between calls. The snapshot includes at least the state at the time of the first chunk.
    #[cfg(feature = "kv")]
    pub fn piece(&self, pieces: &mut SnapshotPieces, len: usize, out: &mut Vec<u8>) -> bool {
        let before = out.len();
        if pieces.len == 0 {
            pieces.began = self.kv.1;
            pieces.date = self.date;
            self.put_version(out);
            self.put_members(out);
            self.kv.0.persist_runs(out);
            pieces.count_at = (out.len() - before) as u64;
            out.extend_from_slice(&[0; 4]);
        }
        pieces.count += self.kv.0.persist_keys(pieces.began, pieces.date, &mut pieces.place, before + len, out);
        pieces.len += (out.len() - before) as u64;
        !matches!(pieces.place, SnapshotCursor::End)
    }

    fn put_version(&self, out: &mut Vec<u8>) {
        let has_hints = self.has_hints();
        #[cfg(feature = "kv")]
        if let Some(tracking) = &self.kv.0.tracking {
            Layout { has_position: true, has_hints }.put(out);
            return tracking.position(self.kv.1, 1).put(out);
        }
        Layout { has_position: false, has_hints }.put(out);
    }

    pub(crate) fn has_hints(&self) -> bool {
        self.membership.to_remember(self.table).any(|(_, hints)| !hints.is_empty())
    }

    pub(crate) fn put_members(&self, out: &mut Vec<u8>) {
        let has_hints = self.has_hints();
        list(out, self.membership.to_remember(self.table), |out, (addr, hints)| {
            put_addr(out, addr);
            if has_hints {
                out.extend_from_slice(&(hints.len() as u16).to_be_bytes());
                out.extend_from_slice(hints);
            }
        });
    }
}

/// Tracks progress while [`Snapshot::piece`] encodes a snapshot in chunks. Chunking avoids copying a large store or
/// blocking the node for long.
///
/// After the last chunk, call [`Self::count`] and write the returned bytes at the returned offset in the snapshot. Then
/// compute a [`SnapshotSum`] over the whole snapshot, and append the checksum.
#[cfg(feature = "kv")]
#[derive(Debug)]
pub struct SnapshotPieces {
    len: u64,
    count_at: u64,
    count: u32,
    place: SnapshotCursor,
    /// The time of the first chunk. Key TTLs are relative to it.
    began: Instant,
    date: Option<u64>,
}

#[cfg(feature = "kv")]
impl SnapshotPieces {
    /// Creates the state for a new snapshot.
    pub fn new() -> Self {
        Self { len: 0, count_at: 0, count: 0, place: SnapshotCursor::Live(None), began: Instant::ZERO, date: None }
    }

    /// Returns the offset of the key count in the snapshot, and the bytes to write there after the last chunk.
    pub fn count(&self) -> (u64, [u8; 4]) {
        (self.count_at, self.count.to_be_bytes())
    }
}

#[cfg(feature = "kv")]
impl Default for SnapshotPieces {
    fn default() -> Self {
        Self::new()
    }
}

/// Computes a snapshot's checksum incrementally, from chunks of any size.
#[derive(Clone, Debug, Default)]
pub struct SnapshotSum(SipHasher24);

impl SnapshotSum {
    /// Feeds the next bytes into the checksum.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// Returns the checksum, which must be appended to the snapshot.
    pub fn finish(&self) -> [u8; 8] {
        self.0.finish().to_be_bytes()
    }
}

/// Completes a snapshot by appending its checksum.
pub(crate) fn seal(mut out: Vec<u8>) -> Vec<u8> {
    let sum = checksum(&out);
    out.extend_from_slice(&sum);
    out
}

/// Writes a count and then the items.
pub(crate) fn list<T>(out: &mut Vec<u8>, items: impl Iterator<Item = T>, mut write: impl FnMut(&mut Vec<u8>, T)) {
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    let mut count = 0_u32;
    for item in items {
        write(out, item);
        count += 1;
    }
    out[at..at + 4].copy_from_slice(&count.to_be_bytes());
}

pub(crate) fn put_addr<P: Peer>(out: &mut Vec<u8>, addr: &P) {
    let mut encoded = [0; 255];
    let len = addr.encode(&mut encoded);
    out.push(len as u8);
    out.extend_from_slice(&encoded[..len]);
}

pub(crate) fn checksum(bytes: &[u8]) -> [u8; 8] {
    let mut sum = SnapshotSum::default();
    sum.add(bytes);
    sum.finish()
}

/// The reason why a snapshot was rejected. The node's state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The bytes are not a snapshot, or its version is unsupported.
    Format,
    /// The snapshot is corrupt or truncated.
    Damaged,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Format => "not a snapshot, or its format version is unsupported",
            Self::Damaged => "checksum mismatch or truncated data",
        })
    }
}

impl core::error::Error for SnapshotError {}

/// A snapshot with a valid checksum: the members, and the undecoded bytes of the key-value store.
#[derive(Debug)]
pub(crate) struct Content<'a, P> {
    pub(crate) members: Vec<SavedMember<P>>,
    #[cfg_attr(not(feature = "kv"), allow(dead_code, reason = "passed over"))]
    pub(crate) map: Reader<'a>,
}

impl<'a, P: Peer> Content<'a, P> {
    pub(crate) fn decode(snapshot: &'a [u8]) -> Result<Self, SnapshotError> {
        let (content, sum) = snapshot.split_last_chunk::<8>().ok_or(SnapshotError::Format)?;
        let (magic, rest) = content.split_first_chunk().ok_or(SnapshotError::Format)?;
        let layout = Layout::read(magic)?;
        let body = if layout.has_position { rest.get(16..) } else { Some(rest) };
        let body = body.ok_or(SnapshotError::Format)?;
        if checksum(content) != *sum {
            return Err(SnapshotError::Damaged);
        }
        let mut map = Reader::new(body);
        Ok(Self { members: map.members(layout.has_hints).ok_or(SnapshotError::Damaged)?, map })
    }
}

/// A cursor that decodes the fields of a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a>(Cursor<'a>);

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(Cursor::new(bytes))
    }

    #[cfg(feature = "kv")]
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0.rest()
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.array()
    }

    pub(crate) fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.bytes(len)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(crate) fn members<P: Peer>(&mut self, has_hints: bool) -> Option<Vec<SavedMember<P>>> {
        self.list(|reader| {
            let addr = reader.addr()?;
            let len = if has_hints { u16::from_be_bytes(reader.array()?) } else { 0 };
            let hints = reader.bytes(len.into()).filter(|hints| hints.len() <= MAX_HINTS)?;
            Some(SavedMember { addr, hints: hints.into() })
        })
    }

    pub(crate) fn addr<P: Peer>(&mut self) -> Option<P> {
        let len = usize::from(self.array::<1>()?[0]);
        P::decode(self.bytes(len)?).ok()
    }

    pub(crate) fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        // Do not preallocate from the count, because it may be corrupt.
        (0..self.u32()?).map(|_| read(self)).collect()
    }
}

#[cfg(all(test, feature = "kv"))]
mod tests {
    use crate::kv::Scope;
    use crate::{Config, Identity, Node, NodeId};

    use super::*;

    fn node(name: &str, generation: u64) -> Node<u64> {
        let me = Identity::new(NodeId::from_name(name), generation);
        Node::new(me, 1, Config::lan(), [1; 32], Instant::ZERO).unwrap()
    }

    /// Encodes a snapshot in chunks of `len` bytes, calling `change` after each.
    fn read(node: &mut Node<u64>, len: usize, mut change: impl FnMut(&mut Node<u64>)) -> Vec<u8> {
        let (mut pieces, mut out) = (SnapshotPieces::new(), Vec::new());
        while node.snapshot().piece(&mut pieces, len, &mut out) {
            change(node);
        }
        let (at, count) = pieces.count();
        out[at as usize..][..4].copy_from_slice(&count);
        seal(out)
    }

    fn filled() -> Node<u64> {
        let mut node = node("a", 1);
        for number in 0..60_u8 {
            node.kv_mut(Instant::ZERO).set(Scope::Shared, [number], &[number; 40]).unwrap();
        }
        for number in (0..60_u8).step_by(3) {
            node.kv_mut(Instant::ZERO).delete(Scope::Shared, [number]).unwrap();
        }
        node
    }

    /// Builds a snapshot of this version with one member at address 7, followed by `hints`.
    fn with_member(version: u8, hints: &[u8]) -> Vec<u8> {
        let mut out = [&b"gossip-snapshot"[..], &[version, 0, 0, 0, 1]].concat();
        put_addr(&mut out, &7_u64);
        seal([&out, hints, &[0; 8]].concat())
    }

    #[test]
    fn newer_version_is_used_only_with_hints() {
        for (snapshot, hints) in [(with_member(2, b""), ""), (with_member(4, b"\0\x04here"), "here")] {
            let mut node = node("a", 1);
            node.restore(Instant::ZERO, &snapshot).unwrap();
            assert_eq!(node.restored_hints(&7), hints.as_bytes());
            assert_eq!(node.snapshot().to_vec(), snapshot);
        }
        let too_long = with_member(4, &[1; 2 + 257]);
        assert_eq!(node("a", 1).restore(Instant::ZERO, &too_long), Err(SnapshotError::Damaged));
        assert_eq!(node("a", 1).restore(Instant::ZERO, &with_member(6, b"")), Err(SnapshotError::Format));
    }

    #[test]
    fn hints_are_recovered_from_a_snapshot_and_from_the_journal() {
        let mut first = node("a", 1);
        first.recover(Instant::ZERO).finish();
        let early = first.snapshot().to_vec();
        first.restore(Instant::ZERO, &with_member(4, b"\0\x04here")).unwrap();
        first.assume(Instant::ZERO, [(Identity::new(NodeId::from_name("b"), 1), 7)].into_iter());
        let record = first.take_changes(Instant::ZERO);

        for snapshot in [early, first.snapshot().to_vec()] {
            let mut next = node("a", 2);
            let mut recovery = next.recover(Instant::ZERO);
            recovery.snapshot(&mut snapshot.chunks(3).map(Vec::from)).unwrap();
            recovery.record(&record).unwrap();
            recovery.finish();
            assert_eq!(next.restored_hints(&7), b"here");
        }
    }

    #[test]
    fn chunked_encoding_matches_to_vec() {
        for len in [1, 100, 1000, 1 << 20] {
            let mut node = filled();
            assert_eq!(read(&mut node, len, |_| ()), node.snapshot().to_vec());
        }
        let mut empty = node("a", 1);
        assert_eq!(read(&mut empty, 100, |_| ()), empty.snapshot().to_vec());
    }

    #[test]
    fn chunked_snapshot_tolerates_concurrent_writes() {
        let mut node = filled();
        let mut number = 0_u8;
        let snapshot = read(&mut node, 300, |node| {
            // Create, update, delete and recreate keys on both sides of the snapshot cursor.
            for key in [number, 59 - number, 100 + number] {
                let mut kv = node.kv_mut(Instant::ZERO);
                if key % 2 == 0 && kv.delete(Scope::Shared, [key]).is_ok() {
                    continue;
                }
                kv.set(Scope::Shared, [key], b"new").unwrap();
            }
            number += 1;
        });
        assert!(number > 5);
        let mut next = self::node("b", 1);
        next.restore(Instant::ZERO, &snapshot).unwrap();
        for key in 0..60_u8 {
            let [then, now] =
                [&filled(), &node].map(|node| node.kv().get(Scope::Shared, [key]).map(|at| at.value.to_vec()));
            let restored = next.kv().get(Scope::Shared, [key]).map(|entry| entry.value.to_vec());
            // Some keys changed twice, so the snapshot may hold an intermediate value.
            let known = [then, now, Some(b"new".to_vec())];
            assert!(known.contains(&restored), "{key}: {restored:?} is none of {known:?}");
        }
        // A later snapshot of the first node supplies the remaining writes.
        next.restore(Instant::ZERO, &node.snapshot().to_vec()).unwrap();
        assert_eq!(next.kv().fingerprint(), node.kv().fingerprint());
    }
}
