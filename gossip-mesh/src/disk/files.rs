//! Reads and writes the member's files in the data directory. All calls block.

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use gossip_core::broadcast::MessageId;
use gossip_core::{Peer, SnapshotPieces, SnapshotSum};
use gossip_handle::Handle;
use gossip_member::{Batch, InboxMessage, OpenError, Pieces, Stored, Write};
use gossip_store::{DataDir, Journal, Log, Part, Seen};
#[cfg(feature = "tasks")]
use gossip_tasks::{ArchiveJob, ArchiveLocation};

use super::Opened;
use crate::error::{Cause, Error, ErrorKind, Result};
use crate::lock;

/// Size of the pieces of the snapshot that are read under one lock of the node, in bytes.
const PIECE: usize = 64 << 10;
/// The folder of the tasks within the data directory.
const TASKS: &str = "tasks";
/// The file with the access list and the key of the cluster.
#[cfg(feature = "encryption")]
const ACCESS: &str = "access";

/// The open files of a member. Each has a lock of its own, so that a slow one delays no other.
#[derive(Debug)]
pub(crate) struct Files {
    dir: DataDir,
    folder: PathBuf,
    name: String,
    keys: Mutex<Journal>,
    tasks: Mutex<Part>,
    #[cfg(feature = "tasks")]
    results: gossip_store::Results,
    committee: Mutex<Log>,
    seen: Option<SeenFile>,
}

impl Files {
    /// Opens a data directory. It must have this name if that `is_binding`.
    pub(crate) fn open(folder: &Path, name: String, is_binding: bool, unix_ms: u64) -> Result<Opened> {
        let wanted = is_binding.then(|| name.clone());
        let (dir, start) = DataDir::open(folder, wanted.as_deref(), || name, unix_ms).map_err(failure)?;
        if start.state_missing {
            warn!("the data directory has no snapshot from the previous run; starting without its older keys");
        }
        if start.state_missing || start.identity.generation == dir.first_generation() {
            dir.set_joining(true).map_err(failure)?;
        }
        let (tasks, saved) = Part::open(folder, TASKS).map_err(failure)?;
        #[cfg(feature = "tasks")]
        let results = gossip_store::Results::new(folder);
        let (committee, logged) = Log::open(folder).map_err(failure)?;
        let before = Seen::read(folder).map_err(|error| Error::of_data_file("read", folder, &error))?;
        let seen = Some(SeenFile { folder: folder.into(), before, file: None, has_failed: false });
        let read = |batch: gossip_store::Batch| Batch { stamp: batch.generation, bytes: batch.writes };
        let stored = Stored {
            cluster: start.cluster,
            is_joining: dir.is_joining(),
            task_snapshot: saved.state,
            tasks: saved.batches.into_iter().map(read).collect(),
            #[cfg(feature = "tasks")]
            task_archive: Some(results.list().map_err(failure)?),
            committee_synced: logged.as_ref().map_or(0, |logged| logged.synced),
            committee: logged.map(|logged| logged.bytes),
            ..Stored::default()
        };
        let (keys, tasks, committee) = (Mutex::new(start.journal), Mutex::new(tasks), Mutex::new(committee));
        let files = Self {
            dir,
            folder: folder.into(),
            name: start.name.clone(),
            keys,
            tasks,
            #[cfg(feature = "tasks")]
            results,
            committee,
            seen,
        };
        Ok(Opened {
            name: start.name,
            generation: start.identity.generation,
            first_generation: files.dir.first_generation(),
            files,
            stored,
        })
    }

