//! Members that restart from snapshots rejoin their own cluster, and do not merge with an unrelated one.

use core::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::{Config, Event, Status};

use crate::cluster::Cluster;

/// Restarts nodes from their snapshots, all at once. `resumes` also restores the identity of the cluster.
fn restart(cluster: &mut Cluster, nodes: &[u64], resumes: bool) {
    for at in nodes {
        let node = &cluster.nodes[at];
        let (snapshot, identity, config) = (node.snapshot().to_vec(), node.cluster_id(), node.config().clone());
        cluster.start(*at, node.identity().generation + 1, config);
        let now = cluster.now;
        cluster.node(*at).restore(now, &snapshot).unwrap();
        identity.into_iter().filter(|_| resumes).for_each(|identity| cluster.node(*at).resume_cluster(identity));
    }
}

fn live(cluster: &Cluster) -> Vec<usize> {
    cluster.nodes.values().map(|node| node.members().live()).collect()
}

/// Number of datagrams to an address within some seconds.
fn sent_to(cluster: &mut Cluster, to: u64, seconds: u64) -> u64 {
    cluster.sent_to.clear();
    cluster.run(seconds);
    cluster.sent_to.get(&to).copied().unwrap_or(0)
}

#[test]
fn a_partition_heals_although_all_members_restart_during_it() {
    for (restarts, resumes) in [(1, true), (2, true), (2, false)] {
        let mut cluster = Cluster::joined(4, &Config::lan());
        cluster.cut = |a, b| (a <= 2) != (b <= 2);
        cluster.until(30, "two halves", |cluster| live(cluster) == [2; 4]);
        for _ in 0..restarts {
            restart(&mut cluster, &[1, 2, 3, 4], resumes);
            cluster.run(12);
            assert_eq!(live(&cluster), [2; 4]);
        }
        cluster.cut = |_, _| false;
        cluster.until(10, "one cluster", |cluster| live(cluster) == [4; 4]);
    }
}

#[test]
fn a_member_that_left_is_not_asked_and_one_that_failed_is_asked_until_it_is_forgotten() {
    let mut config = Config::lan();
    config.membership.forget_after = Duration::from_secs(60);
    let mut cluster = Cluster::joined(4, &config);
    let now = cluster.now;
    cluster.node(3).leave(now);
    cluster.crash(4);
    cluster.until(30, "4 is down", |cluster| (1..=2).all(|at| cluster.status(4, at) == Some(Status::Down)));
    restart(&mut cluster, &[1, 2], true);
    assert_eq!(sent_to(&mut cluster, 3, 15), 0);
    let asked = sent_to(&mut cluster, 4, 40);
    assert!((10..=30).contains(&asked), "{asked}");
    cluster.run(10);
    assert_eq!(sent_to(&mut cluster, 4, 10), 0);
}

#[test]
fn another_cluster_at_the_address_of_a_former_member_is_not_merged() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.crash(1);
    cluster.until(30, "1 is down", |cluster| live(cluster) == [2; 2]);
    restart(&mut cluster, &[2, 3], true);
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.run(12);
    // Node 8 takes the address 1.
    let (me, now) = (gossip_core::Identity::new(crate::cluster::id(8), 1), cluster.now);
    cluster.nodes.insert(1, gossip_core::Node::new(me, 1, Config::lan(), [8; 32], now).unwrap());
    cluster.start(9, 1, Config::lan());
    cluster.node(9).join(now, 1).unwrap();
    for _ in 0..5 {
        cluster.run(3);
        let now = cluster.now;
        cluster.node(2).retry_join(now, &1);
    }
    assert_eq!(live(&cluster), [2; 4]);
    assert!(cluster.events[&1].iter().any(|event| matches!(event, Event::Stranger { .. })));
}

#[test]
fn a_contact_that_never_answered_is_joined_by_a_later_question() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    let now = cluster.now;
    cluster.node(2).join(now, 3).unwrap();
    cluster.run(13);
    (3..=4).for_each(|at| cluster.start(at, 1, Config::lan()));
    let now = cluster.now;
    cluster.node(4).join(now, 3).unwrap();
    cluster.run(1);
    assert_eq!(live(&cluster), [2; 4]);
    // The answer comes later than the next question would.
    cluster.copies = |_| &[200];
    let now = cluster.now;
    cluster.node(2).retry_join(now, &3);
    cluster.until(1, "the contact has answered", |cluster| live(cluster)[1] > 2);
    cluster.until(10, "one cluster", |cluster| live(cluster) == [4; 4]);
    assert!(cluster.events[&2].iter().any(|event| matches!(event, Event::Join { contact: 3, result: Ok(_) })));
}
