//! The file format of a cluster backup, as specified in `docs/internals/wire-format.md`.

use std::fmt;

use gossip_committee::registry::Agreed;
use gossip_committee::{Faults, Put as _, Reader};
use gossip_core::kv::Content;
use gossip_core::kv::crdt::{self, Codec as _};
use sha2::{Digest as _, Sha256};

use super::{SavedCommittee, SharedKey, SharedValue, Snapshot};

const MAGIC: &[u8; 15] = b"gossip-backup\r\n";
const FORMAT: u8 = 1;
/// The magic bytes, the format, and the length of the whole file.
const HEADER: usize = MAGIC.len() + 1 + 8;
const CHECKSUM: usize = 32;
/// Suffix of the member's name in a partial snapshot. Names cannot contain spaces. Versions up to 0.1.4 can read such a
/// file, and show the suffix as part of the name.
const PARTIAL_SUFFIX: &str = " (partial)";

/// The reason why a file is not a valid snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileError {
    /// The file does not start with the magic bytes.
    NoSnapshot,
    /// The file has this format, from a later version.
    Format(u8),
    /// The file's length does not match its header.
    Length {
        /// The length in the header.
        expected: u64,
        /// The actual length.
        found: u64,
    },
    /// The checksum is wrong, or the content is invalid.
    Damaged,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSnapshot => f.write_str("it is not a snapshot created by `gossip snapshot save`"),
            Self::Format(format) => {
                write!(f, "the snapshot has format {format}, but this version reads format {FORMAT}")
            }
            Self::Length { expected, found } => {
                write!(f, "the snapshot is damaged: it has {found} bytes, but should have {expected}")
            }
            Self::Damaged => f.write_str("the snapshot is damaged: its content does not match its checksum"),
        }
    }
}

impl std::error::Error for FileError {}

impl Snapshot {
    /// Encodes the snapshot as a file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = [&MAGIC[..], &[FORMAT], &[0; 8]].concat();
        out.put_integer(self.unix_ms);
        let mark = if self.is_partial { PARTIAL_SUFFIX } else { "" };
        out.put_block(format!("{}{mark}", self.by).as_bytes());
        out.put_integer(self.shared.len() as u64);
        self.shared.iter().for_each(|key| write_shared(key, &mut out));
        out.push(u8::from(self.committee.is_some()));
        self.committee.iter().for_each(|committee| write_committee(committee, &mut out));

        let len = (out.len() + CHECKSUM) as u64;
        out[HEADER - 8..HEADER].copy_from_slice(&len.to_be_bytes());
        let checksum = Sha256::digest(&out);
        out.extend_from_slice(&checksum);
        out
    }

    /// Returns whether the start of a file shows that [`Self::from_bytes`] would reject it, so that the rest need not
    /// be read.
    pub fn has_wrong_header(beginning: &[u8]) -> bool {
        MAGIC.iter().chain([&FORMAT]).zip(beginning).any(|(expected, found)| expected != found)
    }

    /// Decodes and verifies a snapshot file.
    ///
    /// # Errors
    /// See [`FileError`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, FileError> {
        let (format, rest) = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first).ok_or(FileError::NoSnapshot)?;
        if *format != FORMAT {
            return Err(FileError::Format(*format));
        }
        let expected = u64::from_be_bytes(*rest.first_chunk().ok_or(FileError::Damaged)?);
        if expected != bytes.len() as u64 {
            return Err(FileError::Length { expected, found: bytes.len() as u64 });
        }
        let (content, checksum) = bytes.split_last_chunk::<CHECKSUM>().ok_or(FileError::Damaged)?;
        let body = content.get(HEADER..).filter(|_| Sha256::digest(content)[..] == checksum[..]);
        body.and_then(|body| read(&mut Reader::new(body))).ok_or(FileError::Damaged)
    }
}

fn read(reader: &mut Reader<'_>) -> Option<Snapshot> {
    let unix_ms = reader.integer()?;
    let origin = reader.text()?;
    let is_partial = origin.ends_with(PARTIAL_SUFFIX);
    let by = origin.strip_suffix(PARTIAL_SUFFIX).unwrap_or(origin).to_owned();
    let shared = (0..reader.count(4)?).map(|_| read_shared(reader)).collect::<Option<_>>()?;
    let committee = if reader.flag()? { Some(read_committee(reader)?) } else { None };
    reader.is_empty().then_some(Snapshot { unix_ms, by, shared, committee, is_partial })
}

