//! A node recovers from its snapshot and journal, even if it was killed at any point while writing either.

#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::{Config, Identity, Instant, Node, NodeId, SnapshotError, SnapshotPieces, SnapshotSum};

const SHARED: Scope = Scope::Shared;
const NOW: Instant = Instant::ZERO;

fn node(name: &str) -> Node<u64> {
    Node::new(Identity::new(NodeId::from_name(name), 1), 1, Config::lan(), [1; 32], NOW).unwrap()
}

#[derive(Clone, Default)]
struct Disk {
    snapshot: Option<Vec<u8>>,
    records: Vec<Vec<u8>>,
}

impl Disk {
    /// Returns the recovered node, and whether it needs a snapshot.
    fn recover(&self, piece: usize) -> Result<(Node<u64>, bool), SnapshotError> {
        let mut node = node("a");
        let mut recovery = node.recover(NOW);
        if let Some(snapshot) = &self.snapshot {
            recovery.snapshot(&mut snapshot.chunks(piece).map(<[u8]>::to_vec))?;
        }
        self.records.iter().try_for_each(|record| recovery.record(record).map(drop))?;
        let needs_snapshot = recovery.finish();
        Ok((node, needs_snapshot))
    }

    fn node(&self) -> Node<u64> {
        self.recover(1 << 20).unwrap().0
    }
}

fn set(node: &mut Node<u64>, key: &[u8]) {
    node.kv_mut(NOW).set(SHARED, key, b"value").unwrap();
}

/// Merges all that the second node knows into the first.
fn learn(node: &mut Node<u64>, from: &Node<u64>) {
    node.restore(NOW, &from.snapshot().to_vec()).unwrap();
}

#[test]
fn a_kill_at_any_point_keeps_the_last_record_and_leaves_nothing_wrongly_seen() {
    for seed in 0..crate::size(30_u64, 1000) {
        let mut state = seed;
        let mut below = |end: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % end
        };
        let mut disk = Disk::default();
        let (mut a, mut b, mut reading) = (disk.node(), node("b"), None);
        for step in 0..150 {
            let key = [below(12) as u8];
            match below(9) {
                0 => set(&mut a, &key),
                1 => _ = a.kv_mut(NOW).delete(SHARED, key),
                2 => set(&mut b, &key),
                3 => _ = b.kv_mut(NOW).delete(SHARED, key),
                4 => learn(&mut a, &b),
                5 => {
                    disk.records.push(a.take_changes(NOW));
                    let mut again = disk.recover(1 + below(300) as usize).unwrap().0;
                    assert!(!again.has_changes(), "seed {seed}, step {step}: it would write old keys again");
                    assert_eq!(again.kv().fingerprint(), a.kv().fingerprint(), "seed {seed}, step {step}");
                    assert_eq!(again.kv().tombstones(), a.kv().tombstones(), "seed {seed}, step {step}");
                }
                _ => {
                    let (pieces, bytes) = reading.get_or_insert_with(|| (SnapshotPieces::new(), Vec::new()));
                    if !a.snapshot().piece(pieces, 400, bytes) {
                        let ((at, count), mut sum) = (pieces.count(), SnapshotSum::default());
                        bytes[at as usize..][..4].copy_from_slice(&count);
                        sum.add(bytes);
                        bytes.extend(sum.finish());
                        disk.snapshot = reading.take().map(|(_, bytes)| bytes);
                        // The snapshot is newer than the journal. A write that counted as seen, but is not held, would
                        // be refused now.
                        let mut again = disk.node();
                        learn(&mut again, &a);
                        for key in a.kv().iter().map(|entry| entry.key) {
                            assert!(again.kv().get(SHARED, key).is_some(), "seed {seed}, step {step}: {key:?}");
                        }
                    }
                }
            }
        }
    }
}

#[test]
fn records_without_their_snapshot_do_not_make_its_keys_count_as_deleted() {
    let mut a = Disk::default().node();
    set(&mut a, b"early");
    drop(a.take_changes(NOW));
    set(&mut a, b"late");
    let (mut again, needs_snapshot) = Disk { snapshot: None, records: vec![a.take_changes(NOW)] }.recover(1).unwrap();
    assert_eq!((again.kv().len(), needs_snapshot), (1, true));
    learn(&mut again, &a);
    assert_eq!(again.kv().len(), 2);
}

#[test]
fn the_lifetime_of_a_key_goes_on_from_the_last_record() {
    let (mut a, minutes) = (Disk::default().node(), |count: u64| Duration::from_secs(60 * count));
    let options = WriteOptions { expires: Some(minutes(10)), expect: None };
    a.kv_mut(NOW).set_with(SHARED, b"early", b"", &options).unwrap();
    let snapshot = Some(a.snapshot().to_vec());
    let mut disk = Disk { snapshot, records: vec![a.take_changes(NOW)] };
    a.kv_mut(NOW + minutes(3)).set_with(SHARED, b"late", b"", &options).unwrap();
    disk.records.extend([3, 7].map(|at| a.take_changes(NOW + minutes(at))));
    let left = |disk: &Disk| [&b"early"[..], b"late"].map(|key| disk.node().kv().expires_in(SHARED, key));
    assert_eq!(left(&disk), [Some(minutes(3)), Some(minutes(6))]);
    disk.records.push(disk.node().take_changes(NOW + minutes(1)));
    assert_eq!(left(&disk), [Some(minutes(2)), Some(minutes(5))]);
}

#[test]
fn stored_keys_are_no_clock_skew() {
    let mut a = Disk::default().node();
    a.handle_wall_clock(NOW, 1_800_000_000_000);
    set(&mut a, b"key");
    let (recovered, mut restored) = (Disk { snapshot: None, records: vec![a.take_changes(NOW)] }.node(), node("a"));
    learn(&mut restored, &a);
    assert_eq!([recovered, restored].map(|node| (node.kv().len(), node.stats().kv_skewed)), [(1, 0); 2]);
}

#[test]
fn every_flipped_byte_and_every_cut_is_refused() {
    let mut a = Disk::default().node();
    set(&mut a, b"key");
    let damaged = |good: Vec<u8>| {
        (0..good.len())
            .flat_map(move |at| [[&good[..at], &[good[at] ^ 4], &good[at + 1..]].concat(), good[..at].to_vec()])
    };
    for bad in damaged(a.snapshot().to_vec()) {
        assert!(Disk { snapshot: Some(bad), records: Vec::new() }.recover(7).is_err());
    }
    for bad in damaged(a.take_changes(NOW)) {
        assert!(Disk { snapshot: None, records: vec![bad] }.recover(7).is_err());
    }
}
