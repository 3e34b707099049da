//! The data directory, which persists a member's identity, keys and member list across restarts.
//!
//! It also stores the member's *generation*, a number that increases with every start.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
#[cfg(target_has_atomic = "64")]
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

use gossip_core::{Identity, NodeId};
#[cfg(not(target_has_atomic = "64"))]
use portable_atomic::AtomicU64;

use crate::atomic;
use crate::error::{Error, ErrorKind};
use crate::identity::Record;
use crate::journal::{self, Journal};
use crate::mark::{self, Mark};
use crate::presence::Presence;
use crate::system::{self, Lock};

const LOCK: &str = "lock";
const IDENTITY: &str = "identity.json";
const STATE: &str = "state.bin";
const CLUSTER: &str = "cluster";
/// A verifiable copy of the cluster id, needed because the released format of `cluster` has no checksum.
const CLUSTER_MARK: &str = "cluster.mark";
/// The file that records the first generation to use this directory.
const CREATED: &str = "created.mark";
/// An empty file that exists until the directory holds a full copy of the cluster's keys.
const JOINING: &str = "joining";

/// Minimum free disk space in bytes. Writes are rejected below this threshold so that they do not fail halfway.
const RESERVE: u64 = 1 << 20;

/// Size of the pieces in which the snapshot is read, in bytes.
const PIECE: usize = 256 << 10;

/// An open data directory. It is locked against other agents until this value is dropped.
#[derive(Debug)]
pub struct DataDir {
    folder: PathBuf,
    /// The generation in the identity file.
    generation: AtomicU64,
    first_generation: u64,
    /// The cluster's identity in its file, or 0 if there is no such file.
    cluster: AtomicU64,
    presence: Presence,
    _lock: Lock,
}

/// The state loaded from the data directory at startup.
#[derive(Debug)]
pub struct Start {
    /// The name of the member.
    pub name: String,
    /// The member's id and its new generation.
    pub identity: Identity,
    /// The identity of the member's cluster, if it was ever in one.
    pub cluster: Option<u64>,
    /// Whether a previously written snapshot is missing.
    pub state_missing: bool,
    /// The journal. It has all changes since the snapshot, and perhaps older ones.
    pub journal: Journal,
}

impl DataDir {
    /// Opens or creates the directory and starts a new generation, which is higher than all previous ones and is
    /// durable when this returns.
    ///
    /// `name` is the member name given by the user. If it is `None`, a new directory gets its name from `otherwise`.
    pub fn open(
        folder: &Path,
        name: Option<&str>,
        otherwise: impl FnOnce() -> String,
        now_ms: u64,
    ) -> Result<(Self, Start), Error> {
        atomic::create_folder(folder).map_err(|error| Error::cannot("create the data directory", folder, &error))?;
        close_to_others(folder)?;
        let mut dir = Self {
            _lock: lock(folder)?,
            presence: Presence::of(folder)?,
            folder: folder.to_path_buf(),
            generation: AtomicU64::new(0),
            first_generation: 0,
            cluster: AtomicU64::new(0),
        };
        let (identity, has_state, cluster) = (dir.read(IDENTITY)?, dir.snapshot()?.is_some(), dir.cluster()?);
        dir.cluster.store(cluster.unwrap_or_default(), Ordering::Relaxed);
        if identity.is_none() && has_state {
            return Err(dir.identity_missing());
        }
        let last = identity.map(|bytes| dir.last_life(&bytes, name)).transpose()?;
        let (journal, newest) = Journal::open(folder)?;
        let last_generation = last.as_ref().map(|last| last.generation);
        let record = match last {
            Some(last) => dir.next_life(last, newest, now_ms)?,
            None if newest.is_some() => return Err(dir.identity_missing()),
            None => Record { name: name.map_or_else(otherwise, ToString::to_string), generation: now_ms.max(1) },
        };
        dir.first_generation = dir.mark_creation(last_generation, record.generation)?;
        dir.write(IDENTITY, &record.encode())?;
        cluster.map(|cluster| dir.mark_cluster(cluster)).transpose()?;
        dir.generation.store(record.generation, Ordering::Relaxed);
        // The journal only drops batches that a snapshot covers, so a snapshot must have existed.
        let state_missing = !has_state && journal.numbers().0 > 1;
        let identity = Identity::new(NodeId::from_name(&record.name), record.generation);
        Ok((dir, Start { name: record.name, identity, cluster, state_missing, journal }))
    }

