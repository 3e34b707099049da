//! Checks the trust table in `src/node/dispatch.rs` against every kind of section.
//!
//! A *stranger* has an unknown identity and address. An *impostor* uses a member's identity from an unknown address. A
//! section has *no effect* if the node's entire state, apart from its counters, is the same afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::internal::wire::{ClusterKey, Packet, Sender, section_sizes, tag};
use gossip_core::kv::Scope;
use gossip_core::{BroadcastMode, Config, Identity, Lane, Node};

use super::kinds::{self, STRANGER, node, section, stranger};
use crate::cluster::lab::packet;
use crate::cluster::{Cluster, is_lost};

/// The sections that may have an effect regardless of their sender.
const OPEN_TO_STRANGERS: &[u8] =
    &[tag::PING, tag::ACK, tag::PING_REPLY, tag::JOIN, tag::COOKIE, tag::WELCOME, tag::WHO_ARE_YOU, tag::CLUSTER];

/// The further sections that may have an effect if they name a member as their sender.
const OPEN_TO_IMPOSTORS: &[u8] = &[
    tag::UPDATES,
    tag::TABLE_PAGE,
    tag::PROFILE,
    tag::NOTICES,
    tag::MESSAGES,
    tag::KV_ENTRIES,
    tag::KV_DELTA,
    tag::KV_SUMMARY,
    tag::KV_DOUBTING,
];

fn requires_member(tag: u8) -> bool {
    !OPEN_TO_STRANGERS.contains(&tag) && !OPEN_TO_IMPOSTORS.contains(&tag)
}

/// Splits a packet from `original` into one packet from `sender` for each section, and returns them with their tags.
fn split(bytes: &[u8], original: Identity, sender: Identity, is_full: bool) -> Vec<(u8, Vec<u8>)> {
    let Ok(decoded) = Packet::decode::<u64>(&ClusterKey::new(""), bytes) else { return Vec::new() };
    let sections = decoded.sections::<u64>(original.id).zip(section_sizes(bytes));
    sections.map(|(section, (tag, _))| (tag, packet(sender, is_full, |w| section.write(w).unwrap()))).collect()
}

/// Returns a packet from `sender` for each kind of section, with its tag.
fn samples(sender: Identity) -> Vec<(u8, Vec<u8>)> {
    let mut samples: Vec<_> =
        kinds::all(true).iter().flat_map(|(_, bytes)| split(bytes, stranger(), sender, true)).collect();

    let bodies: &[(u8, &[u8])] = &[
        (tag::SEEN_AT, &[8, 0, 0, 0, 0, 0, 0, 0, 55]),
        (tag::COORDINATE, &[0, 9, 0, 9, 0, 9, 0, 9]),
        (tag::RECORD_REQUEST, &ClusterKey::new("").short(node(1)).to_be_bytes()),
        (tag::DIRECT_HELD, &[&ClusterKey::new("").short(node(1)).to_be_bytes()[..], &[1]].concat()),
        (tag::MESSAGE_RECENT, &[]),
        (tag::MESSAGE_CURSOR, &[1]),
        (tag::MESSAGE_PAGE, &[&[1, 1][..], &[7; 16], &[1, 1, 0]].concat()),
        (tag::INTERESTS, &[1]),
        (tag::INTERESTS, &[3]),
        (tag::RUMOURS, &[]),
        (tag::HEAD_DIGEST, &[7; 4]),
        (tag::HEAD_DIGEST, &[7; 128]),
        (tag::HEADS, &[&[7; 16][..], &[1; 6]].concat()),
        (tag::FLOW_QUESTION, &[1, 0, 0, 1]),
        (tag::FLOW_REPORT, &[1, 1, 0, 0, 0]),
        (tag::BODY_WANT, &[7; 4]),
        (tag::BODY_HAVE, &[7, 7, 7, 7, 0]),
        (tag::BODY_GET, &[7, 7, 7, 7, 0, 0]),
        (tag::BODY_PART, &[7, 7, 7, 7, 0, 0, 0, 1]),
        (tag::BODY_STATUS, &[2, 7, 7, 7, 7]),
        (tag::BODY_ORDER, &[7, 7, 7, 7, 0, 1]),
        (tag::BODY_SPAN, &[7, 7, 7, 7, 0, 1]),
        (tag::KV_JOINING, &[]),
        (tag::KV_ABSENT, &[]),
        (tag::PROGRESS, &[100]),
        (tag::AVERAGE_ASK, &[]),
        (tag::AVERAGE_ANSWER, &[]),
    ];
    let sample = |(tag, body): &(u8, &[u8])| (*tag, packet(sender, true, |w| section(w, *tag, |w| w.bytes(body))));
    samples.extend(bodies.iter().map(sample));
    samples
}

