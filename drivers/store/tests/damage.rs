//! Corrupts each file of a data directory by bit flips and truncation. The corruption must either be reported or have
//! no effect. `GOSSIP_DAMAGES` sets the number of flips and truncations per file.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use gossip_core::kv::Scope;
use gossip_core::{Config, Identity, Instant, Node, NodeId};
use gossip_store::{Batch, DataDir, Error, ErrorKind, Log, Logged, Part};

/// Everything that a member reads at its start.
#[derive(Debug, PartialEq)]
struct Content {
    member: (String, Identity, Option<u64>),
    map: (Option<Vec<u8>>, Vec<Batch>),
    tasks: (Option<Vec<u8>>, Vec<Batch>),
    log: Option<Logged>,
}

fn node() -> Node<u64> {
    Node::new(Identity::new(NodeId::from_name("a"), 1), 1, Config::default(), [1; 32], Instant::ZERO).unwrap()
}

fn batch(number: u8) -> Batch {
    Batch { generation: 1, writes: vec![number; 300] }
}

fn read(folder: &Path) -> Result<Content, Error> {
    let (dir, start) = DataDir::open(folder, Some("a"), String::new, 1)?;
    let state = dir.snapshot()?.map(|pieces| pieces.flat_map(Result::unwrap).collect::<Vec<_>>());
    let batches = start.journal.batches()?.collect::<Result<_, _>>()?;
    if let Some(state) = &state {
        node().restore(Instant::ZERO, state).map_err(|error| dir.damaged_state(error))?;
    }
    let (tasks, log) = (Part::open(folder, "tasks")?.1, Log::open(folder)?.1);
    let member = (start.name, start.identity, start.cluster);
    Ok(Content { member, map: (state, batches), tasks: (tasks.state, tasks.batches), log })
}

/// Returns a member's files as they would be after a crash.
fn files() -> Vec<(PathBuf, Vec<u8>)> {
    let folder = tempfile::tempdir().unwrap();
    let (dir, mut start) = DataDir::open(folder.path(), Some("a"), String::new, 1).unwrap();
    let (mut part, _) = Part::open(folder.path(), "tasks").unwrap();
    let (mut log, _) = Log::open(folder.path()).unwrap();
    for number in 1..=6 {
        start.journal.append(&[batch(number)], 0).unwrap();
        part.append(&[batch(number)]).unwrap();
        log.write(&batch(number).writes, number == 1).unwrap();
    }
    part.save(b"three batches", 3).unwrap();
    let mut node = node();
    node.kv_mut(Instant::ZERO).set(Scope::Shared, b"key", b"value").unwrap();
    dir.save("a", 1, Some(0x1234_5678_1234_5678), |file| file.write_all(&node.snapshot().to_vec())).unwrap();
    let entries = ["", "tasks"].iter().flat_map(|part| fs::read_dir(folder.path().join(part)).unwrap());
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file()).collect();
    paths.sort();
    paths.iter().map(|path| (path.strip_prefix(&folder).unwrap().into(), fs::read(path).unwrap())).collect()
}

/// Loads a copy of the files, with the content of `name` replaced by `bytes`.
fn read_with(files: &[(PathBuf, Vec<u8>)], name: &Path, bytes: &[u8]) -> Result<Content, Error> {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("tasks")).unwrap();
    for (path, good) in files {
        fs::write(folder.path().join(path), if path == name { bytes } else { good }).unwrap();
    }
    read(folder.path()).inspect_err(|error| {
        let file = folder.path().join(name);
        assert_eq!((error.kind, &error.path), (ErrorKind::Damaged, &file), "{error}");
        assert!(error.message.contains(file.to_str().unwrap()) && error.hint.is_some(), "{error:?}");
        assert!(fs::read(file).unwrap() == bytes, "the evidence was changed: {error}");
    })
}

/// Permissions do not apply to root, so a directory stands in for a file that cannot be read.
#[test]
fn unreadable_file_gets_no_advice_to_discard_data() {
    let mut files = files();
    files.extend([("inbox".into(), b"00\n".into()), ("inbox.mark".into(), Vec::new())]);
    let mut refused = Vec::new();
    for (name, _) in files.iter().filter(|(name, _)| name.extension().is_some_and(|it| it == "mark")) {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir_all(folder.path().join(name)).unwrap();
        fs::create_dir_all(folder.path().join("tasks")).unwrap();
        for (path, bytes) in files.iter().filter(|(path, _)| path != name) {
            fs::write(folder.path().join(path), bytes).unwrap();
        }

        let error = read(folder.path()).err().or_else(|| gossip_store::inbox::read(folder.path()).err());
        let Some(error) = error.filter(|error| error.path.ends_with(name)) else { continue };
        let hint = error.hint.unwrap_or_default();
        assert!(["backup", "remove", "away"].iter().all(|word| !hint.contains(word)), "{}: {hint}", name.display());
        refused.push(name);
    }
    assert!(refused.len() >= 5, "{refused:?}");
}

#[test]
fn file_corruption_is_reported_or_harmless() {
    let count = std::env::var("GOSSIP_DAMAGES").map_or(1, |count| count.parse().unwrap());
    let (files, mut random) = (files(), fastrand::Rng::with_seed(1));
    let good = read_with(&files, Path::new(""), &[]).unwrap();
    assert_eq!((files.len(), good.map.1.len(), good.tasks.1.len()), (15, 6, 3));
    for (name, bytes) in &files {
        for round in 0..2 * count {
            let (mut bad, at) = (bytes.clone(), random.usize(..bytes.len()));
            match round % 2 {
                0 => bad[at] ^= 1 << random.u8(..8),
                _ => bad.truncate(at),
            }
            let Ok(found) = read_with(&files, name, &bad) else { continue };
            if name == Path::new("committee.log") {
                // The committee checks the records. It needs the length, unless the first record shows the damage.
                let synced = if round % 2 == 0 && at < 16 { 0 } else { bytes.len() };
                assert_eq!(found.log, Some(Logged { bytes: bad, synced }));
            } else {
                assert!(found == good, "{} was damaged at {at} in round {round}, unnoticed", name.display());
            }
        }
    }
}
