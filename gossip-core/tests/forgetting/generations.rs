//! Ephemeral keys when the generation of their owner, node 2, changes: by a restart, or while it runs.

use gossip_core::Event;
use gossip_core::internal::NodeHandOverExt as _;
use gossip_core::watch::{KeyEntry, MemberStateView};

use super::*;
use crate::cluster::{id, is_lost};

const THIS_RUN: WriteOptions = WriteOptions { expires: Some(WriteOptions::THIS_RUN), expect: None };
/// A generation that does not fit into a version.
const NANOSECONDS: u64 = 1_800_000_000_000_000_000;

fn own() -> Scope {
    Scope::Own(id(2))
}

fn announce(cluster: &mut Cluster, key: &str, value: &str) {
    cluster.kv(2).set_with(own(), key, value.as_bytes(), &THIS_RUN).unwrap();
}

/// Returns a cluster in which node 2 has this generation, and the ephemeral keys `ready` and `shard` with the value `old`.
fn serving(members: u64, generation: u64) -> Cluster {
    let mut cluster = cluster_of(members, None);
    cluster.start(2, generation, config());
    cluster.join(2, 1);
    cluster.run(3);
    announce(&mut cluster, "ready", "old");
    announce(&mut cluster, "shard", "old");
    cluster.run(3);
    assert!(cluster.each(|node| values(node) == ["old"; 2]).iter().all(|has_both| *has_both));
    cluster
}

/// Returns the values of node 2's keys, and checks that all kinds of read agree.
fn values(node: &Node<u64>) -> Vec<String> {
    let kv = node.kv();
    let keys = [&b"ready"[..], b"shard"];
    let values: Vec<_> = keys.iter().filter_map(|key| kv.get(own(), key)).map(|entry| entry.value).collect();
    let counts = [
        kv.len(),
        kv.iter().count(),
        kv.prefix(own(), b"").count(),
        KeyEntry::list(&kv, None, b"").len(),
        keys.iter().filter(|key| kv.key(own(), key).is_some()).count(),
        keys.iter().filter(|key| kv.content(own(), key).is_some()).count(),
        keys.iter().filter(|key| !kv.siblings(own(), key).is_empty()).count(),
    ];
    assert_eq!(counts, [values.len(); 7]);
    values.iter().map(|value| String::from_utf8_lossy(value).into_owned()).collect()
}

fn generation_at(node: &Node<u64>) -> u64 {
    node.members().get(id(2)).unwrap().generation
}

/// Makes the running node 2 raise its generation, by showing it a snapshot with writes of its current one.
fn raise_generation(cluster: &mut Cluster) {
    let before = cluster.identity(2).generation;
    let snapshot = cluster.save(2);
    cluster.load(2, &snapshot);
    assert!(cluster.identity(2).generation > before);
}

#[test]
fn no_read_shows_the_keys_of_an_earlier_run_with_a_later_generation() {
    // The clock of the second run is ahead or behind.
    let generations = [(5000, 6000), (5000, 4000), (NANOSECONDS, NANOSECONDS + 7), (NANOSECONDS, NANOSECONDS - 7)];
    for (first, second) in generations {
        let mut cluster = serving(4, first);
        cluster.lost = |number| is_lost(number, 100);
        cluster.start(2, second, config());
        announce(&mut cluster, "ready", "new");
        cluster.join(2, 1);
        for _ in 0..1500 {
            cluster.step();
            for (at, node) in cluster.nodes.iter().filter(|(_, node)| generation_at(node) != first) {
                assert!(!values(node).contains(&"old".into()), "node {at}, from {first} to {second}");
            }
        }
        assert_eq!(cluster.each(values), [["new"]; 4], "from {first} to {second}");
        assert!(cluster.each(generation_at).iter().all(|generation| *generation > first));
    }
}

#[test]
fn a_deletion_before_the_join_does_not_bring_back_the_value_of_the_earlier_run() {
    for is_written_again in [false, true] {
        let mut cluster = serving(3, 5000);
        cluster.start(2, 6000, config());
        announce(&mut cluster, "ready", "new");
        cluster.kv(2).delete(own(), "ready").unwrap();
        if is_written_again {
            announce(&mut cluster, "ready", "new");
        }
        cluster.join(2, 1);
        for _ in 0..1500 {
            cluster.step();
            for (at, node) in cluster.nodes.iter().filter(|(_, node)| generation_at(node) != 5000) {
                assert!(!values(node).contains(&"old".into()), "node {at}");
            }
        }
        let expected = Vec::from_iter(is_written_again.then_some("new"));
        assert!(cluster.each(values).iter().all(|values| *values == expected), "{:?}", cluster.each(values));
    }
}

