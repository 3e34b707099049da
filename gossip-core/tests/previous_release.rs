//! The responses that members of 0.1.8 depend on. Section 21 of `docs/internals/wire-format.md` lists them.

#![cfg(all(feature = "broadcast", feature = "kv"))]

use gossip_core::internal::wire::broadcast::{self, ShortId};
use gossip_core::internal::wire::{ClusterKey, NoSpace, Packet, Section, Writer, kv, section_sizes, tag};
use gossip_core::{Config, Identity, NodeId};

use crate::cluster::lab::packet;
use crate::cluster::{Cluster, id};

/// Sends node 1 a section from node 2, and returns the packets with that tag that node 1 sends in response.
fn responses(tag: u8, write: impl FnOnce(&mut Writer<'_>) -> Result<(), NoSpace>) -> Vec<Vec<u8>> {
    let mut cluster = Cluster::lab(2, &Config::lan());
    cluster.heard.clear();
    let request = packet(cluster.identity(2), true, |packet| packet.section(tag, write).unwrap());
    cluster.forge(2, 1, &request).unwrap();
    cluster.run(1);

    let sent = cluster.heard.into_iter().filter(|(from, ..)| *from == 1).map(|(.., packet)| packet);
    sent.filter(|packet| section_sizes(packet).any(|(other, _)| other == tag)).collect()
}

/// Returns the field *through* of the receipt for a writer that has written nothing.
fn receipt_through(writer: Identity) -> Option<u64> {
    let responses = responses(tag::KV_RECEIPT, |section| section.item(&kv::Receipt::Question(writer)));
    let response = Packet::decode::<u64>(&ClusterKey::new(""), responses.first()?).unwrap();
    response.sections::<u64>(id(1)).find_map(|section| match section {
        Section::Kv(kv::Section::Receipt(kv::Receipt::Answer(seen))) if seen.writer == writer => Some(seen.through),
        _ => None,
    })
}

#[test]
fn only_the_receipt_for_the_version_probe_lists_a_write_that_does_not_exist() {
    let zero = NodeId::from_bytes([0; 16]);
    assert_eq!(receipt_through(Identity::new(zero, 1)), Some(1));
    assert_eq!(receipt_through(Identity::new(zero, 2)), Some(0));
}

#[test]
fn only_a_message_receipt_query_with_token_0_gets_no_response() {
    let ask = |token| responses(tag::MESSAGE_RECEIPT, |section| broadcast::Receipt::ask(token, &[ShortId(0)], section));
    assert_eq!(ask(0).len(), 0);
    assert_eq!(ask(1).len(), 1);
}
