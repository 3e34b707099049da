//! The types of `gossip-core` that the methods of [`Handle`](crate::Handle) take and return.
//!
//! Every adapter re-exports this module, so a program can name these types without depending on the core. The
//! errors are also at the adapter's root.

#[doc(no_inline)]
pub use gossip_core::broadcast::{BroadcastError, Class, Coverage, Delivery, MessageId, SendOptions};
#[doc(no_inline)]
pub use gossip_core::kv::{Content, Diff, KvError, Quorum, Scope, Version, VersionAllocator, WriteOptions};
#[doc(no_inline)]
pub use gossip_core::lifecycle::ContactTrouble;
#[doc(no_inline)]
pub use gossip_core::watch::{KeyEntry, LiveMember, MemberState};
#[doc(no_inline)]
pub use gossip_core::{
    Bytes, CommandError, Event, Identity, Instant, Layer, Node, NodeId, Peer, SnapshotError, Stats, Unconfirmed,
};
