//! A node causes no needless wake-ups. In particular, it never requests two for the same instant, which would make its
//! driver busy-loop.

use gossip_core::{Config, Identity, Instant, Node};

use crate::cluster::id;

#[test]
fn a_node_alone_that_asks_a_contact_again_is_woken_once_for_it() {
    let mut node = Node::new(Identity::new(id(1), 1), 1_u64, Config::wan(), [1; 32], Instant::ZERO).unwrap();
    node.join(Instant::ZERO, 2).unwrap();
    let minute = Instant::from_micros(60_000_000);
    while let Some(now) = node.poll_timeout().filter(|due| *due < minute) {
        node.handle_timeout(now);
        assert!(node.poll_timeout().is_none_or(|next| next > now), "woken again at {now:?}");
    }
}

#[cfg(feature = "kv")]
#[test]
fn a_node_that_can_hand_nothing_over_says_goodbye_once_the_time_for_it_is_over() {
    let mut cluster = crate::cluster::Cluster::joined(2, &Config::lan());
    let now = cluster.now;
    let node = cluster.node(2);
    // No other member receives this write.
    node.kv_mut(now).set(gossip_core::kv::Scope::Shared, b"k", b"v").unwrap();
    node.leave(now);
    while let Some(now) = node.poll_timeout() {
        node.handle_timeout(now);
        while node.poll_transmit(now, gossip_core::Lane::Datagram, &mut [0; 1200]).is_some() {}
        assert!(node.poll_timeout().is_none_or(|next| next > now), "woken again at {now:?}");
    }
    assert!(node.join(now, 1).is_err());
}

#[cfg(feature = "broadcast")]
#[test]
fn a_rate_limited_node_whose_socket_is_full_is_not_woken_again_immediately() {
    let mut config = Config::lan();
    config.max_bytes_per_second = 10_000;
    let mut cluster = crate::cluster::Cluster::joined(2, &config);
    cluster.run(5);
    let start = cluster.now;
    let node = cluster.node(2);
    for _ in 0..50 {
        node.broadcasts_mut(start).send(b"t", &[0; 1000]).unwrap();
    }
    while node.poll_transmit(start, gossip_core::Lane::Datagram, &mut [0; 1200]).is_some() {}

    // The socket is full from here on, so the driver does not poll for packets.
    while let Some(now) = node.poll_timeout().filter(|due| due.since(start).as_secs() < 10) {
        node.handle_timeout(now);
        assert!(node.poll_timeout().is_none_or(|next| next > now), "woken again at {now:?}");
    }
}

/// Each ping wakes two members, so a link that never has a queue must not be probed for every burst.
#[cfg(feature = "broadcast")]
#[test]
fn few_datagrams_of_a_stream_on_a_fast_link_are_pings() {
    use std::time::Duration;

    use gossip_core::internal::wire::{section_sizes, tag};

    let mut cluster = crate::cluster::Cluster::lab(2, &Config::lan());
    for batch in 0..300 {
        if batch == 100 {
            cluster.heard.clear();
        }
        cluster.with(2, |node, now| (0..32).for_each(|_| _ = node.broadcasts_mut(now).send(b"t", &[7; 100]).unwrap()));
        cluster.run_for(Duration::from_millis(10));
    }
    let pings = cluster.heard.iter().filter(|(_, _, packet)| section_sizes(packet).any(|(tag, _)| tag == tag::PING));
    let (pings, datagrams) = (pings.count(), cluster.heard.len());
    assert!(pings * 20 < datagrams, "{pings} of {datagrams} datagrams are pings");
    // The opposite fault is to overlook a link that slows down.
    assert!(pings >= 10, "{pings} pings in two seconds");
}
