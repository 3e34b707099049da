//! Random runs in which one member or payload could hold up the others: publishers that crash in the middle of a large
//! message, members with different MTUs, and restarts whose generation falls or stays the same.
//!
//! After the faults, all pairs of members must come up, new messages must arrive promptly, and everyone must read the
//! last value that each running member wrote to its own key.
//!
//! The runs do not check the limits that `docs/driving.md` states for a generation that does not rise: replayed
//! packets, broadcasts sent before the join, and early writes to shared keys.

mod cluster;

use std::time::Duration;

use gossip_sim::internal::world::Application;

use self::cluster::{Cluster, SEED_NODE, pick};
use crate::size;

/// The sizes of a message that fits into any datagram, one that is pushed in parts, and one that is downloaded.
const SIZES: [usize; 3] = [100, 10_000, 100_000];

fn wait_up_to(cluster: &mut Cluster, millis: usize) {
    let time = Duration::from_millis(cluster.world.below(millis) as u64);
    cluster.run(time);
}

fn restart(cluster: &mut Cluster, member: usize) {
    let longest_downtime = pick(&mut cluster.world, &[200, 15_000]);
    wait_up_to(cluster, longest_downtime);

    let last = cluster.world.generation(member);
    let generation = pick(&mut cluster.world, &[last - 100, last, last + 100]);
    cluster.start(member, generation);
}

fn disturb(cluster: &mut Cluster) {
    let running = cluster.world.running();
    let member = pick(&mut cluster.world, &running);
    match cluster.world.below(8) {
        0..=2 => {
            cluster.crash_while_publishing(member);
            if member == SEED_NODE || running.len() <= 3 || cluster.world.below(2) == 0 {
                restart(cluster, member);
            }
        }
        3 => {
            cluster.leave(member);
            restart(cluster, member);
        }
        4 | 5 => {
            cluster.world.crash(member);
            restart(cluster, member);
        }
        6 => cluster.write_own_key(member),
        _ => {
            let len = pick(&mut cluster.world, &SIZES);
            cluster.publish(member, len);
        }
    }
}

fn check(seed: u64) -> Result<(), String> {
    let mut cluster = Cluster::new(seed);
    cluster.until(30, "the cluster forms", Cluster::are_all_pairs_up)?;
    // The longer a member has run, the more packet numbers a restart with the same generation reuses.
    let uptime = pick(&mut cluster.world, &[5, 5, 120]);
    cluster.run(Duration::from_secs(uptime));

    for _ in 0..=cluster.world.below(5) {
        disturb(&mut cluster);
        wait_up_to(&mut cluster, 5000);
    }

    cluster.until(60, "all pairs come up", Cluster::are_all_pairs_up)?;
    cluster.run(Duration::from_secs(10));
    for len in [SIZES, SIZES].concat() {
        let running = cluster.world.running();
        let publisher = pick(&mut cluster.world, &running);
        let payload = cluster.publish(publisher, len);
        let what = format!("{len} bytes from n{publisher} arrive");
        cluster.until(10, &what, |cluster| cluster.has_arrived(publisher, &payload))?;
    }
    cluster.until(10, "everyone reads the last own keys", Cluster::are_own_keys_current)
}

#[test]
fn no_crashed_publisher_mtu_or_clock_blocks_the_other_members() {
    let seeds: Vec<u64> = size((1..=8).collect(), (1..=500).collect());
    let failures: Vec<String> =
        seeds.into_iter().filter_map(|seed| check(seed).err().map(|error| format!("seed {seed}: {error}"))).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A member with a key pair leaves and returns with the same generation, and all its gossip about that is dropped.
#[test]
fn a_signed_member_returns_after_a_leave_although_its_gossip_looks_replayed() {
    check(322).unwrap();
}
