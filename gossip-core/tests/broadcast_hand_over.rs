//! The hand-over of broadcast messages before a node leaves.

#![cfg(feature = "broadcast")]

use gossip_core::internal::wire::{section_sizes, tag};
use gossip_core::{Config, Event};

use crate::cluster::Cluster;
use crate::cluster::meter::Meter;

const PAYLOAD: &[u8] = b"last words";

fn has_section(packet: &[u8], tags: &[u8]) -> bool {
    section_sizes(packet).any(|(tag, _)| tags.contains(&tag))
}

/// Whether a packet belongs to the push or repair of messages. Without these, only a hand-over delivers a message.
fn is_dissemination(packet: &[u8]) -> bool {
    let requests = [tag::GRAFT, tag::GRAFT_NAMED, tag::MESSAGE_PULL, tag::MESSAGE_RECENT];
    has_section(packet, &[tag::PUSH, tag::IHAVE, tag::ASK]) || has_section(packet, &requests)
}

/// Starts three nodes, of which node 1 has published a message that the others have not received.
fn with_undelivered_message() -> Cluster {
    let mut cluster = Cluster::lab(3, &Config::lan());
    cluster.diverted = |_, _, _, packet| is_dissemination(packet);
    cluster.with(1, |node, now| node.broadcasts_mut(now).send(b"topic", PAYLOAD)).unwrap();
    cluster.run(1);
    assert_eq!(deliveries(&mut cluster), [0, 0]);
    cluster
}

/// Returns how often nodes 2 and 3 have delivered the message since the last call.
fn deliveries(cluster: &mut Cluster) -> [usize; 2] {
    [2, 3].map(|at| {
        let events = std::iter::from_fn(|| cluster.node(at).poll_event());
        events.filter(|event| matches!(event, Event::Broadcast(message) if message.payload() == PAYLOAD)).count()
    })
}

#[test]
fn a_leaving_node_resends_a_message_that_no_member_has() {
    let mut cluster = with_undelivered_message();
    cluster.with(1, |node, now| node.leave(now));
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 1);
    cluster.run(1);

    assert_eq!(deliveries(&mut cluster), [1, 1]);
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 0);
    assert!(std::iter::from_fn(|| cluster.node(1).poll_event()).any(|event| event == Event::Left));
}

#[test]
fn a_hand_over_retries_after_packet_loss() {
    let mut cluster = with_undelivered_message();
    cluster.diverted = |_, _, _, packet| is_dissemination(packet) || has_section(packet, &[tag::MESSAGES]);
    cluster.with(1, |node, now| node.hand_over(now));
    cluster.run(5);
    assert!(cluster.nodes[&1].is_handing_over(), "the members respond, but are missing the message");
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 1);

    cluster.diverted = |_, _, _, packet| is_dissemination(packet);
    cluster.run(1);
    assert!(!cluster.nodes[&1].is_handing_over());
    assert_eq!(deliveries(&mut cluster), [1, 1]);
}

#[test]
fn a_hand_over_without_responses_ends_and_reports_the_message() {
    let mut cluster = with_undelivered_message();
    cluster.cut = |from, _| from == 1;
    cluster.with(1, |node, now| node.hand_over(now));
    cluster.run_for(Config::lan().membership.leave_timeout);

    assert!(!cluster.nodes[&1].is_handing_over());
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 1);
}

#[test]
fn a_receipt_counts_only_if_it_comes_from_a_members_address() {
    let mut cluster = with_undelivered_message();
    cluster.diverted = |_, from, to, packet| {
        is_dissemination(packet) || (from, to) == (2, 1) && has_section(packet, &[tag::MESSAGE_RECEIPT])
    };
    cluster.cut = |from, to| (from, to) == (3, 1);
    cluster.with(1, |node, now| node.hand_over(now));
    // Only the first receipt arrives, which makes node 1 resend the message. The next one would confirm it.
    let last_receipt = |cluster: &mut Cluster| {
        cluster.run_for(Config::lan().membership.gossip_interval * 2);
        let is_receipt = |(to, packet): &(u64, Vec<u8>)| *to == 1 && has_section(packet, &[tag::MESSAGE_RECEIPT]);
        cluster.outside.drain(..).rfind(is_receipt).expect("a receipt").1
    };
    let missing = last_receipt(&mut cluster);
    cluster.forge(2, 1, &missing).unwrap();
    let received = last_receipt(&mut cluster);

    cluster.forge(99, 1, &received).unwrap();
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 1);
    cluster.forge(2, 1, &received).unwrap();
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 0);
}

const MESSAGES_PER_HAND_OVER: usize = 50;

fn with_short_history(nodes: u64) -> Cluster {
    let mut config = Config::lan();
    config.broadcast.history_bytes = 64 << 10;
    Cluster::lab(nodes, &config)
}

/// Lets node 1 publish a batch of messages and hand it over, several times.
fn hand_over_repeatedly(cluster: &mut Cluster, times: usize) {
    for _ in 0..times {
        cluster.with(1, |node, now| {
            for _ in 0..MESSAGES_PER_HAND_OVER {
                node.broadcasts_mut(now).send(b"topic", PAYLOAD).unwrap();
            }
            node.hand_over(now);
            // The meter counts only the events that are dropped in this call.
            while node.poll_event().is_some() {}
        });
        cluster.run(1);
    }
}

#[test]
fn repeated_hand_overs_use_bounded_memory() {
    let mut cluster = with_short_history(2);
    hand_over_repeatedly(&mut cluster, 40);
    cluster.meters.insert(1, Meter::default());
    hand_over_repeatedly(&mut cluster, 120);

    assert!(cluster.meters[&1].held < 32 << 10, "{} bytes", cluster.meters[&1].held);
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 0);
}

#[test]
fn repeated_hand_overs_report_evicted_messages_that_no_member_has() {
    let mut cluster = with_short_history(1);
    hand_over_repeatedly(&mut cluster, 40);
    assert!(cluster.nodes[&1].broadcasts().history_len() < 900, "the history has evicted most messages");
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 40 * MESSAGES_PER_HAND_OVER);
}
