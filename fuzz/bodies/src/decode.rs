//! Fuzz target for the decoder of packets.

use std::net::SocketAddr;

use gossip_core::internal::wire::average::Average;
use gossip_core::internal::wire::broadcast::MAX_INTERESTS;
use gossip_core::internal::wire::kv::inquiry::Inquiry;
use gossip_core::internal::wire::progress::Progress;
use gossip_core::internal::wire::relay::Carried;
use gossip_core::internal::wire::{
    ClusterKey, List, Packet, Section, Sender, Writer, broadcast, bulk, direct, kv, membership, section_sizes,
    streamed, tag,
};
use gossip_core::{Identity, NodeId, Peer};

use crate::input::Input;
use crate::{LABELS, fix_checksum};

/// The packets that an input stands for: the bytes as they are, and again with a valid checksum.
#[derive(Debug)]
pub struct Packets {
    /// The cluster's label.
    pub label: &'static str,
    /// The type of addresses: `u64`, `ip` or `key`.
    pub transport: &'static str,
    /// The bytes.
    pub packets: [Vec<u8>; 2],
}

impl Packets {
    /// Reads an input of the target `decode`.
    pub fn of(input: &[u8]) -> Self {
        let mut input = Input::new(input);
        let label = LABELS[input.below(LABELS.len())];
        let transport = ["u64", "ip", "key"][input.below(3)];
        let mut packets = [input.rest().to_vec(), input.rest().to_vec()];
        fix_checksum(&ClusterKey::new(label), &mut packets[1]);
        Self { label, transport, packets }
    }
}

/// Decodes the packets of an input, and reads their whole content.
///
/// # Panics
/// If the decoder panics, or if a section of an accepted packet cannot be read, whatever the sender's id is.
pub fn decode(bytes: &[u8]) {
    let Packets { label, transport, packets } = Packets::of(bytes);
    let key = ClusterKey::new(label);
    for packet in &packets {
        match transport {
            "u64" => read::<u64>(&key, packet),
            "ip" => read::<SocketAddr>(&key, packet),
            _ => read::<[u8; 32]>(&key, packet),
        }
    }
}

fn read<P: Peer>(key: &ClusterKey, bytes: &[u8]) {
    let sections = section_sizes(bytes).filter(|(tag, _)| *tag != tag::IDS).count();
    let packet = match Packet::decode::<P>(key, bytes) {
        Ok(packet) => packet,
        Err(error) => return assert!(!error.to_string().is_empty()),
    };
    assert_eq!(Sender::peek(bytes), Some(packet.sender()));
    for sender in [0, 1, 23].map(|byte| NodeId::from_bytes([byte; 16])) {
        let mut carried = 0;
        let read = packet.sections::<P>(sender).map(|section| carried += read_section(&section)).count();
        assert_eq!(read, sections);
        assert!(carried <= bytes.len(), "{carried} bytes of payload");
    }
}

/// Reads every item of a section. Returns the number of payload bytes.
fn read_section<P: Peer>(section: &Section<'_, P>) -> usize {
    match section {
        Section::Membership(membership::Section::Updates(list)) => _ = list.iter().count(),
        Section::Membership(membership::Section::TablePage(page)) => _ = page.records.iter().count(),
        Section::Membership(membership::Section::ProfileRequest(ids)) => _ = ids.iter().count(),
        Section::Membership(membership::Section::Notices(list)) => _ = list.iter().count(),
        Section::Membership(membership::Section::RecordRequest(list)) => _ = list.iter().count(),
        Section::Broadcast(broadcast::Section::Messages(list)) => {
            return list.iter().map(|message| message.payload().len()).sum();
        }
        Section::Broadcast(broadcast::Section::Digest(list) | broadcast::Section::Compare(list)) => {
            assert!(list.iter().all(|announcement| announcement.first <= announcement.last));
        }
        Section::Broadcast(broadcast::Section::Pull(list)) => {
            assert!(list.iter().all(|wanted| wanted.sequences().is_sorted_by(|a, b| a < b)));
        }
        Section::Broadcast(broadcast::Section::Push(list)) => {
            assert!(list.iter().all(|pushed| pushed.sequence > 0));
            return list.iter().map(|pushed| pushed.payload().len()).sum();
        }
        Section::Broadcast(broadcast::Section::Rumours(list)) => _ = list.iter().count(),
        Section::Broadcast(broadcast::Section::Interests(told)) => {
            let topics: Vec<_> = told.topics.iter().flat_map(List::iter).collect();
            assert!(topics.len() <= MAX_INTERESTS && topics.is_sorted_by(|a, b| a < b));
        }
        Section::Broadcast(
            broadcast::Section::Recent(ids)
            | broadcast::Section::Ack(ids)
            | broadcast::Section::Prune(ids)
            | broadcast::Section::IHave(ids)
            | broadcast::Section::Graft(ids)
            | broadcast::Section::Ask(ids)
            | broadcast::Section::GraftNamed(ids),
        ) => _ = ids.iter().count(),
        Section::Bulk(bulk::Section::Want(ids)) => _ = ids.iter().count(),
        Section::Bulk(bulk::Section::Have(have)) => {
            assert!(have.ranges().is_sorted_by(|a, b| a.end <= b.start));
            assert!(!have.is_nothing() || have.ranges().next().is_none());
        }
        Section::Bulk(bulk::Section::Get(get)) => check_parts(get),
        Section::Bulk(bulk::Section::Part(part)) => return part.bytes.len(),
        Section::Direct(direct::Section::Message(message)) => {
            assert!(message.sequence > 0 && message.port < direct::PORTS);
        }
        Section::Direct(direct::Section::Answers(all)) => {
            assert!(all.answers.iter().all(|answer| answer.sequence > 0));
        }
        Section::Kv(kv::Section::Entries(list) | kv::Section::States(kv::States { entries: list, .. })) => {
            assert!(list.iter().all(|entry| entry.counter > 0));
        }
        Section::Kv(kv::Section::Context(page)) => {
            page.writers.iter().for_each(|seen| check_runs(&seen));
        }
        Section::Kv(kv::Section::Receipt(kv::Receipt::Answer(seen))) => check_runs(seen),
        Section::Kv(kv::Section::Part(kv::Part { counter, .. }) | kv::Section::Fetch(kv::Fetch { counter, .. })) => {
            assert!(*counter > 0);
        }
        Section::Kv(kv::Section::Delta(delta)) => {
            let inside = |counter| delta.after < counter && counter <= delta.through;
            assert!(delta.entries().all(|entry| entry.writer == delta.writer && inside(entry.counter)));
        }
        Section::Broadcast(broadcast::Section::Receipt(broadcast::Receipt::Question { ids, .. })) => {
            assert!((1..=broadcast::MAX_RECEIPT).contains(&ids.iter().count()));
        }
        Section::Membership(_)
        | Section::Broadcast(
            broadcast::Section::Link(_)
            | broadcast::Section::Advert(_)
            | broadcast::Section::Fingerprint(_)
            | broadcast::Section::Receipt(broadcast::Receipt::Answer { .. }),
        )
        | Section::Kv(
            kv::Section::Summary(_)
            | kv::Section::Receipt(kv::Receipt::Question(_))
            | kv::Section::Question(_)
            | kv::Section::Answer(_)
            | kv::Section::Wants(_),
        ) => (),
        Section::Unknown(tag, body) => read_apart(*tag, body),
    }
    0
}

