//! Resubmission of a task that did not succeed. Its record then links to the new task, its *retry*, on all replicas.

use alloc::string::ToString as _;

use gossip_core::{Instant, Node, Peer};

use crate::extras::{Extras, LOST_MACHINES, MAX_EXTRAS_LEN, RETRIED_AS};
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

impl Record {
    /// Returns the [partial](TaskId::partial) id of the task that was submitted to retry this one.
    pub fn retried_as(&self) -> Option<TaskId> {
        TaskId::partial(core::str::from_utf8(self.extras.get(RETRIED_AS)?).ok()?)
    }
}

impl Extras {
    /// Returns the settings for a retry of the task `id`. It has no delay and no lost machines, and its idempotency key
    /// is derived from `id`.
    #[must_use]
    pub fn for_retry_of(&self, id: TaskId) -> Self {
        let mut extras = self.without_idempotency_key().without(LOST_MACHINES);
        extras.set_delay(core::time::Duration::ZERO);
        extras.set_idempotency_key(alloc::format!("\0retry of {id}").as_bytes());
        extras
    }
}

impl Tasks {
    /// Records that a task was resubmitted as `retry`, unless it already has a retry.
    pub fn set_retried_as<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, retry: TaskId) {
        self.run_command(node, now, |tasks| tasks.link_retry(id, retry));
    }

    pub(crate) fn link_retry(&mut self, id: TaskId, retry: TaskId) {
        let Some(record) = self.get_or_receipt(id).filter(|record| record.retried_as().is_none()) else { return };
        let mut extras = record.extras.clone();
        extras.set(RETRIED_AS, retry.to_string().as_bytes());
        if extras.as_bytes().len() > MAX_EXTRAS_LEN {
            return;
        }
        if record.is_receipt() {
            self.store.change_receipt(id, |receipt| receipt.extras = extras);
        } else {
            self.store.change(id, |record| record.extras = extras);
            self.forward_record(id);
        }
    }
}
