//! The meanings of an item's expiry time.
//!
//! Two lifetimes of thousands of years are reserved. Members of version 0.1.4 or older count them down, store them and pass
//! them on as they do all others. A new field would not reach a member through them.

use core::time::Duration;

use super::item::Item;
use crate::time::Instant;

/// The lifetime of an own key that ends with the run of its owner.
pub(in crate::kv) const THIS_RUN: Duration = Duration::from_millis(1 << 47);
/// The lifetime that a deleted key gets. Its rest tells the age of the deletion, also after a restart or at a new member.
const DELETED: Duration = Duration::from_millis(1 << 46);
/// A reserved lifetime is recognised for this time, about 140 years.
const TOLERANCE: Duration = Duration::from_millis(1 << 42);
/// The age of a younger deletion is not sent.
const MIN_AGE: Duration = Duration::from_secs(30);

fn is_reserved(item: &Item, lifetime: Duration, now: Instant) -> bool {
    item.expires.is_some_and(|at| at > now + (lifetime - TOLERANCE) && at < now + (lifetime + TOLERANCE))
}

pub(in crate::kv) fn ends_with_run(item: &Item, now: Instant) -> bool {
    is_reserved(item, THIS_RUN, now)
}

/// Whether an item is a typed key that has expired. A plain value is removed instead.
pub(in crate::kv) fn is_hidden(item: &Item, now: Instant) -> bool {
    cfg!(feature = "values")
        && item.expires.is_some_and(|at| at <= now)
        && item.content().as_register().is_none()
        && item.is_visible()
}

/// Whether readers see a value in an item.
pub(in crate::kv) fn is_shown(item: &Item, now: Instant) -> bool {
    item.is_visible() && !is_hidden(item, now)
}

/// Starts the age of an item without a value, unless it has one. An item with a value has none.
pub(in crate::kv) fn start_age(item: &mut Item, now: Instant) {
    let has_age = is_reserved(item, DELETED, now);
    if has_age == item.is_visible() {
        item.expires = (!has_age).then(|| now + DELETED);
    }
}

/// Returns the time since a key was deleted. None if it has a value.
pub(in crate::kv) fn age(item: &Item, now: Instant) -> Option<Duration> {
    item.expires.filter(|_| is_reserved(item, DELETED, now)).map(|at| (now + DELETED).since(at))
}

/// Returns the expiry time to send.
pub(in crate::kv) fn sent_expiry(item: &Item, now: Instant) -> Option<Instant> {
    item.expires.filter(|_| age(item, now).is_none_or(|age| age >= MIN_AGE))
}
