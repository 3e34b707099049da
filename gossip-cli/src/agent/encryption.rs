//! Warns of mistakes that leave a cluster without encryption, or with its old key.

use std::path::Path;

use gossip_core::Keyring;
use gossip_mesh::{Invite, Mesh};

use crate::config::Change;
use crate::exit::Failure;

/// An empty file in the data directory of an agent that encrypts.
const MARK: &str = "encrypted";

/// Notes in the data directory whether the agent encrypts, and reports a key that is missing since the last run.
pub(super) fn check_data_dir(mesh: &Mesh, data_dir: Option<&Path>) {
    let Some(folder) = data_dir else { return };
    let mark = folder.join(MARK);
    let was_encrypted = mark.exists();
    let first_line = mesh.handle().inspect(|node, _| node.keyring().and_then(|keyring| keyring.ids().next()));
    mesh.report_missing_key(was_encrypted && first_line.is_none());

    let outcome = match first_line {
        Some(Some(_)) if !was_encrypted => gossip_store::atomic::write(folder, MARK, b""),
        // Putting `unsealed` first in the keyring disables encryption deliberately.
        Some(None) if was_encrypted => std::fs::remove_file(&mark),
        _ => Ok(()),
    };
    if let Err(error) = outcome {
        tracing::warn!("cannot update {}: {error}", mark.display());
    }
}

/// Warns of a new key that was added below the former one.
pub(super) fn warn_of_new_key_below(former: &Keyring, new: &Keyring) {
    if former.ids().next() == new.ids().next() && has_further_key(new, former) {
        tracing::warn!("the new key is not the first line of the keyring, so this agent still prefers the former line");
    }
}

/// Warns of a key that has no effect, because a keyring file counts in place of the invite's keys.
pub(super) fn warn_of_ignored_invite(file: &Keyring, invite: &Keyring) {
    if has_further_key(invite, file) {
        tracing::warn!("the invite has a key that the file of --keyring lacks, and only that file counts");
    }
}

fn has_further_key(keyring: &Keyring, other: &Keyring) -> bool {
    keyring.ids().flatten().any(|id| other.ids().all(|known| known != Some(id)))
}

/// Takes an invite of an admin. Returns the change, if it is a new one.
pub(super) async fn reload_invite(mesh: &Mesh, invite: Option<&Invite>) -> Result<Option<Change>, Failure> {
    let present = mesh.access_status().map(|status| status.invite);
    match invite.and_then(|invite| Some((invite, invite.ticket.as_ref()?.id()))) {
        Some((invite, id)) if present != Some(id) => {
            mesh.set_invite(invite).await.map_err(crate::mesh_error::failure)?;
            return Ok(Some(Change::of_file("invite")));
        }
        None if present.is_some() => {
            return Err(Failure::input("the invite has no admin, so a restart would cut this member off")
                .hint("give it an invite of `gossip invite --admin FILE`"));
        }
        _ => {}
    }
    Ok(None)
}
