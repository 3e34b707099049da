//! Physical limits of a network: paths, round trips and losses, computed without the protocols.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use crate::engine::latency::Distances;
use crate::random::{Random, Stream};
use crate::scenario::Spec;
use crate::scenario::spec::{Event, Latency};

/// Number of senders whose paths are computed.
const SENDERS: usize = 5;
/// Number of random nodes among which each node chooses its neighbours.
const CANDIDATES: usize = 64;
/// Bytes of a packet in addition to its payload.
pub(super) const OVERHEAD: f64 = 100.0;

/// The physical limits of a network. All times are in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Physics {
    /// Time from a sender to 99 % of the nodes over the shortest paths, without jitter, as the mean over senders. In
    /// the overlay each node has two near neighbours and a random one.
    pub(super) path_time: f64,
    /// Hops of the longest of these paths, as the mean over senders.
    pub(super) hops: f64,
    /// The longest round trip, and the most that jitter may add to it.
    pub(super) round_trip: f64,
    pub(super) jitter: f64,
    /// Share of packets that are lost, including those lost in bursts.
    pub(super) loss: f64,
    /// Share of packets that are lost in bursts, and the mean duration of a burst.
    pub(super) bursts: (f64, f64),
    /// Bytes per second of a node's narrowest link. Its share of a site's link and its send budget count as links.
    pub(super) rate: Option<f64>,
}

impl Physics {
    pub(super) fn new(spec: &Spec, seed: u64) -> Self {
        let network = &spec.network;
        let distances = Distances::new(&network.latency, seed);
        let latency = |a: usize, b: usize| match network.latency {
            Latency::Fixed(latency) => latency.as_secs_f64(),
            Latency::Uniform(least, most) => (least + most).as_secs_f64() / 2.0,
            _ => distances.between(a, b).unwrap_or_default().as_secs_f64(),
        };
        let spread = if let Latency::Uniform(least, most) = network.latency { most - least } else { Duration::ZERO };
        let jitter = (network.reorder + network.jitter + spread).as_secs_f64();
        let bursts = network.bursts.as_ref().map_or((0.0, 0.0), |bursts| {
            let (bad, good) = (bursts.lasts.as_secs_f64(), bursts.every.as_secs_f64());
            (bursts.loss * bad / (bad + good), bad)
        });
        let mut random = Random::new(seed, Stream::Weather);
        let neighbours = overlay(spec.nodes, &latency, &mut random);
        let paths = (0..SENDERS).map(|_| paths(random.below(spec.nodes), &neighbours, &latency)).collect::<Vec<_>>();
        let mean = |of: fn(&(f64, f64)) -> f64| paths.iter().map(of).sum::<f64>() / paths.len() as f64;
        let farthest =
            (0..1000).map(|_| latency(random.below(spec.nodes), random.below(spec.nodes))).fold(0.0, f64::max);
        let shared = network.site_rate.map(|rate| rate / spec.nodes as u64);
        // The send budget of a node limits it like a link.
        let allowed = (spec.config.max_bytes_per_second > 0).then(|| spec.config.max_bytes_per_second * 8);
        let rate = [network.rate, network.downlink, shared, allowed].into_iter().flatten().min();
        Self {
            path_time: mean(|path| path.0),
            hops: mean(|path| path.1),
            round_trip: 2.0 * farthest,
            jitter: 2.0 * jitter,
            loss: 1.0 - (1.0 - network.loss) * (1.0 - bursts.0),
            bursts,
            rate: rate.map(|bits| bits as f64 / 8.0),
        }
    }

    /// Time in which a node sends a payload `times` times and processes as many packets.
    pub(super) fn sending_time(&self, spec: &Spec, bytes: f64, times: f64) -> f64 {
        let packets = (bytes / 1000.0).ceil().max(1.0);
        let on_the_link = self.rate.map_or(0.0, |rate| (bytes + packets * OVERHEAD) / rate);
        times * (on_the_link + packets * spec.processing.as_secs_f64())
    }

    /// Time to repair losses, until fewer than one in a hundred paths with this many hops is still interrupted. The
    /// first loss takes a round trip with its jitter, and each further loss twice as long as the one before.
    pub(super) fn repair_time(&self, hops: f64) -> f64 {
        let losses = (0..10).take_while(|losses| hops * self.loss.powi(losses + 1) > 0.01).count() as i32;
        // A burst has to end first. Its duration is distributed exponentially.
        let (share, lasts) = self.bursts;
        let burst = if share > 0.0 { lasts * (hops * share / 0.01).ln().max(0.0) } else { 0.0 };
        (self.round_trip + self.jitter) * (2_f64.powi(losses) - 1.0) + burst
    }
}

