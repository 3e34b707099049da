//! The secrets that an agent generates: its user's key for loopback clusters, and the token of its HTTP port.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path};

use gossip_core::Keyring;

use crate::agent::api::Token;
use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::mesh_error::failure;
use crate::{digits, home, secret};

const KEY_HINT: &str = "set XDG_STATE_HOME to a writable directory, or pass a key with --keyring or --invite-file; \
                        with --insecure the agent needs no key, but every user of this machine can join it";
const TOKEN_HINT: &str = "pass a token with --http-token-file";

/// Returns the key that all loopback agents of this user share. It keeps the machine's other users out.
pub(in crate::agent) fn local_keyring() -> Result<Keyring, Failure> {
    let Some(folder) = home::state_folder() else {
        return Err(Failure::input("cannot store this user's key, because HOME is not set").hint(KEY_HINT));
    };
    let path = folder.join("local.keyring");
    secret::create_if_absent(&path, Keyring::line).map_err(|error| {
        Failure::input(format!("cannot create this user's key {}: {error}", path.display())).file_hint(&error, KEY_HINT)
    })?;
    let keyring = gossip_mesh::secrets::read_keyring(&path).map_err(failure)?;
    tracing::info!("encrypting with this user's key for loopback clusters, {}", path.display());
    Ok(keyring)
}

/// Returns the token for an HTTP port that was given none. It stays the same across restarts, so that clients can
/// reconnect.
pub(in crate::agent) fn http_token(args: &AgentArgs, socket: &Path) -> Result<Token, Failure> {
    // The data directory comes first, because systemd deletes the socket's directory at each stop.
    let path = args.data_dir.as_ref().map_or_else(
        || {
            let mut path = socket.as_os_str().to_owned();
            path.push(".token");
            path.into()
        },
        |folder| folder.join("http-token"),
    );
    let cannot = |error| {
        Failure::failed(format!("cannot create the HTTP token {}: {error}", path.display()))
            .file_hint(&error, TOKEN_HINT)
    };
    secret::create_if_absent(&path, |key| digits::write(&key[..16])).map_err(cannot)?;

    // The socket may be in a shared directory such as /tmp, where another user could have chosen the token.
    let owner = fs::symlink_metadata(&path).map_err(cannot)?.uid();
    if args.data_dir.is_none() && owner != rustix::process::geteuid().as_raw() {
        let message = format!("the HTTP token {} belongs to user {owner}", path.display());
        return Err(Failure::input(message).hint(TOKEN_HINT));
    }
    Token::read_generated(path::absolute(&path).map_err(cannot)?)
}
