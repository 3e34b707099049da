//! The *listing*, the first item of an archive file. It lets a member rebuild its index without reading the records.
//!
//! ```text
//! Unix time of the write in ms 8 | (origin's id 16 | generation 8 | number 8 | retention left in ms 8 | length 8)…
//! ```

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::store::FAILED_RETENTION;
use crate::task::TaskId;

/// The description of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Listed {
    pub(super) id: TaskId,
    pub(super) expires_at: Instant,
    /// What it counts towards the quota.
    pub(super) charge: u64,
}

pub(super) fn encode(now: Instant, unix_ms: u64, records: &[Listed]) -> Vec<u8> {
    let mut bytes = unix_ms.to_be_bytes().to_vec();
    for Listed { id, expires_at, charge } in records {
        let retention_ms = u64::try_from(expires_at.since(now).as_millis()).unwrap_or(u64::MAX);
        bytes.extend(id.origin.id.as_bytes());
        bytes.extend([id.origin.generation, id.number, retention_ms, *charge].into_iter().flat_map(u64::to_be_bytes));
    }
    bytes
}

/// Returns the file's age at the Unix time `unix_ms`, and its records. Their retention continues from `now`.
pub(super) fn decode(now: Instant, unix_ms: u64, mut bytes: &[u8]) -> Option<(Duration, Vec<Listed>)> {
    let age = Duration::from_millis(unix_ms.saturating_sub(take_number(&mut bytes)?));
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let origin = Identity::new(NodeId::from_bytes(take(&mut bytes)?), take_number(&mut bytes)?);
        let id = TaskId { origin, number: take_number(&mut bytes)? };
        let retention = Duration::from_millis(take_number(&mut bytes)?).min(FAILED_RETENTION);
        records.push(Listed { id, expires_at: now + retention.saturating_sub(age), charge: take_number(&mut bytes)? });
    }
    Some((age, records))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    take(bytes).map(u64::from_be_bytes)
}
