//! Path of the agent's Unix socket, for agent and clients.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use crate::exit::Failure;

const NAME: &str = "gossip.sock";
/// Maximum length of a socket's path, in bytes: that of `sockaddr_un` without the zero at its end.
pub(crate) const MAX_PATH: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// Returns the path that an agent listens at: `given` (from `--socket` or `GOSSIP_SOCKET`) if there is one. The default
/// is in the user's runtime directory, or without one in a private one below the temporary directory.
pub(crate) fn path(given: Option<PathBuf>) -> PathBuf {
    given.unwrap_or_else(|| default_path(runtime_folder()))
}

/// Returns a path for a socket that no other program has to find. It is beside the default one, if that is short enough.
#[cfg(feature = "mcp")]
pub(crate) fn private_path(name: &str) -> PathBuf {
    let beside = path(None).with_file_name(name);
    if beside.as_os_str().len() <= MAX_PATH { beside } else { fixed_folder().join(name) }
}

/// Returns a folder for this user whose path does not depend on the environment.
#[cfg(feature = "mcp")]
pub(crate) fn fixed_folder() -> PathBuf {
    format!("/tmp/gossip-{}", uid()).into()
}

/// Returns the path that a client connects to. MCP clients and cron start programs without `XDG_RUNTIME_DIR`. So without
/// it, the usual runtime directory is used if it has a socket, and no agent listens at the default path.
pub(crate) fn find(given: Option<PathBuf>) -> Result<PathBuf, Failure> {
    if let Some(given) = given {
        return Ok(given);
    }
    let (default, usual) = (path(None), PathBuf::from(format!("/run/user/{}/{NAME}", uid())));
    let is_served = || check_folder(&default).is_ok() && UnixStream::connect(&default).is_ok();
    let found = if runtime_folder().is_none() && usual.exists() && !is_served() { usual } else { default };
    check_folder(&found).map(|()| found)
}

/// Refuses a socket whose folder belongs to another user, or is open to others. A missing folder passes.
pub(crate) fn check_folder(socket: &Path) -> Result<(), Failure> {
    let folder = socket.parent().unwrap_or(socket);
    let why = match std::fs::symlink_metadata(folder) {
        Ok(metadata) if metadata.uid() != uid() => format!("it belongs to user {}", metadata.uid()),
        // The user's own link is followed.
        Ok(_) if std::fs::metadata(folder).is_ok_and(|it| it.uid() != uid() || it.mode() & 0o022 != 0) => {
            "other users can write there".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Failure::failed(format!("{} is not a safe place for a socket: {why}", folder.display()))
        .hint("choose another path with --socket"))
}

/// Whether the socket is at the default path below the temporary folder. Anybody can create its folder at any time.
pub(crate) fn is_temporary(socket: &Path) -> bool {
    socket == default_path(None)
}

fn runtime_folder() -> Option<PathBuf> {
    std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|folder| folder.is_absolute() && folder.is_dir())
}

fn default_path(runtime: Option<PathBuf>) -> PathBuf {
    runtime.unwrap_or_else(|| temporary().join(format!("gossip-{}", uid()))).join(NAME)
}

/// Returns the folder that `TMPDIR` names, or `/tmp` if that is empty.
fn temporary() -> PathBuf {
    Some(std::env::temp_dir()).filter(|folder| !folder.as_os_str().is_empty()).unwrap_or_else(|| "/tmp".into())
}

fn uid() -> u32 {
    rustix::process::getuid().as_raw()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_given_path_is_taken_as_it_is() {
        assert_eq!(path(Some("x.sock".into())), Path::new("x.sock"));
    }

    #[test]
    fn without_a_runtime_folder_the_socket_is_in_a_folder_of_the_user() {
        let path = default_path(None);
        assert!(path.starts_with(std::env::temp_dir()) && path.ends_with("gossip.sock"), "{}", path.display());
        assert_ne!(path.parent(), Some(std::env::temp_dir().as_path()));
    }
}
