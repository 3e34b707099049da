//! The private API that this crate offers to the other crates of its workspace. It may change in any release.
//!
//! The agent is its main user. Methods are declared in extension traits.

#[cfg(feature = "encryption")]
mod access;
#[cfg(feature = "committee")]
mod committee;
#[cfg(feature = "encryption")]
mod invite;
mod mesh;
mod messages;
#[cfg(feature = "tasks")]
pub mod tasks;

#[cfg(feature = "encryption")]
pub use self::access::access_error;
#[cfg(feature = "committee")]
pub use self::committee::CommitteeExt;
#[cfg(feature = "encryption")]
pub use self::invite::{InviteExt, MeshInviteExt};
pub use self::mesh::{BuilderExt, MeshExt, MeshKeysExt};
pub use self::messages::{MeshEventsExt, MeshMessagesExt, RepliesExt};
pub use crate::events::EventBatch;
pub use crate::gauges::Gauge;
pub use crate::keys::change_log::{ChangeLog, Tip};
pub use crate::keys::revisions::Page;
pub use crate::keys::write::check_not_overwritten;
pub use crate::messages::stored::StoredMessage;
pub use crate::queries::name::check_name;
#[cfg(feature = "encryption")]
pub use crate::secrets::text::{key_names, read_secret};
#[cfg(feature = "encryption")]
pub use crate::text::{DecodeError, Reason, decode_into, decode_lossy, utf8_reader};
