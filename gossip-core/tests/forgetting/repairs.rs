//! The cost of anti-entropy is proportional to the difference between the replicas.

use super::*;

fn bytes_sent(cluster: &Cluster) -> u64 {
    cluster.bytes.values().sum()
}

#[test]
fn a_large_key_is_fetched_while_it_changes_and_then_follows_its_changes() {
    let mut cluster = cluster_of(1, None);
    cluster.copies = |_| &[20];
    cluster.retire_jobs(1, 7000);
    cluster.run(1);
    cluster.boot(2, config(), Some(4_000_000));
    cluster.join(2, 1);
    for _ in 0..500 {
        cluster.add(1, 1, LASTING);
        cluster.run_for(Duration::from_millis(20));
    }
    assert!(cluster.counts()[1] > 7490, "{:?}", cluster.counts());
    let ledger = cluster.nodes[&1].writers().ledger_bytes as u64;
    assert!(bytes_sent(&cluster) < 5 * ledger, "{} bytes for a ledger of {ledger}", bytes_sent(&cluster));
}

/// Returns the bytes that three members send while they write for 30 s.
fn cost_of_steady_writes(former_writers: u64) -> u64 {
    let mut cluster = cluster_of(3, None);
    for writer in 0..former_writers {
        cluster.start(9, writer + 1, config());
        cluster.put(9, &format!("of/{writer}"));
        let snapshot = cluster.save(9);
        (1..=3).for_each(|at| cluster.load(at, &snapshot));
    }
    cluster.crash(9);
    cluster.copies = |_| &[40];
    cluster.bytes.clear();
    for step in 0..1000 {
        cluster.put(step % 3 + 1, &format!("own/{}", step % 3));
        cluster.run_for(Duration::from_millis(30));
    }
    bytes_sent(&cluster)
}

#[test]
fn steady_writes_stay_cheap_with_many_departed_writers() {
    let few = cost_of_steady_writes(0);
    let many = cost_of_steady_writes(600);
    assert!(many < few + 3 * 30 * 1000, "{many} bytes against {few}");
}

#[test]
fn a_member_catches_up_under_steady_writes_beside_many_former_writers() {
    let mut cluster = cluster_of(1, None);
    for writer in 0..200 {
        cluster.put(1, &format!("of/{writer}"));
        cluster.reboot(1);
    }
    cluster.boot(2, config(), None);
    cluster.join(2, 1);
    for _ in 0..300 {
        cluster.put(1, "busy");
        cluster.run_for(Duration::from_millis(30));
    }
    assert_eq!(cluster.each(|node| node.kv().len()), [201; 2]);
}
