#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//! [`Behaviour`] is the behaviour to add to a swarm, with its [`Config`]. [`Behaviour::handle`] returns the [`Handle`]
//! through which the application publishes, writes keys and subscribes to [`Events`].
#![cfg_attr(docsrs, feature(doc_cfg))]

mod addresses;
mod behaviour;
mod config;
mod contacts;
mod event;
mod handler;
mod hints;
mod limits;
mod links;
mod listeners;
mod outbox;
mod packets;
mod peer;
mod protocol;
mod weights;

pub use behaviour::Behaviour;
pub use config::{Config, Error, PROTOCOL_NAME};
pub use event::Event;
pub use gossip_core;
pub use gossip_core::broadcast::{Class, Message, SendOptions};
pub use gossip_core::kv::Scope;
pub use gossip_core::lifecycle::{ContactFault, ContactTrouble};
pub use gossip_core::watch::{KeyEntry, KeyUpdate, LiveMember, MemberUpdate};
pub use gossip_core::{Bytes, ExtraConfig, MemberChange, NodeId, Status, Unconfirmed};
pub use gossip_handle::{
    Attached, Awaited, CloseReason, Events, Handle, Inbox, JoinFailure, KeyWatch, Lagged, MemberInfo, MemberWatch,
    Metrics, PortError, SendFailure, Sending, Topic, TransportStats,
};
pub use peer::Libp2pPeer;
