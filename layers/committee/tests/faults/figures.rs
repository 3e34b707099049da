//! The cost of a decision. `GOSSIP_LONG=1 cargo test --workspace --test committee figures -- --nocapture` prints the
//! figures.

use std::time::Duration;

use gossip_sim::internal::world::Application;

use super::cluster::Cluster;

/// Returns the number of decisions of each figure.
fn decisions() -> usize {
    crate::size(crate::sized(2, 10), 100)
}

#[derive(Debug)]
struct Figures {
    /// Time until the member that asked has the answer, ascending.
    asker: Vec<Duration>,
    /// Time until all running members know the decision, ascending.
    all: Vec<Duration>,
    /// Packets for a decision, besides what the cluster sends anyway.
    packets: f64,
}

fn percentile(sorted: &[Duration], percent: usize) -> u128 {
    sorted[(sorted.len() * percent).div_ceil(100) - 1].as_millis()
}

/// Lets random members ask for one decision after the other.
fn measure(cluster: &mut Cluster, members: &[usize]) -> Figures {
    const PAUSE: Duration = Duration::from_secs(1);
    let idle = cluster.world.packets();
    cluster.run(decisions() as u32 * PAUSE);
    let (mut asker, mut all) = (Vec::new(), Vec::new());
    let start = cluster.world.packets();
    let idle = start - idle;
    for _ in 0..decisions() {
        let member = members[cluster.world.below(members.len())];
        let asked = cluster.world.now();
        let command = cluster.ask(member).expect("there is a committee");
        cluster.wait(Duration::from_secs(30), |cluster| cluster.answered.contains_key(&command));
        asker.push(cluster.answered[&command].since(asked));
        cluster.wait(Duration::from_secs(30), |cluster| {
            let last = cluster.decided();
            members.iter().all(|member| cluster.applied.get(member) == Some(&last))
        });
        let took = cluster.world.now().since(asked);
        all.push(took);
        cluster.run(PAUSE.saturating_sub(took));
    }
    let packets = (cluster.world.packets() - start) as f64 - idle as f64;
    asker.sort_unstable();
    all.sort_unstable();
    Figures { asker, all, packets: packets / decisions() as f64 }
}

fn report(name: &str, figures: &Figures) {
    let [asker, all] = [&figures.asker, &figures.all].map(|times| (percentile(times, 50), percentile(times, 99)));
    println!(
        "{name:<24} asker p50 {:4} p99 {:4} ms, all p50 {:4} p99 {:4} ms, {:5.1} packets",
        asker.0, asker.1, all.0, all.1, figures.packets
    );
}

#[test]
fn figures() {
    for seats in [3, 5, 7] {
        let mut cluster = Cluster::new(1, seats, seats);
        let members: Vec<usize> = (0..seats).collect();
        let figures = measure(&mut cluster, &members);
        report(&format!("{seats} seats"), &figures);
    }
    let mut cluster = Cluster::new(1, 5, 5);
    cluster.world.network.loss = 0.1;
    let figures = measure(&mut cluster, &[0, 1, 2, 3, 4]);
    report("5 seats, 10 % loss", &figures);
    report("5 seats, proposer dies", &without_proposer());
    let took = many_at_once();
    println!("5 seats, 100 commands at once: {} ms", took.as_millis());
    assert!(took < Duration::from_millis(600), "{took:?}");
    for (name, limit, is_cut) in LINKS {
        let mut pauses: Vec<Duration> =
            (1..=crate::sized(2, RUNS)).map(|seed| broken_links(seed, limit, is_cut)).collect();
        pauses.sort_unstable();
        let (median, longest) = (percentile(&pauses, 50), percentile(&pauses, 100));
        println!("{name}: median of the longest pauses {median} ms, the longest {longest} ms");
        // The median of the short form is the shorter of its two pauses.
        assert!(median < limit, "{name}: {pauses:?}");
    }
}

type IsCut = fn(from: usize, to: usize) -> bool;

/// Number of committees for each kind of broken links. One says little: its pause may be three times the median.
const RUNS: u64 = 16;

/// Links that stay broken, for a committee of five whose member 0 proposes. The number limits the median of the longest
/// pauses, in milliseconds.
const LINKS: [(&str, u128, IsCut); 4] = [
    ("the proposer hears nobody", 1500, |_, to| to == 0),
    ("nobody hears the proposer", 1500, |from, _| from == 0),
    ("a star around another member", 4000, |from, to| from != 2 && to != 2),
    ("a chain with the proposer at its end", 6000, |from, to| from.abs_diff(to) > 1),
];

fn many_at_once() -> Duration {
    let mut cluster = Cluster::new(1, 5, 5);
    let asked = cluster.world.now();
    (0..100).for_each(|_| _ = cluster.ask(3).expect("there is a committee"));
    cluster.wait(Duration::from_secs(5), |cluster| cluster.answered.len() == 100);
    cluster.world.now().since(asked)
}

/// Asks for decisions all the time, and returns the longest time without one. Nobody has noticed the broken links at first.
fn broken_links(seed: u64, limit_ms: u128, is_cut: IsCut) -> Duration {
    let mut cluster = Cluster::new(seed, 5, 5);
    let links = (0..5).flat_map(|from| (0..5).map(move |to| (from, to)));
    cluster.world.cut(links.filter(|(from, to)| from != to && is_cut(*from, *to)));
    let mut last = cluster.world.now();
    let mut longest = Duration::ZERO;
    // Even the small run lasts a second longer than the longest pause that is allowed.
    for _ in 0..crate::sized(limit_ms + 1000, 20_000) / 50 {
        let decided = cluster.decided();
        (1..5).for_each(|member| _ = cluster.ask(member));
        cluster.run(Duration::from_millis(50));
        if cluster.decided() > decided {
            last = cluster.world.now();
        }
        longest = longest.max(cluster.world.now().since(last));
    }
    longest
}

/// The proposer of the next decision dies at the moment when somebody asks for it, and comes back later.
fn without_proposer() -> Figures {
    let (mut asker, mut all) = (Vec::new(), Vec::new());
    let mut cluster = Cluster::new(1, 5, 5);
    for _ in 0..decisions() {
        let leader = cluster.world.with(0, |committee, _, _| committee.leader()).flatten();
        let proposer = (0..5).find(|member| Some(cluster.world.id(*member)) == leader).expect("it has a seat");
        cluster.crash(proposer, true);
        let rest: Vec<usize> = (0..5).filter(|member| *member != proposer).collect();
        let asked = cluster.world.now();
        let member = rest[cluster.world.below(4)];
        let command = cluster.ask(member).expect("there is a committee");
        cluster.wait(Duration::from_secs(30), |cluster| cluster.answered.contains_key(&command));
        asker.push(cluster.answered[&command].since(asked));
        let is_known = |cluster: &mut Cluster, members: &[usize]| {
            let last = cluster.decided();
            members.iter().all(|member| cluster.applied.get(member) == Some(&last))
        };
        cluster.wait(Duration::from_secs(30), |cluster| is_known(cluster, &rest));
        all.push(cluster.world.now().since(asked));
        cluster.start(proposer);
        cluster.run(Duration::from_secs(10));
    }
    asker.sort_unstable();
    all.sort_unstable();
    Figures { asker, all, packets: f64::NAN }
}
