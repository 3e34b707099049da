//! Expired keys are retained for absent members, up to a memory limit.

use gossip_core::internal::NodeKeysExt as _;

use super::*;

const SMALL_BUDGET: Option<usize> = Some(500_000);

impl Cluster {
    fn expired_bytes(&self) -> Vec<usize> {
        self.each(|node| node.kv().expired_bytes())
    }

    fn start_from(&mut self, at: u64, snapshot: &[u8], memory: Option<usize>) {
        self.boot(at, config(), memory);
        self.load(at, snapshot);
    }

    /// Writes sets of `len` bytes that expire after a second, ten a second.
    fn write_expiring_sets(&mut self, names: std::ops::Range<usize>, len: usize) {
        for name in names {
            self.insert(1, &format!("set/{name}"), &"x".repeat(len), ttl(1));
            self.run_for(Duration::from_millis(100));
        }
    }
}

#[test]
fn an_expired_key_is_purged_after_ten_seconds_if_nobody_is_absent() {
    for members in [1, 3] {
        let mut cluster = cluster_of(members, None);
        cluster.add(1, 1, ttl(1));
        cluster.run(10);
        assert!(!cluster.expired_bytes().contains(&0));
        cluster.run(2);
        assert_eq!(cluster.expired_bytes(), vec![0; members as usize]);
    }
}

#[test]
fn a_member_that_missed_the_ttl_does_not_resurrect_the_key() {
    for (leaves, memory) in [(true, None), (false, None), (true, SMALL_BUDGET)] {
        let mut cluster = cluster_of(3, memory);
        cluster.add(1, 1000, LASTING);
        cluster.run(3);
        let snapshot = cluster.stop(3, leaves);
        cluster.add(1, 1, ttl(3));
        cluster.run(30);

        cluster.start_from(3, &snapshot, memory);
        cluster.heal();
        assert_eq!(cluster.counts(), [0; 3]);
        cluster.until(25, "the key is purged", |cluster| cluster.expired_bytes() == [0; 3]);
    }
}

#[test]
fn an_expired_key_waits_until_the_returned_member_has_caught_up() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, LASTING);
    cluster.run(3);
    let snapshot = cluster.stop(2, true);
    cluster.add(1, 1, ttl(1));
    cluster.run(15);

    // The member returns just before the next review, and stalls before it has fetched anything.
    cluster.run(4);
    cluster.start_from(2, &snapshot, None);
    cluster.join(2, 1);
    cluster.until(5, "it is back", |cluster| cluster.nodes[&1].members().live() == 2);
    cluster.paused.insert(2);
    cluster.run(12);
    assert_ne!(cluster.expired_bytes()[0], 0);
}

#[test]
fn an_expired_key_outlasts_a_restart_while_a_member_is_down() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, LASTING);
    cluster.run(3);
    let snapshot = cluster.stop(2, false);
    cluster.add(1, 1, ttl(1));
    cluster.run(15);
    cluster.reboot(1);
    cluster.run(30);

    cluster.start_from(2, &snapshot, None);
    cluster.heal();
    assert_eq!(cluster.counts(), [0; 2]);
}

#[test]
fn an_expired_key_waits_no_longer_than_a_tombstone() {
    let mut cluster = cluster_of(2, None);
    cluster.stop(2, false);
    cluster.add(1, 1, ttl(1));
    cluster.run(60);
    assert_ne!(cluster.expired_bytes(), [0]);
    cluster.run(12);
    assert_eq!(cluster.expired_bytes(), [0]);
}

#[test]
fn the_saved_state_levels_off_while_a_member_is_absent() {
    for leaves in [false, true] {
        let mut cluster = cluster_of(2, None);
        cluster.stop(2, leaves);
        let limit = cluster.nodes[&1].kv().max_expired_bytes();
        for names in [0..200, 200..400] {
            cluster.write_expiring_sets(names, 30_000);
            assert!((4_100_000..=4 << 20).contains(&cluster.expired_bytes()[0]), "{:?}", cluster.expired_bytes());
            assert!(cluster.save(1).len() < limit + 400_000);
        }
    }
}

#[test]
fn the_oldest_expired_keys_are_evicted_first() {
    for (memory, len) in [(None, 30_000), (SMALL_BUDGET, 200)] {
        let mut cluster = cluster_of(2, memory);
        cluster.insert(1, "early", "old", LASTING);
        cluster.insert(1, "late", "old", LASTING);
        cluster.run(3);
        let snapshot = cluster.stop(2, true);

        cluster.insert(1, "early", "new", ttl(1));
        cluster.write_expiring_sets(0..200, len);
        cluster.insert(1, "late", "new", ttl(1));
        cluster.write_expiring_sets(200..230, len);
        cluster.run(15);
        let saved = cluster.save(1);
        let is_retained = |name: &str| saved.windows(name.len()).any(|bytes| bytes == name.as_bytes());
        assert_eq!(["early", "set/0", "late", "set/229"].map(is_retained), [false, false, true, true]);

        cluster.start_from(2, &snapshot, memory);
        cluster.heal();
        assert_eq!(cluster.sizes("late"), [0; 2]);
    }
}

#[test]
fn expired_keys_yield_their_share_of_a_budget_to_live_keys() {
    let mut cluster = cluster_of(2, SMALL_BUDGET);
    cluster.stop(2, false);
    cluster.write_expiring_sets(0..50, 1000);
    cluster.run(2);
    assert!(cluster.expired_bytes()[0] > 50_000);

    for number in 0..50 {
        cluster.kv(1).set(SHARED, format!("live/{number}").as_bytes(), &[0; 1000]).unwrap();
        let (used, share) = cluster.nodes[&1].memory_of_keys().unwrap();
        assert!(used + cluster.expired_bytes()[0] <= share);
    }
}

#[test]
fn an_evicted_key_is_not_deleted_on_members_that_renewed_it() {
    // A full store evicts the key immediately, and the memory limit does so after ten seconds.
    for (memory, len) in [(SMALL_BUDGET, 1000), (None, 60_000)] {
        let mut cluster = cluster_of(2, memory);
        cluster.insert(1, "cart", "apples", ttl(2));
        cluster.run(1);
        cluster.cut = |_, _| true;
        cluster.insert(1, "cart", "milk", LASTING);
        cluster.run(2);
        for number in 0..80 {
            cluster.insert(2, &format!("set/{number}"), &"x".repeat(len), ttl(1));
            cluster.run_for(Duration::from_millis(100));
        }
        cluster.run(15);
        assert!(!cluster.save(2).windows(4).any(|bytes| bytes == b"cart"));

        cluster.heal();
        assert_eq!(cluster.sizes("cart"), [2; 2]);
    }
}
