//! Signed member-owned keys, tested against a member that forges writes to other members' keys.

#![cfg(all(feature = "broadcast", feature = "identities", feature = "kv", feature = "values"))]

use gossip_core::internal::wire::kv::{Entry, State};
use gossip_core::internal::wire::{Item as _, tag};
use gossip_core::kv::{KvError, Scope, Version, WriteOptions};
use gossip_core::{Config, Identity, Instant, KeyPair, Node, Roster};

use crate::cluster::Cluster;
use crate::cluster::lab::packet;
use crate::identities::{cluster, id, node, secret};

const OWNER: u64 = 2;
const LIAR: u64 = 4;
const KEYS: u64 = 100;

fn key(number: u64) -> String {
    format!("k{number}")
}

/// The value of an own key on a node.
fn value(lab: &Cluster, at: u64, key: &str) -> Option<String> {
    let entry = lab.nodes[&at].kv().get(Scope::Own(id(OWNER)), key.as_bytes())?;
    Some(String::from_utf8(entry.value.to_vec()).unwrap())
}

fn all_have(lab: &Cluster, expected: &str) -> bool {
    lab.nodes.keys().all(|at| (0..KEYS).all(|number| value(lab, *at, &key(number)).as_deref() == Some(expected)))
}

fn write(lab: &mut Cluster, text: &str) {
    let now = lab.now;
    let owner = lab.nodes.get_mut(&OWNER).unwrap();
    for number in 0..KEYS {
        owner.kv_mut(now).set(Scope::Own(id(OWNER)), key(number).as_bytes(), text.as_bytes()).unwrap();
    }
}

/// Sends an entry to all members, in the name of the owner.
fn tell(lab: &mut Cluster, version: Version, key: &str, state: State<'_>) {
    let writer = Identity::new(version.node, version.life);
    let entry = Entry { writer, counter: version.counter, own: true, expires: None, key: key.as_bytes(), state };
    let packet = packet(lab.identity(LIAR), true, |w| {
        w.section(tag::KV_ENTRIES, |w| entry.write(w)).unwrap();
    });
    for at in lab.nodes.keys().copied().filter(|at| *at != LIAR).collect::<Vec<_>>() {
        assert_eq!(lab.forge(LIAR, at, &packet), Ok(()));
    }
    lab.settle();
}

#[test]
fn nobody_else_can_write_them_and_the_owner_brings_back_what_others_delete() {
    let mut lab = cluster(6);
    write(&mut lab, "old");
    lab.run(5);
    let signed: Vec<_> = {
        let kv = lab.nodes[&OWNER].kv();
        (0..KEYS).map(|number| kv.get(Scope::Own(id(OWNER)), key(number).as_bytes()).unwrap().version).collect()
    };
    write(&mut lab, "true");
    lab.run(5);
    assert!(all_have(&lab, "true"));

    let is_forged = |lab: &Cluster| {
        let values = lab.nodes.keys().flat_map(|at| (0..KEYS).map(|number| value(lab, *at, &key(number))));
        values.flatten().any(|value| value != "true")
    };
    for (number, version) in (0..KEYS).zip(&signed) {
        let later = Version { counter: version.counter + 10 * KEYS, ..*version };
        tell(&mut lab, later, &key(number), State::Value { stamp: u64::MAX >> 1, value: b"forged" });
        assert!(!is_forged(&lab));
        tell(&mut lab, later, &key(number), State::Deleted);
        assert!(!is_forged(&lab));
    }
    lab.run(10);
    assert!(!is_forged(&lab) && all_have(&lab, "true"));
}

/// Deletes a key of the owner in its name, as any member can.
fn delete(lab: &mut Cluster, key: &str) {
    let version = lab.nodes[&OWNER].kv().get(Scope::Own(id(OWNER)), key.as_bytes()).unwrap().version;
    tell(lab, Version { counter: version.counter + 1_000_000, ..version }, key, State::Deleted);
    assert_eq!(value(lab, OWNER, key), None);
}

#[test]
fn a_key_that_the_owner_sets_after_others_deleted_it_keeps_the_new_value() {
    let mut lab = cluster(4);
    write(&mut lab, "old");
    lab.run(5);
    delete(&mut lab, "k0");
    let now = lab.now;
    lab.node(OWNER).kv_mut(now).set(Scope::Own(id(OWNER)), b"k0", b"new").unwrap();
    lab.run(5);
    assert!(lab.nodes.keys().all(|at| value(&lab, *at, "k0").as_deref() == Some("new")));
}

