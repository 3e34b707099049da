//! Pagination of the message history: who may request pages, and which responses advance this node's cursor.

use gossip_core::internal::wire::{ClusterKey, Packet, Section, tag};
use gossip_core::{Config, Identity, Lane, NodeId};

use super::kinds::{STRANGER, node, section, stranger};
use crate::cluster::lab::packet;
use crate::cluster::{Cluster, id};

/// Takes node 1's queued packets, and returns the receiver and body of each section with this tag.
fn take_sent(lab: &mut Cluster, wanted: u8) -> Vec<(u64, Vec<u8>)> {
    let mut found = Vec::new();
    let mut buf = [0; 1200];
    while let Some(sent) = lab.with(1, |node, now| node.poll_transmit(now, Lane::Datagram, &mut buf)) {
        let packet = Packet::decode::<u64>(&ClusterKey::new(""), &buf[..sent.len]).unwrap();
        found.extend(packet.sections::<u64>(id(1)).filter_map(|section| match section {
            Section::Unknown(tag, body) if tag == wanted => Some((sent.to, body.to_vec())),
            _ => None,
        }));
    }
    found
}

#[test]
fn only_a_member_can_page_through_the_message_history() {
    for (sender, addr, pages) in [(node(2), 2, 1), (node(2), STRANGER, 0), (stranger(), STRANGER, 0)] {
        let mut lab = Cluster::lab(2, &Config::lan());
        lab.with(1, |node, now| node.broadcasts_mut(now).send(b"topic", b"secret")).unwrap();
        lab.run(5);

        let request = packet(sender, true, |w| {
            section(w, tag::MESSAGE_CURSOR, |w| w.u8(1));
            // The padding lifts the limit on the length of a response to an unknown address.
            section(w, tag::PADDING, |w| w.bytes(&[0; 500]));
        });
        lab.forge(addr, 1, &request).unwrap();
        assert_eq!(take_sent(&mut lab, tag::MESSAGE_PAGE).len(), pages, "{sender:?} at {addr}");
    }
}

/// Makes node 1 request a page from node 2, and responds from `from` with a page that is not the last one. Returns
/// whether node 1 requests the next page.
fn advances_walk(from: u64, token_offset: u8) -> bool {
    let mut lab = Cluster::lab(3, &Config::lan());
    let mismatch = packet(node(2), true, |w| section(w, tag::MESSAGE_FINGERPRINT, |w| w.u32(7)));
    lab.forge(2, 1, &mismatch).unwrap();
    let (to, cursor) = take_sent(&mut lab, tag::MESSAGE_CURSOR).pop().expect("a request for the first page");
    assert_eq!(to, 2);

    let origin = Identity::new(NodeId::from_name("origin"), 1);
    let page = packet(node(from), true, |w| {
        section(w, tag::MESSAGE_PAGE, |w| {
            let remaining_entries = 2;
            w.bytes(&[cursor[0] + token_offset, remaining_entries])?;
            // One entry, which lists only message 1.
            w.bytes(origin.id.as_bytes())?;
            [origin.generation, 1, 0].into_iter().try_for_each(|field| w.varint(field))
        });
    });
    lab.forge(from, 1, &page).unwrap();
    assert_eq!(lab.nodes[&1].stats().broadcast_pulls, 1, "any page reveals missing messages");
    !take_sent(&mut lab, tag::MESSAGE_CURSOR).is_empty()
}

#[test]
fn only_the_requested_page_advances_a_walk() {
    assert!(advances_walk(2, 0));
    assert!(!advances_walk(2, 1), "the page responds to another request");
    assert!(!advances_walk(3, 0), "the page comes from another member");
}

#[test]
fn a_walk_skips_messages_that_a_member_lists_but_never_sends() {
    let mut lab = Cluster::lab(2, &Config::lan());
    let mismatch = packet(node(2), true, |w| section(w, tag::MESSAGE_FINGERPRINT, |w| w.u32(7)));
    lab.forge(2, 1, &mismatch).unwrap();

    let origin = Identity::new(NodeId::from_name("origin"), 1);
    let mut pages = 0;
    while let Some((_, cursor)) = take_sent(&mut lab, tag::MESSAGE_CURSOR).pop() {
        pages += 1;
        assert!(pages <= 10, "the walk does not end");
        let page = packet(node(2), true, |w| {
            section(w, tag::MESSAGE_PAGE, |w| {
                w.bytes(&[cursor[0], 1])?;
                w.bytes(origin.id.as_bytes())?;
                [origin.generation, 1, 1_000_000].into_iter().try_for_each(|field| w.varint(field))
            });
        });
        // Time passes, so that the rate limit on pulls does not end the walk.
        lab.now += std::time::Duration::from_secs(1);
        lab.forge(2, 1, &page).unwrap();
    }
    assert!(pages > 1);
}
