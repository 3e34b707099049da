//! Tests the trust levels of encrypted packets. The tests construct each [`Proof`] directly, because obtaining it from
//! a packet would require a forged or replayed ciphertext. `tests/hostile/trust.rs` covers unencrypted packets.

use alloc::format;
use alloc::vec::Vec;

use super::dispatch::Trust;
use super::relayed::{Disposition, Origin, Received, RelayHooks};
use super::{Node, Proof};
use crate::protocol::Source;
use crate::wire::relay::Carried;
use crate::wire::{ClusterKey, Packet, Writer, section_sizes, tag};
use crate::{Config, Identity, Instant, KeyPair, Keyring, Lane, NodeId, Roster};

const NOW: Instant = Instant::ZERO;
const MEMBER: u64 = 2;
const OTHER_MEMBER: u64 = 3;
const STRANGER: u64 = 99;

fn identity(addr: u64) -> Identity {
    Identity::new(NodeId::from_name(&format!("n{addr}")), 1)
}

fn keyring() -> Keyring {
    Keyring::parse(&Keyring::line(&[1; 32])).unwrap()
}

/// Returns a node with a keyring that knows two members.
fn node() -> Node<u64> {
    let mut node = Node::new(identity(1), 1, Config::lan(), [1; 32], NOW).unwrap();
    node.set_keyring(NOW, keyring());
    node.assume(NOW, [MEMBER, OTHER_MEMBER].map(|addr| (identity(addr), addr)).into_iter());
    node
}

/// Returns the `Source` of a packet that claims to be from the node at `sender`, and arrives from `addr`.
fn source<'a>(node: &Node<u64>, sender: u64, addr: &'a u64, proof: Proof) -> Source<'a, u64> {
    let row = node.shared.table.find(identity(sender).id);
    let is_from_member = node.shared.table.find_addr(addr).is_some() && proof.permits_member(row.is_some());
    Source { addr, sender: identity(sender), row, max_answer: (!is_from_member).then_some(100), lane: Lane::Datagram }
}

/// Encodes a packet from [`MEMBER`] with one section.
fn encode(tag: u8, body: &[u8]) -> Vec<u8> {
    let key = ClusterKey::new("");
    let mut buf = [0; 200];
    let mut ids = Vec::new();
    let mut writer = Writer::new(&mut buf, &mut ids, &key, identity(MEMBER), true).unwrap();
    writer.section(tag, |w| w.bytes(body)).unwrap();
    let len = writer.finish(&key);
    buf[..len].to_vec()
}

fn decode(bytes: &[u8]) -> Packet<'_> {
    Packet::decode::<u64>(&ClusterKey::new(""), bytes).unwrap()
}

/// Dispatches a section from [`MEMBER`], and returns whether it was counted as ignored.
fn is_ignored(node: &mut Node<u64>, proof: Proof, trust: Trust, tag: u8, body: &[u8]) -> bool {
    let before = node.stats().ignored_sections;
    let source = source(node, MEMBER, &MEMBER, proof);
    let bytes = encode(tag, body);
    for section in decode(&bytes).raw_sections(source.sender.id) {
        node.dispatch(NOW, &source, proof, trust, section);
    }
    node.stats().ignored_sections > before
}

#[test]
fn trust_depends_on_the_proof_the_sender_and_the_address() {
    let mut node = node();
    let contact = 50;
    node.join(NOW, contact).unwrap();
    for (proof, sender, addr, expected) in [
        (Proof::Own, MEMBER, MEMBER, Trust::Member),
        (Proof::Fresh, MEMBER, MEMBER, Trust::Member),
        (Proof::Fresh, MEMBER, STRANGER, Trust::Admitted),
        (Proof::Fresh, contact, contact, Trust::Admitted),
        (Proof::Shared, MEMBER, MEMBER, Trust::SharedKey),
        (Proof::MaybeReplayed, MEMBER, MEMBER, Trust::Untrusted),
        (Proof::Own, STRANGER, STRANGER, Trust::Untrusted),
        // This may be a replay from a forgotten member whose address has been reused.
        (Proof::Fresh, STRANGER, MEMBER, Trust::Untrusted),
    ] {
        let trust = node.assess_trust(&source(&node, sender, &addr, proof), proof);
        assert_eq!(trust, expected, "{proof:?}, sender {sender}, address {addr}");
    }
}

#[test]
fn an_encrypted_packet_from_a_contact_is_trusted_only_during_a_join() {
    let mut node = node();
    let contact = 50;
    node.join(NOW, contact).unwrap();
    let trust = |node: &Node<u64>, proof| node.assess_trust(&source(node, contact, &contact, proof), proof);

    let mut now = NOW;
    while trust(&node, Proof::Fresh) == Trust::Admitted {
        assert!(now.since(NOW).as_secs() < 600, "the contact is still trusted");
        now = node.poll_timeout().unwrap();
        node.handle_timeout(now);
    }
    assert_eq!(trust(&node, Proof::Fresh), Trust::Untrusted);
    assert_eq!(trust(&node, Proof::Unsealed), Trust::Admitted, "the address is still a contact");
}

#[test]
fn the_shared_key_admits_only_content_that_can_be_signed() {
    let node = &mut node();
    assert!(!is_ignored(node, Proof::Shared, Trust::SharedKey, tag::UPDATES, &[]));
    assert!(is_ignored(node, Proof::Shared, Trust::SharedKey, tag::NOTICES, &[]));
    assert!(is_ignored(node, Proof::Shared, Trust::SharedKey, tag::PING_REQUEST, &[0; 5]));
    assert!(is_ignored(node, Proof::Shared, Trust::SharedKey, tag::MESSAGES, &[]));
}

