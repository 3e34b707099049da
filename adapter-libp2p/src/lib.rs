#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//! [`Behaviour`] is the behaviour to add to a swarm, with its [`Config`]. [`Behaviour::handle`] returns the [`Handle`]
//! through which the application publishes, writes keys and subscribes to [`Events`].

mod addresses;
mod behaviour;
mod config;
mod event;
mod handler;
mod hints;
mod limits;
mod links;
mod outbox;
mod peer;
mod protocol;

pub use behaviour::Behaviour;
pub use config::{Config, Error, PROTOCOL_NAME};
pub use event::Event;
pub use gossip_core;
pub use gossip_core::broadcast::{Class, Message, SendOptions};
pub use gossip_core::kv::Scope;
pub use gossip_core::{Bytes, MemberChange, NodeId, Status};
pub use gossip_handle::{
    Attached, Awaited, Events, Handle, Inbox, JoinFailure, Lagged, MemberInfo, Metrics, PortError, SendFailure,
    Sending, Topic, TransportStats,
};
pub use peer::Libp2pPeer;