/// Starts three nodes. Node 1 has metadata, a key and a message, and awaits the ack of a direct message to node 2.
fn lab(config: &Config) -> Cluster {
    let mut lab = Cluster::lab(3, config);
    lab.with(1, |node, now| {
        node.set_metadata(now, b"metadata").unwrap();
        node.kv_mut(now).set(Scope::Shared, b"key", b"value").unwrap();
        node.broadcasts_mut(now).send(b"topic", b"payload").unwrap();
    });
    lab.run(5);
    lab.cut = |_, to| to == 2;
    lab.with(1, |sender, now| sender.send_to(now, node(2).id, 0, b"payload")).unwrap();
    lab.settle();
    lab.cut = |_, _| false;
    lab
}

fn state_without_counters(node: &Node<u64>) -> String {
    format!("{node:?}").replace(&format!("{:?}", node.stats()), "")
}

/// Delivers a packet from `sender` at `from` to the node at `to`, and returns whether it had an effect.
fn has_effect(lab: &mut Cluster, sender: Identity, from: u64, to: u64, bytes: &[u8]) -> bool {
    // Any section makes its protocol do the housekeeping that is due, so get that out of the way.
    for tag in [tag::MESSAGES, tag::KV_ENTRIES] {
        lab.forge(from, to, &packet(sender, true, |w| section(w, tag, |_| Ok(())))).unwrap();
    }
    let before = state_without_counters(&lab.nodes[&to]);
    lab.forge(from, to, bytes).unwrap();
    state_without_counters(&lab.nodes[&to]) != before
}

/// Returns the tags of those samples that have an effect on node 1, among the tags that `filter` selects.
fn effective_tags(lab: &mut Cluster, sender: Identity, from: u64, filter: impl Fn(u8) -> bool) -> Vec<u8> {
    let mut samples = samples(sender);
    samples.retain(|(tag, bytes)| filter(*tag) && has_effect(lab, sender, from, 1, bytes));
    samples.into_iter().map(|(tag, _)| tag).collect()
}

#[test]
fn a_stranger_can_only_probe_and_join() {
    let mut lab = lab(&Config::lan());
    assert_eq!(effective_tags(&mut lab, stranger(), STRANGER, |tag| !OPEN_TO_STRANGERS.contains(&tag)), [0_u8; 0]);
}

#[test]
fn a_strangers_sections_are_counted_and_do_not_reach_their_handlers() {
    let mut lab = lab(&Config::lan());
    for (tag, bytes) in samples(stranger()) {
        let before = lab.nodes[&1].stats().ignored_sections;
        lab.forge(STRANGER, 1, &bytes).unwrap();
        let is_dispatched = OPEN_TO_STRANGERS.contains(&tag) || [tag::PING_REQUEST, tag::SEEN_AT].contains(&tag);
        assert_eq!(lab.nodes[&1].stats().ignored_sections - before, u64::from(!is_dispatched), "tag {tag}");
    }
}

