//! Test connections show whether a node accepts new connections, without disturbing its stream lane.

use gossip_udp::ConnectionTester;

use super::support::{cluster, until_counted};

#[tokio::test]
async fn each_test_opens_a_new_connection_that_is_closed_without_a_failure() {
    let nodes = cluster(&["a", "b"]).await;
    let [a, b] = [0, 1].map(|at| ConnectionTester::of(&nodes[at]).unwrap());
    let before = nodes[1].handle().transport();
    for _ in 0..3 {
        assert!(a.test(nodes[1].local_addr(), b.token()).await.unwrap());
    }

    let are_closed = |cluster: &super::support::Cluster| cluster.transport().connections == before.connections;
    until_counted(nodes[1].handle(), "the connections are closed", are_closed).await;
    let after = nodes[1].handle().transport();
    assert_eq!((after.accepted - before.accepted, after.refused_stranger, after.handshake_failed), (3, 0, 0));
}

#[tokio::test]
async fn a_node_does_not_respond_to_the_token_of_another() {
    let nodes = cluster(&["a", "b"]).await;
    let a = ConnectionTester::of(&nodes[0]).unwrap();
    assert!(!a.test(nodes[1].local_addr(), a.token()).await.unwrap());
    until_counted(nodes[1].handle(), "a refusal", |cluster| cluster.transport().refused_stranger == 1).await;
}
