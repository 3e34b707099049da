//! Test data for the benchmarks and the allocation test: a node that knows a cluster, the packets that other members
//! would send it, and a packet of each kind. All of it is derived from constants, so that two runs measure the same
//! work.

pub mod known;
pub mod pair;
#[cfg(feature = "peers")]
pub mod peer_foca;
pub mod samples;
pub mod scripted;
pub mod sets;

use std::net::{Ipv4Addr, SocketAddr};

use gossip_core::{Identity, NodeId};

/// The measured cluster sizes.
pub const SIZES: [usize; 3] = [64, 1000, 4000];

/// A generation as an agent without a disk chooses it: Unix milliseconds.
const GENERATION: u64 = 1_700_000_000_000;

/// Returns the identity of member `at`: a pseudorandom id, and a generation of its own.
pub fn identity(at: usize) -> Identity {
    let [high, low] = [mix(2 * at as u64), mix(2 * at as u64 + 1)];
    let id = (u128::from(high) << 64 | u128::from(low)).to_be_bytes();
    Identity::new(NodeId::from_bytes(id), GENERATION + at as u64)
}

/// Returns the address of member `at`.
pub fn addr(at: usize) -> SocketAddr {
    let [_, top, high, low] = (at as u32).to_be_bytes();
    SocketAddr::from((Ipv4Addr::new(10, top, high, low), 7946))
}

/// Returns the number of the member at an address: the inverse of [`addr`].
pub fn number(addr: SocketAddr) -> usize {
    match addr {
        SocketAddr::V4(addr) => (addr.ip().to_bits() & 0x00ff_ffff) as usize,
        SocketAddr::V6(_) => 0,
    }
}

/// Yields pseudorandom numbers below `bound`, which choose the members that packets are about or come from.
pub fn scattered(bound: usize) -> impl Iterator<Item = usize> {
    (0..).map(move |at| ((u128::from(mix(at)) * bound as u128) >> 64) as usize)
}

/// SplitMix64.
fn mix(at: u64) -> u64 {
    let state = (at + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
