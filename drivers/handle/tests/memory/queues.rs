//! The queues of subscriptions: each kind of event has its own room, and a memory budget limits their bytes.

use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Lane};
use gossip_handle::{Handle, Lagged};

use crate::network::Network;

/// Two members that have exchanged a message. The second has this budget, and room for 16 events.
fn pair(network: &mut Network, memory: Option<usize>) -> (Handle<u64>, Handle<u64>) {
    let a = network.add(1);
    network.memory = memory;
    let b = network.add_with(2, |config| config.max_events = 16);
    network.run(b.join(1)).unwrap();

    let mut greetings = b.topic(b"hello").unwrap();
    a.publish(b"hello", b"").unwrap();
    network.run(greetings.recv()).unwrap().unwrap();
    (a, b)
}

#[test]
fn lost_changes_of_keys_cost_no_message_and_concern_no_topic() {
    for memory in [None, Some(128_000)] {
        let mut network = Network::default();
        let (a, b) = pair(&mut network, memory);
        let mut topic = b.topic(b"t").unwrap();
        let mut events = b.events();
        b.with(|node, now| (0..100).for_each(|value| _ = node.kv_mut(now).set(Scope::Shared, b"k", &[value]).unwrap()));

        a.publish(b"t", b"x").unwrap();
        assert_eq!(network.run(topic.recv()).unwrap().unwrap().payload(), b"x");
        let waiting: Vec<_> = std::iter::from_fn(|| events.try_recv()).collect();
        assert!(waiting.iter().any(|event| matches!(event, Event::Lagged(_))), "{waiting:?}");
        assert!(waiting.iter().any(|event| matches!(event, Event::Broadcast(_))), "{waiting:?}");
    }
}

#[test]
fn messages_that_the_node_drops_are_reported_to_their_topic_alone() {
    let mut network = Network::default();
    let (a, b) = pair(&mut network, Some(128_000));
    let mut busy = b.topic(b"busy").unwrap();
    let mut silent = b.topic(b"silent").unwrap();
    (0..20).for_each(|_| _ = a.publish(b"busy", &[7; 900]).unwrap());

    // All packets arrive in one turn.
    let mut buffer = vec![0; Config::local().transport.datagram_mtu];
    network.driver(2).turn(|turn| {
        while let Some(sent) = a.with(|node, now| node.poll_transmit(now, Lane::Datagram, &mut buffer)) {
            turn.handle_packet(&1, &mut buffer[..sent.len]).unwrap();
        }
    });
    let missed: u64 = std::iter::from_fn(|| busy.try_recv()).filter_map(Result::err).map(|Lagged(count)| count).sum();
    assert!(missed > 0);
    assert_eq!(missed, b.inspect(|node, _| node.stats().dropped_events));
    assert_eq!(silent.try_recv(), None);
}

#[test]
fn a_budget_limits_the_bytes_of_unread_topics_and_inboxes() {
    let mut network = Network::default();
    let (a, b) = pair(&mut network, Some(128_000));
    let [mut slow, mut quick] = [(); 2].map(|()| b.topic(b"t").unwrap());
    let inbox = b.try_inbox(0, 1000).unwrap();
    for _ in 0..12 {
        a.publish(b"t", &[7; 1000]).unwrap();
        network.run(quick.recv()).unwrap().unwrap();
        drop(b.send_to(b.id(), 0, &[7; 1000]).unwrap());
    }

    let read: Vec<_> = std::iter::from_fn(|| slow.try_recv()).collect();
    assert!(read.len() <= 4, "{}", read.len());
    assert_eq!(read.last(), Some(&Err(Lagged(13 - read.len() as u64))));
    assert!((1..=3).contains(&inbox.waiting()), "{}", inbox.waiting());
}

#[test]
fn a_node_gets_ready_although_the_keys_exceed_its_budget() {
    let mut network = Network::default();
    let a = network.add(1);
    (0..30).for_each(|key| _ = a.set(Scope::Shared, [key], &[7; 900]).unwrap());
    network.memory = Some(128_000);
    let b = network.add(2);

    network.run(b.join(1)).unwrap();
    network.run(b.ready()).unwrap();
    assert!(b.inspect(|node, _| node.stats().kv_dropped) > 0);
}
