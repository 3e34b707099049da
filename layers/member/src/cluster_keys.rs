//! Ties a member's data to the keys of one cluster.
//!
//! Members replicate all their data to everyone who shares their key. A member that gets another cluster's key by
//! mistake, or none at all, would therefore hand its data to strangers, so it rejects such a key before it sends a
//! packet. Key ids are not secret, and a legitimate change of keys always keeps one of them.

use std::fmt;

#[cfg(feature = "identities")]
use gossip_core::Keyring;
#[cfg(feature = "access")]
use gossip_core::{Config, Identity, Instant, NodeId, access::Invite};
use gossip_core::{Node, Peer};

/// The keyring line that allows plaintext.
const UNSEALED: &str = "unsealed";

/// The keys that protect a member's data.
///
/// Before [`Member::open`](crate::Member::open), a driver checks the new keys against those that it has stored. Before
/// it replaces the keyring or invite of a running member, it checks them against [`ClusterKeys::of`] the node. In both
/// cases it then stores the node's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterKeys {
    /// The data is not encrypted, so it may join any cluster.
    #[default]
    None,
    /// The ids of a keyring's lines, the preferred one first. If there are none, the data had an unknown key.
    Keyring(Vec<String>),
    /// The cluster has an admin, and the node's saved access state identifies it.
    Admin,
}

/// The reason why a member rejects a key for its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyMismatch {
    /// The data belongs to an encrypted cluster, but the member has no key.
    Missing,
    /// The keyring or invite shares no key with the previous one.
    Unrelated,
}

impl fmt::Display for KeyMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => {
                "this member's data belongs to an encrypted cluster, and anyone could read it without a key"
            }
            Self::Unrelated => {
                "the keyring or invite shares no key with the previous one, so this member could copy its data into \
                 another cluster"
            }
        })
    }
}

impl std::error::Error for KeyMismatch {}

impl ClusterKeys {
    /// Returns the keys that a node uses now.
    pub fn of<P: Peer>(node: &Node<P>) -> Self {
        #[cfg(feature = "access")]
        if node.access_status().is_some() {
            return Self::Admin;
        }
        let ids = ids_of_node(node);
        if ids.iter().all(|id| id == UNSEALED) { Self::None } else { Self::Keyring(ids) }
    }

    /// Returns the text to store, or `None` if there must be none. It has one id on each line.
    pub fn encode(&self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Keyring(ids) => Some(ids.join("\n") + "\n"),
            Self::Admin => Some(String::new()),
        }
    }

    /// Reads the result of [`Self::encode`]. Saved access state takes precedence. Without it, empty text means an
    /// unknown key: either version 0.1.8 has written the text, or the admin's cluster has never provided its key.
    pub fn decode(text: Option<&str>, has_saved_access: bool) -> Self {
        match text {
            _ if has_saved_access => Self::Admin,
            Some(text) => Self::Keyring(text.split_whitespace().map(String::from).collect()),
            None => Self::None,
        }
    }

    /// Checks that the data may be used without a keyring.
    ///
    /// # Errors
    /// Returns [`KeyMismatch::Missing`] if the data is encrypted.
    pub fn check_no_key(&self) -> Result<(), KeyMismatch> {
        self.check_ids(&[])
    }

    /// Checks that the data may be used with this keyring.
    ///
    /// # Errors
    /// See [`KeyMismatch`].
    #[cfg(feature = "identities")]
    pub fn check_keyring(&self, keyring: &Keyring) -> Result<(), KeyMismatch> {
        self.check_ids(&ids_of(keyring))
    }

    /// Checks that the data may be used with an admin's invite. `saved` is the latest result of [`Node::saved_access`],
    /// or empty. If that or the invite is corrupt, the check passes and [`Node::set_access`] fails.
    ///
    /// # Errors
    /// Returns [`KeyMismatch::Unrelated`] if the invite is from a new admin and does not contain the previous key, as an
    /// invite that adopts the cluster does.
    #[cfg(feature = "access")]
    pub fn check_invite(&self, invite: &Invite, saved: &[u8]) -> Result<(), KeyMismatch> {
        let is_related = match self {
            Self::None => true,
            Self::Keyring(known) => shares_key(known, &ids_of(&invite.keyring)),
            Self::Admin => !changes_cluster(invite, saved),
        };
        is_related.then_some(()).ok_or(KeyMismatch::Unrelated)
    }

    fn check_ids(&self, ids: &[String]) -> Result<(), KeyMismatch> {
        let has_key = ids.iter().any(|id| id != UNSEALED);
        let is_accepted = match self {
            Self::None => true,
            Self::Admin => false,
            Self::Keyring(known) if has_key => shares_key(known, ids),
            // Putting `unsealed` first is the deliberate step towards running without a keyring.
            Self::Keyring(known) if ids.is_empty() => known.first().is_some_and(|id| id == UNSEALED),
            Self::Keyring(known) => known.iter().any(|id| id == UNSEALED),
        };
        is_accepted.then_some(()).ok_or(if has_key { KeyMismatch::Unrelated } else { KeyMismatch::Missing })
    }
}

/// Unknown keys match any others.
fn shares_key(known: &[String], ids: &[String]) -> bool {
    known.is_empty() || ids.iter().any(|id| id != UNSEALED && known.contains(id))
}

/// Only a node can compare an invite with saved access state, and it cannot undo that. This one never sends a packet.
#[cfg(feature = "access")]
fn changes_cluster(invite: &Invite, saved: &[u8]) -> bool {
    let identity = Identity::new(NodeId::from_name("trial"), 1);
    let addr = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
    let mut node = Node::new(identity, addr, Config::lan(), [0; 32], Instant::ZERO).expect("a preset is valid");
    node.set_access(Instant::ZERO, invite, Some(saved)).is_ok()
        && node.access_status().is_some_and(|status| status.has_changed_cluster)
}

#[cfg(feature = "identities")]
fn ids_of(keyring: &Keyring) -> Vec<String> {
    keyring.ids().map(|id| id.map_or_else(|| UNSEALED.into(), |id| id.to_string())).collect()
}

#[cfg(feature = "identities")]
fn ids_of_node<P: Peer>(node: &Node<P>) -> Vec<String> {
    node.keyring().map(ids_of).unwrap_or_default()
}

#[cfg(not(feature = "identities"))]
fn ids_of_node<P: Peer>(_: &Node<P>) -> Vec<String> {
    Vec::new()
}
