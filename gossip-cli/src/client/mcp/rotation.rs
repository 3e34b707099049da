//! Alternates the priority of `wait` between events and tasks, so that neither can starve the other.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of skills that are remembered. Beyond it, events regain priority for all skills.
const MAX_SERVED: usize = 256;

/// The skills that have had a task since the last response with events, or `None` if no task has priority.
///
/// Priority is tracked by skill, so that the tasks of one sub-agent do not use up the turn of another.
#[derive(Default)]
pub(super) struct Rotation(Mutex<Option<HashSet<String>>>);

impl Rotation {
    /// Whether a call with these skills looks for a task before it looks for events.
    pub(super) fn has_priority(&self, skills: &[String]) -> bool {
        self.served().as_ref().is_some_and(|served| skills.iter().any(|skill| !served.contains(skill)))
    }

    pub(super) fn record_events(&self) {
        *self.served() = Some(HashSet::new());
    }

    /// Records that a call with these skills has returned a task.
    pub(super) fn record_task(&self, skills: &[String]) {
        let mut served = self.served();
        if let Some(served) = served.as_mut() {
            served.extend(skills.iter().cloned());
        }
        served.take_if(|served| served.len() > MAX_SERVED);
    }

    fn served(&self) -> MutexGuard<'_, Option<HashSet<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
