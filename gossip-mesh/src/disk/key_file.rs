//! Stores which cluster's keys protect a data directory, and checks a starting member against them. [`ClusterKeys`]
//! makes the decision.

use std::fs;
use std::io::{self, ErrorKind::NotFound};
use std::path::PathBuf;

use gossip_member::{ClusterKeys, KeyMismatch};
#[cfg(all(any(unix, windows), feature = "data-dir"))]
use gossip_store::atomic::write;

use crate::builder::Wishes;
use crate::error::{Error, Result};

/// The file with the key ids. Version 0.1.8 only looks at whether it exists.
const KEY_IDS: &str = "encrypted";
/// The file with the saved access state of a cluster that has an admin.
const ACCESS: &str = "access";

/// The record of a data directory's keys. All calls block.
#[derive(Clone, Debug)]
pub(crate) struct KeyFile {
    pub(crate) folder: PathBuf,
}

/// What a data directory says about its cluster.
pub(crate) struct StoredKeys {
    keys: ClusterKeys,
    #[cfg_attr(not(feature = "encryption"), allow(dead_code))]
    access: Vec<u8>,
}

impl KeyFile {
    pub(crate) fn read(&self) -> Result<StoredKeys> {
        let read =
            |name| self.read_file(name).map_err(|error| Error::of_data_file("read", &self.folder.join(name), &error));
        let ids = read(KEY_IDS)?;
        let access = read(ACCESS)?;
        let keys = ClusterKeys::decode(ids.as_deref().map(String::from_utf8_lossy).as_deref(), access.is_some());
        Ok(StoredKeys { keys, access: access.unwrap_or_default() })
    }

    /// Records the keys of a member that has passed the check, or was forced.
    pub(crate) fn write(&self, keys: &ClusterKeys) -> io::Result<()> {
        match keys.encode() {
            Some(text) if self.read_file(KEY_IDS).is_ok_and(|old| old.as_deref() == Some(text.as_bytes())) => {}
            Some(text) => write(&self.folder, KEY_IDS, text.as_bytes())?,
            None => self.remove(KEY_IDS)?,
        }
        // The former admin's state would take precedence over the key ids at the next start.
        if *keys == ClusterKeys::Admin { Ok(()) } else { self.remove(ACCESS) }
    }

    fn read_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.folder.join(name)) {
            Err(error) if error.kind() == NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.folder.join(name)) {
            Err(error) if error.kind() == NotFound => Ok(()),
            removed => removed,
        }
    }
}

impl StoredKeys {
    /// Checks that a member with these settings may use the data.
    #[cfg_attr(not(feature = "encryption"), allow(unused_variables))]
    pub(crate) fn check(&self, wishes: &Wishes) -> Result<(), KeyMismatch> {
        #[cfg(feature = "encryption")]
        match (&wishes.secrets.invite, &wishes.secrets.keyring) {
            (Some(invite), _) => return self.keys.check_invite(invite, &self.access),
            (None, Some(Ok(keyring))) if !wishes.has_local_key => return self.keys.check_keyring(keyring),
            (None, Some(Ok(keyring))) if self.has_ids() && self.keys.check_keyring(keyring).is_ok() => return Ok(()),
            _ => {}
        }
        self.keys.check_no_key()
    }

    /// Without ids every key matches, which is no evidence that the data was used with the generated one.
    #[cfg(feature = "encryption")]
    fn has_ids(&self) -> bool {
        matches!(&self.keys, ClusterKeys::Keyring(ids) if !ids.is_empty())
    }
}

/// No data directory opens in such a build.
#[cfg(not(all(any(unix, windows), feature = "data-dir")))]
fn write(_: &std::path::Path, _: &str, _: &[u8]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
