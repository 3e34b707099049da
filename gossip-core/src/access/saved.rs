//! The persistent format of a node's access state: a format name, a checksum, and one record per admin. The current
//! admin comes first.

use alloc::vec::Vec;

use gossip_collections::Cursor;
use zeroize::Zeroizing;

use super::AccessError;
use super::crypto::{Secret, hash};
use super::list::Grant;

const MAGIC: &[u8] = b"gossip-access-1\n";

#[derive(Clone)]
pub(super) struct Record {
    /// The digest of the admin's id and the cluster label.
    pub(super) realm: [u8; 32],
    /// The secret half of the node's access key pair.
    pub(super) secret: Secret,
    pub(super) grant: Grant,
}

impl Record {
    fn encode(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new([&self.realm[..], &self.secret[..], &self.grant.expose()].concat())
    }

    fn read(rest: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { realm: rest.array()?, secret: Secret::new(rest.array()?), grant: Grant::read(rest)? })
    }
}

pub(super) fn encode<'a>(records: impl Iterator<Item = &'a Record>) -> Zeroizing<Vec<u8>> {
    let records: Vec<_> = records.map(Record::encode).collect();
    let content: Vec<&[u8]> = records.iter().map(|record| &record[..]).collect();
    Zeroizing::new([&[MAGIC, &hash(&content)][..], &content].concat().concat())
}

/// Decodes the saved records. Empty input means that this is the first start.
pub(super) fn decode(saved: &[u8]) -> Result<Vec<Record>, AccessError> {
    if saved.is_empty() {
        return Ok(Vec::new());
    }
    let parts = saved.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk);
    let (_, content) = parts.filter(|(sum, content)| hash(&[content]) == **sum).ok_or(AccessError::Damaged)?;
    let mut rest = Cursor::new(content);
    let present = Record::read(&mut rest).ok_or(AccessError::Damaged)?;
    Ok(core::iter::once(present).chain(Record::read(&mut rest)).collect())
}
