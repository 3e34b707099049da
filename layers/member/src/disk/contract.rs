//! The interface between a member and its disk: what the member reads at startup, and the writes that it requests.
//!
//! See [`crate::disk`] for the driver (the code that performs the I/O), snapshots, journals and batches.

/// Everything that a member has on its disk. The default is a new, empty disk.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The identity of the member's cluster, from the last [`Write::Node`].
    pub cluster: Option<u64>,
    /// Whether the keys on this disk have never been a full copy of the cluster's, from the last [`Write::Node`].
    pub is_joining: bool,
    /// The node's snapshot, from the last [`Write::Node`].
    pub node: Option<Vec<u8>>,
    /// The batches of [`Write::Keys`], in their order. Those that the snapshot covers may be missing.
    pub keys: Vec<Batch>,
    /// The bytes of the last [`Write::TaskSnapshot`].
    pub task_snapshot: Option<Vec<u8>>,
    /// The batches of [`Write::Tasks`] that this snapshot does not cover, in their order.
    pub tasks: Vec<Batch>,
    /// The number and the first item of each file with evicted task results, in ascending order. `None` if the driver
    /// does not store such files, in which case evicted results are dropped.
    pub task_archive: Option<Vec<(u64, Vec<u8>)>>,
    /// The committee's log.
    pub committee: Option<Vec<u8>>,
    /// The length in bytes up to which the committee's log is known to be synced, or 0. An invalid record within
    /// that length means corruption. One after it may be an append that a crash interrupted.
    pub committee_synced: usize,
}

/// The node's snapshot and journal as iterators, an alternative to [`Stored::node`] and [`Stored::keys`].
///
/// This lets the driver stream the files during recovery, so that a large store is not held in memory twice.
pub struct Pieces<'a> {
    /// The node's snapshot in chunks of any size, if there is one.
    pub snapshot: Option<Box<dyn Iterator<Item = Vec<u8>> + 'a>>,
    /// The bytes of each batch of the node's journal, oldest first.
    pub batches: Box<dyn Iterator<Item = Vec<u8>> + 'a>,
}

impl Pieces<'_> {
    /// Moves the node's snapshot and journal out of `stored`.
    pub(crate) fn take(stored: &mut Stored) -> Self {
        let batches = Box::new(std::mem::take(&mut stored.keys).into_iter().map(|batch| batch.bytes));
        Self { snapshot: stored.node.take().map(|bytes| Box::new(std::iter::once(bytes)) as _), batches }
    }
}

impl std::fmt::Debug for Pieces<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pieces").finish_non_exhaustive()
    }
}

/// An entry of a journal. The disk numbers the entries from 1, across all generations of the member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// For keys, the member's generation. For tasks, the Unix time in milliseconds.
    pub stamp: u64,
    /// The encoded changes.
    pub bytes: Vec<u8>,
}

/// A write that the member requests. The driver performs and syncs it, and then calls
/// [`Services::handle_written`](crate::Services::handle_written).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Append to the journal of keys. After a failure, the next append repeats the same batches.
    Keys {
        /// The batches to append, in this order.
        batches: Vec<Batch>,
        /// The snapshot covers the batches up to this number, so the journal may drop them.
        covered: u64,
    },
    /// Atomically replace the node's snapshot with one that the driver takes after this request, using
    /// [`gossip_core::Node::snapshot`]. The driver reports the snapshot's length in bytes as the result.
    Node {
        /// The member's generation. The next start needs a higher one.
        generation: u64,
        /// The identity of the cluster.
        cluster: Option<u64>,
        /// The new value of [`Stored::is_joining`]. Save `true` before the rest of this write, and `false` after it.
        is_joining: bool,
    },
    /// Append to the journal of tasks. After a failure, the next append may repeat the same batches.
    Tasks {
        /// The batches to append, in this order.
        batches: Vec<Batch>,
    },
    /// Replace the snapshot of the tasks atomically.
    TaskSnapshot {
        /// The new snapshot, as chunks to write in order.
        pieces: Vec<std::sync::Arc<[u8]>>,
        /// The number of the last batch that the snapshot holds.
        covered: u64,
    },
    /// Append to the committee's log, or replace it atomically. A write that fails must leave the log as it was.
    Committee {
        /// The encoded log records.
        bytes: Vec<u8>,
        /// Whether the records replace the whole log. Otherwise they are appended.
        replace: bool,
    },
}

/// The target of a [`Write`]. Each file has at most one write in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum File {
    /// See [`Write::Keys`].
    Keys,
    /// See [`Write::Node`].
    Node,
    /// See [`Write::Tasks`].
    Tasks,
    /// See [`Write::TaskSnapshot`].
    TaskSnapshot,
    /// See [`Write::Committee`].
    Committee,
}

impl Write {
    /// The file that this write changes.
    pub fn file(&self) -> File {
        match self {
            Self::Keys { .. } => File::Keys,
            Self::Node { .. } => File::Node,
            Self::Tasks { .. } => File::Tasks,
            Self::TaskSnapshot { .. } => File::TaskSnapshot,
            Self::Committee { .. } => File::Committee,
        }
    }
}

/// Statistics on saving the key-value store to disk, since the member's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskStats {
    /// Number of local writes that wait for the next append to the journal.
    pub waiting: usize,
    /// Number of successful appends to the journal. Each saves all changes so far, including other members' writes.
    pub commits: u64,
    /// Number of snapshots of the node that were written.
    pub snapshots: u64,
    /// The journal's most recent error. It is kept after the disk recovers.
    pub last_error: Option<String>,
}
