//! Each kind of event has its own queue quota, and an application that polls promptly receives bursts without loss.
#![cfg(all(feature = "broadcast", feature = "direct", feature = "kv"))]

use gossip_core::kv::Scope;
use gossip_core::{Config, Event};

use crate::cluster::{Cluster, id};

fn count(cluster: &Cluster, at: u64, is_it: fn(&Event<u64>) -> bool) -> usize {
    cluster.events[&at].iter().filter(|event| is_it(event)).count()
}

fn write_keys(cluster: &mut Cluster, at: u64, keys: usize) {
    let now = cluster.now;
    for key in 0..keys {
        cluster.node(at).kv_mut(now).set(Scope::Shared, key.to_string().as_bytes(), b"1").unwrap();
    }
}

fn publish(cluster: &mut Cluster, messages: u8) {
    let now = cluster.now;
    for number in 0..messages {
        cluster.node(1).broadcasts_mut(now).send(b"t", &[number]).unwrap();
    }
}

#[test]
fn a_prompt_reader_gets_an_event_for_each_key_of_a_join() {
    let mut config = Config::lan();
    config.transport.stream = Some(1 << 16);
    let mut cluster = Cluster::joined(1, &config);
    write_keys(&mut cluster, 1, 20_000);
    cluster.run(1);

    cluster.start(2, 1, config);
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(60, "the keys arrive", Cluster::is_same);
    assert_eq!(count(&cluster, 2, |event| matches!(event, Event::Kv(_))), 20_000);
}

#[test]
fn a_prompt_reader_gets_a_whole_burst_of_messages() {
    let mut cluster = Cluster::joined(2, &Config { max_events: 16, ..Config::lan() });
    cluster.run(2);
    publish(&mut cluster, 100);
    cluster.run(2);
    assert_eq!(count(&cluster, 2, |event| matches!(event, Event::Broadcast(_))), 100);
}

#[test]
fn unread_changes_of_keys_push_out_no_other_event() {
    let mut cluster = Cluster::joined(2, &Config { max_events: 16, ..Config::lan() });
    cluster.events.clear();
    cluster.unpolled.insert(2);
    write_keys(&mut cluster, 2, 1);
    cluster.run(3);
    write_keys(&mut cluster, 2, 99);

    publish(&mut cluster, 16);
    let now = cluster.now;
    cluster.node(1).send_to(now, id(2), 0, b"x").unwrap();
    cluster.node(1).set_metadata(now, b"new").unwrap();
    cluster.run(8);
    cluster.unpolled.clear();
    cluster.run(1);

    assert_eq!(count(&cluster, 2, |event| matches!(event, Event::Broadcast(_))), 16);
    assert_eq!(count(&cluster, 2, |event| matches!(event, Event::Direct(_))), 1);
    assert!(count(&cluster, 2, |event| matches!(event, Event::Members(_))) > 0);
    assert_eq!(cluster.events[&2][16], Event::Lagged(84));
    assert_eq!(cluster.nodes[&2].stats().dropped_events, 84);
}
