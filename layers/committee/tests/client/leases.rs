//! Lock requests (claims) and their leases.

use gossip_committee::registry::Held;
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn a_lock_stays_with_its_holder_until_it_is_released() {
    let mut cluster = Cluster::seated(1, 3, 3);
    let (first, second) = (cluster.claim(1, "door"), cluster.claim(2, "door"));
    cluster.run(30 * SECOND);
    let Held::Granted(token) = cluster.held(1, first) else { panic!("the lease was not renewed") };
    assert_eq!(cluster.held(2, second), Held::Waiting);
    cluster.with(1, |client, node, now| client.release(node, now, first));
    cluster.wait(SECOND, |cluster| matches!(cluster.held(2, second), Held::Granted(next) if next > token));
    cluster.wait_for_health(SECOND);
}

#[test]
fn a_holder_that_is_cut_off_loses_the_lock_before_it_passes_on() {
    let mut cluster = Cluster::seated(1, 3, 3);
    let (first, second) = (cluster.claim(1, "door"), cluster.claim(2, "door"));
    cluster.world.split_off([1]);
    cluster.wait(12 * SECOND, |cluster| cluster.holds(2, second));
    cluster.world.heal();
    cluster.run(10 * SECOND);
    assert_eq!(cluster.held(1, first), Held::Ended);
}

#[test]
fn the_lease_runs_on_during_a_suspend() {
    let mut cluster = Cluster::seated(1, 3, 3);
    let number = cluster.claim(1, "door");
    let until = cluster.with(1, |client, _, _| client.valid_until()).unwrap();
    let shorter = cluster.with(1, |client, _, now| {
        client.suspended(now, 4 * SECOND);
        client.valid_until().unwrap()
    });
    assert_eq!(until.since(shorter), 4 * SECOND);
    assert!(cluster.holds(1, number));
    // A renewal is under way now. Its answer must not count from the end of the next suspend.
    cluster.run(SECOND / 1000);
    cluster.with(1, |client, _, now| client.suspended(now, 10 * SECOND));
    assert_eq!(cluster.held(1, number), Held::Ended);
    cluster.run(SECOND);
    assert_eq!(cluster.held(1, number), Held::Ended);
}

#[test]
fn a_waiter_that_was_away_for_many_decisions_hears_that_its_claim_has_ended() {
    let mut cluster = Cluster::seated(1, 4, 3);
    cluster.claim(0, "door");
    let waiter = cluster.claim(3, "door");
    cluster.world.split_off([3]);
    cluster.run(12 * SECOND);
    (0..140).for_each(|_| cluster.write(0, 2 * SECOND));
    cluster.world.heal();
    cluster.wait(40 * SECOND, |cluster| cluster.held(3, waiter) == Held::Ended);
}
