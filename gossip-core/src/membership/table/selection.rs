//! Selects gossip targets, favouring members in this node's zone and those with a higher weight. Failure detection
//! samples uniformly instead, and weights do not affect the choice of observers.

use super::Table;
use super::row::{ME, MemberIndex};
use super::sample::Sample;
use crate::error::CommandError;
use crate::identity::NodeId;
use crate::peer::Peer;
use crate::random::Rng;

/// Default weight of a member.
pub(super) const WEIGHT: u16 = 100;
/// The effective weight of a member is at least the highest weight divided by this value.
const MAX_WEIGHT_RATIO: u16 = 16;
/// One in this many targets is in another zone, so that updates cross zones.
const DRAWS_PER_OTHER_ZONE: usize = 4;
/// Maximum number of random draws for one target. After that, a member is used even if its zone or weight would have
/// caused it to be rejected.
const DRAWS: usize = 64;

#[cfg(feature = "broadcast")]
impl<P: Peer> Table<P> {
    pub(crate) fn set_zone_reader(&mut self, reader: fn(&[u8]) -> Option<alloc::string::String>) {
        self.zone_reader = reader;
        (0..self.rows.len() as u32).for_each(|at| self.update_zone(MemberIndex(at)));
        self.touch();
    }

    /// Recomputes a member's zone hash after its profile has changed.
    pub(in crate::membership) fn update_zone(&mut self, index: MemberIndex) {
        let Some(profile) = self.states[index.0 as usize].profile_mut() else { return };
        let named = profile.zone.is_empty().then(|| (self.zone_reader)(&profile.metadata)).flatten();
        let name = named.as_ref().map_or(&*profile.zone, |name| name.as_bytes());
        profile.zone_hash =
            core::num::NonZeroU32::new(if name.is_empty() { 0 } else { self.key.body(name) as u32 | 1 });
    }

    fn zone_hash(&self, index: MemberIndex) -> Option<core::num::NonZeroU32> {
        self.state(index).profile()?.zone_hash
    }

    /// Whether the member is outside this node's zone. Always false if this node has no zone.
    pub(crate) fn is_in_remote_zone(&self, index: MemberIndex) -> bool {
        self.zone_hash(ME).is_some_and(|zone| self.zone_hash(index) != Some(zone))
    }

    /// Returns the other live members in this node's zone, if it has one. This scans the table.
    pub(crate) fn zone_members(&self) -> impl Iterator<Item = MemberIndex> {
        let live = if self.zone_hash(ME).is_some() { self.live() } else { &[] };
        live.iter().map(|at| MemberIndex(*at)).filter(|index| *index != ME && !self.is_in_remote_zone(*index))
    }
}

impl<P: Peer> Table<P> {
    /// Sets a member's weight for [`Self::pick`].
    pub(crate) fn set_weight(&mut self, id: NodeId, weight: u16) -> Result<(), CommandError> {
        let index = self.find(id).ok_or(CommandError::UnknownMember)?;
        self.state_mut(index).weight = weight;
        self.max_weight = self.indices().map(|index| self.state(index).weight).fold(WEIGHT, u16::max);
        Ok(())
    }

    pub(crate) fn weight(&self, id: NodeId) -> Option<u16> {
        self.find(id).map(|index| self.state(index).weight)
    }

    /// Picks up to `count` distinct live members as gossip targets, excluding this node.
    pub(crate) fn pick(&self, rng: &mut Rng, count: usize, fits: impl Fn(MemberIndex) -> bool) -> Sample {
        self.pick_of(rng, count, &fits)
    }

    /// The non-generic implementation of [`Self::pick`].
    fn pick_of(&self, rng: &mut Rng, count: usize, fits: &dyn Fn(MemberIndex) -> bool) -> Sample {
        let zone = self.state(ME).zone();
        if zone.is_empty() && self.max_weight == 0 {
            return self.sample(rng, count, fits);
        }
        let mut picked = Sample::new();
        let others = self.live().len() - usize::from(self.row(ME).status.is_live());
        for _ in 0..count.min(others) {
            let home = zone.is_empty() || rng.below(DRAWS_PER_OTHER_ZONE) > 0;
            let mut found = None;
            for _ in 0..DRAWS {
                let index = MemberIndex(self.live()[rng.below(self.live().len())]);
                if index == ME || picked.contains(&index) || !fits(index) {
                    continue;
                }
                let suits = zone.is_empty() || (self.state(index).zone() == zone) == home;
                if suits || found.is_none() {
                    found = Some(index);
                }
                if suits && self.accepts(rng, index) {
                    break;
                }
            }
            picked.extend(found);
        }
        picked
    }

