//! Persists a named member's state across MCP sessions, as one JSON file per item in the user's state directory.
//!
//! A data directory is unsuitable, because the cluster expects a member with one to return, and prefers it for
//! committee seats and task replicas.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::NodeId;
use serde_json::Value;

use crate::{home, output};

/// A folder of numbered items, which its first item creates. The default keeps nothing.
///
/// The session has all items in memory, too. So a failure of the disk is only a warning.
#[derive(Clone, Default)]
pub(super) struct Store {
    folder: Option<PathBuf>,
    /// The error for each item that is only in memory. All parts of a store share this.
    unsaved: Arc<Mutex<BTreeMap<PathBuf, String>>>,
}

impl Store {
    /// The store of the member that `key` stands for.
    pub(super) fn of_member(key: &str) -> Self {
        let state = home::state_folder();
        if state.is_none() {
            output::warn(
                "unread messages will be lost when this session ends: set HOME or XDG_STATE_HOME to keep them",
            );
        }
        Self { folder: state.map(|state| state.join("mcp").join(key)), ..Self::default() }
    }

    /// Takes over the items of the member that `key` stands for.
    pub(super) fn adopt(&self, key: &str) {
        let Some(folder) = &self.folder else { return };
        let former = folder.with_file_name(key);
        checked("move", &former, fs::rename(&former, folder));
    }

    pub(super) fn part(&self, name: &str) -> Self {
        Self { folder: self.folder.as_ref().map(|folder| folder.join(name)), unsaved: Arc::clone(&self.unsaved) }
    }

    pub(super) fn is_lasting(&self) -> bool {
        self.folder.is_some()
    }

    /// All items, in the order of their numbers.
    pub(super) fn load(&self) -> Vec<(u64, Value)> {
        let files = self.folder.as_ref().and_then(|folder| checked("read", folder, fs::read_dir(folder)));
        let read = |file: fs::DirEntry| {
            let number: u32 = file.file_name().to_str()?.parse().ok()?;
            let item = fs::read(file.path()).and_then(|bytes| Ok(Value::Object(serde_json::from_slice(&bytes)?)));
            Some((u64::from(number), checked("read", &file.path(), item)?))
        };
        let mut items: Vec<_> = files.into_iter().flatten().flatten().filter_map(read).collect();
        items.sort_by_key(|(number, _)| *number);
        items
    }

    pub(super) fn put(&self, number: u64, item: &Value) {
        let Some(folder) = &self.folder else { return };
        let file = folder.join(number.to_string());
        self.unsaved().remove(&file);
        if let Err(error) = write(folder, &file, item) {
            output::warn(&format!("cannot save an item for the next session: {error}"));
            self.unsaved().insert(file, error);
        }
    }

    /// Fails if an item is not on the disk, or if a trial write fails.
    pub(super) fn check(&self) -> Result<(), String> {
        let Some(folder) = &self.folder else { return Ok(()) };
        // The lock also keeps two trials apart.
        let unsaved = self.unsaved();
        if let Some(error) = unsaved.values().next() {
            return Err(error.clone());
        }

        let file = folder.join("trial");
        write(folder, &file, &Value::Null)?;
        checked("remove", &file, fs::remove_file(&file));
        Ok(())
    }

    fn unsaved(&self) -> MutexGuard<'_, BTreeMap<PathBuf, String>> {
        self.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn remove(&self, number: u64) {
        let Some(folder) = &self.folder else { return };
        let file = folder.join(number.to_string());
        self.unsaved().remove(&file);
        checked("remove", &file, fs::remove_file(&file));
    }

    /// Removes the folders that have no items.
    pub(super) fn prune(&self) {
        let Some(folder) = &self.folder else { return };
        for part in fs::read_dir(folder).into_iter().flatten().flatten() {
            _ = fs::remove_dir(part.path());
        }
        _ = fs::remove_dir(folder);
    }
}

/// A file with the key of the store that a client's last session had. That key changes with the invite.
pub(super) struct LastKey(PathBuf);

impl LastKey {
    pub(super) fn of_client(client: &str) -> Option<Self> {
        Some(Self(home::state_folder()?.join("mcp-clients").join(NodeId::from_name(client).to_string())))
    }

    pub(super) fn get(&self) -> Option<String> {
        let key: String = serde_json::from_slice(&fs::read(self.0.join("key")).ok()?).ok()?;
        // The key becomes a part of paths.
        key.parse::<NodeId>().is_ok().then_some(key)
    }

    pub(super) fn set(&self, key: &str) {
        if let Err(error) = write(&self.0, &self.0.join("key"), &Value::from(key)) {
            output::warn(&format!("unread messages will not carry over to a session with a new invite: {error}"));
        }
    }
}

/// Replaces a file of a folder atomically.
fn write(folder: &Path, file: &Path, item: &Value) -> Result<(), String> {
    let draft = folder.join("new");
    let steps = || {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        fs::write(&draft, item.to_string())?;
        fs::rename(&draft, file)
    };
    steps().map_err(|error| format!("cannot write to {}: {error}", folder.display()))
}

/// Warns of any error but a missing file.
fn checked<T>(verb: &str, path: &Path, result: io::Result<T>) -> Option<T> {
    if let Err(error) = &result
        && error.kind() != ErrorKind::NotFound
    {
        output::warn(&format!("cannot {verb} {}: {error}", path.display()));
    }
    result.ok()
}
