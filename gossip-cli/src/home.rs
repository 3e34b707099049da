//! The place where this program keeps files for its user.

use std::path::PathBuf;

/// Returns `$XDG_STATE_HOME/gossip`, or `~/.local/state/gossip`. The directory may not exist yet.
pub(crate) fn state_folder() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|folder| folder.is_absolute());
    let home = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")))?;
    Some(home.join("gossip"))
}
