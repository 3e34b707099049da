//! [`Output`]: the I/O requests and events that a member emits to its driver and the application.

#[cfg(feature = "committee")]
use gossip_committee::registry::ClientNews;
use gossip_core::Event;
#[cfg(feature = "tasks")]
use gossip_tasks::{ArchiveJob, News, TaskId};

use crate::disk::Write;
use crate::inbox::InboxMessage;
use crate::query;
use crate::reach::{ConnectionTest, Findings};

/// An I/O request for the driver or an event for the application, from [`Member::poll`](crate::Member::poll) or
/// [`Services::poll`](crate::Services::poll).
#[derive(Debug)]
#[non_exhaustive]
pub enum Output<P> {
    /// Perform this write, and then call [`Services::handle_written`](crate::Services::handle_written).
    Write(Write),
    /// Resolve this contact, and then call [`Services::handle_resolved`](crate::Services::handle_resolved).
    Lookup(String),
    /// An event of the node. Only [`Member::poll`](crate::Member::poll) returns these.
    Event(Event<P>),
    /// The result of [`Services::save`](crate::Services::save). A failed write is still retried.
    Saved {
        /// The result applies to all unresolved tickets up to and including this one.
        through: u64,
        /// The error, if the writes were not persisted.
        result: Result<(), String>,
    },
    /// An incoming query, or an event for a query that this member sent.
    Query(query::News),
    /// The results of the reachability test with this id.
    Reach(u64, Findings),
    /// Test this connection, and then call
    /// [`Reach::handle_connection_test`](crate::reach::Reach::handle_connection_test). Only emitted after
    /// [`Reach::enable_connection_tests`](crate::reach::Reach::enable_connection_tests).
    TestConnection(ConnectionTest),
    /// An event from the committee.
    #[cfg(feature = "committee")]
    Committee(ClientNews),
    /// A task event. The changes that caused it are on disk, unless the disk is failing.
    #[cfg(feature = "tasks")]
    Task(News),
    /// Perform this operation on the files with evicted task results, and then call
    /// [`Tasks::handle_archive_job`](gossip_tasks::Tasks::handle_archive_job). Only emitted if
    /// [`Stored::task_archive`](crate::Stored::task_archive) is set.
    #[cfg(feature = "tasks")]
    Archive(ArchiveJob),
    /// Emitted instead of [`News::Kept`] for a task that this member could not persist.
    #[cfg(feature = "tasks")]
    TaskNotSaved {
        /// Id of the task.
        id: TaskId,
        /// The disk's error.
        reason: String,
    },
    /// Follows [`Services::leave`](crate::Services::leave): the local workers have been removed and must stop their
    /// tasks.
    WorkStopped,
    /// The handoff is complete or has timed out, so the node can leave now.
    HandedOver,
    /// Replace the inbox on disk atomically, and then call
    /// [`Services::handle_inbox_written`](crate::Services::handle_inbox_written). Only emitted if
    /// [`Settings::inbox`](crate::Settings::inbox) is set.
    WriteInbox(Vec<InboxMessage>),
    /// New messages are in the [`Inbox`](crate::Inbox).
    Letters,
    /// The outcome of [`Services::cancel_task`](crate::Services::cancel_task).
    #[cfg(feature = "tasks")]
    Cancelled {
        /// Id of the task.
        id: TaskId,
        /// The reason why the task may still run, if any.
        result: Result<(), crate::CancelError>,
    },
    /// The member has become [ready](crate::Phase::Ready). Emitted once.
    Ready,
}