    /// Accepts a member with a probability equal to its weight divided by the highest weight.
    fn accepts(&self, rng: &mut Rng, index: MemberIndex) -> bool {
        let weight = self.state(index).weight.max(self.max_weight / MAX_WEIGHT_RATIO);
        weight >= self.max_weight || rng.below(self.max_weight.into()) < usize::from(weight)
    }
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;
    use alloc::vec::Vec;
    use core::time::Duration;

    use super::*;
    use crate::identity::Identity;
    use crate::membership::Status;
    use crate::membership::table::member_state::Profile;
    use crate::wire::ClusterKey;
    use crate::wire::membership::{Claim, Record};

    const DRAWN: usize = 20_000;

    fn id(at: u64) -> NodeId {
        NodeId::from_bytes(u128::from(at).to_be_bytes())
    }

    /// Creates a table with this node (0) and members 1 to 20, whose zones are given by `zone`.
    fn table(rng: &mut Rng, zone: fn(u64) -> &'static str) -> Table<u64> {
        let mut table = Table::new(ClusterKey::new(""), rng, Identity::new(id(0), 1), 0, Duration::ZERO);
        for at in 0..=20 {
            let member = Identity::new(id(at), 1);
            let index = if at == 0 {
                ME
            } else {
                let record = Record { member, incarnation: 0, claim: Claim::Alive, addr: at, profile: 1 };
                table.insert(&record, Status::Alive)
            };
            let zone = Box::from(zone(at).as_bytes());
            let profile = Profile { newest: 1, version: 1, zone, ..Profile::default() };
            table.state_mut(index).set_profile(profile);
        }
        table
    }

    /// Picks one member many times, and returns how often each was picked.
    fn drawn(table: &Table<u64>, rng: &mut Rng) -> Vec<usize> {
        let mut drawn = alloc::vec![0; 21];
        for _ in 0..DRAWN {
            let picked = table.pick(rng, 1, |_| true);
            assert_eq!(picked.len(), 1);
            drawn[table.row(picked[0]).addr as usize] += 1;
        }
        drawn
    }

    #[test]
    fn selection_is_proportional_to_weight() {
        let rng = &mut Rng::new([1; 32]);
        let mut table = table(rng, |_| "");
        table.set_weight(id(1), 400).unwrap();
        table.set_weight(id(2), 50).unwrap();
        let drawn = drawn(&table, rng);
        // The sum of the weights is 400 + 50 + 18 * 100.
        for (at, weight) in [(1, 400), (2, 50), (3, 100), (20, 100)] {
            let expected = DRAWN * weight / 2250;
            assert!(drawn[at].abs_diff(expected) < expected / 8, "{at}: {} of {expected}", drawn[at]);
        }
        assert_eq!(drawn[0], 0, "never this node");
    }

    #[test]
    fn zero_weight_members_get_the_minimum_share() {
        let rng = &mut Rng::new([2; 32]);
        let mut table = table(rng, |_| "");
        table.set_weight(id(1), u16::MAX).unwrap();
        (2..=20).for_each(|at| table.set_weight(id(at), 0).unwrap());
        let drawn = drawn(&table, rng);
        let least = drawn[2..].iter().min().copied().unwrap();
        assert!(least * 16 > drawn[1] * 3 / 4, "{drawn:?}");
    }

    #[test]
    fn local_zone_gets_three_quarters_even_if_small() {
        let rng = &mut Rng::new([3; 32]);
        let table = table(rng, |at| if at < 4 { "here" } else { "there" });
        let drawn = drawn(&table, rng);
        let home: usize = drawn[1..4].iter().sum();
        assert!((DRAWN * 7 / 10..DRAWN * 8 / 10).contains(&home), "{drawn:?}");
        assert!(drawn[4..].iter().all(|count| *count > DRAWN / 4 / 17 / 2), "{drawn:?}");
    }

    #[test]
    fn sole_member_of_a_zone_picks_remote_members() {
        let rng = &mut Rng::new([4; 32]);
        let table = table(rng, |at| if at == 0 { "here" } else { "there" });
        assert_eq!(drawn(&table, rng).iter().sum::<usize>(), DRAWN);
        assert_eq!(table.pick(rng, 16, |_| true).len(), 16);
    }

    #[test]
    fn set_weight_rejects_unknown_members() {
        let rng = &mut Rng::new([5; 32]);
        assert_eq!(table(rng, |_| "").set_weight(id(99), 1), Err(CommandError::UnknownMember));
    }
}