    /// Returns the first generation known to have used this directory.
    pub fn first_generation(&self) -> u64 {
        self.first_generation
    }

    /// Reads or initialises the first generation. A missing or corrupt file only makes the directory appear newer.
    fn mark_creation(&self, last: Option<u64>, present: u64) -> Result<u64, Error> {
        if let (Some(_), Ok(Some(first))) = (last, mark::read(&self.folder.join(CREATED))) {
            return Ok(u64::from_be_bytes(first));
        }
        let first = last.unwrap_or(present);
        self.write(CREATED, &mark::encode(&first.to_be_bytes()))?;
        Ok(first)
    }

    /// Reads the newest snapshot in pieces, if there is one.
    pub fn snapshot(&self) -> Result<Option<impl Iterator<Item = Result<Vec<u8>, Error>> + use<>>, Error> {
        let path = self.folder.join(STATE);
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.map_err(|error| Error::cannot("read", &path, &error))?,
        };
        Ok(Some(std::iter::from_fn(move || {
            let mut piece = Vec::with_capacity(PIECE);
            let read = (&file).take(PIECE as u64).read_to_end(&mut piece);
            read.map(|len| (len > 0).then_some(piece)).map_err(|error| Error::cannot("read", &path, &error)).transpose()
        })))
    }

    /// Replaces the snapshot, which `state` writes. The generation and the cluster's identity are replaced, too, if
    /// they have changed while the node ran.
    pub fn save(
        &self,
        name: &str,
        generation: u64,
        cluster: Option<u64>,
        state: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<(), Error> {
        let cluster = cluster.unwrap_or_default();
        if self.cluster.load(Ordering::Relaxed) != cluster {
            // Remove the old copy first, so that a crash never leaves the two files inconsistent.
            let mark = self.folder.join(CLUSTER_MARK);
            if mark.exists() {
                let removed = fs::remove_file(&mark).and_then(|()| atomic::sync_name(&mark));
                removed.map_err(|error| Error::cannot("remove", &mark, &error))?;
            }
            self.write(CLUSTER, format!("{cluster:016x}\n").as_bytes())?;
            self.mark_cluster(cluster)?;
            self.cluster.store(cluster, Ordering::Relaxed);
        }
        if self.generation.load(Ordering::Relaxed) != generation {
            self.write(IDENTITY, &Record { name: name.to_string(), generation }.encode())?;
            self.generation.store(generation, Ordering::Relaxed);
        }
        atomic::write_with(&self.folder, STATE, state)
            .map_err(|error| Error::cannot("write", &self.folder.join(STATE), &error))
    }

    /// Returns whether the stored keys have never been a full copy of the cluster's.
    pub fn is_joining(&self) -> bool {
        self.folder.join(JOINING).exists()
    }

    /// Sets the result of [`Self::is_joining`]. It is durable when this returns.
    pub fn set_joining(&self, is_joining: bool) -> Result<(), Error> {
        let path = self.folder.join(JOINING);
        match (self.is_joining(), is_joining) {
            (false, true) => self.write(JOINING, b""),
            (true, false) => fs::remove_file(&path)
                .and_then(|()| atomic::sync_name(&path))
                .map_err(|error| Error::cannot("remove", &path, &error)),
            _ => Ok(()),
        }
    }

    /// Checks that the directory, the identity file and the journal still exist. Writes to a deleted file would
    /// succeed, but be lost on restart.
    pub fn check_present(&self) -> Result<(), Error> {
        self.presence.check(&[IDENTITY, journal::JOURNAL_FILE])
    }

    /// The free bytes of the disk, if the file system reports its size.
    pub fn free_bytes(&self) -> Option<u64> {
        system::free_bytes(&self.folder)
    }

    /// Checks that the disk has enough free space to accept writes.
    pub fn check_room(&self) -> Result<(), Error> {
        // If the file system does not report its size, a full disk is only detected when a write fails.
        let Some(free) = self.free_bytes().filter(|free| *free < RESERVE) else { return Ok(()) };
        let (folder, free) = (self.folder.display(), free / 1024);
        let message = format!(
            "the disk that holds {folder} is full: {free} KiB are free, but {} KiB must stay free",
            RESERVE / 1024
        );
        Err(Error::new(ErrorKind::Full, &self.folder, message))
    }

    /// Total size of the files in the folder, in bytes.
    pub fn bytes(&self) -> u64 {
        size(&self.folder)
    }

    /// Returns the combined size of the keys, the committee log and one [`Part`](crate::Part). Unlike [`Self::bytes`],
    /// this stays cheap if the directory contains many unrelated files.
    pub fn data_bytes(&self, part: &str) -> u64 {
        let files = [STATE, journal::JOURNAL_FILE, crate::log::FILE].map(|name| fs::metadata(self.folder.join(name)));
        files.iter().flatten().map(fs::Metadata::len).sum::<u64>() + size(&self.folder.join(part))
    }

    /// Returns the error for a journal that the node cannot restore.
    pub fn damaged_journal(&self, reason: impl std::fmt::Display) -> Error {
        journal::refused(&self.folder, &reason.to_string())
    }

    /// Returns the error for a snapshot that the node cannot restore.
    pub fn damaged_state(&self, reason: impl std::fmt::Display) -> Error {
        let file = self.folder.join(STATE);
        Error::damaged(&file, reason).hint(
            "restore it from a backup, or move it away: the agent then starts without its older keys and fetches \
             them from the members that it joins",
        )
    }

    fn last_life(&self, bytes: &[u8], name: Option<&str>) -> Result<Record, Error> {
        let file = self.folder.join(IDENTITY);
        let last = Record::decode(bytes).map_err(|reason| {
            Error::damaged(&file, reason).hint(
                "restore it from a backup, or move the whole directory away: the agent then starts as a new member, \
                 without the own keys that it wrote before",
            )
        })?;
        if let Some(name) = name.filter(|name| *name != last.name) {
            let folder = self.folder.display();
            let message = format!("the data directory {folder} belongs to `{}`, not to `{name}`", last.name);
            return Err(Error::new(ErrorKind::WrongName, &self.folder, message)
                .hint("use that name, or give each member its own data directory"));
        }
        Ok(last)
    }

    /// Chooses a generation higher than both the previous one and any found in the journal.
    fn next_life(&self, last: Record, written: Option<u64>, now_ms: u64) -> Result<Record, Error> {
        let newest = last.generation.max(written.unwrap_or(0));
        // Use at least the wall-clock time, because a run without this directory derives its generation from it.
        let generation = newest.checked_add(1).map(|next| next.max(now_ms)).ok_or_else(|| {
            let file = self.folder.join(IDENTITY);
            Error::damaged(&file, "its generation number has reached the maximum")
                .hint("move the whole directory away: the agent then starts as a new member")
        })?;
        Ok(Record { generation, ..last })
    }

    fn identity_missing(&self) -> Error {
        let identity = self.folder.join(IDENTITY);
        let message = format!("{} is missing, but the member's other files exist", identity.display());
        Error::new(ErrorKind::Damaged, &identity, message)
            .hint("restore it from a backup, or move the whole directory away: the agent then starts as a new member")
    }

    fn cluster(&self) -> Result<Option<u64>, Error> {
        let Some(bytes) = self.read(CLUSTER)? else { return Ok(None) };
        let text = std::str::from_utf8(&bytes).unwrap_or_default().trim();
        let id = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
        let hint = "remove it: the agent fetches the cluster's identity again when it joins";
        let damaged = |reason| Error::damaged(&self.folder.join(CLUSTER), reason).hint(hint);
        let id = id.ok_or_else(|| damaged("it does not have 16 hexadecimal digits"))?;
        match mark::read(&self.folder.join(CLUSTER_MARK))
            .map_err(|error| error.hint_if_damaged("remove it: it is only a copy"))?
        {
            Some(copy) if copy != id.to_be_bytes() => Err(damaged("it differs from its copy in cluster.mark")),
            _ => Ok(Some(id)),
        }
    }

    /// Creates the copy of the cluster's identity, unless it exists.
    fn mark_cluster(&self, id: u64) -> Result<(), Error> {
        let mark = Mark::open(&self.folder, CLUSTER_MARK, &id.to_be_bytes());
        mark.map(drop).map_err(|error| Error::cannot("write", &self.folder.join(CLUSTER_MARK), &error))
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        atomic::read(&self.folder.join(name))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<(), Error> {
        atomic::write(&self.folder, name, bytes)
            .map_err(|error| Error::cannot("write", &self.folder.join(name), &error))
    }
}

fn size(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let of = |entry: fs::DirEntry| entry.metadata().map(|it| if it.is_dir() { size(&entry.path()) } else { it.len() });
    entries.flat_map(of).sum()
}

/// Removes other users' access to the directory's files, since the stored keys can contain secrets.
fn close_to_others(folder: &Path) -> Result<(), Error> {
    for file in [LOCK, IDENTITY, STATE, CLUSTER].iter().chain(&journal::FILES).map(|name| folder.join(name)) {
        system::close_to_others(&file).map_err(|error| Error::cannot("restrict access to", &file, &error))?;
    }
    Ok(())
}

/// Locks a folder, and writes the id of this process into the lock's file.
fn lock(folder: &Path) -> Result<Lock, Error> {
    let path = folder.join(LOCK);
    let mut lock = Lock::take(&path, |holder| in_use(folder, holder.trim()))?;
    lock.file
        .set_len(0)
        .and_then(|()| lock.file.write_all(lock.process.to_string().as_bytes()))
        .map_err(|error| Error::cannot("write", &path, &error))?;
    Ok(lock)
}

/// Returns the error for a locked directory, including the holder's process id if it is known.
fn in_use(folder: &Path, holder: &str) -> Error {
    let process = if holder.is_empty() { String::new() } else { format!(" (process {holder})") };
    let message = format!("another agent{process} uses the data directory {}", folder.display());
    Error::new(ErrorKind::InUse, folder, message).hint("stop it, or give each member its own data directory")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Batch;

    fn open(folder: &Path, name: Option<&str>) -> Result<(DataDir, Start), Error> {
        DataDir::open(folder, name, || "generated".into(), 1000)
    }

    #[test]
    #[cfg(unix)]
    fn a_folder_is_free_though_a_child_has_a_copy_of_its_lock() {
        let folder = tempfile::tempdir().unwrap();
        let held = lock(folder.path()).unwrap();
        let _of_child = held.file.try_clone().unwrap();
        assert_eq!(lock(folder.path()).unwrap_err().kind, ErrorKind::InUse);

        drop(held);
        lock(folder.path()).unwrap();
    }

    #[test]
    fn each_life_has_a_higher_generation_even_if_the_clock_stands_or_goes_back() {
        let folder = tempfile::tempdir().unwrap();
        let mut last = 0;
        for now_ms in [1000, 1000, 5, 7000] {
            let (_dir, start) = DataDir::open(folder.path(), Some("a"), String::new, now_ms).unwrap();
            assert!(start.identity.generation > last, "{} after {last}", start.identity.generation);
            last = start.identity.generation;
        }
        assert_eq!(last, 7000);
    }

    #[test]
    fn the_first_generation_outlasts_restarts() {
        let folder = tempfile::tempdir().unwrap();
        let first_at =
            |now_ms| DataDir::open(folder.path(), Some("a"), String::new, now_ms).unwrap().0.first_generation();
        assert_eq!([10, 20, 30].map(first_at), [10; 3]);
        fs::remove_file(folder.path().join(CREATED)).unwrap();
        assert_eq!([40, 50].map(first_at), [30; 2]);
    }

    #[test]
    fn a_generation_that_grew_while_the_node_ran_counts() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, _) = open(folder.path(), Some("a")).unwrap();
        dir.save("a", 9000, Some(7), |file| file.write_all(b"state")).unwrap();
        drop(dir);
        let (dir, start) = open(folder.path(), None).unwrap();
        assert_eq!(start.identity.generation, 9001);
        assert!(dir.snapshot().unwrap().unwrap().eq([Ok(b"state".to_vec())]));
        assert_eq!(start.cluster, Some(7));
    }

    #[test]
    fn a_cluster_changes_and_is_learned_again_after_its_file_was_removed() {
        let folder = tempfile::tempdir().unwrap();
        for (found, next) in [(None, 7), (Some(7), 8), (None, 9), (Some(9), 9)] {
            let (dir, start) = open(folder.path(), Some("a")).unwrap();
            assert_eq!(start.cluster, found);
            dir.save("a", start.identity.generation, Some(next), |_| Ok(())).unwrap();
            if next == 8 {
                fs::remove_file(folder.path().join(CLUSTER)).unwrap();
            }
        }
    }

    #[test]
    fn a_generation_that_only_the_journal_knows_counts() {
        let folder = tempfile::tempdir().unwrap();
        let (_dir, mut start) = open(folder.path(), Some("a")).unwrap();
        start.journal.append(&[Batch { generation: 9000, writes: vec![] }], 0).unwrap();
        drop((_dir, start));
        assert_eq!(open(folder.path(), None).unwrap().1.identity.generation, 9001);
    }

    #[test]
    fn a_journal_without_an_identity_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (_dir, mut start) = open(folder.path(), Some("a")).unwrap();
        start.journal.append(&[Batch { generation: 1, writes: vec![] }], 0).unwrap();
        drop((_dir, start));
        fs::remove_file(folder.path().join(IDENTITY)).unwrap();
        assert!(open(folder.path(), None).unwrap_err().message.contains("identity.json is missing"));
    }

    #[test]
    fn a_name_stays_and_a_different_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(open(folder.path(), None).unwrap().1.name, "generated");
        assert_eq!(DataDir::open(folder.path(), None, || "other".into(), 1000).unwrap().1.name, "generated");
        assert!(open(folder.path(), Some("b")).unwrap_err().message.contains("belongs to `generated`"));
    }

    #[test]
    fn a_second_agent_is_refused_until_the_first_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let first = open(folder.path(), None).unwrap();
        let failure = open(folder.path(), None).unwrap_err();
        assert!(failure.message.contains(&format!("process {}", std::process::id())), "{}", failure.message);
        drop(first);
        assert!(open(folder.path(), None).is_ok());
    }

    #[test]
    fn a_damaged_identity_is_refused_by_file_and_left_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        drop(open(folder.path(), Some("a")).unwrap());
        let file = folder.path().join(IDENTITY);
        let good = fs::read_to_string(&file).unwrap();
        for bad in ["", "{", &good[..good.len() / 2], &good.replace("1000", "1001"), &good.replace("\"a\"", "\"b\"")] {
            fs::write(&file, bad).unwrap();
            let failure = open(folder.path(), Some("a")).unwrap_err();
            assert!(failure.message.contains(&file.display().to_string()), "{}", failure.message);
            assert!(failure.hint.is_some());
            assert_eq!(fs::read_to_string(&file).unwrap(), bad);
        }
    }

    #[test]
    fn a_state_without_an_identity_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(STATE), b"x").unwrap();
        assert!(open(folder.path(), None).unwrap_err().message.contains("is missing"));
    }

    #[test]
    fn a_missing_state_is_noticed_once_the_journal_relied_on_it() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!open(folder.path(), None).unwrap().1.state_missing);
        let (_dir, mut start) = open(folder.path(), None).unwrap();
        assert!(!start.state_missing, "nothing was written");
        let large = Batch { generation: 1, writes: vec![0; 1 << 20] };
        let last = start.journal.append(&[large.clone(), large.clone()], 0).unwrap();
        start.journal.append(&[large], last).unwrap();
        drop((_dir, start));
        assert!(open(folder.path(), None).unwrap().1.state_missing);
    }

    #[test]
    fn an_open_folder_is_present_and_its_disk_has_room() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, _) = open(folder.path(), None).unwrap();
        assert_eq!(dir.check_present(), Ok(()));
        assert_eq!(dir.check_room(), Ok(()));

        fs::remove_file(folder.path().join(IDENTITY)).unwrap();
        assert_eq!(dir.check_present().unwrap_err().kind, ErrorKind::Damaged);
    }

    #[test]
    #[cfg(unix)]
    fn its_files_are_for_their_owner_alone() {
        use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let modes = || {
            let files = fs::read_dir(&data).unwrap().map(|file| file.unwrap().metadata().unwrap().mode() & 0o777);
            files.collect::<Vec<_>>()
        };
        let (dir, start) = open(&data, Some("a")).unwrap();
        dir.save("a", start.identity.generation, Some(7), |file| file.write_all(b"state")).unwrap();
        assert_eq!((fs::metadata(&data).unwrap().mode() & 0o777, modes()), (0o700, vec![0o600; 9]));
        drop((dir, start));
        fs::set_permissions(data.join(IDENTITY), fs::Permissions::from_mode(0o644)).unwrap();
        drop(open(&data, None).unwrap());
        assert_eq!(modes(), [0o600; 9]);
    }

    #[test]
    fn a_folder_that_is_a_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(open(file.path(), None).unwrap_err().message.contains("cannot create the data directory"));
    }
}