#[test]
fn sections_that_require_a_member_have_no_effect_from_an_impostor() {
    for mode in [BroadcastMode::Tree, BroadcastMode::MedianCounter] {
        let mut config = Config::lan();
        config.broadcast.mode = mode;
        let mut lab = lab(&config);
        assert_eq!(effective_tags(&mut lab, node(2), STRANGER, requires_member), [0_u8; 0], "{mode:?}");
        assert_eq!(lab.nodes[&1].stats().aggregates_refused, 0, "the samples of averages are malformed");

        // The same samples do have an effect if the member sends them.
        let effective = effective_tags(&mut lab, node(2), 2, requires_member);
        for tag in [tag::TABLE_DIGEST, tag::DIRECT, tag::MESSAGE_PULL, tag::KV_QUESTION, tag::PROGRESS] {
            assert!(effective.contains(&tag), "{mode:?}: tag {tag}");
        }
    }
}

#[test]
fn an_earlier_run_of_a_member_cannot_use_its_links_or_send_direct_messages() {
    let mut lab = lab(&Config::lan());
    let earlier_run = Identity::new(node(2).id, node(2).generation - 1);
    let tags = [tag::DIRECT, tag::DIRECT_ACK, tag::LINK, tag::FLOW_QUESTION];
    assert_eq!(effective_tags(&mut lab, earlier_run, 2, |tag| tags.contains(&tag)), [0_u8; 0]);
    assert_eq!(effective_tags(&mut lab, earlier_run, STRANGER, |tag| OPEN_TO_IMPOSTORS.contains(&tag)), [0_u8; 0]);
}

#[test]
fn a_member_cannot_use_another_members_links_or_transfers() {
    let mut lab = lab(&Config::lan());
    let tags = [tag::LINK, tag::PUSH, tag::MESSAGE_RECEIPT, tag::FLOW_QUESTION, tag::BODY_WANT, tag::BODY_STATUS];
    assert_eq!(effective_tags(&mut lab, node(2), 3, |tag| tags.contains(&tag)), [0_u8; 0]);
}

#[test]
fn only_the_current_run_of_a_member_can_announce_that_it_has_no_store() {
    let mut lab = lab(&Config::lan());
    let earlier_run = Identity::new(node(2).id, node(2).generation - 1);
    assert_eq!(effective_tags(&mut lab, earlier_run, 2, |tag| tag == tag::KV_ABSENT), [0_u8; 0]);
    assert_eq!(effective_tags(&mut lab, node(2), 2, |tag| tag == tag::KV_ABSENT), [tag::KV_ABSENT]);
}

#[test]
fn an_impostor_cannot_delay_a_repair_of_the_key_value_store() {
    let mut lab = lab(&Config::lan());
    let summary = packet(node(2), true, |w| section(w, tag::KV_SUMMARY, |w| w.u64(7)));
    lab.forge(STRANGER, 1, &summary).unwrap();

    // An empty list in a frame announces a long response, during which the node would ask no other member.
    let mut opening = packet(node(2), true, |w| section(w, tag::KV_ENTRIES, |_| Ok(())));
    let before = state_without_counters(&lab.nodes[&1]);
    lab.with(1, |node, now| node.handle_packet(now, Lane::Stream, &STRANGER, &mut opening)).unwrap();
    assert!(state_without_counters(&lab.nodes[&1]) == before);
}

#[test]
fn a_stranger_cannot_complete_a_join_that_the_node_has_not_started() {
    let mut lab = lab(&Config::lan());
    let tags = [tag::COOKIE, tag::WELCOME];
    assert_eq!(effective_tags(&mut lab, stranger(), STRANGER, |tag| tags.contains(&tag)), [0_u8; 0]);
}

/// A network on which an impostor delivers a copy of each section just ahead of the original.
struct Interceptor {
    cluster: Cluster,
    /// The number of copies delivered for each tag.
    copies: BTreeMap<u8, usize>,
    effective_tags: BTreeSet<u8>,
}

impl Interceptor {
    const COPIES_PER_TAG: usize = 4;

    fn run(&mut self, time: Duration) {
        let end = self.cluster.now + time;
        while self.cluster.now < end {
            self.cluster.step();
            for (to, bytes) in std::mem::take(&mut self.cluster.outside) {
                self.deliver(to, &bytes);
            }
        }
    }

