//! A node's tables under membership churn.

use core::time::Duration;

use gossip_core::{Config, Status};

use crate::cluster::Cluster;

#[test]
fn the_old_departure_of_a_member_that_is_back_makes_no_other_one_forgotten() {
    let mut config = Config::lan();
    config.membership.forget_after = Duration::from_secs(60);
    let mut cluster = Cluster::joined(4, &config);
    cluster.tick = Duration::from_millis(20);
    let now = cluster.now;
    cluster.node(2).leave(now);
    cluster.run(5);
    cluster.start(2, 2, config);
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.run(30);

    cluster.crash(3);
    cluster.run(40);
    assert_eq!(cluster.status(3, 1), Some(Status::Down));
    cluster.run(40);
    assert_eq!(cluster.status(3, 1), None);
}

#[cfg(feature = "direct")]
#[test]
fn busy_senders_do_not_hide_a_silent_one_from_a_full_table() {
    use crate::cluster::id;

    let mut config = Config::lan();
    config.direct.max_senders = 33;
    config.direct.timeout = Duration::from_millis(500);
    let mut cluster = Cluster::joined(35, &config);
    let mut senders: Vec<u64> = (3..=35).collect();
    senders.sort_by_key(|at| id(*at));
    for round in [&senders[..], &senders[..32], &senders[..32], &[2]] {
        let now = cluster.now;
        for at in round {
            cluster.node(*at).send_to(now, id(1), 0, b"x").unwrap();
        }
        cluster.run_for(Duration::from_millis(400));
    }
    assert_eq!(cluster.nodes[&2].stats().direct_delivered, 1);
}