#[test]
fn the_owner_brings_back_a_thousand_keys_a_minute() {
    let mut lab = cluster(4);
    let now = lab.now;
    let keys: Vec<String> = (0..1100).map(key).collect();
    for key in &keys {
        lab.node(OWNER).kv_mut(now).set(Scope::Own(id(OWNER)), key.as_bytes(), b"v").unwrap();
    }
    lab.run(5);
    keys.iter().for_each(|key| delete(&mut lab, key));
    let count = |lab: &Cluster| keys.iter().filter(|key| value(lab, OWNER, key).is_some()).count();
    lab.run(10);
    assert_eq!(count(&lab), 1000);
    lab.run(60);
    assert_eq!(count(&lab), 1100);
}

#[test]
fn wrong_values_of_own_keys_take_a_bounded_number_of_checks() {
    let mut lab = cluster(4);
    write(&mut lab, "true");
    lab.run(5);
    let (before, later) = (lab.nodes[&1].stats().clone(), lab.identity(OWNER));
    for counter in 1000..6000 {
        let version = Version { node: later.id, life: later.generation, counter };
        tell(&mut lab, version, "k0", State::Value { stamp: u64::MAX >> 1, value: &[7; 200] });
    }
    let stats = lab.nodes[&1].stats();
    assert_eq!(stats.signatures_checked - before.signatures_checked, 4000);
    assert_eq!(stats.signatures_unchecked - before.signatures_unchecked, 1000);
    lab.run(5);
    assert!(all_have(&lab, "true"));
}

#[test]
fn readers_see_the_value_alone_and_a_snapshot_keeps_the_signature() {
    let mut lab = cluster(3);
    write(&mut lab, "true");
    lab.run(5);
    let own = Scope::Own(id(OWNER));
    let kv = lab.nodes[&1].kv();
    assert_eq!(kv.siblings(own, b"k1").iter().map(|(_, value)| &value[..]).collect::<Vec<_>>(), [b"true"]);
    let content = kv.content(own, b"k1").unwrap();
    assert_eq!(content.siblings().unwrap().latest().map(|value| &**value), Some(&b"true"[..]));

    // The snapshot of another member is all that is left of the key.
    let snapshot = lab.nodes.get_mut(&3).unwrap().snapshot().to_vec();
    let now = lab.now;
    let mut alone: Node<u64> = node(3, 6, "", now);
    alone.restore(now, &snapshot).unwrap();
    lab.nodes.insert(3, alone);
    lab.nodes.remove(&OWNER);
    lab.nodes.insert(5, node(5, 5, "", now));
    lab.run(10);
    assert_eq!(value(&lab, 5, "k7").as_deref(), Some("true"));
}

#[test]
fn only_plain_values_can_be_signed_and_older_ones_are_signed_once_all_are() {
    let now = Instant::ZERO;
    let mut node = node(1, 5, "unsigned", now);
    let own = Scope::Own(id(1));
    node.kv_mut(now).update(own, b"count", |content, pen| content.counter().add(pen, 1)).unwrap();
    let options = WriteOptions { expires: Some(core::time::Duration::from_secs(60)), expect: None };
    let before = node.kv_mut(now).set_with(own, b"k", b"v", &options).unwrap();
    node.set_roster(now, Roster::parse("").unwrap());
    assert_eq!(node.poll_timeout(), Some(now));
    node.handle_timeout(now);
    let after = node.kv().get(own, b"k").unwrap();
    assert!(after.version != before && after.value == b"v" && node.kv().expires_in(own, b"k").is_some());
    let update = node.kv_mut(now).update(own, b"count", |content, pen| content.counter().add(pen, 1));
    assert_eq!(update.unwrap_err(), KvError::OnlyPlain);
    node.kv_mut(now).update(Scope::Shared, b"count", |content, pen| content.counter().add(pen, 1)).unwrap();
}

