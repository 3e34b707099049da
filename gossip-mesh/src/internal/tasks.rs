//! The low-level interface to the task queue.

pub use crate::tasks::archive::Loaded;
pub use crate::tasks::batch::{Batch, Update};
pub use crate::tasks::clients::{Order, Queue, Watch};
pub use crate::tasks::parts::Cursor;
pub use crate::tasks::runs::{Run, RunError};
pub use crate::tasks::view::View;
use crate::tasks::{Extras, Task};
use crate::transport::Address;

/// Private methods of [`Mesh`](crate::Mesh) for the task queue.
pub trait MeshTasksExt<P: Address> {
    /// Returns the low-level interface to the task queue, for workers outside this process and for monitors.
    fn task_queue(&self) -> Queue<P>;
}

/// Private methods of [`Submission`](crate::tasks::Submission).
pub trait SubmissionExt {
    /// The default number of retries for calls that wait for the result, whose caller sees a failure.
    const RETRIES_IF_AWAITED: u8 = 2;

    /// Takes a task and its settings as they are, without the checks of the options.
    fn from_parts(task: Task, extras: Extras) -> Self;

    /// See [`Extras::mark_key_as_generated`].
    fn with_generated_key(self) -> Self;
}
