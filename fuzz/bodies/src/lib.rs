//! Bodies of the fuzz targets, which take any bytes and panic if an invariant does not hold. The targets are in
//! `fuzz/targets`, the inputs that `cargo test` replays in `fuzz/corpus`. See `fuzz/README.md` for how to run them.
#![warn(missing_docs)]

mod access;
mod aggregates;
mod apart;
mod choices;
mod committee;
#[cfg(all(unix, feature = "agent"))]
mod config;
mod corpus;
mod crdt;
mod decode;
mod disk;
mod frames;
#[cfg(feature = "agent")]
mod http;
mod identity;
#[cfg(feature = "agent")]
mod imports;
mod input;
#[cfg(feature = "agent")]
mod invite;
mod liar;
mod limits;
mod member;
mod network;
mod node;
mod payloads;
mod plain;
mod queries;
mod reconcile;
mod restore;
mod scenario;
mod sealed;
mod seats;
mod secrets;
mod sections;
mod snapshot;
mod tasks;

pub use access::access;
pub use aggregates::aggregates;
pub use committee::committee;
#[cfg(all(unix, feature = "agent"))]
pub use config::config;
pub use corpus::corpus;
pub use crdt::crdt;
pub use decode::{Packets, decode};
#[cfg(unix)]
pub use disk::files;
pub use disk::{backup, stored};
pub use frames::frames;
#[cfg(feature = "agent")]
pub use http::http;
pub use identity::identity;
#[cfg(feature = "agent")]
pub use imports::imports;
#[cfg(feature = "agent")]
pub use invite::invite;
pub use liar::liar;
pub use member::member;
pub use node::node;
pub use payloads::payloads;
pub use plain::plain;
pub use queries::queries;
pub use reconcile::reconcile;
pub use restore::restore;
pub use scenario::scenario;
pub use sealed::sealed;
pub use seats::seats;
pub use secrets::secrets;
pub use tasks::tasks;

/// Cluster labels that inputs choose from.
const LABELS: [&str; 3] = ["", "demo", "a label as long as a label may be, which is sixty-four bytes ...."];

/// Writes a valid checksum, so that the decoder does not stop there.
fn fix_checksum(key: &gossip_core::wire::ClusterKey, packet: &mut [u8]) {
    if packet.len() >= 5 {
        let sum = key.checksum(packet);
        packet[1..5].copy_from_slice(&sum.to_be_bytes());
    }
}
