//! Sections that are accepted from any address, but are trusted more if they come from the member's own address.
//!
//! Most tests send the same packet twice with node 2's identity: from an unknown address, and from node 2's address.

use std::time::Duration;

use gossip_core::internal::NodeJournalExt as _;
use gossip_core::internal::wire::broadcast::{Class, Message};
use gossip_core::internal::wire::kv::{Entry, Previous, State};
use gossip_core::internal::wire::membership::{Claim, Notice, Ping, Probe};
use gossip_core::internal::wire::relay::Carried;
use gossip_core::internal::wire::{ClusterKey, NoSpace, Writer, section_sizes, tag};
#[cfg(feature = "reports")]
use gossip_core::kv::Scope;
use gossip_core::{BroadcastMode, Config, Event, Identity, Lane, Node, Status};

use super::kinds::{STRANGER, node, record, section, stranger};
use crate::cluster::lab::packet;
use crate::cluster::{Cluster, id};

fn from_member(tag: u8, body: impl FnOnce(&mut Writer<'_>) -> Result<(), NoSpace>) -> Vec<u8> {
    packet(node(2), true, |w| section(w, tag, body))
}

/// Returns a ping whose padding allows a long response.
fn padded_ping(sender: Identity, number: u32) -> Vec<u8> {
    packet(sender, true, |w| {
        section(w, tag::PING, |w| w.item(&Ping { probe: Probe { number, fingerprint: 7 }, promise: 0 }));
        section(w, tag::PADDING, |w| w.bytes(&[0; 200]));
    })
}

/// Asserts that `is_trusted` holds for the address of node 2, and not for an unknown one.
#[track_caller]
fn assert_requires_own_address(config: &Config, is_trusted: impl Fn(&mut Cluster, u64) -> bool) {
    assert!(!is_trusted(&mut Cluster::lab(3, config), STRANGER), "trusted from an unknown address");
    assert!(is_trusted(&mut Cluster::lab(3, config), 2), "not trusted from the member's address");
}

/// Returns the tags of the sections that node 1 sends to an address within one second.
fn tags_sent_to(lab: &mut Cluster, addr: u64) -> Vec<u8> {
    lab.heard.clear();
    lab.run(1);
    let to_members = lab.heard.iter().filter(|(from, to, _)| (*from, *to) == (1, addr)).map(|(_, _, bytes)| bytes);
    let to_others = lab.outside.iter().filter(|(to, _)| *to == addr).map(|(_, bytes)| bytes);
    to_members.chain(to_others).flat_map(|bytes| section_sizes(bytes).map(|(tag, _)| tag)).collect()
}

/// Asserts that node 1 responds to a packet with the section `response`, but only to the address of node 2.
#[track_caller]
fn assert_only_member_gets(config: &Config, response: u8, bytes: &[u8]) {
    assert_requires_own_address(config, |lab, from| {
        lab.forge(from, 1, bytes).unwrap();
        tags_sent_to(lab, from).contains(&response)
    });
}

#[test]
fn only_a_member_is_asked_for_the_records_that_it_announces() {
    let notice = from_member(tag::NOTICES, |w| w.item(&Notice { name: 7, incarnation: 1 }));
    assert_only_member_gets(&Config::lan(), tag::RECORD_REQUEST, &notice);
}

#[test]
fn a_notice_from_an_unknown_address_does_not_suppress_the_request_to_a_member() {
    let notice = from_member(tag::NOTICES, |w| w.item(&Notice { name: 7, incarnation: 1 }));
    let mut lab = Cluster::lab(3, &Config::lan());
    lab.forge(STRANGER, 1, &notice).unwrap();
    lab.forge(2, 1, &notice).unwrap();
    assert!(tags_sent_to(&mut lab, 2).contains(&tag::RECORD_REQUEST));
}

#[test]
fn only_a_member_gets_the_records_that_its_page_is_missing() {
    let empty_page = from_member(tag::TABLE_PAGE, |w| w.bytes(&[1, 0, 0, 0, 0]).and_then(|()| w.u32(u32::MAX)));
    assert_only_member_gets(&Config::lan(), tag::UPDATES, &empty_page);
}

#[test]
fn only_a_members_fingerprint_starts_a_repair_of_the_member_table() {
    assert_only_member_gets(&Config::lan(), tag::TABLE_DIGEST, &padded_ping(node(2), 1));
}

#[test]
fn only_a_member_gets_feedback_on_a_duplicate_rumour() {
    let mut config = Config::lan();
    config.broadcast.mode = BroadcastMode::Rumour;
    let duplicate = from_member(tag::MESSAGES, |w| w.item(&Message::new(node(1), 1, Class::Normal, b"t", b"p")));
    assert_only_member_gets(&config, tag::PRUNE, &duplicate);
}

/// Starts a `KV_DELTA` that covers the writes after `after`, up to `through`.
fn write_delta_header(w: &mut Writer<'_>, writer: Identity, after: u64, through: u64) -> Result<(), NoSpace> {
    w.u8(0)?;
    w.id(writer.id)?;
    w.varint(writer.generation)?;
    w.u64(after)?;
    w.u64(through)
}

#[test]
fn only_a_members_fingerprint_resolves_doubts_about_skipped_writes() {
    assert_requires_own_address(&Config::lan(), |lab, from| {
        lab.forge(2, 1, &from_member(tag::KV_DELTA, |w| write_delta_header(w, node(3), 0, 5))).unwrap();
        let fingerprint = lab.nodes[&1].kv().fingerprint();
        lab.forge(from, 1, &from_member(tag::KV_SUMMARY, |w| w.u64(fingerprint))).unwrap();

        // A node advertises its doubts in each ack.
        lab.crash(2);
        lab.crash(3);
        lab.forge(3, 1, &padded_ping(node(3), 1)).unwrap();
        !tags_sent_to(lab, 3).contains(&tag::KV_DOUBTING)
    });
}

#[test]
fn only_a_member_is_asked_for_missing_writes() {
    let state = State::Value { stamp: 1 << 40, value: b"v" };
    let entry = Entry { writer: node(3), counter: 5, own: false, expires: None, key: b"k", state };
    let after_gap = from_member(tag::KV_ENTRIES, |w| w.item(&entry));
    let summary = from_member(tag::KV_SUMMARY, |w| w.u64(7));

    // A change whose head is write 5 of node 3, and whose base is a write that node 1 has not seen.
    let writer = Identity::new(id(3), 1);
    let dot = |counter| [&writer.id.as_bytes()[..], &[1, counter]].concat();
    let change = [&[0][..], &dot(5), &[1], &dot(4), &[0, 0]].concat();
    let delta = from_member(tag::KV_DELTA, |w| {
        write_delta_header(w, writer, 4, 5)?;
        Previous::new(4).write(&Entry { writer, state: State::Full(&change), ..entry }, w)
    });

    for bytes in [after_gap, summary, delta] {
        let mut lab = Cluster::lab(3, &Config::lan());
        lab.forge(STRANGER, 1, &bytes).unwrap();
        lab.run(5);
        assert_eq!(lab.outside, []);
    }
}

#[test]
fn only_a_member_is_asked_for_priority_keys() {
    let mut config = Config::lan();
    config.kv.priority = vec!["config/".into()];
    assert_requires_own_address(&config, |lab, from| {
        lab.nodes.clear();
        lab.start(1, node(1).generation, config.clone());
        lab.with(1, |new, now| new.assume(now, [(node(2), 2)].into_iter()));
        lab.forge(from, 1, &padded_ping(node(2), 1)).unwrap();
        tags_sent_to(lab, from).contains(&tag::KV_WANTS)
    });
}

#[test]
fn only_a_member_can_say_that_it_has_left() {
    let goodbye = from_member(tag::UPDATES, |w| w.item(&record(node(2), 5, Claim::Left, 2)));
    assert_requires_own_address(&Config::lan(), |lab, from| {
        lab.forge(from, 1, &goodbye).unwrap();
        lab.status(2, 1) == Some(Status::Left)
    });
}

#[test]
fn only_a_member_can_change_the_cluster_id() {
    let lowest_id = from_member(tag::CLUSTER, |w| w.u8(0).and_then(|()| w.u64(1)));
    assert_requires_own_address(&Config::lan(), |lab, from| {
        lab.forge(from, 1, &lowest_id).unwrap();
        lab.nodes[&1].cluster_id() == Some(1)
    });
}

#[cfg(feature = "reports")]
#[test]
fn only_a_members_fingerprint_acknowledges_a_write() {
    assert_requires_own_address(&Config::lan(), |lab, from| {
        let version = lab.with(1, |node, now| node.kv_mut(now).set(Scope::Shared, b"k", b"v")).unwrap();
        lab.with(1, |node, now| node.kv_mut(now).await_acks(version, gossip_core::kv::Quorum::All)).unwrap();
        let fingerprint = lab.nodes[&1].kv().fingerprint();
        lab.forge(from, 1, &from_member(tag::KV_SUMMARY, |w| w.u64(fingerprint))).unwrap();
        lab.nodes[&1].kv().acks(version).unwrap().have().any(|member| member == id(2))
    });
}

#[cfg(feature = "coordinates")]
#[test]
fn a_stranger_does_not_learn_the_network_coordinate() {
    let mut lab = Cluster::lab(3, &Config::lan());
    for number in 0..32 {
        lab.forge(STRANGER, 1, &padded_ping(stranger(), number)).unwrap();
    }
    let tags = tags_sent_to(&mut lab, STRANGER);
    assert!(tags.contains(&tag::ACK) && !tags.contains(&tag::COORDINATE));
}

#[test]
fn only_a_members_pings_keep_a_leaving_node_waiting() {
    assert_requires_own_address(&Config::lan(), |lab, from| {
        lab.with(1, |node, now| node.leave(now));
        for number in 0..25 {
            _ = lab.forge(from, 1, &padded_ping(node(2), number));
            lab.run_for(Duration::from_millis(50));
        }
        !std::iter::from_fn(|| lab.node(1).poll_event()).any(|event| event == Event::Left)
    });
}

fn with_streams() -> Config {
    let mut config = Config::lan();
    config.transport.stream = Some(gossip_core::config::TransportConfig::FRAME);
    config
}

/// Delivers a frame to node 1, and returns whether it responds with a frame.
fn responds_by_stream(lab: &mut Cluster, from: u64, mut frame: Vec<u8>) -> bool {
    lab.frames.clear();
    lab.with(1, |node, now| node.handle_packet(now, Lane::Stream, &from, &mut frame)).unwrap();
    lab.settle();
    lab.frames.iter().any(|(sender, to, _)| (*sender, *to) == (1, from))
}

#[test]
fn only_a_members_verdict_is_refuted_over_a_connection() {
    assert_requires_own_address(&with_streams(), |lab, from| {
        let verdict = record(node(1), 0, Claim::Down { by: id(2) }, 1);
        responds_by_stream(lab, from, from_member(tag::UPDATES, |w| w.item(&verdict)))
    });
}

#[test]
fn no_connection_is_opened_to_a_strangers_address() {
    let mut lab = Cluster::lab(3, &with_streams());
    assert!(responds_by_stream(&mut lab, 2, padded_ping(node(2), 1)));
    assert!(!responds_by_stream(&mut lab, STRANGER, padded_ping(stranger(), 1)));
}

/// Crashes nodes 2 and 3, so that node 1 declares them down while it is in a minority.
fn isolate(lab: &mut Cluster) {
    lab.crash(2);
    lab.crash(3);
    lab.run(60);
    assert_eq!([lab.status(2, 1), lab.status(3, 1)], [Some(Status::Down); 2]);
    lab.outside.clear();
}

#[test]
fn an_unencrypted_packet_does_not_prove_that_a_down_member_has_moved() {
    let mut lab = Cluster::lab(3, &Config::lan());
    isolate(&mut lab);
    lab.forge(STRANGER, 1, &from_member(tag::PADDING, |_| Ok(()))).unwrap();
    lab.run(10);
    assert!(lab.outside.iter().all(|(to, _)| *to != STRANGER));
}

#[test]
fn a_down_member_that_joins_from_a_new_address_gets_its_verdict() {
    let mut lab = Cluster::lab(3, &Config::lan());
    isolate(&mut lab);
    let moved = Node::new(node(2), 5, Config::lan(), [5; 32], lab.now).unwrap();
    lab.nodes.insert(5, moved);
    lab.with(5, |node, now| node.join(now, 1)).unwrap();
    lab.run_for(Duration::from_millis(200));
    assert_eq!(lab.status(2, 1), Some(Status::Alive), "it has refuted the verdict");
}

#[cfg(feature = "identities")]
#[test]
fn only_a_member_can_report_without_a_signature_that_a_former_member_has_left() {
    use crate::identities;

    for (from, expected) in [(STRANGER, Status::Down), (2, Status::Left)] {
        // Nodes 1 and 2 restart, and only node 1 remembers node 3.
        let mut lab = identities::cluster(3);
        let former = lab.identity(3);
        let member_record = lab.with(1, |node, now| node.member_record(now));
        lab.nodes = [1, 2].map(|at| (at, identities::node(at, 6, "", lab.now))).into();
        lab.with(1, |node, now| {
            let mut recovery = node.recover(now);
            recovery.record(&member_record).unwrap();
            _ = recovery.finish();
        });
        lab.run(15);

        let left = record(former, 0, Claim::Left, 3);
        lab.forge(from, 1, &packet(lab.identity(2), true, |w| section(w, tag::UPDATES, |w| w.item(&left)))).unwrap();
        assert_eq!(lab.nodes[&1].members().get(former.id).map(|member| member.status), Some(expected));
    }
}

#[test]
fn only_a_member_can_trigger_the_recheck_of_a_verdict() {
    let page = from_member(tag::TABLE_PAGE, |w| {
        w.bytes(&[0; 9])?;
        w.item(&record(node(3), 0, Claim::Alive, 3))
    });
    assert_requires_own_address(&Config::lan(), |lab, from| {
        isolate(lab);
        lab.forge(from, 1, &page).unwrap();
        lab.settle();
        lab.outside.iter().any(|(to, _)| *to == 3)
    });
}

/// Returns a packet in which node 2 forwards `inner` to or from the node at `other`.
fn relayed(tag: u8, other: u64, inner: &[u8]) -> Vec<u8> {
    let other = ClusterKey::new("").short(node(other));
    let carried = Carried { other, lane: Lane::Datagram, avoids_streams: false, piece: None, bytes: inner };
    from_member(tag, |w| carried.write(w))
}

#[test]
fn only_a_members_packets_are_relayed() {
    assert_requires_own_address(&Config::lan(), |lab, from| {
        lab.node(1).set_relay_limit(1 << 20);
        lab.run(1);
        lab.forge(from, 1, &relayed(tag::RELAY, 3, &padded_ping(node(2), 1))).unwrap();
        lab.nodes[&1].stats().relay_forwarded == 1
    });
}

#[test]
fn a_relayed_packet_must_be_from_the_member_that_the_relay_names() {
    for (inner_sender, dropped) in [(node(3), 0), (node(2), 1), (stranger(), 1)] {
        let mut lab = Cluster::lab(3, &Config::lan());
        lab.forge(2, 1, &relayed(tag::RELAYED, 3, &padded_ping(inner_sender, 1))).unwrap();
        assert_eq!(lab.nodes[&1].stats().dropped_unknown_sender, dropped, "{inner_sender:?}");
    }
}

#[test]
fn a_relayed_packet_is_not_relayed_again() {
    let mut lab = Cluster::lab(3, &Config::lan());
    lab.node(1).set_relay_limit(1 << 20);
    lab.run(1);
    let inner = relayed(tag::RELAY, 3, &padded_ping(node(2), 1));
    lab.forge(2, 1, &relayed(tag::RELAYED, 2, &inner)).unwrap();
    assert_eq!((lab.nodes[&1].stats().relay_forwarded, lab.nodes[&1].stats().relay_refused), (0, 1));
}