/// Reads a section that may be unreadable in a good packet.
fn read_apart(tag: u8, body: &[u8]) {
    if let (tag::PROGRESS, Ok(progress)) = (tag, Progress::read(body)) {
        _ = progress.reports.iter().count();
    }
    match (tag, streamed::Section::read(tag, body)) {
        (tag::BODY_STATUS, Ok(streamed::Section::Status(_, ids))) => _ = ids.iter().count(),
        (tag::BODY_ORDER, Ok(streamed::Section::Orders(orders))) => {
            assert!(orders.iter().all(|order| order.first.max(order.count) <= bulk::MAX_PARTS));
        }
        _ => {}
    }
    match (tag, Inquiry::read(body)) {
        (tag::KV_INQUIRY, Ok(Inquiry::AskFates { runs, .. })) => {
            assert!(runs.iter().all(|run| 0 < run.first && run.first <= run.last));
        }
        (tag::KV_INQUIRY, Ok(Inquiry::Fates { stretches, .. })) => {
            assert!(stretches.iter().all(|stretch| stretch.further < 1 << 62));
        }
        (tag::KV_INQUIRY, Ok(Inquiry::AskHeads { keys, .. } | Inquiry::Heads { keys, .. })) => {
            assert!(keys.iter().all(|listed| listed.key.len() <= kv::MAX_KEY));
        }
        _ => {}
    }
    if let Some(Carried { piece: Some(piece), bytes, .. }) = Carried::read(body) {
        assert!(piece.offset + bytes.len() <= piece.total);
    }
    if let (tag::AVERAGE_ASK | tag::AVERAGE_ANSWER, Ok(average)) = (tag, Average::read(body)) {
        let (mut ids, mut buf) = (Vec::new(), vec![0; body.len() + 64]);
        let sender = Identity::new(NodeId::from_bytes([0; 16]), 1);
        let key = ClusterKey::new("");
        let mut writer = Writer::new(&mut buf, &mut ids, &key, sender, false).expect("room for a header");
        average.write(&mut writer).expect("room for what was read");
        let header = writer.len() - body.len();
        _ = writer.finish(&key);
        assert_eq!(&buf[header..header + body.len()], body, "written again");
    }
}

/// Checks that the parts ascend, and that they give the same runs again.
fn check_parts(get: &bulk::Get<'_>) {
    let parts: Vec<_> = get.parts().take(1 << 16).collect();
    assert!(parts.is_sorted_by(|a, b| a < b));
    let mut next = 0;
    let again = bulk::runs(parts.iter().copied()).flat_map(|run| {
        let first = next + run.gap;
        next = first + run.more + 1;
        first..next
    });
    assert!(again.eq(parts.iter().copied()));
}

fn check_runs(seen: &kv::Seen<'_>) {
    assert!(seen.runs().all(|(first, last)| first <= last));
    assert!(seen.runs().is_sorted_by(|a, b| a.1 + 1 < b.0), "runs with a hole between any two");
}