#[test]
fn a_deleted_key_stays_deleted_in_any_order_of_snapshot_key_pair_and_journal() {
    let (now, own) = (Instant::ZERO, Scope::Own(id(1)));
    // Generation 5 wrote `kept` and `deleted` without a key pair, took the snapshot, and then deleted `deleted`.
    let snapshot = &include_bytes!("batches/0.1.8/unsigned.snapshot")[..];
    let journal = &include_bytes!("batches/0.1.8/unsigned.batch")[..];
    let unsigned = node(1, 5, "unsigned", now).kv_mut(now).set(own, b"kept", b"v").unwrap();
    // A clock that went back gives the generation of the last life again.
    for (generation, key_pair_at) in [5, 6].into_iter().flat_map(|generation| [0, 1, 2].map(|at| (generation, at))) {
        let mut node = Node::new(Identity::new(id(1), generation), 1_u64, Config::lan(), [1; 32], now).unwrap();
        for (step, stored) in [Some(snapshot), Some(journal), None].into_iter().enumerate() {
            if step == key_pair_at {
                node.set_key_pair(now, KeyPair::new(&secret(1)), Roster::parse("").unwrap()).unwrap();
            }
            stored.into_iter().for_each(|stored| node.restore(now, stored).unwrap());
        }
        node.handle_timeout(now);
        let order = format!("generation {generation}, key pair at step {key_pair_at}");
        assert!(node.kv().get(own, b"deleted").is_none(), "{order}");
        let kept = node.kv().get(own, b"kept").unwrap();
        assert!(kept.value == b"v" && kept.version.life > unsigned.life, "{order}: not signed anew");
    }
}

#[test]
fn a_key_that_is_deleted_while_it_waits_for_its_signature_stays_deleted() {
    let (now, own) = (Instant::ZERO, Scope::Own(id(1)));
    let mut node = node(1, 5, "unsigned", now);
    let keys: Vec<String> = (0..1010).map(key).collect();
    keys.iter().for_each(|key| _ = node.kv_mut(now).set(own, key.as_bytes(), b"v").unwrap());
    node.set_roster(now, Roster::parse("").unwrap());
    node.handle_timeout(now);
    keys.iter().for_each(|key| _ = node.kv_mut(now).delete(own, key.as_bytes()).unwrap());
    node.handle_timeout(now + core::time::Duration::from_secs(61));
    assert_eq!(node.kv().len(), 0);
}

#[test]
fn a_deleted_key_stays_deleted_when_the_new_signature_of_an_earlier_life_arrives() {
    let (mut lab, own) = (cluster(3), Scope::Own(id(OWNER)));
    write(&mut lab, "v");
    lab.run(5);
    let snapshot = lab.node(OWNER).snapshot().to_vec();
    // Each life signs the keys anew. The others have those writes of the first one, and its disk does not.
    for generation in [6, 7] {
        let now = lab.now;
        let mut owner = node(OWNER, generation, "", now);
        owner.restore(now, &snapshot).unwrap();
        if generation == 7 {
            owner.kv_mut(now).delete(own, b"k0").unwrap();
        }
        lab.nodes.insert(OWNER, owner);
        lab.run(10);
    }
    assert!(lab.nodes.keys().all(|at| value(&lab, *at, "k0").is_none() && value(&lab, *at, "k1").is_some()));
    assert!(lab.nodes.values().all(|node| node.kv().fingerprint() == lab.nodes[&1].kv().fingerprint()));
}

#[test]
fn unsigned_keys_are_deleted_once_signatures_are_needed_and_their_owner_has_left() {
    let nodes = (1..=3).map(|at| (at, node(at, 5, "unsigned", Instant::ZERO))).collect();
    let mut lab = Cluster::lab_of(nodes);
    let held = |lab: &Cluster| [2, 3].map(|owner| lab.nodes[&1].kv().get(Scope::Own(id(owner)), b"k").is_some());
    lab.run(10);
    let now = lab.now;
    for at in [2, 3] {
        lab.node(at).kv_mut(now).set(Scope::Own(id(at)), b"k", b"v").unwrap();
    }
    lab.run(5);

    let now = lab.now;
    lab.node(1).set_roster(now, Roster::default());
    lab.run(15);
    assert_eq!(held(&lab), [true, true]);

    let now = lab.now;
    lab.node(3).leave(now);
    lab.run(20);
    assert_eq!(held(&lab), [true, false]);
}
