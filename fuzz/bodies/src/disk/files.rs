//! Fuzz target for the files of the data directory, in the current format and those of earlier releases.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use gossip_core::broadcast::MessageId;
use gossip_core::{Identity, NodeId};
use gossip_store::{Batch, DataDir, Error, Log, Part, Seen, inbox, report};

use super::SAMPLE;
use crate::input::Input;
use crate::snapshot::damage;

/// The path and the bytes of each file of a healthy folder.
static FILES: LazyLock<Vec<(PathBuf, Vec<u8>)>> = LazyLock::new(|| {
    let folder = new_folder();
    write_all(folder.path()).expect("the disk works");
    let folders = [folder.path().to_owned(), folder.path().join("tasks")];
    let paths = folders.iter().flat_map(|folder| fs::read_dir(folder).expect("a folder")).flatten();
    let read = |path: PathBuf| Some((path.strip_prefix(folder.path()).ok()?.to_owned(), fs::read(&path).ok()?));
    let mut files: Vec<_> = paths.filter_map(|entry| read(entry.path())).collect();
    files.sort();
    files
});

/// Everything that a folder gives to its member.
#[derive(Debug, PartialEq)]
struct Content {
    name: String,
    cluster: Option<u64>,
    keys: Vec<Batch>,
    task_state: Option<Vec<u8>>,
    tasks: Vec<Batch>,
    log: Option<Vec<u8>>,
    letters: Vec<(NodeId, Vec<u8>)>,
}

/// Changes, replaces or removes files of a data directory, and opens it.
///
/// # Panics
/// If a parser panics, an error has no message, or a directory that opened successfully loads different data at the
/// next start. Also if a corrupted journal yields a batch that was never written.
pub fn files(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let folder = new_folder();
    fs::create_dir(folder.path().join("tasks")).expect("the disk works");
    FILES.iter().for_each(|(path, bytes)| fs::write(folder.path().join(path), bytes).expect("the disk works"));
    let is_released = input.below(32) == 31;
    if is_released {
        write_released_journal(folder.path(), &mut input).expect("the disk works");
    }
    for _ in 0..4 {
        if input.is_empty() {
            break;
        }
        change(folder.path(), &mut input);
    }

    _ = Seen::read(folder.path());
    _ = Seen::open(folder.path(), 2);
    _ = report::read(folder.path(), |bytes| str::from_utf8(bytes).map(drop));
    match read_all(folder.path()) {
        Ok(content) => {
            let written = [batches(&SAMPLE.stored.keys), batches(&SAMPLE.stored.tasks)].concat();
            assert!(is_released || content.keys.iter().chain(&content.tasks).all(|batch| written.contains(batch)));
            assert_eq!(read_all(folder.path()).ok(), Some(content), "the second start");
        }
        Err(error) => assert!(!error.message.is_empty()),
    }
}

/// In memory if the system has such a file system, because each start syncs.
fn new_folder() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a temporary folder")
}

fn change(folder: &Path, input: &mut Input<'_>) {
    let path = folder.join(&FILES[input.below(FILES.len())].0);
    let mut bytes = fs::read(&path).unwrap_or_default();
    match input.below(8) {
        0 => return drop(fs::remove_file(&path)),
        1 => bytes = input.bytes(255).to_vec(),
        2 => bytes = FILES[input.below(FILES.len())].1.clone(),
        // A valid mark has its content twice, the second time with all bits flipped.
        3 if path.extension().is_some_and(|extension| extension == "mark") => {
            bytes.truncate(bytes.len() / 2);
            bytes.iter_mut().zip(input.number().to_be_bytes()).for_each(|(old, new)| *old = new);
            bytes.extend(bytes.clone().iter().map(|byte| !byte));
        }
        _ => damage(&mut bytes, input),
    }
    fs::write(path, bytes).expect("the disk works");
}

fn batches(stored: &[gossip_member::Batch]) -> Vec<Batch> {
    stored.iter().map(|batch| Batch { generation: batch.stamp, writes: batch.bytes.clone() }).collect()
}

fn write_all(folder: &Path) -> Result<(), Error> {
    let stored = &SAMPLE.stored;
    let (dir, mut start) = DataDir::open(folder, Some("a"), String::new, 1)?;
    start.journal.append(&batches(&stored.keys), 0)?;
    dir.save("a", 1, Some(7), |file| std::io::Write::write_all(file, b"the target `restore` has snapshots"))?;
    let (mut tasks, _) = Part::open(folder, "tasks")?;
    tasks.append(&batches(&stored.tasks))?;
    tasks.save(b"the target `stored` has tasks", 1)?;
    Log::open(folder)?.0.write(b"the target `stored` has the committee's records", true)?;
    inbox::write(folder, [(start.identity.id, &b"letter"[..])])?;
    report::write(folder, br#"{"minutes":[]}"#)?;

    let mut seen = Seen::open(folder, 2).expect("the disk works");
    let Identity { id, generation } = start.identity;
    (1..4).for_each(|sequence| seen.add(MessageId { origin: id, generation, sequence }).expect("the disk works"));
    Ok(())
}

/// Replaces the journal by one of version 0.1.1 with any rows.
fn write_released_journal(folder: &Path, input: &mut Input<'_>) -> Result<(), Box<dyn std::error::Error>> {
    for name in ["journal.log", "journal.mark", "journal.redb"] {
        fs::remove_file(folder.join(name))?;
    }
    let database = redb::Builder::new().create_with_file_format_v3(true).create(folder.join("journal.redb"))?;
    let transaction = database.begin_write()?;
    let mut table = transaction.open_table(redb::TableDefinition::<u64, &[u8]>::new("batches"))?;
    for _ in 0..input.below(4) {
        table.insert(input.number(), input.bytes(16))?;
    }
    drop(table);
    Ok(transaction.commit()?)
}

fn read_all(folder: &Path) -> Result<Content, Error> {
    let (dir, start) = DataDir::open(folder, None, || "new".into(), 2)?;
    dir.snapshot()?.into_iter().flatten().try_for_each(|piece| piece.map(drop))?;
    let (_, saved) = Part::open(folder, "tasks")?;
    Ok(Content {
        name: start.name,
        cluster: start.cluster,
        keys: start.journal.batches()?.collect::<Result<_, _>>()?,
        task_state: saved.state,
        tasks: saved.batches,
        log: Log::open(folder)?.1.map(|logged| logged.bytes),
        letters: inbox::read(folder)?,
    })
}
