//! Pairwise averaging that tolerates lost, duplicated and delayed messages.
//!
//! The requester sends its estimate. The responder transfers half of the difference between the two estimates, and
//! replies with the cumulative total (the *flow*) that it has transferred to this requester. The requester applies only
//! the part of that total that it has not applied yet, so the next response makes up for a lost one and duplicates have
//! no effect. This is Flow Updating (Jesus, Baquero and Almeida, 2009) with a single writer per flow.

use gossip_collections::BTreeMap;

use super::sums::Sums;
use crate::identity::NodeId;

/// Maximum number of peers for which cumulative transfers (flows) are tracked, in each direction. Peers are chosen at
/// random, so each averaging round adds about one.
const MAX_PARTNERS: usize = 96;

/// The cumulative amount that one member has moved from its own estimate to another member's while averaging.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Flow {
    /// Incremented with each transfer.
    pub(crate) version: u32,
    pub(crate) total: Sums,
}

/// One member's state in the averaging protocol.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    estimate: Sums,
    sent: BTreeMap<NodeId, Flow>,
    received: BTreeMap<NodeId, Flow>,
    /// The relative difference between this member's estimated mean and the peer's, for each of the last two exchanges.
    gaps: [f64; 2],
}

impl Exchange {
    pub(crate) fn new(own: Sums) -> Self {
        Self { estimate: own, sent: BTreeMap::new(), received: BTreeMap::new(), gaps: [f64::INFINITY; 2] }
    }

    pub(crate) fn estimate(&self) -> &Sums {
        &self.estimate
    }

    /// Returns how far this member's estimate is from converging, as its relative difference from its peers' estimates.
    pub(crate) fn gap(&self) -> f64 {
        self.gaps[0].max(self.gaps[1])
    }

    /// Returns the version of the latest cumulative transfer (flow) received from a member.
    pub(crate) fn version(&self, of: NodeId) -> u32 {
        self.received.get(&of).map_or(0, |flow| flow.version)
    }

    /// Returns the cumulative amount that this member has transferred to `to`, if any.
    pub(crate) fn sent(&self, to: NodeId) -> Option<&Flow> {
        self.sent.get(&to)
    }

    /// Handles a request by transferring half of the difference between the two estimates to the requester.
    ///
    /// `version` is the last version of the flow that the requester has applied. If that version is stale, the flow is
    /// left unchanged so that it can be resent. Returns whether to respond.
    pub(crate) fn answer(&mut self, requester: NodeId, version: u32, theirs: &Sums) -> bool {
        if self.sent.len() >= MAX_PARTNERS && !self.sent.contains_key(&requester) {
            return false;
        }
        let flow = self.sent.entry(requester).or_default();
        if flow.version == version {
            let before = flow.total.clone();
            flow.total.add(&self.estimate, 0.5);
            flow.total.add(theirs, -0.5);
            flow.total.round();
            flow.version += 1;
            self.gaps = [self.gaps[1], gap(&self.estimate, theirs)];
            self.estimate.add(&before, 1.0);
            self.estimate.add(&flow.total, -1.0);
        }
        true
    }

    /// Applies the cumulative transfer (flow) that a member has reported, unless its version is stale.
    pub(crate) fn take(&mut self, from: NodeId, version: u32, total: Sums) {
        let has_capacity = self.received.len() < MAX_PARTNERS || self.received.contains_key(&from);
        if !has_capacity || version <= self.version(from) {
            return;
        }
        let before = self.estimate.clone();
        self.estimate.add(&total, 1.0);
        if let Some(former) = self.received.insert(from, Flow { version, total }) {
            self.estimate.add(&former.total, -1.0);
        }
        self.gaps = [self.gaps[1], 2.0 * gap(&before, &self.estimate)];
    }

    /// Undoes the transfers to and from members that are no longer live.
    pub(crate) fn keep(&mut self, is_live: impl Fn(NodeId) -> bool) {
        let Self { estimate, sent, received, .. } = self;
        for (flows, factor) in [(sent, 1.0), (received, -1.0)] {
            flows.retain(|member, flow| {
                let keep = is_live(*member);
                if !keep {
                    estimate.add(&flow.total, factor);
                }
                keep
            });
        }
    }
}

