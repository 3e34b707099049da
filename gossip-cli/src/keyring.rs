//! Keyring files. Such a file lets its reader see and change everything in the cluster.

use std::path::Path;

use gossip_core::Keyring;
use serde_json::json;

use crate::exit::Failure;
use crate::output;
use crate::secret::{self, Kind};

/// Creates a keyring file with a new key.
pub(crate) fn generate(path: &Path, json: bool) -> Result<(), Failure> {
    let line = secret::create(path, Kind::Keyring, Keyring::line)?;
    let (shown, id) = (path.display().to_string(), line.split(' ').nth(1).unwrap_or_default());
    if json {
        return output::json(&json!({ "file": shown, "key": id }));
    }
    output::line(&format!("created {shown} with the new key {id}"))
}
