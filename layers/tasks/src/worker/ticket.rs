//! [`Ticket`]: the details of a run that its worker process keeps, so that a restarted member can adopt the run.

use core::fmt;

use gossip_core::Identity;

use crate::task::{Skill, Task, TaskId};

/// Identifies a run for [`PoolWorker::runs`](crate::PoolWorker::runs). Its text form stays readable by later versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    pub(crate) id: TaskId,
    pub(crate) start: u32,
    pub(crate) skill: Skill,
    pub(crate) is_last_attempt: bool,
    pub(crate) is_repeatable: bool,
}

impl Ticket {
    /// Creates a ticket from the fields of [`News::Run`](crate::News::Run).
    pub fn new(id: TaskId, start: u32, task: &Task) -> Self {
        let is_last_attempt = start > task.retries.into();
        Self { id, start, skill: task.skill.clone(), is_last_attempt, is_repeatable: task.is_repeatable() }
    }

    /// Parses the text form, ignoring any extra fields.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('/');
        let origin = Identity::new(fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Self {
            id: TaskId { origin, number: fields.next()?.parse().ok()? },
            start: fields.next()?.parse().ok()?,
            skill: Skill::parse_all(fields.next()?)?,
            is_last_attempt: fields.next()?.parse().ok()?,
            is_repeatable: fields.next()?.parse().ok()?,
        })
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id: TaskId { origin, number }, start, skill, is_last_attempt, is_repeatable } = self;
        write!(f, "{}/{}/{number}/{start}/{skill}/{is_last_attempt}/{is_repeatable}", origin.id, origin.generation)
    }
}
