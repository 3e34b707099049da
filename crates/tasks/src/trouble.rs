//! Health: workers that cannot be reached, and tasks with too few copies.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::replica::copies::Missing;
use crate::store::Role;
use crate::task::Record;
use crate::tasks::Tasks;

/// A copy that is on its way counts as missing after this time.
const COPY_TIME: Duration = Duration::from_secs(10);

/// Something that does not work, from [`Tasks::troubles`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// A live member advertises work, but does not acknowledge offers or tasks. It is probed until it answers.
    UnreachableWorker {
        /// The member.
        worker: NodeId,
        /// When the first message to it was given up.
        since: Instant,
    },
    /// Unfinished tasks that this member owns have too few copies, because keepers are down, full or silent. Members that
    /// have left the cluster are not missed here.
    TooFewCopies {
        /// Number of such tasks.
        tasks: usize,
        /// When the first of them lost a copy.
        since: Instant,
    },
}

impl Trouble {
    /// When the trouble began.
    pub fn since(&self) -> Instant {
        match self {
            Self::UnreachableWorker { since, .. } | Self::TooFewCopies { since, .. } => *since,
        }
    }
}

impl Tasks {
    /// Everything that does not work. Empty if all is well. Looks at each task that this member owns.
    pub fn troubles<P: Peer>(&self, node: &Node<P>, now: Instant) -> Vec<Trouble> {
        let workers = self.unreachable_workers().map(|(worker, since)| Trouble::UnreachableWorker { worker, since });
        let wanted = self.promised(node, |status| status != Status::Left);
        let mut short = Vec::new();
        for log in self.store.logs.values().filter(|log| log.role != Role::Keeper && log.open > 0) {
            let too_few = (log.told.len() < wanted).then_some(self.replica.resized_at());
            let counts = |missing: &&Missing| missing.is_refused || missing.since + COPY_TIME <= now;
            let short_since = |record: &Record| {
                let missing = record.missing.iter().filter(counts).map(|missing| Some(missing.since));
                missing.chain(too_few).min().map(|since| since.unwrap_or(record.submitted).max(record.submitted))
            };
            short.extend(log.records.values().filter(|record| !record.has_ended()).filter_map(short_since));
        }
        let copies = short.iter().min().map(|since| Trouble::TooFewCopies { tasks: short.len(), since: *since });
        workers.chain(copies).collect()
    }
}
