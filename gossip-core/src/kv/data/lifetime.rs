//! Interprets the expiry time of a key in the key-value store.
//!
//! Two TTLs of thousands of years are reserved as markers, one for ephemeral keys and one for deletions. Members
//! persist and forward these TTLs like any other.

use core::time::Duration;

use super::item::Item;
use crate::time::Instant;

/// The reserved TTL of an ephemeral key, which is deleted when its owner's process stops.
pub(in crate::kv) const THIS_RUN: Duration = Duration::from_millis(1 << 47);
/// The reserved TTL of a deleted key. The difference between this value and the remaining TTL is the age of the
/// deletion. Because TTLs are persisted and replicated, the age survives a restart and reaches new members.
const DELETED: Duration = Duration::from_millis(1 << 46);
/// A reserved TTL is still recognised after it has counted down by this much, which is about 140 years.
const TOLERANCE: Duration = Duration::from_millis(1 << 42);
/// A deletion that is at least this old is replicated together with its age. The age of a younger one is omitted.
const MIN_AGE: Duration = Duration::from_secs(30);

fn is_reserved(item: &Item, lifetime: Duration, now: Instant) -> bool {
    item.expires.is_some_and(|at| at > now + (lifetime - TOLERANCE) && at < now + (lifetime + TOLERANCE))
}

pub(in crate::kv) fn ends_with_run(item: &Item, now: Instant) -> bool {
    is_reserved(item, THIS_RUN, now)
}

/// Whether the item is a typed key, such as a counter or set, that has expired. Expired plain values are removed
/// instead of being retained.
pub(in crate::kv) fn is_expired_entry(item: &Item, now: Instant) -> bool {
    cfg!(feature = "values")
        && item.expires.is_some_and(|at| at <= now)
        && item.content().as_register().is_none()
        && item.is_visible()
}

/// Whether the item has a value that readers can see, meaning that it is neither deleted nor expired.
pub(in crate::kv) fn is_readable(item: &Item, now: Instant) -> bool {
    item.is_visible() && !is_expired_entry(item, now)
}

/// Starts measuring the time since a key was deleted, unless that has already started. Stops measuring if the key has a
/// value again.
pub(in crate::kv) fn start_age(item: &mut Item, now: Instant) {
    let has_age = is_reserved(item, DELETED, now);
    if has_age == item.is_visible() {
        item.expires = (!has_age).then(|| now + DELETED);
    }
}

/// Returns the time since the key was deleted, or `None` if it has a value.
pub(in crate::kv) fn age(item: &Item, now: Instant) -> Option<Duration> {
    item.expires.filter(|_| is_reserved(item, DELETED, now)).map(|at| (now + DELETED).since(at))
}

/// Returns the expiry time to send to other members. For a recent deletion this is `None`, so its age is not sent.
pub(in crate::kv) fn sent_expiry(item: &Item, now: Instant) -> Option<Instant> {
    item.expires.filter(|_| age(item, now).is_none_or(|age| age >= MIN_AGE))
}
