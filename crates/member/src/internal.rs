//! The keys that members write for themselves. Lists, exports and imports leave them out.

use gossip_core::kv::Scope;
use gossip_core::reserved::{agreed, key};

/// Whether a key of the key-value store is internal: the committee's notice, or a member's opinions on workers.
pub fn is_internal_key(scope: Scope, name: &[u8]) -> bool {
    key::is_internal(scope == Scope::Shared, name)
}

/// Whether a member replaces each value of this key at once: it is the own key with the skills of its workers. Lists show
/// the key, but a write to it would be lost.
pub fn is_overwritten_key(scope: Scope, name: &[u8]) -> bool {
    cfg!(feature = "tasks") && scope != Scope::Shared && name == key::WORK
}

/// Whether an agreed key is internal: the wanted seats, or about the permit to start a task.
pub fn is_internal_agreed(name: &str) -> bool {
    name == agreed::GROWTH || is_permit(name)
}

/// Applications may have keys with the prefix of permits, too. Theirs do not go on like the id of a task.
pub(crate) fn is_permit(name: &str) -> bool {
    let Some(rest) = name.strip_prefix(agreed::PERMITS) else { return false };
    let mut parts = rest.split('.');
    let is_id = parts.next().is_some_and(|id| id.len() == 8 && id.bytes().all(|byte| byte.is_ascii_hexdigit()));
    rest == "floor" || is_id && parts.next().is_some_and(|generation| generation.parse::<u64>().is_ok())
}