/// Returns the difference between the means of two summaries, divided by the larger of their root mean squares. Returns
/// infinity if either summary has no values.
fn gap(ours: &Sums, theirs: &Sums) -> f64 {
    let difference = (ours.mean() - theirs.mean()).abs();
    let scale = ours.root_mean_square().max(theirs.root_mean_square());
    match difference.is_nan() {
        true => f64::INFINITY,
        false if difference == 0.0 => 0.0,
        false => difference / scale,
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use std::println;

    use super::*;
    use crate::random::Rng;

    fn id(at: usize) -> NodeId {
        NodeId::from_bytes((at as u128).to_be_bytes())
    }

    /// Returns the number of rounds until all members are within 1e-3 and 1e-6 of the mean. In each round, every member
    /// contacts a random partner and retries once. `loss` is the loss rate in thousandths.
    fn rounds(members: usize, loss: usize, load: fn(&mut Rng) -> f64, seed: u8) -> [usize; 2] {
        let mut rng = Rng::new([seed; 32]);
        let loads: Vec<f64> = (0..members).map(|_| load(&mut rng)).collect();
        let mean = loads.iter().sum::<f64>() / members as f64;
        let mut all: Vec<_> = loads.iter().map(|load| (Exchange::new(Sums::of(*load)), None)).collect();
        let mut order: Vec<usize> = (0..members).collect();
        let mut reached = [0; 2];
        for round in 1..100 {
            rng.shuffle(&mut order);
            for from in &order {
                for _ in 0..2 {
                    let other = || (from + 1 + rng.below(members - 1)) % members;
                    let to = *all[*from].1.get_or_insert_with(other);
                    if rng.below(1000) < loss {
                        continue;
                    }
                    let (version, estimate) = (all[*from].0.version(id(to)), all[*from].0.estimate().clone());
                    assert!(all[to].0.answer(id(*from), version, &estimate));
                    if rng.below(1000) < loss {
                        continue;
                    }
                    let Flow { version, total } = all[to].0.sent(id(*from)).unwrap().clone();
                    all[*from].0.take(id(to), version, total);
                    all[*from].1 = None;
                    break;
                }
            }
            let error = all.iter().map(|(exchange, _)| (exchange.estimate().mean() / mean - 1.0).abs());
            let error = error.fold(0.0, f64::max);
            for (at, limit) in [1e-3, 1e-6].into_iter().enumerate() {
                if reached[at] == 0 && error < limit {
                    reached[at] = round;
                }
            }
            if reached[1] > 0 {
                break;
            }
        }
        reached
    }

    fn even(rng: &mut Rng) -> f64 {
        rng.below(1_000_000) as f64 / 1e6
    }

    fn skewed(rng: &mut Rng) -> f64 {
        1000.0 / (1.0 + rng.below(1000) as f64)
    }

    #[test]
    fn all_members_find_the_mean_although_messages_are_lost() {
        let [near, exact] = rounds(2000, 0, even, 1);
        assert!(near <= 15 && exact <= 26, "{near} and {exact} rounds");
        let [near, exact] = rounds(2000, 200, skewed, 1);
        assert!(near <= 40 && exact <= 60, "{near} and {exact} rounds at 20 % loss");
    }

    #[test]
    #[ignore = "takes minutes: prints the figures for 10 000 members"]
    fn figures_for_ten_thousand_members() {
        let seeds = if std::env::var_os("GOSSIP_LONG").is_some() { 10 } else { 1 };
        for seed in 1..=seeds {
            let (calm, lossy) = (rounds(10_000, 0, even, seed), rounds(10_000, 200, even, seed));
            let (far, worst) = (rounds(10_000, 0, skewed, seed), rounds(10_000, 200, skewed, seed));
            println!("seed {seed}: rounds to 1e-3 and 1e-6 {calm:?}, 20 % loss {lossy:?}; skewed {far:?}, {worst:?}");
        }
    }

    #[test]
    fn duplicates_are_ignored_and_failed_members_are_reverted() {
        let [mut a, mut b, mut c] = [2.0, 4.0, 9.0].map(|load| Exchange::new(Sums::of(load)));
        let early = a.estimate().clone();
        assert!(b.answer(id(1), 0, &early));
        let first = b.sent(id(1)).unwrap().clone();
        assert!(b.answer(id(1), 0, &early), "the question comes again");
        assert_eq!(b.sent(id(1)), Some(&first));
        a.take(id(2), first.version, first.total.clone());
        assert_eq!((a.estimate().mean(), b.estimate().mean()), (3.0, 3.0));
        assert!(c.answer(id(1), 0, a.estimate()));
        let flow = c.sent(id(1)).unwrap().clone();
        a.take(id(3), flow.version, flow.total);
        a.take(id(2), first.version, first.total);
        assert_eq!(a.estimate().mean(), 6.0);
        a.keep(|member| member != id(3));
        assert_eq!((a.estimate().mean(), a.gap() > 0.0), (3.0, true));
    }
}
