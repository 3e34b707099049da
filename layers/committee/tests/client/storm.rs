//! Locks under random restarts, partitions, and full, hung or corrupt disks. `GOSSIP_SEEDS` selects the seeds.

use gossip_committee::registry::Held;
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};
use crate::faults::cluster::seeds;

const MEMBERS: usize = 5;

#[test]
fn locks_are_exclusive_and_starvation_free_under_faults() {
    for seed in seeds(1..=crate::sized(1, 3)) {
        println!("seed {seed}");
        let mut cluster = Cluster::seated(seed, MEMBERS, 3);
        for _ in 0..400 {
            let member = cluster.world.below(MEMBERS);
            match cluster.world.below(30) {
                0..=7 if cluster.claims.len() < 12 => {
                    let lock = ["door", "gate"][cluster.world.below(2)];
                    // A member that has just started may not know the committee yet.
                    _ = cluster.ask_for_lock(member, lock);
                }
                8..=17 => release(&mut cluster, |holder| holder == member),
                18 | 19 => fault(&mut cluster, member),
                _ => {}
            }
            cluster.run(SECOND / 10);
        }
        heal(&mut cluster);
        cluster.wait(90 * SECOND, |cluster| {
            release(cluster, |_| true);
            cluster.claims.is_empty()
        });
        cluster.wait_for_health(30 * SECOND);
    }
}

/// Releases the claims of some members that do not wait any more.
fn release(cluster: &mut Cluster, is_chosen: impl Fn(usize) -> bool) {
    for (member, number) in cluster.claims.keys().copied().collect::<Vec<_>>() {
        if is_chosen(member) && cluster.held(member, number) != Held::Waiting {
            cluster.release(member, number);
        }
    }
}

fn fault(cluster: &mut Cluster, member: usize) {
    match cluster.world.below(9) {
        0 | 1 => cluster.start(member),
        2 => cluster.world.split_off([member]),
        3 => cluster.world.fill_disk(member),
        4 => cluster.world.network.loss = 0.1,
        // Only member 0 ever loses its log, so a majority keeps theirs.
        5 => {
            cluster.crash(0);
            let len = cluster.log(0).len();
            let bit = cluster.world.below(8 * len);
            cluster.log(0)[bit / 8] ^= 1 << (bit % 8);
            cluster.start(0);
        }
        6 => cluster.world.hang_disk(member),
        _ => heal(cluster),
    }
}

fn heal(cluster: &mut Cluster) {
    cluster.world.heal();
    cluster.world.free_disks();
    cluster.world.network.loss = 0.0;
}
