//! Voters that are alive but unable to vote.

use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn all_members_name_the_restore_once_a_majority_has_lost_its_logs() {
    for wiped in [&[0, 1][..], &[0, 1, 2]] {
        let mut cluster = Cluster::seated(1, 4, 3);
        wiped.iter().for_each(|member| cluster.crash(*member));
        wiped.iter().rev().for_each(|member| cluster.start_empty(*member));
        cluster.run(25 * SECOND);
        for member in 0..4 {
            assert_eq!(cluster.spare(member), None, "{member}");
            assert!(cluster.failure(member).unwrap().next.contains("gossip snapshot restore"));
        }
    }
}

#[test]
fn a_committee_that_can_come_back_is_no_failure() {
    let mut cluster = Cluster::seated(1, 4, 3);
    cluster.crash(0);
    cluster.start_empty(1);
    cluster.run(40 * SECOND);
    for member in 1..4 {
        assert_eq!((cluster.spare(member), cluster.failure(member)), (None, None), "{member}");
    }
    cluster.start(0);
    cluster.wait(10 * SECOND, |cluster| (0..4).all(|member| cluster.spare(member) == Some(1)));
}
