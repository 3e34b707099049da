//! Node startup: [`Contacts`] finds the cluster, and `Readiness` reports when its members and keys are synchronised.
//!
//! Both are state machines that run alongside the node. The adapters drive them for you. A custom driver calls them in
//! each iteration of its event loop:
//!
//! ```
//! # #[cfg(feature = "kv")] {
//! use gossip_core::lifecycle::{Contacts, Readiness};
//! # use gossip_core::{Config, Identity, Instant, Node, NodeId};
//! # let mut now = Instant::ZERO;
//! # let mut node = Node::new(Identity::new(NodeId::from_name("a"), 1), 1_u64, Config::lan(), [1; 32], now).unwrap();
//! # let resolve = |_: &str| Ok(vec![1]);
//!
//! let mut contacts = Contacts::new(vec!["seed".into()], now);
//! let mut readiness = Readiness::new(&node, now);
//! while !readiness.is_ready() {
//!     while let Some(event) = node.poll_event() {
//!         contacts.handle_event(&node, now, &event);
//!         readiness.handle_event(&node, now, &event);
//!     }
//!     contacts.handle_timeout(&mut node, now);
//!     while let Some(name) = contacts.poll_lookup() {
//!         contacts.handle_resolved(&mut node, now, &name, resolve(&name));
//!     }
//!     readiness.advance(&mut node, &contacts, now);
//!     // Drive the node as usual. Then wait for a packet, or for the first `poll_timeout` of the three.
//! #   now += core::time::Duration::from_millis(100);
//! }
//! # }
//! ```

mod contact;
#[cfg(feature = "kv")]
pub(crate) mod contact_check;
mod contacts;
#[cfg(feature = "kv")]
mod first_copy;
#[cfg(feature = "kv")]
mod initial_sync;
#[cfg(feature = "kv")]
pub(crate) mod readiness;
mod trouble;

pub use contacts::Contacts;
#[cfg(feature = "kv")]
pub use readiness::Readiness;
pub use trouble::{ContactFault, ContactTrouble};
