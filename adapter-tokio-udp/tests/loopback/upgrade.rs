//! Files that `Handle::save` has written in released versions can be restored completely.
//!
//! Each file in `tests/upgrade/` is named after the version that wrote it. A release adds its own, from its own code:
//! `cargo test --workspace --test adapter upgrade::write -- --ignored`

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use gossip_adapter_tokio_udp::bind;
use gossip_core::kv::{Scope, WriteOptions};
use gossip_handle::restore_node;

use super::support::{Cluster, any_port, id, options, start};

const SHARED: Scope = Scope::Shared;
const CLUSTER_ID: u64 = 0x0123_4567_89ab_cdef;
const DAY: Duration = Duration::from_secs(86_400);
const DOWNTIME_MS: u64 = 6 * 3_600_000;
/// The Unix time at which each file was written. Files from 0.1.4 do not record it, so no downtime is deducted.
const WRITTEN_AT_MS: [(&str, u64); 5] = [
    ("0.1.5.saved", 1_798_944_200_957),
    ("0.1.6.saved", 1_799_063_134_637),
    ("0.1.7.saved", 1_799_077_719_880),
    ("0.1.8.saved", 1_799_150_942_913),
    ("0.2.0.saved", 1_799_429_689_959),
];

fn folder() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests", "upgrade"].iter().collect()
}

fn add(handle: &Cluster, key: &[u8], amount: i64) {
    let options = WriteOptions { expires: Some(WriteOptions::NEVER), ..WriteOptions::default() };
    handle.with(|node, now| {
        node.kv_mut(now).update_with(SHARED, key, &options, |content, pen| content.counter().add(pen, amount)).unwrap();
    });
}

fn count(handle: &Cluster, key: &[u8]) -> i128 {
    handle.content(SHARED, key).unwrap().counter().get()
}

#[tokio::test]
async fn a_released_file_has_its_cluster_keys_deadlines_and_deletions() {
    for file in fs::read_dir(folder()).unwrap().map(|file| file.unwrap().path()) {
        println!("{}", file.display());
        let node = bind(any_port(), options("a", 2)).await.unwrap();
        let handle = node.handle();
        let saved = fs::read(&file).unwrap();
        let written_at = WRITTEN_AT_MS.iter().find(|(name, _)| file.ends_with(name)).map(|(_, ms)| *ms);
        // `Handle::restore` uses the system clock, by which the saved TTLs have already elapsed.
        handle.with(|node, now| {
            node.handle_wall_clock(now, written_at.unwrap_or(WRITTEN_AT_MS[0].1) + DOWNTIME_MS);
            restore_node(node, now, &saved).unwrap();
        });

        assert_eq!(handle.inspect(|node, _| node.cluster_id()), Some(CLUSTER_ID));
        assert_eq!(handle.keys(None, b"").len(), 5);
        assert_eq!(handle.get(SHARED, b"text").unwrap().0, "grüße".as_bytes());
        assert_eq!(handle.get(SHARED, b"session").unwrap().0, b"v");
        assert_eq!(handle.get(Scope::Own(id("a")), b"port").unwrap().0, b"80");
        let max_ttl = if written_at.is_some() { DAY * 3 / 4 } else { DAY };
        for key in ["session", "quota"] {
            let left = handle.inspect(|node, _| node.kv().expires_in(SHARED, key.as_bytes()));
            assert!(left.is_some_and(|left| left > max_ttl - DAY / 24 && left <= max_ttl), "{key}: {left:?}");
        }
        for (key, expected) in [("counter", -6), ("quota", 4), ("deleted counter", 1)] {
            add(handle, key.as_bytes(), 1);
            assert_eq!(count(handle, key.as_bytes()), expected, "{key}");
        }
    }
}

#[tokio::test]
async fn a_released_file_keeps_its_permanent_keys_at_any_date() {
    for file in fs::read_dir(folder()).unwrap().map(|file| file.unwrap().path()) {
        println!("{}", file.display());
        let node = bind(any_port(), options("a", 2)).await.unwrap();
        let handle = node.handle();
        handle.restore(&fs::read(file).unwrap()).unwrap();

        assert_eq!(handle.inspect(|node, _| node.cluster_id()), Some(CLUSTER_ID));
        assert_eq!(handle.get(SHARED, b"text").unwrap().0, "grüße".as_bytes());
        assert_eq!(count(handle, b"counter"), -7);
    }
}

#[tokio::test]
#[ignore = "writes the file of this version"]
async fn write() {
    let node = start("a").await;
    let handle = node.handle();
    handle.set(SHARED, b"text", "grüße".as_bytes()).unwrap();
    handle.set(Scope::Own(id("a")), b"port", b"80").unwrap();
    add(handle, b"counter", 5);
    add(handle, b"counter", -12);

    handle.set(SHARED, b"deleted", b"v").unwrap();
    handle.delete(SHARED, b"deleted").unwrap();
    add(handle, b"deleted counter", 1000);
    handle.delete(SHARED, b"deleted counter").unwrap();

    handle.with(|node, now| {
        node.resume_cluster(CLUSTER_ID);
        let day = WriteOptions { expires: Some(DAY), expect: None };
        let mut kv = node.kv_mut(now);
        kv.set_with(SHARED, b"session", b"v", &day).unwrap();
        kv.update_with(SHARED, b"quota", &day, |content, pen| content.counter().add(pen, 3)).unwrap();
    });

    let version = env!("CARGO_PKG_VERSION").trim_end_matches("+dev");
    fs::write(folder().join(format!("{version}.saved")), handle.save()).unwrap();
}