#[test]
fn a_possible_replay_can_only_make_requests() {
    let node = &mut node();
    assert!(!is_ignored(node, Proof::MaybeReplayed, Trust::Untrusted, tag::PING, &[0; 10]));
    assert!(is_ignored(node, Proof::MaybeReplayed, Trust::Untrusted, tag::ACK, &[0; 8]));
    assert!(is_ignored(node, Proof::MaybeReplayed, Trust::Untrusted, tag::UPDATES, &[]));
}

#[test]
fn a_sender_whose_signature_is_unverified_reaches_only_membership() {
    let node = &mut node();
    assert!(!is_ignored(node, Proof::Fresh, Trust::Recognized, tag::NOTICES, &[]));
    for tag in [tag::MESSAGES, tag::KV_ENTRIES, tag::KV_DOUBTING, tag::DIRECT_HELD, tag::BODY_WANT, tag::HEADS] {
        assert!(is_ignored(node, Proof::Fresh, Trust::Recognized, tag, &[]), "tag {tag}");
    }
}

#[test]
fn a_possible_replay_does_not_change_a_members_keys_or_packet_numbers() {
    let mark = keyring().ids().flatten().next().unwrap().mark();
    for (tag, body) in [(tag::KEY, &[mark][..]), (tag::PAIR, &[]), (tag::SEEN, &1000_u64.to_be_bytes())] {
        for (proof, has_effect) in [(Proof::MaybeReplayed, false), (Proof::Fresh, true)] {
            let node = &mut node();
            let before = format!("{:?}", node.seal);
            is_ignored(node, proof, Trust::Untrusted, tag, body);
            assert_eq!(format!("{:?}", node.seal) != before, has_effect, "tag {tag}, {proof:?}");
        }
    }
}

#[test]
fn a_forgeable_or_replayed_packet_is_not_relayed() {
    let other = ClusterKey::new("").short(identity(OTHER_MEMBER));
    let body = [&other.to_be_bytes()[..], &[0], b"inner packet"].concat();
    assert!(Carried::read(&body).is_some());
    let bytes = encode(tag::RELAY, &body);

    for (proof, is_relayed) in [(Proof::Own, true), (Proof::Shared, false), (Proof::MaybeReplayed, false)] {
        let mut node = node();
        node.set_relay_limit(1 << 20);
        let received = Received {
            packet: &decode(&bytes),
            len: bytes.len(),
            from: &MEMBER,
            lane: Lane::Datagram,
            relay: None,
            row: node.shared.table.find(identity(MEMBER).id),
            origin: Origin::from(proof),
        };
        let disposition = (RelayHooks::ALL.receive)(&mut node, NOW + core::time::Duration::from_secs(1), &received);
        assert_eq!(matches!(disposition, Disposition::Consumed), is_relayed, "{proof:?}");
        assert_eq!(node.stats().relay_forwarded, u64::from(is_relayed), "{proof:?}");
    }
}

#[test]
fn a_forgeable_ping_from_a_down_member_gets_its_verdict_by_datagram() {
    for lane in [Lane::Datagram, Lane::Stream] {
        let mut config = Config::lan();
        config.transport.stream = Some(crate::config::TransportConfig::FRAME);
        // Without a keyring, the test can read the node's packets.
        let mut node = Node::new(identity(1), 1, config, [1; 32], NOW).unwrap();
        node.assume(NOW, [MEMBER, OTHER_MEMBER].map(|addr| (identity(addr), addr)).into_iter());
        let mut buf = alloc::vec![0; crate::config::TransportConfig::FRAME];
        let mut now = NOW;
        while now.since(NOW).as_secs() < 60 {
            now = node.poll_timeout().unwrap();
            node.handle_timeout(now);
            while [Lane::Datagram, Lane::Stream].iter().any(|lane| node.poll_transmit(now, *lane, &mut buf).is_some()) {
            }
        }
        assert_eq!(node.members().live(), 1);

        let source = Source { lane, ..source(&node, MEMBER, &MEMBER, Proof::Shared) };
        let bytes = encode(tag::PING, &[0; 10]);
        for section in decode(&bytes).raw_sections(source.sender.id) {
            node.dispatch(now, &source, Proof::Shared, Trust::SharedKey, section);
        }
        let mut tags = Vec::new();
        while let Some(sent) = node.poll_transmit(now, Lane::Datagram, &mut buf) {
            tags.extend(section_sizes(&buf[..sent.len]).map(|(tag, _)| tag));
        }
        assert!(tags.contains(&tag::UPDATES), "{lane:?}: {tags:?}");
    }
}

#[test]
fn a_forgeable_response_does_not_prove_that_a_member_knows_the_short_name() {
    for (proof, trust, expected) in [(Proof::Shared, Trust::SharedKey, false), (Proof::Own, Trust::Member, true)] {
        let key = KeyPair::new(&[1; 32]);
        let mut node = Node::new(Identity::new(key.id(), 1), 1, Config::lan(), [1; 32], NOW).unwrap();
        node.assume(NOW, [(identity(MEMBER), MEMBER)].into_iter());
        node.set_key_pair(NOW, key, Roster::parse("unsigned").unwrap()).unwrap();
        node.join(NOW, MEMBER).unwrap();
        is_ignored(&mut node, Proof::Own, Trust::Member, tag::WHO_ARE_YOU, &[]);

        is_ignored(&mut node, proof, trust, tag::WELCOME, &[2, 1]);
        let row = node.shared.table.find(identity(MEMBER).id).unwrap();
        assert_eq!(node.shared.table.row(row).knows_me(), expected, "{proof:?}");
    }
}
