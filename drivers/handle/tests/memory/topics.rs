//! Streams of single topics, beside the filters for the whole node.

use std::time::{Duration, Instant};

use gossip_core::Event;
use gossip_core::broadcast::BroadcastError;
use gossip_core::reserved::{port, topic};
use gossip_handle::{Events, Handle, Lagged, Topic};

use crate::network::Network;
use crate::two;

fn next(network: &mut Network, topic: &mut Topic<u64>) -> Vec<u8> {
    network.run(topic.recv()).unwrap().unwrap().payload().to_vec()
}

/// The payloads of the waiting broadcasts.
fn waiting(events: &mut Events<u64>) -> Vec<Vec<u8>> {
    let payload = |event| if let Event::Broadcast(message) = event { Some(message.payload().to_vec()) } else { None };
    std::iter::from_fn(|| events.try_recv()).filter_map(payload).collect()
}

fn filter(handle: &Handle<u64>) -> Option<Vec<Vec<u8>>> {
    handle.with(|node, _| node.broadcasts().topics().map(|topics| topics.map(<[u8]>::to_vec).collect()))
}

#[test]
fn each_stream_gets_its_topic_and_takes_nothing_from_others() {
    let mut network = Network::default();
    let (a, b, _) = two(&mut network);
    let mut events = b.events();
    let [mut x, mut also_x, dropped_x, mut y] = [b"x", b"x", b"x", b"y"].map(|name| b.topic(name).unwrap());
    drop(dropped_x);
    for name in [b"z", b"x", b"y"] {
        a.publish(name, name).unwrap();
    }
    assert_eq!([&mut x, &mut also_x, &mut y].map(|topic| next(&mut network, topic)), [b"x", b"x", b"y"]);
    assert_eq!(waiting(&mut events), [b"z", b"x", b"y"]);
    assert!(x.try_recv().is_none() && filter(&b).is_none());
    network.close(2);
    assert!(network.run(x.recv()).is_none() && network.run(b.topic(b"w").unwrap().recv()).is_none());
}

#[test]
fn the_filter_of_one_component_does_not_cut_off_the_stream_of_another() {
    let mut network = Network::default();
    let (a, b, _) = two(&mut network);
    let (mut events, mut early) = (b.events(), b.topic(b"x").unwrap());
    b.subscribe(b"y").unwrap();
    b.subscribe(b"w").unwrap();
    let [mut late, mut kept] = [b"z", b"w"].map(|name| b.topic(name).unwrap());
    b.unsubscribe(b"w");
    for name in [b"y", b"x", b"z", b"w"] {
        a.publish(name, name).unwrap();
    }
    assert_eq!([&mut early, &mut late, &mut kept].map(|topic| next(&mut network, topic)), [b"x", b"z", b"w"]);
    assert_eq!(waiting(&mut events), [b"y"]);

    // A topic leaves the filter after its last stream.
    drop((early, late, kept));
    a.publish(b"x", b"").unwrap();
    network.run_until(|| filter(&b) == Some(vec![b"y".to_vec()]));
    assert!(waiting(&mut events).is_empty());
}

#[test]
fn a_filter_without_room_for_all_streams_is_refused() {
    let mut network = Network::default();
    let a = network.add(1);
    let streams: Vec<_> = (1..=60).map(|name| a.topic([name]).unwrap()).collect();
    assert_eq!((a.subscribe(b"more"), filter(&a)), (Err(BroadcastError::TooManyTopics { max: 60 }), None));
    a.subscribe([1]).unwrap();
    assert_eq!(a.topic(b"more").unwrap_err(), BroadcastError::TooManyTopics { max: 60 });
    drop(streams);
    a.topic(b"more").unwrap();
    assert_eq!(a.topic(b"\0kv").unwrap_err(), BroadcastError::ReservedTopic);
    assert_eq!(a.topic([1; 256]).unwrap_err(), BroadcastError::TopicLength);
}

#[test]
fn a_slow_reader_learns_how_many_messages_it_missed() {
    let mut network = Network::default();
    let (a, b) = (network.add(1), network.add_with(2, |config| config.max_events = 16));
    network.run(b.join(1)).unwrap();
    let [mut slow, mut quick] = [(); 2].map(|()| b.topic(b"x").unwrap());
    for number in 0..19 {
        a.publish(b"x", &[number]).unwrap();
        assert_eq!(next(&mut network, &mut quick), [number]);
    }
    let read: Vec<_> = std::iter::from_fn(|| slow.try_recv()).map(|item| item.map(drop)).collect();
    assert_eq!((read.len(), read.last()), (17, Some(&Err(Lagged(3)))));
}

#[test]
fn a_node_that_skips_the_history_gets_only_new_messages() {
    let mut network = Network::default();
    let (a, _b, _) = two(&mut network);
    let old = a.publish(b"x", b"old").unwrap();
    // The age of a younger message is not sent.
    let aged = Instant::now() + Duration::from_millis(500);
    network.run_until(|| Instant::now() > aged);
    let [skips, takes] = [network.add(3), network.add(4)];
    skips.skip_history();
    let (mut events, mut skipping, mut taking) =
        (skips.events(), skips.topic(b"x").unwrap(), takes.topic(b"x").unwrap());
    for handle in [&skips, &takes] {
        network.run(handle.join(1)).unwrap();
    }
    assert_eq!(next(&mut network, &mut taking), b"old");
    network.run_until(|| skips.delivery(old).is_some());
    a.publish(b"x", b"new").unwrap();
    assert_eq!(next(&mut network, &mut skipping), b"new");
    assert_eq!(waiting(&mut events), [b"new"]);
}

#[test]
fn a_node_that_ignores_agents_acknowledges_their_probes_and_hides_their_questions() {
    let mut network = Network::default();
    let (a, b, to) = two(&mut network);
    b.ignore_agents();
    let mut events = b.events();
    let ids = [topic::QUERY, topic::REACH, b"x"].map(|name| a.publish(name, name).unwrap());
    network.run_until(|| ids.iter().all(|id| b.delivery(*id).is_some()));
    assert_eq!(waiting(&mut events), [b"x"]);
    assert_eq!(network.run(a.send_to(to, port::REACHABILITY, b"probe").unwrap()), Ok(()));
}
