//! Compares the resource usage of one full member in a very large cluster with its usage in a cluster of 256.

use std::time::Duration;

use gossip_benches::scripted::{Cost, Scripted};

/// Bytes that the allocator needs for each allocation, beside the requested ones.
const OVERHEAD: u64 = 16;

/// Returns a member that knows all names and has no updates left to send, and the seconds that the names took.
fn settled(size: usize) -> (Scripted, usize) {
    let mut cluster = Scripted::new(size);
    let mut seconds = 0;
    while cluster.nameless() > 0 {
        cluster.run(5, false);
        seconds += 5;
        assert!(seconds < 3600, "{} names are missing", cluster.nameless());
    }
    cluster.run(120 + size / 100, false);
    (cluster, seconds)
}

/// Returns the costs of one minute of each cluster: the least time and the mean bytes of ten, which are run in turns.
fn minute(mut clusters: [&mut Scripted; 2], churn: bool) -> [Cost; 2] {
    let mut costs = [Cost { time: Duration::MAX, bytes: 0 }; 2];
    for _ in 0..10 {
        for (cluster, cost) in clusters.iter_mut().zip(&mut costs) {
            let Cost { time, bytes } = cluster.run(60, churn);
            *cost = Cost { time: cost.time.min(time), bytes: cost.bytes + bytes / 10 };
        }
    }
    costs
}

#[test]
fn a_member_learns_4_000_names_in_20_seconds() {
    let mut cluster = Scripted::new(4_000);
    cluster.run(20, false);
    assert_eq!(cluster.nameless(), 0);
}

#[test]
#[ignore = "long: needs 77 000 members"]
fn a_member_among_77_000_takes_50_mb_and_at_most_twice_the_time_and_bytes_of_one_among_256() {
    const SIZE: usize = 77_000;
    let mut large = None;
    let heap = allocation_counter::measure(|| large = Some(settled(SIZE)));
    let ((mut large, names), (mut small, _)) = (large.expect("it was measured"), settled(256));
    let peak = heap.bytes_max + heap.count_max * OVERHEAD;
    println!("heap: {peak} bytes at the peak, {} requested now; all names after {names} s", heap.bytes_current);
    let costs = [false, true].map(|churn| minute([&mut small, &mut large], churn));
    println!("a minute among 256 and {SIZE}: idle {:?}; with a new record each second {:?}", costs[0], costs[1]);
    // Measured: 48.4 MB. The tasks keep the tags of each member, and the time at which it was met.
    assert!(peak <= 50_000_000 && names <= 180);
    assert_eq!(large.member.node.members().live(), SIZE);
    assert!(large.member.services.problems(&large.member.node, large.now).is_empty());
    let [[small, large], [small_churn, large_churn]] = costs;
    assert!(large.time <= small.time * 2 && large.bytes <= small.bytes * 2);
    // An update is sent more often in a larger cluster, but it causes no scan of the table.
    assert!(large_churn.time <= small_churn.time * 3);
}
