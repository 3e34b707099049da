//! Reads the files created by `gossip keygen`: the keyring of a cluster, and the key pair of a member.

pub(crate) mod text;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::internal::NodeExt as _;
pub use gossip_core::{KeyPair, Keyring, Roster};
use gossip_member::ClusterKeys;

pub(crate) use self::text::{decode, key_names, read_secret};
use crate::error::{Cause, Error, Result};
use crate::mesh::{Mesh, Phase, Shared};
use crate::transport::Address;

/// The beginning of each invite.
const INVITE_PREFIX: &str = gossip_core::access::Invite::PREFIX;
const INVITE_HINT: &str =
    "this is an invite: pass it with --invite-file FILE, or in the environment variable GOSSIP_INVITE";
const HOUR: Duration = Duration::from_secs(3600);

/// The keys of a builder.
#[derive(Debug, Default)]
pub(crate) struct Secrets {
    pub(crate) keyring: Option<Result<Keyring>>,
    pub(crate) signing: Option<(KeyPair, Roster)>,
    /// An invite of an admin. It takes the place of the keyring.
    pub(crate) invite: Option<gossip_core::access::Invite>,
}

impl Secrets {
    pub(crate) fn check(&self) -> Result<()> {
        match (&self.keyring, &self.signing) {
            (Some(Err(error)), _) => Err(error.clone()),
            (Some(Ok(keyring)), _) if keyring.ids().next().is_none() => {
                Err(Error::invalid("the keyring is empty").hint("`Keyring::from_keys` creates one with a key"))
            }
            (None, Some(_)) if self.invite.is_none() => {
                Err(Error::invalid("a key pair needs a keyring").hint("`gossip keygen FILE` creates one"))
            }
            _ => Ok(()),
        }
    }
}

/// Reads a keyring. Anyone who can read the file can read and modify everything in the cluster.
///
/// # Errors
/// Returns an error if the file is missing, invalid or world-readable.
pub fn read_keyring(path: &Path) -> Result<Keyring> {
    let hint =
        if path.to_str().is_some_and(is_invite) { INVITE_HINT } else { "`gossip keygen FILE` creates a keyring" };
    let text = read_secret(path, "keyring", hint)?;
    let keyring = Keyring::parse(&text).map_err(|error| invalid("keyring", path, &text, error))?;
    if keyring.takes_unsealed() {
        warn!("the keyring has the line `unsealed`, so packets that are not sealed are accepted");
    }
    Ok(keyring)
}

const KEY_PAIR_HINT: &str = "`KeyPair::line` generates the contents of such a file from 32 random bytes";

/// Reads the key pair of a member.
///
/// # Errors
/// Returns the same errors as [`read_keyring`].
pub fn read_key_pair(path: &Path) -> Result<KeyPair> {
    let text = read_secret(path, "identity", KEY_PAIR_HINT).map_err(|error| match error.hint.as_deref() {
        Some(KEY_PAIR_HINT) => error.caused_by(Cause::KeyPairFile),
        _ => error,
    })?;
    KeyPair::parse(&text).map_err(|error| invalid("identity", path, &text, error))
}

fn invalid(name: &str, path: &Path, text: &str, error: impl std::fmt::Display) -> Error {
    let error = Error::invalid(format!("the {name} {} is invalid: {error}", path.display()));
    if is_invite(text) { error.hint(INVITE_HINT) } else { error }
}

fn is_invite(text: &str) -> bool {
    text.trim_start().starts_with(INVITE_PREFIX)
}

/// # Encryption keys
impl<P: Address> Mesh<P> {
    /// Replaces the keyring at runtime, for key rotation. Returns the previous keyring. With a data directory, the call
    /// blocks while it writes the key ids.
    ///
    /// # Errors
    /// Returns an error if the member is encrypted and the new keyring shares no key with the previous one, because it
    /// may belong to another cluster. Also fails if the cluster has an admin. The member then keeps its keys.
    pub fn set_keyring(&self, keyring: Keyring) -> Result<Option<Keyring>> {
        let former = self.handle().with(|node, now| {
            ClusterKeys::of(node).check_keyring(&keyring).map_err(Error::of_mismatch)?;
            let former = node.keyring().cloned();
            node.set_keyring(now, keyring);
            Ok::<_, Error>(former)
        })?;
        self.shared.store_cluster_keys();
        Ok(former)
    }

    /// Replaces the list of the members that are accepted.
    pub fn set_roster(&self, roster: Roster) {
        self.handle().with(|node, now| node.set_roster(now, roster));
    }
}

/// Warns once an hour of a change-over that is not finished. Until then the cluster is as open as before.
pub(crate) async fn remind<P: Address>(shared: Arc<Shared<P>>) {
    while shared.runtime.timeout(HOUR, shared.reached(Phase::Closed)).await.is_none() {
        let (unsealed, unsigned) = shared
            .handle
            .with(|node, _| (node.keyring().is_some_and(Keyring::takes_unsealed), node.takes_unsigned() == Some(true)));
        if unsealed {
            warn!("the keyring still has the line `unsealed`; `gossip keyring` shows which members still need it");
        }
        if unsigned {
            warn!("the members file still has the line `unsigned`; `gossip members` shows which members still need it");
        }
    }
}
