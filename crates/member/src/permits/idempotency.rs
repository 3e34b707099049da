//! Chooses the one task that may start among those with the same idempotency key, skill and needs.
//!
//! Version 0.1.4 ignores the needs, and knows only the *skill entry*: an agreed key for the idempotency key and the skill.
//! The first task always takes that entry, so members of 0.1.4 start no repetition. An entry that 0.1.4 has written
//! shuts out all other tasks, because the needs of its holder are unknown.
//!
//! Otherwise the *needs entry* decides, whose name also hashes the needs. Tasks without needs save that second write,
//! unless a task with needs holds the skill entry.

use gossip_committee::registry::{Command, Condition};
use gossip_core::Peer;
use gossip_tasks::TaskId;

use super::Cx;
use super::stored::{self, Dated};

/// Stands between a holder with needs and the time. Version 0.1.4 writes only the slash, and reads the rest as part of the time.
const WITH_NEEDS: &str = "/+";
/// The same for a holder without needs.
const WITHOUT_NEEDS: &str = "/00";

/// The task that may start under an idempotency key.
pub(super) enum KeyHolder {
    /// Also for a task without such a key.
    ThisTask,
    Other(TaskId),
    /// The writes would give the key to this task.
    Nobody {
        writes: Vec<Command>,
    },
}

/// An agreed key, as one task sees it.
struct Entry<'a> {
    key: String,
    value: &'a str,
    version: u64,
    holder: Option<TaskId>,
}

impl<'a> Entry<'a> {
    fn read<P: Peer>(cx: &'a Cx<'_, P>, hash: u128, id: TaskId) -> Self {
        let key = stored::idempotency_key(hash);
        let (value, version) = cx.get(&key).unwrap_or_default();
        let holder = match Dated::read(value).and_then(|it| TaskId::partial(it.text)) {
            Some(holder) if stored::mark_key(holder) != stored::mark_key(id) => Some(holder),
            Some(holder) if holder.number == id.number => Some(id),
            // An origin accepts a key again once it has forgotten the first task.
            _ => None,
        };
        Self { key, value: std::str::from_utf8(value).unwrap_or_default(), version, holder }
    }

    fn write(&self, value: &str) -> Command {
        Command::Write { key: self.key.clone(), value: Some(value.into()), condition: Condition::Version(self.version) }
    }
}

pub(super) fn holder<P: Peer>(cx: &Cx<'_, P>, id: TaskId) -> KeyHolder {
    let Some(skill_hash) = cx.tasks.cluster_key(id) else { return KeyHolder::ThisTask };
    let Some(needs_hash) = cx.tasks.cluster_key_with_needs(id) else { return KeyHolder::ThisTask };
    let skill_entry = Entry::read(cx, skill_hash, id);
    let needs_entry = Entry::read(cx, needs_hash, id);
    let has_needs = cx.tasks.has_needs(id);

    let needs_decide = skill_entry.value.contains(WITH_NEEDS) || has_needs && skill_entry.value.contains(WITHOUT_NEEDS);
    let missing = match (skill_entry.holder, needs_entry.holder) {
        (Some(holder), _) if !needs_decide && holder != id => return KeyHolder::Other(holder),
        (Some(_), _) if !needs_decide => return KeyHolder::ThisTask,
        (_, Some(holder)) if holder != id => return KeyHolder::Other(holder),
        (Some(_), Some(_)) => return KeyHolder::ThisTask,
        (Some(_), None) => vec![needs_entry],
        (None, None) if has_needs => vec![skill_entry, needs_entry],
        (None, _) => vec![skill_entry],
    };

    let separator = if has_needs { WITH_NEEDS } else { WITHOUT_NEEDS };
    let value = format!("{id}{separator}{}", cx.time().decided_ms);
    KeyHolder::Nobody { writes: missing.iter().map(|entry| entry.write(&value)).collect() }
}
