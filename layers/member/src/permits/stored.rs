//! The format of start permits and related records in the committee's key-value store. All are human-readable text.
//!
//! A task's *origin* is the generation of the member that submitted it. A *mark* is an origin's garbage collection
//! watermark.
//!
//! | key after the prefix | value |
//! |---|---|
//! | `ORIGIN.tNUMBER/START` | a permit: `MEMBER.GENERATION REQUEST DECIDED_MS UNIX_S`; up to 0.1.2 the first and the last |
//! | the same | a reservation, `reserved/DECIDED_MS`: the task has had no permit, whatever the marks say. It is `unchecked/…` at first |
//! | `HASH.HASH.key` | `TASK/DECIDED_MS`: the task that holds an [idempotency key](super::idempotency) |
//! | `ORIGIN` | a mark, `NUMBER/DECIDED_MS`: the permits of the origin's tasks up to this number may be deleted |
//! | `floor` | `GENERATION/DECIDED_MS`: the marks of origins up to this generation may be deleted |
//!
//! A `REQUEST` is a serial number, then `:CLAIM` if it has one, and then `:reserved` if it has replaced a reservation.
//!
//! Versions up to 0.1.2 expire a key by the number after its last space, so only permits contain a space.

use gossip_core::reserved::agreed::PERMITS;
use gossip_tasks::{Claim, TaskId};

/// The two clocks that determine a key's age.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    pub(super) decided_ms: u64,
    pub(super) unix_s: u64,
}

pub(super) fn permit_key(id: TaskId, start: u32) -> String {
    format!("{PERMITS}{id}/{start}")
}

pub(super) fn watermark_key(id: TaskId) -> String {
    let text = id.to_string();
    format!("{PERMITS}{}", text.rsplit_once(".t").map_or("", |(origin, _)| origin))
}

pub(super) fn floor_key() -> String {
    format!("{PERMITS}floor")
}

/// Formats the hash like a task's origin, so that versions up to 0.1.3 also treat the key as internal.
pub(super) fn idempotency_key(hash: u128) -> String {
    format!("{PERMITS}{:08x}.{}.key", hash >> 96, hash as u64)
}

pub(super) fn is_idempotency_key(key: &str) -> bool {
    crate::internal_keys::is_permit(key) && key.split('.').nth(2) == Some("key")
}

pub(super) const RESERVED: &str = "reserved";
pub(super) const UNCHECKED: &str = "unchecked";

/// A timestamped value: a reservation, or the task that holds an idempotency key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timestamped<'a> {
    pub(super) text: &'a str,
    pub(super) decided_ms: u64,
}

impl<'a> Timestamped<'a> {
    pub(super) fn value(self) -> Vec<u8> {
        format!("{}/{}", self.text, self.decided_ms).into_bytes()
    }

    pub(super) fn read(value: &'a [u8]) -> Option<Self> {
        let (text, decided_ms) = std::str::from_utf8(value).ok()?.split_once('/')?;
        Some(Self { text, decided_ms: decided_ms.parse().ok()? })
    }
}

pub(crate) fn is_reservation(value: &[u8]) -> bool {
    Timestamped::read(value).is_some_and(|it| [RESERVED, UNCHECKED].contains(&it.text))
}

/// Returns whether a value is a confirmed reservation, or a permit that replaced one.
pub(super) fn is_exempt_from_watermarks(value: &[u8]) -> bool {
    Timestamped::read(value).is_some_and(|it| it.text == RESERVED) || request_parts(value).any(|part| part == RESERVED)
}

/// Returns the claim under which a permit was granted.
pub(super) fn claim(value: &[u8]) -> Option<Claim> {
    request_parts(value).find_map(Claim::parse)
}

fn request_parts(value: &[u8]) -> impl Iterator<Item = &str> {
    std::str::from_utf8(value).ok().and_then(|text| text.split(' ').nth(1)).unwrap_or_default().split(':')
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Permit {
    /// The [partial](TaskId::partial) id of its task.
    pub(super) task: TaskId,
    pub(super) given: Time,
}

impl Permit {
    pub(super) fn value(holder: &str, time: Time) -> Vec<u8> {
        format!("{holder}{} {}", time.decided_ms, time.unix_s).into_bytes()
    }

    pub(super) fn read(key: &str, value: &[u8]) -> Option<Self> {
        let (task, _) = key.strip_prefix(PERMITS)?.split_once('/')?;
        let given = match std::str::from_utf8(value).ok()?.split(' ').collect::<Vec<_>>()[..] {
            [_, unix_s] => Time { decided_ms: 0, unix_s: unix_s.parse().ok()? },
            [_, _, decided_ms, unix_s] => Time { decided_ms: decided_ms.parse().ok()?, unix_s: unix_s.parse().ok()? },
            _ => return None,
        };
        Some(Self { task: TaskId::partial(task)?, given })
    }
}

/// A watermark for one origin's permits, or the global floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Watermark {
    pub(super) through: u64,
    pub(super) decided_ms: u64,
}

impl Watermark {
    pub(super) fn value(self) -> Vec<u8> {
        format!("{}/{}", self.through, self.decided_ms).into_bytes()
    }

    pub(super) fn read(value: &[u8]) -> Option<Self> {
        let (through, decided_ms) = std::str::from_utf8(value).ok()?.split_once('/')?;
        Some(Self { through: through.parse().ok()?, decided_ms: decided_ms.parse().ok()? })
    }

    /// Returns the origin's generation if `key` is a watermark key.
    pub(super) fn generation(key: &str) -> Option<u64> {
        Some(TaskId::partial(&format!("{}.t0", key.strip_prefix(PERMITS)?))?.origin.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal_keys::is_internal_agreed as is_internal;

    #[test]
    fn permits_of_all_versions_are_read() {
        let task = TaskId::partial("6e87284d.17.t42").unwrap();
        let (key, given) = (permit_key(task, 1), Time { decided_ms: 5, unix_s: 9 });
        assert_eq!(Permit::read(&key, &Permit::value("ab.17 3 ", given)), Some(Permit { task, given }));
        assert_eq!(Permit::read(&key, b"ab.17 9").unwrap().given, Time { decided_ms: 0, unix_s: 9 });
        assert_eq!(Watermark::generation(&watermark_key(task)), Some(17));
        assert!([key, watermark_key(task), floor_key(), idempotency_key(7)].iter().all(|key| is_internal(key)));
        assert!(!is_internal("started/backup"));
    }
}
