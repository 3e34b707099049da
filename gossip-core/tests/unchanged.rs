//! `set_if_changed` skips a write only if the write would make no difference.

#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::Config;
use gossip_core::kv::{Expect, KvError, Scope, WriteOptions};
use gossip_core::watch::KeyEntry;

use crate::cluster::{Cluster, id};

/// Returns whether node 1 writes the value.
fn writes(cluster: &mut Cluster, scope: Scope, value: &[u8], expires: Option<Duration>) -> bool {
    let options = WriteOptions { expires, expect: None };
    cluster.with(1, |node, now| node.kv_mut(now).set_if_changed(scope, "key", value, &options)).unwrap().is_some()
}

#[test]
fn another_value_or_lifetime_is_written() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let own = Scope::Own(id(1));
    let ttl = Some(Duration::from_secs(60));
    let steps = [
        (b"a", None, true),
        (b"a", Some(WriteOptions::NEVER), false),
        (b"b", None, true),
        (b"b", Some(WriteOptions::THIS_RUN), true),
        (b"b", Some(WriteOptions::THIS_RUN), false),
        (b"b", ttl, true),
        (b"b", ttl, true),
        (b"b", None, true),
    ];
    for (step, (value, expires, is_written)) in steps.into_iter().enumerate() {
        let revision = cluster.nodes[&1].kv().revision();
        assert_eq!(writes(&mut cluster, own, value, expires), is_written, "step {step}");
        assert_eq!(cluster.nodes[&1].kv().revision() > revision, is_written, "step {step}");
    }
}

#[test]
fn the_value_of_an_earlier_run_is_written_again() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    assert!(writes(&mut cluster, Scope::Own(id(1)), b"a", None));
    let snapshot = cluster.node(1).snapshot().to_vec();
    cluster.start(1, 2, Config::lan());
    cluster.with(1, |node, now| node.restore(now, &snapshot)).unwrap();
    assert!(writes(&mut cluster, Scope::Own(id(1)), b"a", None));
}

#[test]
fn concurrent_values_are_merged_in_entries_and_replaced_by_a_write() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.with(1, |node, now| node.kv_mut(now).merge_with(b"key", |_, values| vec![values.len() as u8]));
    for at in [1, 2] {
        cluster.with(at, |node, now| node.kv_mut(now).set(Scope::Shared, b"key", b"a")).unwrap();
    }
    cluster.until(5, "both have both values", Cluster::is_same);
    let entry = |cluster: &Cluster| KeyEntry::list(&cluster.nodes[&1].kv(), None, b"").remove(0);
    assert_eq!((&entry(&cluster).value[..], &entry(&cluster).merged()[..]), (&b"a"[..], &[2][..]));
    assert_eq!(entry(&cluster).version, cluster.nodes[&1].kv().get(Scope::Shared, b"key").unwrap().version);

    assert!(writes(&mut cluster, Scope::Shared, b"a", None));
    assert!(!writes(&mut cluster, Scope::Shared, b"a", None));
    assert_eq!(&entry(&cluster).merged()[..], b"a");
}

#[test]
fn an_invalid_write_fails_even_if_the_value_is_unchanged() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    assert!(writes(&mut cluster, Scope::Shared, b"a", None));
    let mut write = |expires, expect| {
        let options = WriteOptions { expires, expect };
        cluster.with(1, |node, now| node.kv_mut(now).set_if_changed(Scope::Shared, "key", b"a", &options))
    };
    assert!(matches!(write(None, Some(Expect::Absent)), Err(KvError::Changed { .. })));
    assert_eq!(write(Some(WriteOptions::THIS_RUN), None), Err(KvError::NotOwnKey));
}
