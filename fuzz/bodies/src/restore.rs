//! Fuzz target that restores a node from valid or corrupt snapshots, and then keeps running it.

use std::time::Duration;

use gossip_core::Instant;
use gossip_core::kv::{Scope, Version};

use crate::input::Input;
use crate::limits::small_config;
use crate::snapshot::{mutate, seal};
use crate::subject::Subject;

/// First bytes of every snapshot.
const MAGIC: &[u8] = b"gossip-snapshot";

/// Restores snapshots: any bytes, or those that a node wrote, with changes. A refused snapshot must change nothing. The
/// state after an accepted one must survive further snapshots unchanged, and the node must continue to work.
///
/// # Panics
/// If the node panics, breaks a limit or holds more memory than snapshot and limits allow, or if a second snapshot
/// differs from the first.
pub fn restore(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let config = small_config(&mut input);
    let mut node = Subject::new(1, &config);
    for _ in 0..=input.below(3) {
        let snapshot = snapshot(&mut input);
        let before = node.in_full();
        if !node.restore(Instant::ZERO, &snapshot) {
            assert_eq!(node.in_full(), before, "a refused snapshot changed the node");
        }
        node.check();
        let remembered = node.node().snapshot().to_vec();
        let mut restored = Subject::new(1, &config);
        assert!(restored.restore(Instant::ZERO, &remembered), "a node restores its own snapshot");
        assert_eq!(restored.node().snapshot().to_vec(), remembered, "the restored node writes the same snapshot");
        restored.check();
    }
    go_on(&mut node, &mut input);
    node.stop();
}

/// Returns any snapshot.
fn snapshot(input: &mut Input<'_>) -> Vec<u8> {
    match input.below(4) {
        0 => written(input),
        1 => old_batch(input),
        2 => {
            // The versions after 2 have a position in the journal, hints of members, or both.
            let version = if input.escape() { 3 + input.below(3) as u8 } else { 2 };
            let mut snapshot = [MAGIC, &[version], input.bytes(255), &[0; 8]].concat();
            seal(&mut snapshot);
            snapshot
        }
        _ => input.bytes(255).to_vec(),
    }
}

/// Returns a snapshot that a node wrote, with changes.
fn written(input: &mut Input<'_>) -> Vec<u8> {
    let mut author = Subject::new(1 + input.below(3) as u64, &small_config(&mut Input::new(&[])));
    for _ in 0..input.below(24) {
        write(&mut author, input);
    }
    let mut snapshot = author.node().snapshot().to_vec();
    mutate(&mut snapshot, input);
    snapshot
}

/// Returns a journal batch that 0.1.8 wrote, with changes.
fn old_batch(input: &mut Input<'_>) -> Vec<u8> {
    let mut batch = include_bytes!("../../../gossip-core/tests/batches/0.1.8/2.batch").to_vec();
    mutate(&mut batch, input);
    batch
}

/// Writes or deletes one of eight keys. Returns `None` if the node refuses.
fn write(author: &mut Subject, input: &mut Input<'_>) -> Option<Version> {
    let now = Instant::from_micros(input.number());
    let scope = if input.flag() { Scope::Own(author.node().identity().id) } else { Scope::Shared };
    let (key, value) = ([b'a' + input.byte() % 8], input.bytes(64));
    author.attempt(|node| match value {
        [] => node.kv_mut(now).delete(scope, key),
        value => node.kv_mut(now).set(scope, key, value),
    })
}

/// Lets the node write, meet another node without any data, and send it the keys.
fn go_on(node: &mut Subject, input: &mut Input<'_>) {
    let mut now = Instant::ZERO;
    let mut other = Subject::new(2, &node.node().config().clone());
    _ = other.attempt(|other| other.join(now, 1));
    for _ in 0..8 {
        _ = write(node, input);
        now += Duration::from_millis(50 + input.number() % 500);
        for _ in 0..2 {
            pass_on(now, (1, node), (2, &mut other));
            pass_on(now, (2, &mut other), (1, node));
        }
        node.poll_events(usize::from(input.byte()));
        node.check();
        other.check();
    }
}

/// Delivers all packets that one node sends to the other.
fn pass_on(now: Instant, (from, sender): (u64, &mut Subject), (to, receiver): (u64, &mut Subject)) {
    let mut sent = Vec::new();
    sender.tick(now, |address, _, packet| {
        if address == to {
            sent.push(packet.to_vec());
        }
    });
    for mut packet in sent {
        receiver.receive(now, from, &mut packet);
    }
}
