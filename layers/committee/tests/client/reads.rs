//! Reads that need no consensus decision.

use gossip_committee::registry::Reply;
use gossip_committee::{Answer, Ticket};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

fn ask(cluster: &mut Cluster, member: usize) -> Ticket {
    cluster.with(member, |client, node, now| client.read(node, now, "k")).unwrap()
}

/// The version that a read has found.
fn version(cluster: &mut Cluster, member: usize, ticket: Ticket) -> u64 {
    match cluster.outcome(member, ticket, 20 * SECOND) {
        Ok(Some(Answer::Machine(Reply::Value(agreed)))) => agreed.version,
        other => panic!("{member}: {other:?}"),
    }
}

fn newest(cluster: &mut Cluster, member: usize) -> u64 {
    cluster.with(member, |client, _, _| client.committee().machine().unwrap().keys.get("k").unwrap().version)
}

#[test]
fn a_read_takes_no_decision_and_no_write() {
    for seats in [1, 3, 5] {
        let mut cluster = Cluster::seated(1, 6, seats);
        cluster.write(5, 2 * SECOND);
        cluster.run(SECOND);
        let before = (cluster.height(0), cluster.world.log_writes());
        for member in 0..6 {
            for ticket in [(); 3].map(|()| ask(&mut cluster, member)) {
                assert_eq!(version(&mut cluster, member, ticket), newest(&mut cluster, 0));
            }
        }
        cluster.run(SECOND);
        assert_eq!((cluster.height(0), cluster.world.log_writes()), before, "{seats} seats");
    }
}

#[test]
fn former_seats_that_missed_their_replacement_read_nothing_old() {
    let mut cluster = Cluster::seated(1, 6, 3);
    cluster.write(2, SECOND);
    cluster.world.split_off([2]);
    cluster.set_members(0, &[3, 4, 5]);
    cluster.wait_for_votes(&[3, 4, 5]);
    cluster.write(3, 2 * SECOND);
    // Members 1 and 2 are a majority of the seats that member 2 knows.
    cluster.world.split_off([1]);
    let ticket = ask(&mut cluster, 2);
    cluster.run(3 * SECOND);
    assert!(!cluster.outcomes.contains_key(&(2, ticket)));
    cluster.world.heal();
    assert_eq!(version(&mut cluster, 2, ticket), newest(&mut cluster, 3));
}

#[test]
fn a_read_sees_a_write_whose_decision_all_seats_have_forgotten() {
    let mut cluster = Cluster::seated(1, 3, 3);
    cluster.write(0, SECOND);
    cluster.run(SECOND);
    cluster.write(1, SECOND);
    let written = newest(&mut cluster, 1);
    (0..3).for_each(|member| cluster.crash(member));
    (0..3).for_each(|member| cluster.start(member));
    assert!(newest(&mut cluster, 2) < written, "only the votes are on disk");
    let ticket = ask(&mut cluster, 2);
    assert_eq!(version(&mut cluster, 2, ticket), written);
}
