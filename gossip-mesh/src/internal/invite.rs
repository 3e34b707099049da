//! Private methods for invites.

use crate::error::Result;
use crate::invite::Invite;

/// Private functions of [`Invite`].
pub trait InviteExt {
    /// Logs the warning of [`Invite::from_env`], for a program that sets up its log later. A missing secret often
    /// leaves the variable empty.
    fn warn_if_variable_is_empty();
}

/// Private methods of [`Mesh`](crate::Mesh) for invites.
pub trait MeshInviteExt {
    /// As [`Mesh::invite`](crate::Mesh::invite), with the present key even if the cluster has an admin. A new admin
    /// needs that key.
    fn invite_with_key(&self) -> Result<Invite>;
}
