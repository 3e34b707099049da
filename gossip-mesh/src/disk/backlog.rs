//! Tells a write that waits for a thread from one that waits for the disk. The member only sees that it is late.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use gossip_member::{Kind, Problem};

use crate::lock;

/// Time after which a write that has not started explains the member's disk problems.
const LATE: Duration = Duration::from_secs(1);

pub(crate) const REASON: &str = "a write has not started, because no thread is available to run it";
pub(crate) const ADVICE: &str =
    "let the runtime's blocking pool run the member's calls, or raise the process's limit on threads";

/// The writes that have not started, and when each was queued.
#[derive(Default)]
pub(crate) struct Backlog(Mutex<Vec<Weak<Instant>>>);

impl Backlog {
    /// Records a write. Drop the result when it starts.
    pub(crate) fn add(&self, now: Instant) -> Arc<Instant> {
        let entry = Arc::new(now);
        let mut entries = lock(&self.0);
        entries.retain(|entry| entry.strong_count() > 0);
        entries.push(Arc::downgrade(&entry));
        entry
    }

    pub(crate) fn is_late(&self, now: Instant) -> bool {
        lock(&self.0).iter().filter_map(Weak::upgrade).any(|queued| now >= *queued + LATE)
    }

    /// Corrects the problems that would blame the disk.
    pub(crate) fn explain(&self, now: Instant, problems: &mut [Problem]) {
        if !self.is_late(now) {
            return;
        }
        for problem in problems.iter_mut().filter(|problem| matches!(problem.kind, Kind::Disk | Kind::CommitteeLog)) {
            problem.message = format!("{}; {REASON}", problem.message);
            problem.next = ADVICE.into();
        }
    }
}
