//! Revocable access control: invites (join tokens) that can expire, and expulsion of members.
//!
//! All members share one encryption key, but invites do not contain it. Instead, an [`Admin`] signs an *access list*
//! that defines who is admitted, and any member gives the key to a node that the list admits. Every change produces a
//! new list and rotates the key.
//!
//! Each member has an *access key* pair and presents a *card*, a certificate for that key pair. The card is signed with
//! the key of the member's invite. An access list *closes* (revokes) invites and *retires* the cluster keys of earlier
//! lists. It also names the members that it *keeps*, which stay admitted even if their invite is no longer valid.
//! Concurrent changes produce *rival* lists, which the next change merges.
//!
//! No cryptographer has reviewed this protocol.
//!
//! ```
//! use gossip_core::access::{Admin, Change};
//! use gossip_core::{Config, Identity, Instant, KeyPair, Node, NodeId};
//!
//! // In a real program, fill each array from a secure random number generator.
//! let unix_ms = 1_800_000_000_000;
//! let admin = Admin::new(KeyPair::new(&[1; 32]), "");
//! let invite = admin.found(&[2; 32], &[3; 32], unix_ms);
//!
//! let now = Instant::ZERO;
//! let mut node = Node::new(Identity::new(NodeId::from_name("a"), 1), 1_u64, Config::lan(), [4; 32], now)?;
//! node.handle_wall_clock(now, unix_ms);
//! node.set_access(now, &invite, None)?;
//!
//! let grant = admin.change(&node.access_view()?, Change::Rotate, &[5; 32], unix_ms)?;
//! node.change_access(now, grant)?;
//! assert_eq!(node.access_view()?.number(), 1);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod admin;
mod card;
mod crypto;
mod error;
mod exchange;
mod expulsions;
mod fetch;
mod invite;
mod list;
mod message;
mod rejection;
mod saved;
mod state;
#[cfg(test)]
mod tests;
mod view;

pub use self::admin::{Admin, Change};
pub(crate) use self::card::Card;
pub(crate) use self::crypto::FIRST_BYTE;
pub use self::error::{AccessError, Refusal};
pub(crate) use self::exchange::{Effect, PacketContext};
pub use self::invite::{Invite, Ticket};
pub use self::list::Grant;
pub(crate) use self::state::Access;
pub use self::state::AccessStatus;
pub use self::view::{InviteUse, View};

/// The id of an invite, which is the hash of its public key. It is not secret.
pub type InviteId = crate::NodeId;

const DAY_SECONDS: u32 = 24 * 3600;

fn unix_seconds(unix_ms: u64) -> u32 {
    u32::try_from(unix_ms / 1000).unwrap_or(u32::MAX)
}
