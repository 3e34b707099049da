//! Rate limiting with `max_bytes_per_second`: failure detection takes priority, and the other protocols share the rest.

use std::time::Duration;

use gossip_core::{Config, Event, MemberChange};

use crate::cluster::Cluster;

/// Eight members with the smallest budget. Their metadata changes faster than the budget can carry.
fn overloaded(seconds: u64) -> Cluster {
    let mut cluster = Cluster::joined(8, &Config { max_bytes_per_second: 1000, ..Config::lan() });
    cluster.run(5);
    cluster.events.clear();
    for round in 0..5 * seconds {
        for at in 1..=8 {
            let now = cluster.now;
            cluster.node(at).set_metadata(now, &[round as u8; 512]).unwrap();
        }
        cluster.run_for(Duration::from_millis(200));
    }
    cluster
}

#[test]
fn members_with_too_small_a_budget_still_answer_pings() {
    let cluster = overloaded(60);
    for (at, node) in &cluster.nodes {
        let stats = node.stats();
        assert!(stats.pauses > 0, "{at} had enough");
        assert_eq!((stats.verdicts, node.members().live()), (0, 8), "at {at}");
    }
    let down =
        |event: &Event<u64>| matches!(event, Event::Members(of) if of.iter().any(|of| of.change == MemberChange::Down));
    assert!(!cluster.events.values().flatten().any(down));
    let suspicions: u64 = cluster.nodes.values().map(|node| node.stats().suspicions).sum();
    println!("{suspicions} suspicions");
    assert_eq!(suspicions, 0);
}

#[test]
fn a_crash_is_noticed_over_too_small_a_budget() {
    let mut cluster = overloaded(10);
    cluster.crash(8);
    cluster.until(20, "all hold the crashed member down", |cluster| {
        cluster.nodes.values().all(|node| node.members().live() == 7)
    });
}

#[cfg(all(feature = "broadcast", feature = "direct", feature = "kv"))]
mod sharing {
    use gossip_core::kv::Scope;
    use gossip_core::{Instant, Node};

    use super::*;
    use crate::cluster::id;

    const RATE: u64 = 50_000;
    const KEYS: usize = 300;

    type Flood = fn(&mut Node<u64>, Instant);

    fn flood_with_broadcasts(node: &mut Node<u64>, now: Instant) {
        while node.broadcasts_mut(now).send(b"t", &[7; 1000]).is_ok() {}
    }

    fn flood_with_direct_messages(node: &mut Node<u64>, now: Instant) {
        while node.send_to(now, id(2), 0, &[7; 1000]).is_ok() {}
    }

    fn limited(stream: Option<usize>) -> Config {
        let mut config = Config { max_bytes_per_second: RATE, ..Config::lan() };
        config.transport.stream = stream;
        config
    }

    /// Runs while node 1 sends as much as it can. Checks that it uses its limit, and does not exceed it.
    fn run_flooded(cluster: &mut Cluster, flood: Flood, seconds: u64) {
        let before = cluster.nodes[&1].stats().bytes_sent;
        for _ in 0..10 * seconds {
            cluster.with(1, flood);
            cluster.run_for(Duration::from_millis(100));
        }
        let sent = cluster.nodes[&1].stats().bytes_sent - before;
        assert!((RATE * seconds * 9 / 10..=RATE * (seconds + 1)).contains(&sent), "{sent} bytes in {seconds} s");
        assert!(cluster.nodes.values().all(|node| node.stats().suspicions == 0));
    }

    #[test]
    fn a_joiner_gets_the_keys_of_a_member_that_saturates_its_limit() {
        for stream in [None, Some(16 << 10)] {
            let config = limited(stream);
            let mut cluster = Cluster::empty();
            cluster.start(1, 1, config.clone());
            for number in 0..KEYS {
                let key = format!("key/{number}");
                cluster.with(1, |node, now| node.kv_mut(now).set(Scope::Shared, key.as_bytes(), &[7; 100])).unwrap();
            }
            // After a restart, the keys are no longer in the broadcast history.
            let snapshot = cluster.nodes[&1].snapshot().to_vec();
            cluster.start(1, 2, config.clone());
            cluster.with(1, |node, now| node.restore(now, &snapshot)).unwrap();

            // Node 2 has no store, so only node 1 can serve the keys.
            let mut listener = config.clone();
            listener.kv.enabled = false;
            cluster.start(2, 1, listener);
            cluster.with(2, |node, now| node.join(now, 1)).unwrap();
            cluster.run(5);
            run_flooded(&mut cluster, flood_with_broadcasts, 3);

            cluster.start(3, 1, config);
            cluster.with(3, |node, now| node.join(now, 1)).unwrap();
            run_flooded(&mut cluster, flood_with_broadcasts, 20);
            assert_eq!(cluster.nodes[&3].kv().len(), KEYS, "stream lane: {stream:?}");
        }
    }

    #[test]
    fn a_flood_starves_neither_other_protocols_nor_the_other_lane() {
        let floods: [Flood; 2] = [flood_with_broadcasts, flood_with_direct_messages];
        for (number, flood) in floods.into_iter().enumerate() {
            let mut cluster = Cluster::joined(3, &limited(Some(16 << 10)));
            cluster.run(5);
            run_flooded(&mut cluster, flood, 2);
            cluster.with(1, |node, now| {
                node.broadcasts_mut(now).send_with(gossip_core::broadcast::Class::Urgent, b"short", b"x").unwrap();
                node.kv_mut(now).set(Scope::Shared, b"long", &[7; 5000]).unwrap();
                node.send_to(now, id(3), 0, &[7; 5000]).unwrap();
            });
            run_flooded(&mut cluster, flood, 10);

            let is_short = |event: &Event<u64>| matches!(event, Event::Broadcast(it) if it.topic() == b"short");
            let has_message = cluster.events[&3].iter().any(is_short);
            let has_key = cluster.nodes[&3].kv().len() == 1;
            let has_direct_message = cluster.nodes[&3].stats().direct_received == 1;
            assert_eq!((has_message, has_key, has_direct_message), (true, true, true), "flood {number}");
        }
    }
}
