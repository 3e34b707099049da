//! Locks that a member held before it restarted.

use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn restart_does_not_release_locks_before_lease_expiry() {
    for holder in [2, 3] {
        let mut cluster = Cluster::seated(1, 4, 3);
        cluster.claim(0, "gate");
        cluster.claim(holder, "door");
        cluster.claim(holder, "gate");
        let waiter = cluster.claim(1, "door");
        let until = cluster.with(holder, |client, _, _| client.valid_until()).unwrap();
        cluster.start(holder);
        cluster.wait(5 * SECOND, |cluster| cluster.with(holder, |client, _, _| client.committee().id().is_some()));
        let other = cluster.claim(holder, "another");
        assert!(cluster.holds(holder, other), "other locks do not wait for the old lease");
        cluster.wait(11 * SECOND, |cluster| cluster.holds(1, waiter));
        assert!(cluster.world.now() >= until, "the old holder may still run");
        cluster.run(20 * SECOND);
        assert!(cluster.holds(holder, other));
        let claims = cluster.with(0, |client, _, _| {
            client.committee().machine().unwrap().locks.iter().map(|(_, lock)| lock.claims.len()).collect::<Vec<_>>()
        });
        assert_eq!(claims, [1, 1, 1], "nothing of the old life is left");
    }
}

#[test]
fn a_member_that_restarts_again_and_again_does_not_keep_its_old_lock() {
    let mut cluster = Cluster::seated(1, 4, 3);
    cluster.claim(3, "door");
    let waiter = cluster.claim(1, "door");
    for _ in 0..6 {
        cluster.start(3);
        cluster.wait(5 * SECOND, |cluster| cluster.with(3, |client, _, _| client.committee().id().is_some()));
        cluster.claim(3, "door");
        cluster.run(4 * SECOND);
    }
    assert!(cluster.holds(1, waiter));
}

#[test]
fn crash_looping_member_loses_its_previous_locks() {
    let mut cluster = Cluster::seated(1, 4, 3);
    cluster.claim(3, "door");
    let waiter = cluster.claim(1, "door");
    for _ in 0..4 {
        cluster.start(3);
        cluster.wait(5 * SECOND, |cluster| cluster.with(3, |client, _, _| client.committee().id().is_some()));
        let other = cluster.claim(3, "another");
        cluster.release(3, other);
        cluster.run(3 * SECOND);
    }
    assert!(cluster.holds(1, waiter));
}

#[test]
fn fencing_tokens_increase_across_a_new_bootstrap() {
    let mut cluster = Cluster::seated(1, 1, 1);
    for _ in 0..5 {
        let number = cluster.claim(0, "door");
        cluster.release(0, number);
    }
    cluster.start_empty(0);
    cluster.set_members(0, &[0]);
    cluster.wait_for_votes(&[0]);
    // The cluster compares each token with the one before.
    let number = cluster.claim(0, "door");
    assert!(cluster.holds(0, number));
}
