//! Runs the cluster layer on the in-memory network, in paused time.

use std::time::Duration;

use futures_lite::{Stream, StreamExt};
use gossip_adapter_tokio_udp::testing::Network;
use gossip_adapter_tokio_udp::{Config, Options};
use tokio::time::timeout;

use crate::{Change, Cluster};

async fn start(net: &Network, name: &str) -> Cluster {
    let node = net.bind(Options::named(name, Config::lan())).await.unwrap();
    Cluster::join(node, ["a"].into_iter().filter(|seed| *seed != name))
}

/// Describes the changes until there is none for 20 s.
async fn read(changes: &mut (impl Stream<Item = Change> + Unpin)) -> Vec<String> {
    let mut lines = Vec::new();
    while let Ok(Some(change)) = timeout(Duration::from_secs(20), changes.next()).await {
        lines.push(match change {
            Change::Added(member) => format!("added {} {:?}", member.name, member.keys),
            Change::Updated(member) => format!("updated {} {:?}", member.name, member.keys),
            Change::Removed(member) => format!("removed {}", member.name),
        });
    }
    lines
}

#[tokio::test(start_paused = true)]
async fn the_stream_follows_readiness_and_keys() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let b = start(&net, "b").await;
    let mut changes = a.changes();
    b.set("shard", "7").unwrap();
    assert_eq!(read(&mut changes).await, [""; 0]);

    b.set_ready(true).unwrap();
    assert_eq!(read(&mut changes).await, [r#"added b {"shard": "7"}"#]);
    b.set("shard", "7").unwrap();
    assert_eq!(read(&mut changes).await, [""; 0]);
    b.delete("shard").unwrap();
    assert_eq!(read(&mut changes).await, ["updated b {}"]);
    b.set_ready(false).unwrap();
    assert_eq!(read(&mut changes).await, ["removed b"]);
}

#[tokio::test(start_paused = true)]
async fn a_late_joiner_sees_the_ready_members_until_they_leave_or_fail() {
    let net = Network::new(1);
    let a = start(&net, "a").await;
    let b = start(&net, "b").await;
    a.set_ready(true).unwrap();
    b.set_ready(true).unwrap();
    assert_eq!(read(&mut a.changes()).await.len(), 2);

    let c = start(&net, "c").await;
    c.synchronised().await.unwrap();
    assert_eq!(c.ready_members(), a.ready_members());
    assert!(c.metrics().contains("gossip_members{status=\"alive\"} 3"));
    let mut changes = c.changes();
    assert_eq!(read(&mut changes).await.len(), 2);

    drop(b);
    assert_eq!(read(&mut changes).await, ["removed b"]);
    a.leave().await;
    assert_eq!(read(&mut changes).await, ["removed a"]);
    c.leave().await;
    assert_eq!(changes.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_member_is_not_ready_until_it_says_so() {
    for seed in 0..10 {
        let net = Network::new(seed);
        let _a = start(&net, "a").await;
        let b = start(&net, "b").await;
        let c = start(&net, "c").await;
        let mut changes = c.changes();
        b.set("shard", "7").unwrap();
        b.set_ready(true).unwrap();
        read(&mut changes).await;
        assert_eq!(c.ready_members().len(), 1);

        drop(b);
        tokio::task::yield_now().await;
        net.set_loss(0.05);
        let b = start(&net, "b").await;
        assert_eq!(read(&mut changes).await, ["removed b"], "seed {seed}");
        b.set_ready(true).unwrap();
        assert_eq!(read(&mut changes).await, ["added b {}"], "seed {seed}");
    }
}