    fn deliver(&mut self, to: u64, bytes: &[u8]) {
        let is_sender = |at: &u64| match Sender::peek(bytes).unwrap() {
            Sender::Full(identity) => identity == self.cluster.identity(*at),
            Sender::Short(name) => name == ClusterKey::new("").short(self.cluster.identity(*at)),
        };
        let from = self.cluster.nodes.keys().copied().find(is_sender).unwrap();
        let sender = self.cluster.identity(from);

        for (tag, copy) in split(bytes, sender, sender, false) {
            let copies = self.copies.entry(tag).or_default();
            // The relay layer has its own checks, since it looks for members at new addresses.
            if requires_member(tag) && !(tag::RELAY..=tag::VIA).contains(&tag) && *copies < Self::COPIES_PER_TAG {
                *copies += 1;
                if has_effect(&mut self.cluster, sender, STRANGER, to, &copy) {
                    self.effective_tags.insert(tag);
                }
            }
        }
        _ = self.cluster.forge(from, to, bytes);
    }
}

/// A response has an effect only while its request is open, so this test takes its samples from real traffic.
#[test]
fn copies_of_real_sections_have_no_effect_from_an_impostor() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    cluster.tick = Duration::from_millis(5);
    cluster.run(3);
    cluster.diverted = |_, _, _, _| true;
    let mut network = Interceptor { cluster, copies: BTreeMap::new(), effective_tags: BTreeSet::new() };

    // Node 3 is cut off for long enough to be suspected, and then repairs what it has missed.
    network.cluster.cut = |from, to| from == 3 || to == 3;
    network.cluster.with(1, |sender, now| {
        sender.set_metadata(now, b"metadata").unwrap();
        sender.kv_mut(now).set(Scope::Shared, b"small", b"value").unwrap();
        sender.kv_mut(now).set(Scope::Shared, b"large", &[7; 3000]).unwrap();
        sender.broadcasts_mut(now).send(b"topic", b"small").unwrap();
        sender.broadcasts_mut(now).send(b"topic", &[7; 3000]).unwrap();
        sender.send_to(now, node(2).id, 0, b"payload").unwrap();
        #[cfg(feature = "reports")]
        sender.kv_mut(now).diff(node(3).id, Duration::from_secs(20)).unwrap();
    });
    network.run(Duration::from_millis(2500));
    network.cluster.cut = |_, _| false;
    network.cluster.lost = |number| is_lost(number, 100);
    network.cluster.with(1, |node, now| node.hand_over(now));
    network.run(Duration::from_secs(10));

    assert_eq!(network.effective_tags, BTreeSet::new());
    for tag in [tag::DIRECT_ACK, tag::PUSH_ACK, tag::MESSAGE_RECEIPT, tag::KV_RECEIPT, tag::BODY_PART] {
        assert!(network.copies.contains_key(&tag), "no section with tag {tag} was sent");
    }
}

#[test]
fn an_impostor_gets_at_most_one_datagram_and_no_more_bytes_than_it_sent() {
    let mut config = Config::lan();
    config.transport.stream = Some(gossip_core::config::TransportConfig::FRAME);
    let mut lab = lab(&config);
    // These samples announce members at the impostor's address, which are then probed there.
    let announces_members = |tag: &u8| [tag::UPDATES, tag::TABLE_PAGE].contains(tag);

    for lane in [Lane::Datagram, Lane::Stream] {
        for (tag, mut bytes) in samples(node(2)).into_iter().filter(|(tag, _)| !announces_members(tag)) {
            lab.with(1, |node, now| node.handle_packet(now, lane, &STRANGER, &mut bytes)).unwrap();
            lab.run(2);
            let responses: Vec<usize> = lab.outside.drain(..).map(|(_, response)| response.len()).collect();
            assert!(
                responses.len() <= 1 && responses.iter().all(|len| *len <= bytes.len()),
                "tag {tag}: {responses:?}"
            );
        }
    }
    assert!(lab.frames.iter().all(|(_, to, _)| *to != STRANGER));
}
