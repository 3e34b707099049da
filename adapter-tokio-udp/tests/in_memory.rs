//! Starts, ends and readiness, on the network in memory. `GOSSIP_LONG=1` lets 1 000 members join.

#![cfg(feature = "testing")]

use std::time::Duration;

use gossip_adapter_tokio_udp::testing::Network;
use gossip_adapter_tokio_udp::{CloseReason, Config, Identity, NodeId, Options, Scope, UdpNode};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

async fn start(net: &Network, name: &str) -> UdpNode {
    let node = net.bind(Options::named(name, Config::lan())).await.unwrap();
    node.handle().set_contacts(["n0"]);
    node
}

#[tokio::test(start_paused = true)]
async fn each_start_from_cloned_options_is_a_new_run() {
    let net = Network::new(1);
    let first = start(&net, "n0").await;
    let mut inbox = first.handle().try_inbox(5, 4).unwrap();
    let options = Options::new(Identity::new(NodeId::from_name("b"), 1), Config::lan());
    for run in 0..3 {
        let node = net.bind(options.clone()).await.unwrap();
        node.handle().set(Scope::Shared, [b'k', run], b"x").unwrap();
        node.handle().set_contacts(["n0"]);
        node.handle().ready().await.unwrap();
        node.handle().send_to(first.handle().id(), 5, &[run]).unwrap().await.unwrap();
        sleep(5 * SECOND).await;
        assert!(inbox.try_recv().is_some() && first.handle().get(Scope::Shared, [b'k', run]).is_some(), "run {run}");
        node.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_closed_node_tells_the_reason() {
    let net = Network::new(1);
    let first = start(&net, "n0").await;
    let older = start(&net, "n1").await;
    older.handle().ready().await.unwrap();
    let mut options = Options::named("n1", Config::lan());
    options.name = Some("elsewhere".into());
    let newer = net.bind(options).await.unwrap();
    newer.handle().set_contacts(["n0"]);
    assert_eq!(older.handle().closed().await, CloseReason::Replaced(newer.local_addr()));

    let [left, dropped] = [&newer, &first].map(|node| node.handle().clone());
    newer.shutdown().await;
    drop(first);
    assert_eq!([left.closed().await, dropped.closed().await], [CloseReason::Left, CloseReason::Stopped]);
}

#[tokio::test(start_paused = true)]
async fn a_ready_joiner_has_all_members_also_on_a_slow_network() {
    let count = if std::env::var_os("GOSSIP_LONG").is_some() { 1000 } else { 70 };
    let net = Network::new(1);
    let mut nodes = Vec::new();
    for at in 0..count {
        nodes.push(start(&net, &format!("n{at}")).await);
    }
    for node in &nodes {
        while node.handle().live_members().len() < count {
            sleep(SECOND).await;
        }
    }

    for (millis, limit) in [(1, 2), (700, 30)] {
        net.set_latency(Duration::from_millis(millis));
        let began = net.elapsed();
        let joiner = start(&net, &format!("late{millis}")).await;
        joiner.handle().ready().await.unwrap();
        let took = net.elapsed() - began;
        println!("ready among {count} after {took:?}, at a latency of {millis} ms");
        assert!(took < limit * SECOND);
        assert_eq!(joiner.handle().live_members().len(), nodes.len() + 1);
        nodes.push(joiner);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_equals_the_list_although_rows_are_reused() {
    let net = Network::new(1);
    let mut config = Config::lan();
    config.membership.forget_after = 60 * SECOND;
    let first = net.bind(Options::named("n0", config)).await.unwrap();
    let mut watch = first.handle().watch_members();
    for at in 1..=4 {
        let node = start(&net, &format!("n{at}")).await;
        for metadata in [b"a", b"b"] {
            node.handle().set_metadata(metadata).unwrap();
            sleep(2 * SECOND).await;
            watch.recv().await.unwrap();
            assert!(watch.members().eq(&first.handle().live_members()));
        }
        node.shutdown().await;
        sleep(70 * SECOND).await;
    }
}