#[test]
fn keys_stay_hidden_if_the_next_run_never_deletes_them() {
    let mut cluster = serving(2, 5000);
    let revision = cluster.nodes[&1].kv().revision();
    cluster.events.clear();
    let mut storeless = config();
    storeless.kv.enabled = false;
    cluster.start(2, 6000, storeless);
    cluster.join(2, 1);
    cluster.run(100);

    assert_eq!(values(&cluster.nodes[&1]), [""; 0]);
    assert!(cluster.nodes[&1].kv().revision() > revision);
    let deletions = cluster.events[&1].iter().filter(|event| matches!(event, Event::Kv(change) if change.deleted));
    assert_eq!(deletions.count(), 2);

    // A new member receives the keys after the generation.
    cluster.boot(3, config(), None);
    cluster.join(3, 1);
    cluster.until(20, "it has the writes", |it| it.nodes[&3].kv().fingerprint() == it.nodes[&1].kv().fingerprint());
    assert_eq!(values(&cluster.nodes[&3]), [""; 0]);
    assert!(!cluster.events[&3].iter().any(|event| matches!(event, Event::Kv(_))));
}

#[test]
fn a_restored_member_does_not_read_the_keys_of_its_last_run() {
    let mut cluster = serving(2, 1000);
    let snapshot = cluster.save(2);
    cluster.reboot(2);
    assert_eq!(values(&cluster.nodes[&2]), [""; 0]);

    cluster.boot(2, config(), None);
    cluster.with(2, |node, now| {
        let mut recovery = node.recover(now);
        recovery.snapshot(&mut std::iter::once(snapshot)).unwrap();
        recovery.finish();
    });
    assert_eq!(values(&cluster.nodes[&2]), [""; 0]);
}

#[test]
fn a_running_member_that_raises_its_generation_keeps_its_keys() {
    for members in [2, 5, 20] {
        let mut cluster = serving(members, 5000);
        raise_generation(&mut cluster);
        for step in 0..500 {
            cluster.step();
            for (at, node) in &cluster.nodes {
                assert_eq!(values(node), ["old"; 2], "node {at} of {members}, step {step}");
            }
        }
        assert!(cluster.each(generation_at).iter().all(|generation| *generation == 5001));
    }
}

#[test]
fn keys_that_a_running_member_does_not_write_again_are_shown_once_it_confirms_them() {
    let mut cluster = serving(2, 5000);
    // A draining member writes nothing, so it behaves like one on 0.1.8.
    cluster.with(2, |node, now| node.drain(now, now));
    raise_generation(&mut cluster);
    cluster.until(5, "the keys are hidden", |cluster| values(&cluster.nodes[&1]).is_empty());
    cluster.events.clear();
    cluster.until(10, "the keys are shown", |cluster| values(&cluster.nodes[&1]) == ["old"; 2]);

    let writes = cluster.events[&1].iter().filter(|event| matches!(event, Event::Kv(change) if !change.deleted));
    assert_eq!(writes.count(), 2);
}

#[test]
fn a_view_does_not_show_the_keys_of_the_next_run_with_the_previous_generation() {
    let mut cluster = serving(2, 5000);
    let mut view = MemberStateView::new("");
    view.refresh(&cluster.nodes[&1]);
    cluster.events.clear();

    // The write arrives before the generation.
    cluster.start(2, 6000, config());
    announce(&mut cluster, "ready", "new");
    let snapshot = cluster.save(2);
    cluster.load(1, &snapshot);
    let mut refresh = |cluster: &mut Cluster| {
        cluster.step();
        cluster.events.remove(&1).unwrap_or_default().iter().for_each(|event| _ = view.handle_event(event));
        view.refresh(&cluster.nodes[&1]);
        let state = view.states().find(|state| state.member.id == id(2)).unwrap();
        (state.member.generation, state.get("ready").map(|entry| entry.value.to_vec()))
    };
    assert_eq!(refresh(&mut cluster), (5000, Some(b"old".to_vec())));
    cluster.join(2, 1);
    cluster.run(3);
    assert_eq!(refresh(&mut cluster), (6000, Some(b"new".to_vec())));
}

#[test]
fn overwriting_a_key_of_an_earlier_run_never_lowers_a_large_generation() {
    // Each run has other random bits, so some of them are lower than the previous ones.
    let mut cluster = Cluster::empty();
    cluster.start(2, NANOSECONDS, config());
    for generation in NANOSECONDS + 1..NANOSECONDS + 9 {
        cluster.kv(2).set(own(), b"rack", b"4").unwrap();
        assert_eq!(cluster.identity(2).generation, generation - 1);
        let snapshot = cluster.save(2);
        cluster.start(2, generation, config());
        cluster.load(2, &snapshot);
    }
}
