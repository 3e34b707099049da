//! The latest version of every request and response. Explicit re-exports shadow the released types of the same name.

pub use super::types::agent::grown::{Error, Health};
pub use super::types::committee::grown::{AgreedKeys, Decisions, Locks, SetCommittee};
pub use super::types::members::grown::{Member, Members};
pub use super::types::tasks::grown::{
    BatchEvent, SubmitTask, SubmitTasks, Task, TaskAccepted, TaskEnded, TaskRefused, Tasks,
};
pub use super::types::workers::grown::{AddPart, EndTask, EndTasks, SetSlots, Worker, Workers};
pub use super::types::*;