fn write_shared(key: &SharedKey, out: &mut Vec<u8>) {
    out.put_block(&key.name);
    out.put_integer(key.expires_ms.map_or(0, |unix_ms| unix_ms.max(1)));
    out.push(u8::from(matches!(key.value, SharedValue::Typed(_))));
    match &key.value {
        SharedValue::Plain(bytes) => out.put_block(bytes),
        SharedValue::Typed(content) => {
            let mut bytes = Vec::new();
            content.encode(&mut |piece| bytes.extend_from_slice(piece));
            out.put_block(&bytes);
        }
    }
}

fn read_shared(reader: &mut Reader<'_>) -> Option<SharedKey> {
    let name = reader.block()?.to_vec();
    let expires_ms = Some(reader.integer()?).filter(|unix_ms| *unix_ms > 0);
    let value = if reader.flag()? {
        SharedValue::Typed(Box::new(Content::decode(&mut crdt::Reader::new(reader.block()?)).ok()?))
    } else {
        SharedValue::Plain(reader.block()?.to_vec())
    };
    Some(SharedKey { name, value, expires_ms })
}

fn write_committee(committee: &SavedCommittee, out: &mut Vec<u8>) {
    out.push(u8::from(committee.is_confirmed));
    out.push(u8::from(committee.faults == Faults::Lies));
    out.put_integer(committee.highest_token);
    out.put_integer(committee.seats.len() as u64);
    committee.seats.iter().for_each(|name| out.put_block(name.as_bytes()));
    out.put_block(&serde_json::to_vec(&committee.growth).unwrap_or_default());
    out.put_integer(committee.keys.len() as u64);
    for (name, agreed) in &committee.keys {
        out.put_block(name.as_bytes());
        out.put_block(&agreed.value);
        out.put_integer(agreed.version);
        out.put_node(agreed.by);
    }
}

fn read_committee(reader: &mut Reader<'_>) -> Option<SavedCommittee> {
    let is_confirmed = reader.flag()?;
    let faults = if reader.flag()? { Faults::Lies } else { Faults::Crashes };
    let highest_token = reader.counter()?;
    let seats = (0..reader.count(1)?).map(|_| reader.text().map(str::to_owned)).collect::<Option<_>>()?;
    let growth = serde_json::from_slice(reader.block()?).ok()?;
    let keys = (0..reader.count(19)?).map(|_| read_agreed(reader)).collect::<Option<_>>()?;
    Some(SavedCommittee { is_confirmed, highest_token, faults, seats, growth, keys })
}

fn read_agreed(reader: &mut Reader<'_>) -> Option<(String, Agreed)> {
    let name = reader.text()?.to_owned();
    Some((name, Agreed { value: reader.block()?.to_vec(), version: reader.counter()?, by: reader.node()? }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use gossip_core::NodeId;

    use super::*;
    use crate::Growth;

    fn snapshot() -> Snapshot {
        let agreed = Agreed { value: b"v2".to_vec(), version: 300, by: NodeId::from_bytes([0xaa; 16]) };
        let committee = SavedCommittee {
            is_confirmed: true,
            highest_token: 301,
            faults: Faults::Crashes,
            seats: vec!["a".into()],
            growth: Some(Growth { size: 3, tags: BTreeMap::new() }),
            keys: vec![("config".into(), agreed)],
        };
        let key =
            SharedKey { name: b"colour".to_vec(), value: SharedValue::Plain(b"blue".to_vec()), expires_ms: Some(9) };
        Snapshot { unix_ms: 1 << 40, by: "a".into(), shared: vec![key], committee: Some(committee), is_partial: false }
    }

    /// The golden file pins format 1, and must never change.
    #[test]
    fn format_1_is_written_and_read() {
        let golden = include_bytes!("format-1.snapshot");
        assert_eq!(snapshot().to_bytes(), golden);
        assert_eq!(Snapshot::from_bytes(golden), Ok(snapshot()));
    }

    #[test]
    fn every_flipped_bit_and_every_other_length_is_refused() {
        let bytes = snapshot().to_bytes();
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(Snapshot::from_bytes(&damaged).is_err(), "bit {bit}");
        }
        assert!((0..bytes.len()).all(|len| Snapshot::from_bytes(&bytes[..len]).is_err()));
        assert!(Snapshot::from_bytes(&[&bytes[..], b"\n"].concat()).is_err());
    }
}
