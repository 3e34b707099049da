//! Twenty seconds of random faults. Then everything heals, and new commands have to reach all members.

use std::time::Duration;

use gossip_core::NodeId;
use gossip_sim::internal::world::Application;

use super::cluster::Cluster;

/// Faults besides crashes, splits, broken links and losses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Faults {
    /// Members lose their disks, as long as the others are a majority.
    pub(crate) disks: bool,
    /// Three to five of the members have seats, and not the same for long.
    pub(crate) roster: bool,
    /// The committee tolerates liars, so its members sign.
    pub(crate) signed: bool,
}

const ASK: u64 = 1;
const FAULT: u64 = 2;
const HEAL: u64 = 3;

/// Runs a storm. Returns how long it took until a new command had reached everybody.
pub(crate) fn storm(seed: u64, members: usize, faults: Faults) -> Duration {
    println!("seed {seed}");
    let tolerated = if faults.signed { gossip_committee::Faults::Lies } else { gossip_committee::Faults::Crashes };
    let mut cluster = Cluster::with_faults(seed, members, if faults.roster { 3 } else { members }, tolerated);
    cluster.world.after(Duration::from_secs(20), HEAL);
    cluster.world.after(Duration::from_millis(50), ASK);
    cluster.world.after(Duration::from_millis(500), FAULT);
    loop {
        match cluster.run(Duration::from_secs(60)).expect("an alarm is due") {
            ASK => {
                let member = cluster.world.below(members);
                cluster.ask(member);
                let reader = cluster.world.below(3 * members);
                if reader < members {
                    cluster.read(reader);
                }
                cluster.world.after(Duration::from_millis(50), ASK);
            }
            FAULT => {
                fault(&mut cluster, members, faults);
                let pause = 100 + cluster.world.below(1000) as u64;
                cluster.world.after(Duration::from_millis(pause), FAULT);
            }
            _ => break,
        }
    }
    heal(&mut cluster);
    (0..members).filter(|member| !cluster.world.is_running(*member)).collect::<Vec<_>>().into_iter().for_each(
        |member| {
            cluster.start(member);
        },
    );
    let decided = cluster.decided();
    // A member that has just started does not know the committee yet.
    let mut last = None;
    cluster.wait(Duration::from_secs(60), |cluster| {
        last = cluster.ask(members - 1);
        last.is_some()
    });
    let last = last.expect("it was asked for");
    let took = cluster.wait(Duration::from_secs(60), |cluster| {
        let all = cluster.decided();
        cluster.answered.contains_key(&last) && (0..members).all(|member| cluster.applied.get(&member) == Some(&all))
    });
    assert!(decided > 0, "seed {seed}: {decided} decisions in the storm");
    took
}

fn heal(cluster: &mut Cluster) {
    cluster.world.heal();
    cluster.world.network.loss = 0.0;
    cluster.world.network.repeated = 0.0;
}

fn fault(cluster: &mut Cluster, members: usize, faults: Faults) {
    let member = cluster.world.below(members);
    match cluster.world.below(10) {
        0..=2 if cluster.world.is_running(member) => {
            let power = cluster.world.below(2) == 0;
            cluster.crash(member, power);
        }
        0..=3 => {
            let down: Vec<usize> = (0..members).filter(|member| !cluster.world.is_running(*member)).collect();
            down.into_iter().for_each(|member| cluster.start(member));
        }
        4 => {
            let side: Vec<bool> = (0..members).map(|_| cluster.world.below(2) == 0).collect();
            let links = (0..members).flat_map(|from| (0..members).map(move |to| (from, to)));
            cluster.world.cut(links.filter(|(from, to)| side[*from] != side[*to]));
        }
        5 => {
            let other = cluster.world.below(members);
            cluster.world.cut([(member, other)]);
        }
        6 => {
            cluster.world.network.loss = cluster.world.below(26) as f64 / 100.0;
            cluster.world.network.repeated = cluster.world.below(21) as f64 / 100.0;
        }
        7 if faults.disks => {
            // Only once all others vote: so a majority keeps its logs.
            let is_safe = (0..members).filter(|other| *other != member).all(|other| cluster.has_vote(other));
            if is_safe && (cluster.has_vote(member) || !cluster.world.is_running(member)) {
                cluster.crash(member, true);
                cluster.wipe(member);
                cluster.start(member);
            }
        }
        8 if faults.roster => {
            let seats = 3 + cluster.world.below(3);
            let ids: Vec<NodeId> = (0..seats).map(|seat| cluster.world.id((member + seat) % members)).collect();
            cluster.world.with(member, |committee, node, now| committee.set_members(node, now, &ids).map(drop));
        }
        _ => heal(cluster),
    }
}
