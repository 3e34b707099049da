//! All requests and answers, each in its latest form. A name in a list shadows the released type of that name.

pub use super::types::agent::grown::{Error, Health};
pub use super::types::committee::grown::{AgreedKeys, Decisions, Locks, SetCommittee};
pub use super::types::members::grown::{Member, Members};
pub use super::types::tasks::grown::{
    BatchEvent, SubmitTask, SubmitTasks, Task, TaskAccepted, TaskEnded, TaskRefused, Tasks,
};
pub use super::types::workers::grown::{AddPart, EndTask, EndTasks, SetSlots, Worker, Workers};
pub use super::types::*;
