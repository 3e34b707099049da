//! The things that a member hands to its driver and to the application.

#[cfg(feature = "committee")]
use gossip_committee::registry::ClientNews;
use gossip_core::Event;
#[cfg(feature = "tasks")]
use gossip_tasks::{News, TaskId};

use crate::disk::Write;
use crate::inbox::Letter;
use crate::query;
use crate::reach::Findings;

/// A job for the driver, or news for the application, from [`Member::poll`](crate::Member::poll) or
/// [`Services::poll`](crate::Services::poll).
#[derive(Debug)]
#[non_exhaustive]
pub enum Output<P> {
    /// Make this write, and then call [`Services::handle_written`](crate::Services::handle_written).
    Write(Write),
    /// Resolve this contact, and then call [`Services::handle_resolved`](crate::Services::handle_resolved).
    Lookup(String),
    /// An event of the node. Only [`Member::poll`](crate::Member::poll) returns these.
    Event(Event<P>),
    /// The outcome of [`Services::save`](crate::Services::save). A write that failed is still repeated.
    Saved {
        /// The outcome is that of all tickets up to this one which had none yet.
        through: u64,
        /// The reason, if the writes are not on disk.
        result: Result<(), String>,
    },
    /// A question for this member, or news of a query of its own.
    Query(query::News),
    /// The findings of the reachability test with this number.
    Reach(u64, Findings),
    /// News of the committee.
    #[cfg(feature = "committee")]
    Committee(ClientNews),
    /// News of the tasks. The changes that led to it are on disk, unless the disk refuses them.
    #[cfg(feature = "tasks")]
    Task(News),
    /// Takes the place of [`News::Kept`] for a task that is not on this member's disk.
    #[cfg(feature = "tasks")]
    TaskNotSaved {
        /// Id of the task.
        id: TaskId,
        /// The disk's error.
        reason: String,
    },
    /// After [`Services::leave`](crate::Services::leave): the workers here are removed, and must stop their tasks.
    WorkStopped,
    /// After that: other members have all that this one has accepted, or the time for that is over. The node may leave now.
    HandedOver,
    /// Replace the inbox on disk atomically, and then call
    /// [`Services::handle_inbox_written`](crate::Services::handle_inbox_written). Only a member with
    /// [`Settings::inbox`](crate::Settings::inbox) asks for that.
    WriteInbox(Vec<Letter>),
    /// New messages are in the [`Inbox`](crate::Inbox).
    Letters,
    /// The outcome of [`Services::cancel_task`](crate::Services::cancel_task).
    #[cfg(feature = "tasks")]
    Cancelled {
        /// Id of the task.
        id: TaskId,
        /// The reason why the task may still run, if there is one.
        result: Result<(), crate::CancelError>,
    },
    /// The member has become [ready](crate::Phase::Ready). That happens once.
    Ready,
}
