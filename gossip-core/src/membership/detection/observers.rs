//! Selects a member's *observers*, the few members that decide whether it has failed.
//!
//! The observers are the highest-ranked members by rendezvous hashing (Thaler, Ravishankar, IEEE/ACM ToN 1998). All
//! members compute the same ranking without communication, and a join or departure does not reorder the other members.

use gossip_collections::SmallVec;

use crate::membership::Status;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;

/// Maximum length of a ranking, which includes the observers and spares to replace unresponsive ones.
pub(super) const MAX_RANKED: usize = 16;

pub(in crate::membership) type Ranked = SmallVec<MemberIndex, MAX_RANKED>;

/// Returns the `count` highest-ranked observers of `subject`. Any alive member is eligible, including this node. This
/// scans the whole table, so call it only for suspected members, not for every packet.
pub(super) fn ranked<P: Peer>(table: &Table<P>, subject: MemberIndex, count: usize) -> Ranked {
    highest_ranked(table, subject, count, &mut table.live().iter().map(|at| MemberIndex(*at)))
}

/// Like [`ranked`], but incrementally updates the result from an earlier table revision. The whole table is scanned
/// only if the row of a previous observer has changed, or if too many rows have changed.
pub(super) fn ranked_again<P: Peer>(
    table: &Table<P>,
    subject: MemberIndex,
    count: usize,
    (revision, before): (u64, &[MemberIndex]),
) -> Ranked {
    let are_unchanged =
        table.changed_since(revision).is_some_and(|mut changed| !changed.any(|index| before.contains(&index)));
    let are_unchanged = are_unchanged && before.iter().all(|index| table.get(*index).is_some());
    match table.changed_since(revision).filter(|_| are_unchanged) {
        Some(changed) => highest_ranked(table, subject, count, &mut before.iter().copied().chain(changed)),
        None => ranked(table, subject, count),
    }
}

fn highest_ranked<P: Peer>(
    table: &Table<P>,
    subject: MemberIndex,
    count: usize,
    members: &mut impl Iterator<Item = MemberIndex>,
) -> Ranked {
    let count = count.min(MAX_RANKED);
    let mut best: SmallVec<(u64, MemberIndex), MAX_RANKED> = SmallVec::new();
    let position = u64::from(table.position(subject)) << 32;
    for index in members {
        let row = table.row(index);
        if index == subject || row.status != Status::Alive {
            continue;
        }
        let weight = mix(position | u64::from(table.position(index)));
        if best.len() == count && best.last().is_none_or(|(last, _)| *last >= weight) {
            continue;
        }
        if best.contains(&(weight, index)) {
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

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::identity::{Identity, NodeId};
    use crate::membership::ME;
    use crate::random::Rng;
    use crate::wire::ClusterKey;
    use crate::wire::membership::{Claim, Record};

    #[test]
    fn incremental_ranking_matches_a_full_scan() {
        let mut rng = Rng::new([1; 32]);
        let identity = |at: u8| Identity::new(NodeId::from_bytes([at; 16]), 1);
        let mut table = Table::new(ClusterKey::new(""), &mut rng, identity(0), 0_u64, Duration::ZERO);
        let (mut revision, mut observers) = (0, Ranked::new());
        for round in 0..2000 {
            for _ in 0..if round % 50 == 0 { 100 } else { rng.below(4) } {
                let at = 1 + rng.below(40) as u8;
                let record =
                    Record { member: identity(at), incarnation: 0, claim: Claim::Alive, addr: at.into(), profile: 0 };
                match (table.find(record.member.id), rng.below(4)) {
                    (None, _) => _ = table.insert(&record, Status::Alive),
                    (Some(index), 0) if table.row(index).status == Status::Down => table.remove(index),
                    (Some(index), 0) => table.update(index, &record, Status::Down),
                    (Some(index), 1) => table.set_suspect(index, round % 2 == 0),
                    (Some(index), _) => table.update(index, &record, Status::Alive),
                }
            }
            observers = ranked_again(&table, ME, 5, (revision, &observers));
            revision = table.revision();
            assert_eq!(observers, ranked(&table, ME, 5), "round {round}");
        }
    }
}
