//! Members that cannot reach a majority.

use gossip_committee::Trouble;
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn a_member_that_is_cut_off_says_that_it_has_no_majority() {
    // Member 0 has a seat, and member 5 has never used the committee.
    for lone in [0, 5] {
        let mut cluster = Cluster::seated(1, 6, 5);
        cluster.world.split_off([lone]);
        cluster.wait(25 * SECOND, |cluster| matches!(cluster.troubles(lone)[..], [Trouble::NoMajority { .. }]));
        assert_eq!(cluster.troubles(1), []);
        cluster.world.heal();
        cluster.wait_for_health(20 * SECOND);
    }
}
