//! Identifies the keys that members use internally, which listings, exports and imports omit.

use gossip_core::kv::Scope;
use gossip_core::reserved::{agreed, key};

/// Returns whether a key in the key-value store is internal: the committee's membership record, or a member's ratings
/// of workers.
pub fn is_internal_key(scope: Scope, name: &[u8]) -> bool {
    key::is_internal(scope == Scope::Shared, name)
}

/// Returns whether the member immediately overwrites any value of this key, which advertises its workers' skills. The
/// key appears in listings, but a write to it would be lost.
pub fn is_overwritten_key(scope: Scope, name: &[u8]) -> bool {
    cfg!(feature = "tasks") && scope != Scope::Shared && name == key::WORK
}

/// Returns whether an agreed key is internal: the desired committee membership, or a task start permit.
pub fn is_internal_agreed(name: &str) -> bool {
    name == agreed::GROWTH || is_permit(name)
}

/// Applications may use the permit prefix too, so the rest of the key must also look like a task id.
pub(crate) fn is_permit(name: &str) -> bool {
    let Some(rest) = name.strip_prefix(agreed::PERMITS) else { return false };
    let mut parts = rest.split('.');
    let is_id = parts.next().is_some_and(|id| id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    rest == "floor" || is_id && parts.next().is_some_and(|generation| generation.parse::<u64>().is_ok())
}