/// Connects each node with two near neighbours and a random one, in both directions.
fn overlay(nodes: usize, latency: &dyn Fn(usize, usize) -> f64, random: &mut Random) -> Vec<Vec<usize>> {
    let mut links = vec![Vec::new(); nodes];
    for node in 0..nodes {
        let mut others = random.choose((0..nodes).filter(|other| *other != node).collect(), CANDIDATES);
        let farther = others.pop();
        others.sort_by(|a, b| latency(node, *a).total_cmp(&latency(node, *b)));
        for other in others.into_iter().take(2).chain(farther) {
            links[node].push(other);
            links[other].push(node);
        }
    }
    links
}

/// Returns the time from a sender to 99 % of the nodes, and the hops of the longest path (Dijkstra).
fn paths(sender: usize, links: &[Vec<usize>], latency: &dyn Fn(usize, usize) -> f64) -> (f64, f64) {
    let mut found = vec![None; links.len()];
    let mut heap = BinaryHeap::from([Reverse((0_u64, 0_u32, sender))]);
    let mut arrivals = Vec::new();
    while let Some(Reverse((nanos, hops, node))) = heap.pop() {
        if found[node].replace(nanos).is_some() {
            continue;
        }
        arrivals.push((nanos as f64 / 1e9, f64::from(hops)));
        for next in links[node].iter().filter(|next| found[**next].is_none()) {
            heap.push(Reverse((nanos + (latency(node, *next) * 1e9) as u64, hops + 1, *next)));
        }
    }
    let hops = arrivals.iter().map(|(_, hops)| *hops).fold(0.0, f64::max);
    (arrivals[(arrivals.len() * 99).div_ceil(100) - 1].0, hops)
}

/// Time in seconds at which the last disturbance of the cluster or the network is over.
pub(super) fn last_disturbance(spec: &Spec) -> f64 {
    spec.events.iter().map(Event::end).max().unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;

    fn physics(network: &str) -> (Spec, Physics) {
        let text = format!("name = \"t\"\nnodes = 150\nduration = \"60s\"\n[network]\n{network}");
        let spec = Scenario::parse(&text, "t.toml").unwrap().spec;
        let physics = Physics::new(&spec, 1);
        (spec, physics)
    }

    #[test]
    fn ways_are_whole_hops_of_one_latency() {
        let (_, physics) = physics("latency = { fixed = \"100ms\" }");
        assert!((physics.path_time / 0.1 - 4.0).abs() <= 1.0, "{physics:?}");
        assert_eq!((physics.round_trip, physics.loss, physics.repair_time(4.0)), (0.2, 0.0, 0.0));
    }

    #[test]
    fn a_loss_costs_a_round_trip_if_one_way_in_a_hundred_has_one() {
        let (_, physics) = physics("latency = { fixed = \"100ms\" }\nloss = 0.03\njitter = \"50ms\"");
        assert!((physics.repair_time(4.0) - 0.3).abs() < 1e-9);
        assert!((physics.repair_time(20.0) - 0.9).abs() < 1e-9, "twice in a row");
        assert_eq!(physics.repair_time(0.1), 0.0);
    }

    #[test]
    fn a_burst_of_losses_is_waited_for() {
        let bursts = "bursts = { loss = 1, lasts = \"100ms\", every = \"900ms\" }";
        let (_, physics) = physics(&format!("latency = {{ fixed = \"0ms\" }}\n{bursts}"));
        // One path in ten is interrupted. After ln 10 times the mean duration of a burst, one in a hundred still is.
        assert!((physics.repair_time(1.0) - 0.230_258).abs() < 1e-5, "{physics:?}");
    }

    #[test]
    fn a_slow_link_and_a_busy_process_take_their_time() {
        let (spec, physics) =
            physics("latency = { fixed = \"1ms\" }\nrate = \"800kbit/s\"\n[driver]\nprocessing = \"1ms\"");
        assert!((physics.sending_time(&spec, 900.0, 2.0) - 0.022).abs() < 1e-9);
    }
}
