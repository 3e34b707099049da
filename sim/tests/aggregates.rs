//! Tests aggregates under packet loss and churn. Soon after the last change, every member's result must match a direct
//! computation over the live members' values.
//!
//! The tests use plain nodes, because aggregates need no services and 250 full members take more than twice as long.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::Config;
use gossip_core::aggregate::{Contribution, Numbers, Values};
use gossip_sim::internal::world::{Application, World};
use gossip_sim::lab::NoLayer;

struct Cluster {
    world: World<(), NoLayer>,
    /// The value that each live member contributes.
    loads: BTreeMap<usize, f64>,
}

impl Cluster {
    /// Starts members that know each other.
    fn new(members: usize, loss: f64, seed: u64) -> Self {
        let mut cluster = Self { world: World::new(seed), loads: BTreeMap::new() };
        cluster.world.network.loss = loss;
        for member in 0..members {
            cluster.world.start_layer(member, Config::lan(), None, |_| NoLayer);
        }
        let all: Vec<_> = (0..members).map(|at| (cluster.world.identity(at), at as u64)).collect();
        for member in 0..members {
            cluster.world.with(member, |_, node, now| node.assume(now, all.iter().copied()));
        }
        cluster.run(Duration::from_secs(2));
        cluster
    }

    /// Contributes a skewed load: most are small, a few are a thousand times as high.
    fn contribute(&mut self, member: usize) {
        let load = 1000.0 / (1.0 + self.world.below(1000) as f64);
        let value = Contribution::Number(load);
        self.world.with(member, |_, node, now| node.aggregates_mut(now).contribute("load", &value).unwrap());
        self.loads.insert(member, load);
    }

    fn numbers(&mut self, member: usize) -> Option<(Numbers, usize)> {
        let aggregate = self.world.with(member, |_, node, _| node.aggregates().get("load").ok()).flatten()?;
        match aggregate.values {
            Values::Numbers(numbers) => Some((numbers, aggregate.quality.known)),
            Values::Texts(_) => None,
        }
    }

    /// Runs until all members compute the same as a plain computation, and returns the time that it took.
    fn until_exact(&mut self) -> Duration {
        let start = self.world.now();
        let mut loads: Vec<f64> = self.loads.values().copied().collect();
        loads.sort_by(f64::total_cmp);
        let (count, sum) = (loads.len(), loads.iter().sum::<f64>());
        let rank = |share: f64| loads[((share * count as f64).ceil() as usize).max(1) - 1];
        for member in self.world.running() {
            loop {
                let found = self.numbers(member);
                let short = found.as_ref().map(|(numbers, known)| (numbers.count(), *known, numbers.sum()));
                let is_exact = found.is_some_and(|(numbers, known)| {
                    let quantiles = [0.5, 0.99].map(|share| numbers.quantile(share) == Some(rank(share)));
                    let is_sum = (numbers.sum() - sum).abs() <= sum * 1e-12;
                    (numbers.count(), known) == (count, count) && is_sum && quantiles == [true; 2]
                });
                if is_exact {
                    break;
                }
                let time = self.world.now().since(start);
                assert!(time < Duration::from_secs(60), "n{member} has {short:?}, not {count} members and {sum}");
                self.run(Duration::from_millis(50));
            }
        }
        self.world.now().since(start)
    }
}

impl Application<(), NoLayer> for Cluster {
    fn world(&mut self) -> &mut World<(), NoLayer> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        unreachable!("n{member} has no layer");
    }
}

/// All members contribute at once.
fn at_once(members: usize, seed: u64) -> Duration {
    let mut cluster = Cluster::new(members, 0.0, seed);
    (0..members).for_each(|member| cluster.contribute(member));
    cluster.until_exact()
}

/// A tenth of all packets is lost, and `replaced` members leave or crash, one in each `pause`. Another one joins for each.
fn replaced(members: usize, replaced: usize, pause: Duration, leaves: bool, seed: u64) -> Duration {
    let mut cluster = Cluster::new(members, 0.1, seed);
    (0..members).for_each(|member| cluster.contribute(member));
    for new in members..members + replaced {
        cluster.run(pause);
        let running = cluster.world.running();
        let gone = running[1 + cluster.world.below(running.len() - 1)];
        if leaves {
            cluster.world.with(gone, |_, node, now| node.leave(now));
            cluster.run(Duration::from_secs(1));
        }
        cluster.world.crash(gone);
        cluster.loads.remove(&gone);
        cluster.world.start_layer(new, Config::lan(), Some(0), |_| NoLayer);
        cluster.contribute(new);
    }
    cluster.until_exact()
}

#[test]
fn all_members_soon_compute_the_same() {
    for seed in 1..=crate::size(1, 3) {
        let time = at_once(40, seed);
        assert!(time <= Duration::from_millis(1500), "seed {seed}: {time:?}");
        let time = replaced(40, 4, Duration::from_secs(2), false, seed);
        assert!(time <= Duration::from_secs(10), "seed {seed}: {time:?}");
        let time = replaced(40, 4, Duration::from_secs(2), true, seed);
        assert!(time <= Duration::from_secs(5), "seed {seed}: {time:?}");
    }
}

/// Each writer takes more than 16 bytes, so the causal context does not fit into one packet.
#[test]
fn members_that_are_replaced_in_a_large_cluster_do_not_hold_up_the_answer() {
    let run = |seed| replaced(crate::sized(100, 250), 6, Duration::from_millis(1200), true, seed);
    let mut times: Vec<Duration> = (1..=crate::size(1, 4)).map(run).collect();
    times.sort();

    // Packet loss gives the time a long tail. As in the scenarios, the worst seed may take twice the median's bound.
    let bound = Duration::from_secs(3);
    assert!(times[times.len() / 2] <= bound, "the median is too high: {times:?}");
    assert!(times.iter().all(|time| *time <= 2 * bound), "{times:?}");
}

#[test]
#[ignore = "takes minutes: prints the figures for 1000 members"]
fn figures_for_a_thousand_members() {
    let members = crate::size(200, 1000);
    for seed in 1..=crate::size(1, 3) {
        println!("seed {seed}: all at once {:?}", at_once(members, seed));
        for (how, leaves) in [("leave", true), ("crash", false)] {
            let time = replaced(members, members / 20, Duration::from_millis(1200), leaves, seed);
            println!("seed {seed}: 10 % loss, and 5 % {how} in a minute {time:?}");
        }
    }
}
