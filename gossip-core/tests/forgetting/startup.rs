//! Keys that expire while the node is stopped are dropped in bulk, but their writes are accepted if they arrive again.

use super::*;

const KEYS: usize = 300;

#[test]
fn keys_that_expire_on_disk_return_if_they_were_renewed() {
    for uses_journal in [false, true] {
        let mut cluster = cluster_of(2, None);
        let now = cluster.now;
        cluster.node(2).recover(now).finish();
        // The order of the names differs from that of the writes, and every third key outlasts the restart.
        let name = |number: usize| format!("set/{}", number * 7 % KEYS);
        for number in 0..KEYS {
            cluster.insert(2, &name(number), "old", ttl(if number % 3 == 0 { 1000 } else { 10 }));
            cluster.put(2, "other");
        }
        cluster.run(2);
        let now = cluster.now;
        let record = cluster.node(2).take_changes(now);
        let snapshot = cluster.stop(2, false);
        (0..KEYS).for_each(|number| cluster.insert(1, &name(number), "new", LASTING));
        cluster.run(20);

        cluster.boot(2, config(), None);
        if uses_journal {
            let now = cluster.now;
            let mut recovery = cluster.node(2).recover(now);
            recovery.record(&record).unwrap();
            recovery.finish();
        } else {
            cluster.load(2, &snapshot);
        }
        assert_eq!(cluster.nodes[&2].kv().len(), KEYS / 3 + 1);

        cluster.heal();
        assert!((0..KEYS).all(|number| cluster.sizes(&name(number)) == [2; 2]));
    }
}

/// Returns the shortest of three starts from a saved state, after `downtime`.
fn time_start(cluster: &mut Cluster, saved: &[u8], path: &str, downtime: Duration) -> Duration {
    let time_once = |_| {
        cluster.boot(1, config(), None);
        let now = cluster.now;
        let node = cluster.node(1);
        node.handle_wall_clock(now, START_UNIX_MS + (now + downtime).as_micros() / 1000);
        let began = std::time::Instant::now();
        if path == "restore" {
            node.restore(now, saved).unwrap();
        } else {
            let mut recovery = node.recover(now);
            match path {
                "snapshot" => recovery.snapshot(&mut std::iter::once(saved.to_vec())).unwrap(),
                _ => _ = recovery.record(saved).unwrap(),
            }
            recovery.finish();
        }
        began.elapsed()
    };
    (0..3).map(time_once).min().unwrap()
}

#[test]
#[ignore = "long: starts from 150 000 keys many times"]
fn a_start_with_expired_keys_takes_about_as_long_as_with_live_ones() {
    let mut cluster = cluster_of(1, None);
    let now = cluster.now;
    cluster.node(1).recover(now).finish();
    for number in 0..150_000_u64 {
        // Neither the names nor the deadlines follow the order of the writes, and renewals leave gaps between those.
        let scrambled = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let name = format!("session/{scrambled:016x}");
        for _ in 0..2 {
            cluster.kv(1).set_with(SHARED, name.as_bytes(), b"x", &ttl(1000 + scrambled % 1000)).unwrap();
        }
    }
    let record = cluster.node(1).take_changes(now);
    let snapshot = cluster.save(1);

    for (path, saved) in [("restore", &snapshot), ("snapshot", &snapshot), ("journal", &record)] {
        let live = time_start(&mut cluster, saved, path, Duration::from_secs(60));
        assert_eq!(cluster.nodes[&1].kv().len(), 150_000);
        let expired = time_start(&mut cluster, saved, path, Duration::from_secs(3600));
        assert!(cluster.nodes[&1].kv().is_empty());
        println!("{path}: {live:?} with live keys, {expired:?} with expired ones");
        assert!(expired < live * 3 / 2);
    }
}
