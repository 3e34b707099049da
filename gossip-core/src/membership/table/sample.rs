//! Random sampling of members without scanning the member table.

use gossip_collections::SmallVec;

use super::Table;
use super::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::random::Rng;

pub(in crate::membership) type Sample = SmallVec<MemberIndex, 16>;

impl<P: Peer> Table<P> {
    /// Samples up to `count` distinct live members that satisfy `fits`, excluding this node.
    pub(crate) fn sample(&self, rng: &mut Rng, count: usize, fits: impl Fn(MemberIndex) -> bool) -> Sample {
        self.sample_of(rng, count, &fits)
    }

    fn sample_of(&self, rng: &mut Rng, count: usize, fits: &dyn Fn(MemberIndex) -> bool) -> Sample {
        let mut drawn = Sample::new();
        let others = self.live().len() - usize::from(self.row(ME).status.is_live());
        let wanted = count.min(others);
        // Use rejection sampling for a large table, where draws are rarely rejected. A small table is filtered and
        // shuffled.
        if self.live().len() > 4 * count + 8 {
            for _ in 0..4 * count + 8 {
                let index = MemberIndex(self.live()[rng.below(self.live().len())]);
                if drawn.len() < wanted && index != ME && fits(index) && !drawn.contains(&index) {
                    drawn.push(index);
                }
            }
            return drawn;
        }
        let mut all: SmallVec<MemberIndex, 80> = self.live().iter().map(|at| MemberIndex(*at)).collect();
        all.retain(|index| *index != ME && fits(*index));
        rng.shuffle(&mut all);
        drawn.extend(all.into_iter().take(wanted));
        drawn
    }

    /// Returns the other live members or, if there are more than `most`, only the most recently changed ones.
    #[cfg(feature = "broadcast")]
    pub(crate) fn all_or_newest(&self, most: usize) -> Sample {
        let mut members: Sample = if self.live().len() <= most + 1 {
            self.live().iter().map(|at| MemberIndex(*at)).collect()
        } else {
            self.newest().into_iter().collect()
        };
        members.retain(|index| *index != ME);
        members
    }

    pub(in crate::membership) fn random_down(&self, rng: &mut Rng) -> Option<MemberIndex> {
        (!self.down().is_empty()).then(|| MemberIndex(self.down()[rng.below(self.down().len())]))
    }
}
