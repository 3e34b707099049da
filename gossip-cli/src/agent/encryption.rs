//! Applies a reloaded keyring or invite, and warns of mistakes that leave a cluster with its old key.

use gossip_core::Keyring;
use gossip_mesh::internal::key_names;
use gossip_mesh::{Invite, Mesh};

use crate::config::Change;
use crate::exit::Failure;
use crate::mesh_error::failure;

/// Applies a keyring, unless the cluster has an admin. Returns the change, if it has other lines.
pub(super) fn reload_keyring(mesh: &Mesh, keyring: Option<Keyring>) -> Result<Option<Change>, Failure> {
    let Some(keyring) = keyring.filter(|_| mesh.access_status().is_none()) else { return Ok(None) };
    let former = mesh.set_keyring(keyring.clone()).map_err(failure)?;
    if let Some(former) = &former {
        warn_of_new_key_below(former, &keyring);
    }

    let from = former.as_ref().map(key_names).unwrap_or_default();
    let to = key_names(&keyring);
    Ok((from != to).then(|| Change { key: "keyring".into(), from: from.into(), to: to.into() }))
}

/// Warns of a new key that was added below the former one.
fn warn_of_new_key_below(former: &Keyring, new: &Keyring) {
    if former.ids().next() == new.ids().next() && has_further_key(new, former) {
        tracing::warn!(
            "the new key is not the first line of the keyring, so this agent still prefers the previous entry"
        );
    }
}

/// Warns of a key that has no effect, because a keyring file counts in place of the invite's keys.
pub(super) fn warn_of_ignored_invite(file: &Keyring, invite: &Keyring) {
    if has_further_key(invite, file) {
        tracing::warn!("the invite contains a key that is missing from the --keyring file, and only that file counts");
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
            mesh.set_invite(invite).await.map_err(failure)?;
            return Ok(Some(Change::of_file("invite")));
        }
        None if present.is_some() => {
            return Err(Failure::input("the invite has no admin, so this member would be locked out after a restart")
                .hint("use an invite created with `gossip invite --admin FILE`"));
        }
        _ => {}
    }
    Ok(None)
}
