//! Deduplicates at-most-once tasks across the cluster: among tasks with the same idempotency key, skill and needs
//! (worker requirements), only one may start.
//!
//! The first task always acquires the *skill entry*, a key in the committee's store that is derived from the idempotency
//! key and the skill. A stored entry that does not say whether its holder has needs blocks all other tasks.
//!
//! Otherwise the *needs entry*, whose name also hashes the needs, decides. Tasks without needs skip that second write,
//! unless a task with needs holds the skill entry.

use gossip_committee::registry::{Command, Condition};
use gossip_core::Peer;
use gossip_tasks::TaskId;

use super::Cx;
use super::stored::{self, Timestamped};

/// Separates a holder that has needs from the timestamp. Stored entries may have only the slash.
const WITH_NEEDS: &str = "/+";
/// The separator for a holder without needs.
const WITHOUT_NEEDS: &str = "/00";

/// The task that may start under an idempotency key.
pub(super) enum KeyHolder {
    /// This task holds the key, or has no idempotency key.
    ThisTask,
    Other(TaskId),
    /// No task holds the key. `writes` would acquire it for this task.
    Vacant {
        writes: Vec<Command>,
    },
}

/// An agreed key, as seen by one task.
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
        let holder = match Timestamped::read(value).and_then(|it| TaskId::partial(it.text)) {
            Some(holder) if stored::watermark_key(holder) != stored::watermark_key(id) => Some(holder),
            Some(holder) if holder.number == id.number => Some(id),
            // A submitting member accepts a key again once it has forgotten the first task.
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
    KeyHolder::Vacant { writes: missing.iter().map(|entry| entry.write(&value)).collect() }
}
