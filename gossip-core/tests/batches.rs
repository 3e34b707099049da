//! The journal batches that `kv::Writes` produced in 0.1.8 still load completely.
//!
//! The files in `batches/0.1.8/` were written by that version, as generation 1 of node 2:
//!
//! | file | writes |
//! |---|---|
//! | `1.batch`, then `before.snapshot` | sets `deleted` and `changed` |
//! | `2.batch` | deletes `deleted`, and sets `changed` again |
//! | `3.batch`, then `after.snapshot` | sets `new`; a transaction, a set, and the counter `count` with a TTL of 100 s |

#![cfg(feature = "values")]

use std::time::Duration;

use gossip_core::kv::{Content, Scope, Version};
use gossip_core::{Config, Identity, Instant, Node};

use crate::cluster::{Cluster, id};

const BEFORE: &[u8] = include_bytes!("batches/0.1.8/before.snapshot");
const AFTER: &[u8] = include_bytes!("batches/0.1.8/after.snapshot");
const BATCHES: [&[u8]; 3] = [
    include_bytes!("batches/0.1.8/1.batch"),
    include_bytes!("batches/0.1.8/2.batch"),
    include_bytes!("batches/0.1.8/3.batch"),
];
const WRITTEN_AT_MS: u64 = 1_700_000_000_000;
const NOW: Instant = Instant::ZERO;

/// Returns the writer's next run, which starts ten seconds after the writes.
fn restarted() -> Node<u64> {
    let mut node = Node::new(Identity::new(id(2), 2), 2, Config::lan(), [2; 32], NOW).unwrap();
    node.handle_wall_clock(NOW, WRITTEN_AT_MS + 10_000);
    node
}

fn contents(node: &Node<u64>) -> Vec<(Vec<u8>, Content, Vec<Version>)> {
    node.kv().keys(None, "").map(|key| (key.key().to_vec(), key.content(), key.versions())).collect()
}

fn assert_complete(node: &Node<u64>) {
    let mut expected = restarted();
    expected.restore(NOW, AFTER).unwrap();
    assert_eq!(contents(node), contents(&expected));
    assert_eq!(node.kv().fingerprint(), expected.kv().fingerprint());

    let kv = node.kv();
    let keys: Vec<_> = kv.keys(None, "").map(|key| key.key().escape_ascii().to_string()).collect();
    assert_eq!(keys, ["changed", "count", "new", "set", "b"]);
    assert_eq!((kv.get(Scope::Shared, "changed").unwrap().value, kv.tombstones()), (&b"3"[..], 2));
    assert_eq!(kv.expires_in(Scope::Shared, "count"), Some(Duration::from_secs(90)));
}

#[test]
fn batches_are_restored_with_or_without_an_older_snapshot() {
    for snapshot in [None, Some(BEFORE)] {
        let mut node = restarted();
        snapshot.into_iter().chain(BATCHES).for_each(|stored| node.restore(NOW, stored).unwrap());
        assert_complete(&node);
    }
}

#[test]
fn batches_are_recovered_and_followed_by_new_records() {
    let recover = |records: &[&[u8]]| {
        let mut node = restarted();
        let mut recovery = node.recover(NOW);
        recovery.snapshot(&mut std::iter::once(BEFORE.to_vec())).unwrap();
        records.iter().for_each(|record| assert!(recovery.record(record).unwrap()));
        assert!(recovery.finish(), "the snapshot has the old format");
        node
    };
    let mut node = recover(&BATCHES);
    assert_complete(&node);

    node.kv_mut(NOW).set(Scope::Shared, "changed", b"5").unwrap();
    let record = node.take_changes(NOW);
    assert_eq!(contents(&recover(&[BATCHES[0], BATCHES[1], BATCHES[2], &record])), contents(&node));
}

#[test]
fn a_deletion_in_a_batch_reaches_members_that_never_heard_of_it() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    cluster.start(2, 2, Config::lan());
    let now = cluster.now;
    cluster.node(1).restore(now, BEFORE).unwrap();
    BATCHES[..2].iter().for_each(|batch| cluster.node(2).restore(now, batch).unwrap());

    cluster.node(2).join(now, 1).unwrap();
    cluster.until(20, "both hold the same", Cluster::is_same);
    assert!(cluster.nodes.values().all(|node| node.kv().get(Scope::Shared, "deleted").is_none()));
}
