//! The state of a node's paths to other members. These rules depend on no protocol. The member table keeps their
//! state, and the protocols and the layers above them ask it.
//!
//! ```text
//! round_trip     the smoothed round trip to a member
//! lag            the end of a time in which this node read all packets late
//! stream         whether frames reach a member
//! connectivity   whether this node needs relays, or lacks datagrams
//! ```

pub(crate) mod connectivity;
pub(crate) mod lag;
mod round_trip;
mod stream;

pub(crate) use round_trip::RoundTrip;
pub(crate) use stream::Stream;
#[cfg(feature = "direct")]
pub use stream::StreamHealth;
