//! The content of a member's disk, and the writes that change it.

/// Everything that a member has on its disk. The default is a new, empty disk.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The identity of the member's cluster, from the last [`Write::Node`].
    pub cluster: Option<u64>,
    /// The node's snapshot, from the last [`Write::Node`].
    pub node: Option<Vec<u8>>,
    /// The batches of [`Write::Keys`], in their order. Those that the snapshot covers may be missing.
    pub keys: Vec<Batch>,
    /// The bytes of the last [`Write::TaskSnapshot`].
    pub task_snapshot: Option<Vec<u8>>,
    /// The batches of [`Write::Tasks`] that this snapshot does not cover, in their order.
    pub tasks: Vec<Batch>,
    /// The committee's log.
    pub committee: Option<Vec<u8>>,
    /// The length up to which that log is known to be synced, or 0. A bad record below it is damage, not a torn write.
    pub committee_synced: usize,
}

/// [`Stored::node`] and [`Stored::keys`], read while they are restored. A large store is then in memory only once.
pub struct Pieces<'a> {
    /// The node's snapshot in pieces of any size, if there is one.
    pub snapshot: Option<Box<dyn Iterator<Item = Vec<u8>> + 'a>>,
    /// The bytes of each batch.
    pub batches: Box<dyn Iterator<Item = Vec<u8>> + 'a>,
}

impl Pieces<'_> {
    /// Takes the node's snapshot and journal out of a disk in memory.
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
    /// The changes.
    pub bytes: Vec<u8>,
}

/// A write for the disk. The driver syncs it, and then calls [`Services::handle_written`](crate::Services::handle_written).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Append to the journal of keys. After a failure the same batches come again.
    Keys {
        /// The new entries.
        batches: Vec<Batch>,
        /// The snapshot holds the batches up to this number, so the journal may forget them.
        covered: u64,
    },
    /// Replace the node's snapshot atomically, by one that is taken from now on: see [`gossip_core::Node::snapshot`].
    /// The outcome is its length in bytes.
    Node {
        /// The member's generation. The next start needs a higher one.
        generation: u64,
        /// The identity of the cluster.
        cluster: Option<u64>,
    },
    /// Append to the journal of tasks. After a failure the same batches may come again.
    Tasks {
        /// The new entries.
        batches: Vec<Batch>,
    },
    /// Replace the snapshot of the tasks atomically.
    TaskSnapshot {
        /// The new content, in pieces.
        pieces: Vec<std::sync::Arc<[u8]>>,
        /// The number of the last batch that the snapshot holds.
        covered: u64,
    },
    /// Append to the committee's log, or replace it atomically. A write that fails must leave the log as it was.
    Committee {
        /// The records.
        bytes: Vec<u8>,
        /// Whether they replace the log.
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

/// Counters of the writes of keys since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskStats {
    /// Local writes that wait for the journal.
    pub waiting: usize,
    /// Appends to the journal. Each takes all changes, those of other members too.
    pub commits: u64,
    /// Snapshots of the node.
    pub snapshots: u64,
    /// The reason of the journal's last failure. It stays when the disk works again.
    pub last_error: Option<String>,
}
