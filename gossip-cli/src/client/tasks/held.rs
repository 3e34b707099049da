//! Records each task held by `gossip task take` in a file next to the default socket. A file is valid only while the
//! process that holds the task keeps it locked.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use gossip_api::current::Run;
use gossip_core::NodeId;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use crate::exit::Failure;
use crate::socket;

#[derive(Deserialize, Serialize)]
pub(super) struct HeldTask {
    pub(super) run: Run,
    /// Maximum length of the result, in bytes.
    pub(super) max_result: usize,
}

/// The tasks that this user holds at one agent.
pub(super) struct Held {
    folder: PathBuf,
}

impl Held {
    pub(super) fn at(agent: &Path) -> Result<Self, Failure> {
        let agent = agent.canonicalize().unwrap_or_else(|_| agent.into());
        let folder = socket::path(None).with_file_name(format!("held-{}", NodeId::from_name(&agent.to_string_lossy())));
        socket::check_folder(&folder).map_err(|failure| failure.hint("set XDG_RUNTIME_DIR to a private directory"))?;
        Ok(Self { folder })
    }

    /// Notes a task, until the returned file is closed. It replaces the file of an earlier try.
    pub(super) fn add(&self, task: &HeldTask) -> Result<File, Failure> {
        let path = self.path(&task.run.task);
        let draft = path.with_extension("new");
        let write = || -> io::Result<File> {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
            let mut file = File::create(&draft)?;
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            file.write_all(&serde_json::to_vec(task)?)?;
            fs::rename(&draft, &path)?;
            Ok(file)
        };
        write().map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display())).file_hint(
                &error,
                "set XDG_RUNTIME_DIR to a private, writable directory for all `gossip task` commands",
            )
        })
    }

    pub(super) fn get(&self, task: &str) -> Option<HeldTask> {
        read(&self.path(task))
    }

    pub(super) fn all(&self) -> Result<Vec<Run>, Failure> {
        let files = match fs::read_dir(&self.folder) {
            Ok(files) => files,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(Failure::failed(format!("cannot read {}: {error}", self.folder.display()))),
        };
        let paths = files.flatten().map(|file| file.path()).filter(|path| path.extension().is_none());
        let mut runs: Vec<Run> = paths.filter_map(|path| Some(read(&path)?.run)).collect();
        runs.sort_by(|one, other| one.task.cmp(&other.task));
        Ok(runs)
    }

    /// Removes the file of a task, which ends its holder.
    pub(super) fn remove(&self, task: &str) {
        // The holder and `gossip task finish` may both try it.
        _ = fs::remove_file(self.path(task));
    }

    fn path(&self, task: &str) -> PathBuf {
        self.folder.join(NodeId::from_name(task).to_string())
    }
}

/// Returns `None` if the file or its holder is gone.
fn read(path: &Path) -> Option<HeldTask> {
    let file = File::open(path).ok()?;
    flock(&file, FlockOperation::NonBlockingLockShared).err()?;
    serde_json::from_reader(BufReader::new(file)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_cannot_be_written_gets_a_hint() {
        let held = Held { folder: "/dev/null/held".into() };
        let failure = held.add(&HeldTask { run: Run::default(), max_result: 0 }).unwrap_err();
        assert!(failure.hint.unwrap().contains("XDG_RUNTIME_DIR"));
    }
}