    /// Lets `restore` read the node's snapshot and journal. If a read fails, they end early, and the result is that error.
    pub(crate) fn read<R>(&self, restore: impl FnOnce(Pieces<'_>) -> R) -> Result<R> {
        let failed = Cell::new(None);
        let keep = |read: Result<Vec<u8>, gossip_store::Error>| read.map_err(|error| failed.set(Some(error))).ok();
        let snapshot = self.dir.snapshot().map_err(failure)?.map(|pieces| Box::new(pieces.map_while(keep)) as _);
        let batches = lock(&self.keys).batches().map_err(failure)?;
        let batches = Box::new(batches.map(|read| read.map(|batch| batch.writes)).map_while(keep));
        let restored = restore(Pieces { snapshot, batches });
        failed.take().map_or(Ok(restored), |error| Err(failure(error)))
    }

    /// Reads the unread messages of a data directory that is open.
    pub(crate) fn read_inbox(folder: &Path) -> Result<Vec<InboxMessage>> {
        let unread = gossip_store::inbox::read(folder).map_err(failure)?;
        Ok(unread.into_iter().map(|(from, data)| InboxMessage { from, data: data.into() }).collect())
    }

    /// Replaces the unread messages. They are on disk when this returns.
    pub(crate) fn write_inbox(&self, unread: &[InboxMessage]) -> Result<(), String> {
        self.check_present()?;
        let unread = unread.iter().map(|letter| (letter.from, &*letter.data));
        gossip_store::inbox::write(&self.folder, unread).map_err(|error| error.message)
    }

    /// Returns no bytes if there is no such file.
    #[cfg(feature = "encryption")]
    pub(crate) fn read_access(&self) -> Result<Vec<u8>> {
        let path = self.folder.join(ACCESS);
        match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Ok(bytes) if bytes.is_empty() => Err(Error::new(ErrorKind::Disk, format!("{} is empty", path.display()))
                .hint("restore it from a backup, or remove it and start with an open invite")),
            read => read.map_err(|error| Error::of_data_file("read", &path, &error)),
        }
    }

    #[cfg(feature = "encryption")]
    pub(crate) fn write_access(&self, bytes: &[u8]) -> Result<()> {
        gossip_store::atomic::write(&self.folder, ACCESS, bytes).map_err(|error| Error::new(ErrorKind::Disk, error))
    }

    pub(crate) fn take_seen(&mut self) -> Option<SeenFile> {
        self.seen.take()
    }

    pub(crate) fn check_room(&self) -> Result<(), String> {
        self.check_present()?;
        self.dir.check_room().map_err(|error| error.message)
    }

    fn check_present(&self) -> Result<(), String> {
        self.dir.check_present().map_err(|error| error.message)
    }

    pub(crate) fn used_and_free_bytes(&self) -> Option<(u64, u64)> {
        Some((self.dir.data_bytes(TASKS), self.dir.free_bytes()?))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.dir.bytes()
    }

    /// Names the file whose content a member has refused, if that is the error.
    pub(crate) fn damage(&self, error: &OpenError) -> Option<Error> {
        match error {
            OpenError::Snapshot(reason) => Some(self.dir.damaged_state(reason)),
            OpenError::Journal(reason) => Some(self.dir.damaged_journal(reason)),
            OpenError::Tasks => Some(lock(&self.tasks).damaged()),
            _ => None,
        }
        .map(failure)
    }

    /// Makes a write. It is on disk when this returns.
    pub(crate) fn write<P: Peer>(&self, write: Write, node: &Handle<P>) -> Result<u64, String> {
        self.check_present()?;
        match write {
            Write::Keys { batches, covered } => lock(&self.keys).append(&entries(batches), covered),
            Write::Node { generation, cluster, is_joining } => self.write_node(node, generation, cluster, is_joining),
            Write::Tasks { batches } => lock(&self.tasks).append(&entries(batches)),
            Write::TaskSnapshot { pieces, covered } => lock(&self.tasks).save_pieces(&pieces, covered).map(|()| 0),
            Write::Committee { bytes, replace } => lock(&self.committee).write(&bytes, replace).map(|()| 0),
        }
        .map_err(|error| error.message)
    }

    /// Performs an operation on the files with evicted task results. Returns the item that was read, if any.
    #[cfg(feature = "tasks")]
    pub(crate) fn run_archive_job(&self, job: ArchiveJob) -> Result<Vec<u8>, String> {
        self.check_present()?;
        let outcome = match job {
            ArchiveJob::Read(location) => return self.read_result(location),
            ArchiveJob::Write { file, items, total_bytes } => self.results.write(file, &items, total_bytes),
            ArchiveJob::Delete(files) => self.results.delete(&files),
        };
        outcome.map(|()| Vec::new()).map_err(|error| error.message)
    }

