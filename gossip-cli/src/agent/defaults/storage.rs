//! Creates the data directory that a loopback agent uses by default.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path, PathBuf};

use gossip_store::atomic;

use crate::exit::Failure;

const HINT: &str = "start the agent in a directory that you can write to, choose its data directory with --data-dir, \
                    or pass --in-memory to lose its data when it stops";

/// Creates the directory unless it exists, and returns its absolute path.
pub(in crate::agent) fn create_data_dir(folder: &Path) -> Result<PathBuf, Failure> {
    let shown = folder.display();
    let cannot =
        |error| Failure::input(format!("cannot create the data directory {shown}: {error}")).file_hint(&error, HINT);
    let folder = path::absolute(folder).map_err(cannot)?;

    // In a shared directory such as /tmp, another user could have prepared it with keys and tasks.
    if let Ok(existing) = fs::symlink_metadata(&folder)
        && existing.uid() != rustix::process::geteuid().as_raw()
    {
        return Err(Failure::input(format!("the data directory {shown} belongs to user {}", existing.uid())).hint(HINT));
    }

    atomic::create_folder(&folder).map_err(cannot)?;
    if !folder.join(".gitignore").exists() {
        atomic::write(&folder, ".gitignore", b"*\n").map_err(cannot)?;
    }
    tracing::info!("storing data in {}", folder.display());
    Ok(folder)
}
