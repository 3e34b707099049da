//! Choice of observers: the members that rank first by rendezvous hashing (Thaler, Ravishankar, IEEE/ACM ToN 1998). All
//! members agree on the order without communication, and one that comes or goes changes nothing else in it.

use gossip_collections::SmallVec;

use crate::membership::Status;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;

/// Maximum number of ranked members: the observers, and spare ones in case those do not answer.
pub(super) const MAX_RANKED: usize = 16;

pub(in crate::membership) type Ranked = SmallVec<[MemberIndex; MAX_RANKED]>;

/// Returns the first `count` observers of `subject` among the members that are alive, this node included. It scans all
/// members, so it is for the few cases of doubt, not for each packet.
pub(super) fn ranked<P: Peer>(table: &Table<P>, subject: MemberIndex, count: usize) -> Ranked {
    let count = count.min(MAX_RANKED);
    let mut best: SmallVec<[(u64, MemberIndex); MAX_RANKED]> = SmallVec::new();
    let position = u64::from(table.position(subject)) << 32;
    for at in table.live() {
        let index = MemberIndex(*at);
        let row = table.row(index);
        if index == subject || row.status != Status::Alive {
            continue;
        }
        let weight = mix(position | u64::from(table.position(index)));
        if best.len() == count && best.last().is_none_or(|(last, _)| *last >= weight) {
            continue;
        }
        let place = best.partition_point(|(other, _)| *other >= weight);
        best.truncate(count - 1);
        best.insert(place, (weight, index));
    }
    best.into_iter().map(|(_, index)| index).collect()
}

/// The finalizer of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