    #[cfg(feature = "tasks")]
    pub(crate) fn read_result(&self, location: ArchiveLocation) -> Result<Vec<u8>, String> {
        self.results.read(location.file, location.item).map_err(|error| error.message)
    }

    /// Replaces the snapshot and returns its length. No crash leaves an incomplete snapshot without the marker.
    fn write_node<P: Peer>(
        &self,
        node: &Handle<P>,
        generation: u64,
        cluster: Option<u64>,
        is_joining: bool,
    ) -> Result<u64, gossip_store::Error> {
        if is_joining {
            self.dir.set_joining(true)?;
        }
        let mut len = 0;
        self.dir.save(&self.name, generation, cluster, |file| {
            write_snapshot(node, file)?;
            file.stream_position().map(|end| len = end)
        })?;
        self.dir.set_joining(is_joining)?;
        Ok(len)
    }
}

/// The ids of the messages that this member has received.
#[derive(Debug)]
pub(crate) struct SeenFile {
    folder: PathBuf,
    /// Message ids received before the restart. `None` if there was no previous run, or it never saw another member.
    before: Option<HashSet<MessageId>>,
    /// Opened when this member first sees another live one.
    file: Option<Seen>,
    has_failed: bool,
}

impl SeenFile {
    /// Whether the last generation was in a cluster.
    pub(crate) fn was_member(&self) -> bool {
        self.before.is_some()
    }

    /// Whether the last generation has received a message. None if there was none, or it was always alone.
    pub(crate) fn had(&self, id: MessageId) -> Option<bool> {
        Some(self.before.as_ref()?.contains(&id))
    }

    /// Writes ids, and keeps at least the last `max`. Without ids it only creates the file.
    pub(crate) fn record(&mut self, ids: &[MessageId], max: usize) {
        let mut write = || {
            let file = match &mut self.file {
                Some(file) => file,
                None => self.file.insert(Seen::open(&self.folder, max)?),
            };
            file.add_all(ids)
        };
        let written = write();
        if let (false, Err(error)) = (std::mem::replace(&mut self.has_failed, written.is_err()), written) {
            let path = self.folder.display();
            warn!(
                "cannot write the list of received messages to {path}, so they may be repeated after a restart: {error}"
            );
        }
    }
}

fn failure(error: gossip_store::Error) -> Error {
    let (kind, cause) = match error.kind {
        gossip_store::ErrorKind::WrongName => (ErrorKind::Invalid, Some(Cause::OtherName)),
        gossip_store::ErrorKind::InUse => (ErrorKind::Disk, Some(Cause::DirectoryInUse)),
        _ => (ErrorKind::Disk, None),
    };
    Error { hint: error.hint.clone(), cause, ..Error::new(kind, error) }
}

fn entries(batches: Vec<Batch>) -> Vec<gossip_store::Batch> {
    batches.into_iter().map(|batch| gossip_store::Batch { generation: batch.stamp, writes: batch.bytes }).collect()
}

/// Writes a snapshot piece by piece, while the node goes on working.
fn write_snapshot<P: Peer>(handle: &Handle<P>, file: &mut File) -> io::Result<()> {
    let (mut pieces, mut buffer, mut more) = (SnapshotPieces::new(), Vec::with_capacity(2 * PIECE), true);
    while more {
        more = handle.with(|node, _| node.snapshot().piece(&mut pieces, PIECE, &mut buffer));
        file.write_all(&buffer)?;
        buffer.clear();
    }
    let (at, count) = pieces.count();
    file.seek(SeekFrom::Start(at))?;
    file.write_all(&count)?;
    // The checksum covers the whole file, with the number that was just written.
    file.rewind()?;
    let mut sum = SnapshotSum::default();
    buffer.resize(PIECE, 0);
    loop {
        match file.read(&mut buffer)? {
            0 => return file.write_all(&sum.finish()),
            len => sum.add(&buffer[..len]),
        }
    }
}
