//! Differential fuzz target that compares the store's fast path for plain values with the general path.

use std::time::Duration;

use gossip_core::internal::wire::kv::{Entry, Previous, State};
use gossip_core::internal::wire::{ClusterKey, Writer, tag};
use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Identity, Instant, Lane, Node, NodeId};

use crate::input::Input;

const ME: Identity = Identity::new(NodeId::from_bytes([0; 16]), 1);
const MAX_VALUE: usize = 128;
/// Lengths around those that are copied, accepted from the application, and accepted from others.
const LENGTHS: [usize; 8] = [0, 3, 3, 3, 9, MAX_VALUE, 8 * MAX_VALUE, 8 * MAX_VALUE + 1];

/// Gives the same deltas and local writes to two nodes. One has a memory budget, so it takes only the general path.
///
/// # Panics
/// If their results, stores, journals or events differ.
pub fn plain(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut config = Config::lan();
    config.kv.max_value = MAX_VALUE;
    config.kv.max_entries = 16 + input.below(64);
    config.kv.tombstone_ttl = Duration::from_secs(60);
    let mut nodes = [None, Some(1 << 30)].map(|memory| start(Config { memory, ..config.clone() }));

    let mut now = Instant::ZERO;
    while !input.is_empty() {
        now += Duration::from_millis(16 * u64::from(input.byte()));
        let [short, general] = &mut nodes;
        assert_eq!(step(short, now, &mut Input::new(input.rest())), step(general, now, &mut input));
        assert_eq!(events(short), events(general));
        assert_eq!(short.snapshot().to_vec(), general.snapshot().to_vec());
        assert_eq!(short.take_changes(now), general.take_changes(now));
        assert_eq!(numbers(short), numbers(general));
    }
}

fn start(config: Config) -> Node<u64> {
    let mut node = Node::new(ME, 1, config, [1; 32], Instant::ZERO).expect("the configuration is valid");
    _ = node.recover(Instant::ZERO).finish();
    // A node accepts writes from its contact.
    node.join(Instant::ZERO, 2).expect("it is running");
    node
}

fn events(node: &mut Node<u64>) -> Vec<Event<u64>> {
    std::iter::from_fn(|| node.poll_event()).collect()
}

fn numbers(node: &Node<u64>) -> [u64; 6] {
    let kv = node.kv();
    let stats = node.stats();
    [kv.fingerprint(), kv.revision(), kv.len() as u64, stats.kv_duplicates, stats.kv_dropped, stats.kv_skewed]
}

/// Makes one change, and returns its result.
fn step(node: &mut Node<u64>, now: Instant, input: &mut Input<'_>) -> String {
    node.handle_timeout(now);
    let scope = if input.flag() { Scope::Own(ME.id) } else { Scope::Shared };
    let key = key(input);
    match input.below(8) {
        0 | 1 => format!("{:?}", node.kv_mut(now).set(scope, &key, &value(input))),
        2 => format!("{:?}", node.kv_mut(now).delete(scope, &key)),
        3 => format!("{:?}", node.kv_mut(now).update(scope, &key, |content, pen| content.counter().add(pen, 1))),
        _ => format!("{:?}", node.handle_packet(now, Lane::Datagram, &2, &mut delta(input)).expect("it is valid")),
    }
}

fn key(input: &mut Input<'_>) -> Vec<u8> {
    vec![b'k'; 1 + 3 * input.below(10)]
}

fn value(input: &mut Input<'_>) -> Vec<u8> {
    vec![input.byte(); LENGTHS[input.below(LENGTHS.len())]]
}

/// Returns a packet with a delta of another member, or of a former run of this one.
fn delta(input: &mut Input<'_>) -> Vec<u8> {
    let hashes = ClusterKey::new("");
    let writer = Identity::new(NodeId::from_bytes([input.byte() % 3; 16]), 1);
    let sender = Identity::new(NodeId::from_bytes([9; 16]), 1);
    let after = u64::from(input.byte());
    let through = after + 1 + input.below(8) as u64;

    let mut bytes = vec![0; 1200];
    let mut ids = Vec::new();
    let mut packet = Writer::new(&mut bytes, &mut ids, &hashes, sender, true).expect("a header fits");
    let written = packet.section(tag::KV_DELTA, |section| {
        section.u8(0)?;
        section.id(writer.id)?;
        section.varint(writer.generation)?;
        section.u64(after)?;
        section.u64(through)?;
        let mut previous = Previous::new(after);
        let mut counter = after;
        section.items(|list| {
            counter += 1 + input.below(2) as u64;
            let value = value(input);
            let state = match input.below(16) {
                0 | 1 => State::Deleted,
                2 => State::Gone,
                3 => State::Full(&value),
                _ => State::Value { stamp: input.number(), value: &value },
            };
            let expires = (input.below(8) == 0).then(|| input.byte().into());
            let entry = Entry { writer, counter, own: input.flag(), expires, key: &key(input), state };
            if counter > through { Ok(false) } else { previous.write(&entry, list).map(|()| true) }
        });
        Ok(())
    });
    written.expect("an empty delta fits");
    let len = packet.finish(&hashes);
    bytes.truncate(len);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delta_reaches_the_store() {
        let mut node = start(Config::lan());
        step(&mut node, Instant::ZERO + Duration::from_secs(600), &mut Input::new(&[4; 64]));
        assert_eq!(node.kv().len(), 1);
    }
}
