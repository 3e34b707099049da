//! Warns of mistakes that leave a cluster without encryption or with its old key, or that mix two clusters.

use std::path::Path;

use gossip_core::{KeyId, Keyring};
use gossip_mesh::access::{CHANGED_CLUSTER, InviteId};
use gossip_mesh::{Invite, Mesh};

use crate::config::Change;
use crate::exit::Failure;

/// An empty file in the data directory of an agent that encrypts.
const MARK: &str = "encrypted";
const UNRELATED_KEYRING: &str = "the new keyring shares no key with the previous one. If it belongs to another \
                                 cluster, this member will copy its data into that cluster unless the cluster labels \
                                 differ. If this was a mistake, stop the member and move its data directory aside \
                                 before you restore its original keyring or invite";

/// The credentials that an agent had before a reload.
pub(super) struct Credentials {
    invite: Option<InviteId>,
    /// The lines of the keyring. `None` stands for `unsealed`.
    keys: Vec<Option<KeyId>>,
}

impl Credentials {
    pub(super) fn of(mesh: &Mesh) -> Self {
        Self {
            invite: mesh.access_status().map(|status| status.invite),
            keys: mesh.handle().inspect(|node, _| node.keyring().into_iter().flat_map(Keyring::ids).collect()),
        }
    }

    /// Returns a warning if the agent's new credentials may belong to another cluster. The log has it too.
    pub(super) fn warn_of_other_cluster(&self, mesh: &Mesh) -> Option<String> {
        if let Some(status) = mesh.access_status() {
            // The member logs this itself, because it also applies to a restart.
            return (status.has_changed_cluster && self.invite != Some(status.invite)).then(|| CHANGED_CLUSTER.into());
        }
        let keys = Self::of(mesh).keys;
        if self.keys.is_empty() || self.keys.iter().any(|key| keys.contains(key)) {
            return None;
        }
        tracing::warn!("{UNRELATED_KEYRING}");
        Some(UNRELATED_KEYRING.into())
    }
}

/// Notes in the data directory whether the agent encrypts, and reports a key that is missing since the last run.
/// The user's generated key counts as no key, because it belongs to no particular cluster.
pub(super) fn check_data_dir(mesh: &Mesh, data_dir: Option<&Path>, uses_local_key: bool) {
    let Some(folder) = data_dir else { return };
    let mark = folder.join(MARK);
    let was_encrypted = mark.exists();
    let first_line = mesh.handle().inspect(|node, _| node.keyring().and_then(|keyring| keyring.ids().next()));
    let first_line = first_line.filter(|_| !uses_local_key);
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
            mesh.set_invite(invite).await.map_err(crate::mesh_error::failure)?;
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
