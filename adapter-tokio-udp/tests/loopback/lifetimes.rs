//! Keys that end with a time or with their run.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_adapter_tokio_udp::gossip_core::kv::WriteOptions;
use gossip_adapter_tokio_udp::gossip_core::{Instant, Node};
use gossip_adapter_tokio_udp::{Options, Scope, bind};

use super::support::{any_port, cluster, id, options, until};

const HOUR: Duration = Duration::from_secs(3600);

/// Returns a snapshot that is two hours old. The TTL of `short` has ended since, and that of `long` has not.
fn old_snapshot() -> Vec<u8> {
    let Options { identity, config, seed, .. } = options("a", 1);
    let mut node = Node::new(identity, any_port(), config, seed, Instant::ZERO).unwrap();
    let date = (SystemTime::now() - 2 * HOUR).duration_since(UNIX_EPOCH).unwrap();
    node.handle_wall_clock(Instant::ZERO, date.as_secs() * 1000);
    for (key, ttl) in [("short", HOUR), ("long", 3 * HOUR)] {
        let options = WriteOptions { expires: Some(ttl), ..WriteOptions::default() };
        node.kv_mut(Instant::ZERO).set_with(Scope::Shared, key.as_bytes(), b"v", &options).unwrap();
    }
    node.snapshot().to_vec()
}

#[tokio::test]
async fn both_ways_to_restore_count_the_time_since_the_save() {
    let mut with_snapshot = options("a", 2);
    with_snapshot.snapshot = Some(old_snapshot());
    let by_options = bind(any_port(), with_snapshot).await.unwrap();
    let by_handle = bind(any_port(), options("a", 3)).await.unwrap();
    by_handle.handle().restore(&old_snapshot()).unwrap();

    for node in [by_options, by_handle] {
        assert_eq!(node.handle().get(Scope::Shared, b"short"), None);
        assert!(node.handle().get(Scope::Shared, b"long").is_some());
    }
}

#[tokio::test]
async fn a_shutdown_deletes_the_keys_of_the_run_and_no_others() {
    let mut nodes = cluster(&["a", "b"]).await;
    let a = nodes.remove(0);
    let b = nodes[0].handle();
    let scope = Scope::Own(id("a"));
    a.handle().set_for_run(b"ready", b"yes").unwrap();
    a.handle().with(|node, now| node.kv_mut(now).set(Scope::Own(a.handle().id()), b"rack", b"4")).unwrap();
    until(b, "both keys have arrived", |b| b.keys(scope, b"").len() == 2).await;

    a.shutdown().await;
    until(b, "the key of the run is gone", |b| b.get(scope, b"ready").is_none()).await;
    assert!(b.get(scope, b"rack").is_some());
}
