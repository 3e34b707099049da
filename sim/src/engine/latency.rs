//! Latencies that depend on the pair of nodes, not on the packet.

use std::time::Duration;

use crate::random::{Random, Stream, mix, within};
use crate::scenario::spec::Latency;

/// The latencies of all pairs, derived from the seed.
#[derive(Clone, Debug)]
pub(crate) struct Distances {
    latency: Latency,
    salt: u64,
}

impl Distances {
    pub(crate) fn new(latency: &Latency, seed: u64) -> Self {
        Self { latency: latency.clone(), salt: Random::new(seed, Stream::Pairs).number() }
    }

    /// Latency between two nodes, if the model assigns one to each pair.
    pub(crate) fn between(&self, from: usize, to: usize) -> Option<Duration> {
        match &self.latency {
            Latency::PerPair(least, most) => Some(self.draw(from as u64, to as u64, *least, *most)),
            Latency::Plane(least, most) => {
                let point = |node: usize| {
                    let drawn = mix(self.salt ^ mix(node as u64));
                    [drawn >> 32, drawn & 0xffff_ffff].map(|axis| axis as f64 / f64::from(u32::MAX))
                };
                let (a, b) = (point(from), point(to));
                let share = ((a[0] - b[0]).powi(2) + (a[1] - b[1]).powi(2)).sqrt() / f64::sqrt(2.0);
                Some(*least + (*most - *least).mul_f64(share))
            }
            Latency::Sites { counts, between } => {
                let (mut a, mut b) = (self.sites(from, counts), self.sites(to, counts));
                let apart = a.by_ref().zip(b.by_ref()).position(|(a, b)| a != b);
                let (least, most) = between[apart.unwrap_or(counts.len())];
                // Nodes of two sites are as far apart as the sites. Within a site, each pair has its own latency.
                let group = |node: usize| match apart {
                    Some(level) => self.site_at(node, &counts[..=level]),
                    None => node as u64,
                };
                Some(self.draw(group(from), group(to), least, most))
            }
            Latency::Fixed(_) | Latency::Uniform(..) => None,
        }
    }

    /// Innermost site of a node. Without sites, all nodes are in the same one.
    pub(crate) fn site(&self, node: usize) -> u64 {
        match &self.latency {
            Latency::Sites { counts, .. } => self.site_at(node, counts),
            _ => 0,
        }
    }

    /// The site of a node on each level, outermost first.
    fn sites<'a>(&self, node: usize, counts: &'a [usize]) -> impl Iterator<Item = u64> + use<'a> {
        let drawn = mix(self.salt ^ mix(node as u64));
        counts.iter().zip(1..).map(move |(count, level)| mix(drawn ^ level) % *count as u64)
    }

    /// A number that identifies the node's site on the last of these levels.
    fn site_at(&self, node: usize, counts: &[usize]) -> u64 {
        self.sites(node, counts).fold(counts.len() as u64, |path, site| mix(path ^ (site << 8)))
    }

    /// Draws a latency that is the same in both directions.
    fn draw(&self, a: u64, b: u64, least: Duration, most: Duration) -> Duration {
        let pair = match self.latency {
            Latency::PerPair(..) => a.min(b) << 32 | a.max(b),
            _ => mix(a.min(b)) ^ a.max(b),
        };
        least + within(mix(self.salt ^ mix(pair)), most - least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn sites_are_near_or_far_and_nodes_of_two_sites_are_as_far_apart_as_these() {
        let between = vec![(millis(40), millis(120)), (millis(5), millis(20)), (millis(0), millis(1))];
        let distances = Distances::new(&Latency::Sites { counts: vec![3, 2], between }, 1);
        let far = |a, b| distances.between(a, b).unwrap();
        let pairs = || (0..60).flat_map(|a| (0..a).map(move |b| (a, b)));
        for (a, b) in pairs() {
            assert_eq!(far(a, b), far(b, a));
            assert_eq!(distances.site(a) == distances.site(b), far(a, b) <= millis(1));
        }
        let known = pairs().map(|(a, b)| far(a, b)).collect::<Vec<_>>();
        let count = |from, to| {
            let within = known.iter().filter(|far| (millis(from)..=millis(to)).contains(far));
            within.collect::<std::collections::BTreeSet<_>>().len()
        };
        // Three continents have three distances, and the two sites of each continent have one: three more.
        assert_eq!((count(40, 120), count(5, 20)), (3, 3));
        assert!(count(0, 1) > 100);
    }
}
