//! Generates the sections that the Byzantine member sends about payloads, with numbers at the limits of their manifests.

use std::sync::LazyLock;

use gossip_collections::varint;
use gossip_core::internal::wire::broadcast::{self, Body, Content, ShortId};
use gossip_core::internal::wire::bulk::{self, Manifest, Part};
use gossip_core::internal::wire::{ClusterKey, Packet, Section, tag};
use gossip_core::{Identity, Lane, NodeId};

use super::member::Member;
use super::{LIAR, NOISE, Run, Sent, TOPICS};
use crate::apart::{self, Aim};
use crate::input::Input;
use crate::network::{self, DELAY, Network};
use crate::sections::Model;

/// The length of a part, taken from the manifest that a member sends.
pub(super) static PART_LEN: LazyLock<usize> = LazyLock::new(|| {
    let mut network = Network::new((0..2).map(|at| Member::new(at, false)).collect());
    network.run(DELAY * 300);
    let mut broadcasts = network.hosts[0].node.broadcasts_mut(network.now);
    broadcasts.send(TOPICS[0], &NOISE[..5000]).expect("the member is idle");

    let find = |_| {
        network.run(DELAY / 2);
        network.in_flight().find_map(manifest)
    };
    (0..1000).find_map(find).expect("the sender pushes a manifest").part.into()
});

fn manifest(packet: &[u8]) -> Option<Manifest> {
    let packet = Packet::decode::<u64>(&ClusterKey::new(""), packet).ok()?;
    packet.sections::<u64>(network::identity(0).id).find_map(|section| {
        let body = match section {
            Section::Broadcast(broadcast::Section::Push(messages)) => messages.iter().next()?.body,
            Section::Broadcast(broadcast::Section::Messages(messages)) => messages.iter().next()?.body,
            _ => return None,
        };
        let Body::Content(Content { in_parts: true, payload, .. }) = body else { return None };
        Manifest::decode(payload).ok()
    })
}

impl Run {
    pub(super) fn lie(&mut self, input: &mut Input<'_>) {
        self.has_lied = true;
        if !input.escape() {
            self.lie_about_payload(input);
        } else if !input.escape() {
            self.lie_about_progress(input);
        } else if input.flag() {
            self.send_signal(input);
        } else if let Some(sent) = input.pick(&self.sent).cloned() {
            self.lie_at_boundary(&sent, input);
        }
    }

    /// A section of flow control, or of the exchange of heads.
    fn lie_about_progress(&mut self, input: &mut Input<'_>) {
        let kind = [tag::FLOW_QUESTION, tag::FLOW_REPORT, tag::HEAD_DIGEST, tag::HEADS][input.below(4)];
        let section = Model::Apart(kind, apart::body(kind, Aim::default(), input));
        self.forge(Lane::Datagram, &[section], input);
    }

    fn lie_about_payload(&mut self, input: &mut Input<'_>) {
        let body = input.pick(&self.sent).map_or(ShortId(0), Sent::short_id);
        let run = |input: &mut Input<'_>| bulk::Run { gap: apart::part(input), more: apart::part(input) };
        let zeros = vec![0; input.below(8) * input.below(256)];
        let section = match input.below(8) {
            0 => Model::Ids(tag::BODY_WANT, vec![body]),
            1 => Model::HaveRuns(body, (0..input.below(3)).map(|_| run(input)).collect()),
            2 => Model::HaveBits(body, 8 * input.below(32) as u32, input.bytes(32)),
            3 => Model::Get(body, (0..input.below(3)).map(|_| run(input)).collect()),
            4 => Model::Part(Part { body, number: apart::part(input), sent: input.byte().into(), bytes: &zeros }),
            other => {
                let kind = [tag::BODY_STATUS, tag::BODY_ORDER, tag::BODY_SPAN][other - 5];
                Model::Apart(kind, apart::body(kind, Aim { short: body.0, period: 0 }, input))
            }
        };
        self.forge(lane(input), &[section], input);
    }

    /// A section about whole parts at the start or the end of a payload, or about one part or byte more or less.
    fn lie_at_boundary(&mut self, sent: &Sent, input: &mut Input<'_>) {
        let body = sent.short_id();
        let len = sent.payload.len();
        let parts = len.div_ceil(*PART_LEN);
        let first = [0, 1, parts / 2, parts.saturating_sub(2), parts - 1, parts, parts + 1][input.below(7)];
        let rest = parts.saturating_sub(first).max(1);
        let count = [1, 2, 3, rest, rest + 1][input.below(5)];

        let start = (first * *PART_LEN).min(len);
        let exact = (count * *PART_LEN).min(len - start);
        let mut bytes = sent.payload[start..][..exact].to_vec();
        match input.below(6) {
            0 => bytes.push(0),
            1 => _ = bytes.pop(),
            2 => bytes.resize(count * *PART_LEN, 0),
            3 => bytes.reverse(),
            _ => {}
        }

        let run = bulk::Run { gap: first as u32, more: count as u32 - 1 };
        let header = || body.0.to_be_bytes().into_iter().chain(varint::encode(first as u64));
        let bits = vec![u8::MAX; (first % 8 + count).div_ceil(8)];
        let section = match input.below(6) {
            0 => Model::Part(Part { body, number: run.gap, sent: input.byte().into(), bytes: &bytes }),
            1 => Model::Apart(tag::BODY_SPAN, header().chain(bytes.iter().copied()).collect()),
            2 => Model::Apart(tag::BODY_ORDER, header().chain(varint::encode(count as u64)).collect()),
            3 => Model::Get(body, vec![run]),
            4 => Model::HaveRuns(body, vec![run]),
            _ => Model::HaveBits(body, run.gap / 8 * 8, &bits),
        };
        self.forge(lane(input), &[section], input);
    }

    /// The sections in which a reserved value signals something: see "Other versions" in `docs/internals/wire-format.md`.
    fn send_signal(&mut self, input: &mut Input<'_>) {
        let sections = match input.below(4) {
            0 => {
                let ids = vec![input.pick(&self.sent).map_or(ShortId(0), Sent::short_id)];
                vec![Model::ReceiptAsked(input.flag().into(), ids)]
            }
            1 => vec![Model::Question(Identity::new(NodeId::from_bytes([0; 16]), input.number()))],
            2 => vec![Model::Apart(tag::KV_JOINING, input.bytes(2).to_vec()), Model::Summary(input.number())],
            _ => vec![Model::Apart(tag::KV_INQUIRY, apart::inquiry(input.number() as u32, input))],
        };
        self.forge(Lane::Datagram, &sections, input);
    }

    fn forge(&mut self, lane: Lane, sections: &[Model<'_>], input: &mut Input<'_>) {
        let to = input.below(LIAR);
        self.network.forge(LIAR, to, lane, |packet| sections.iter().for_each(|section| _ = section.write(packet)));
    }
}

fn lane(input: &mut Input<'_>) -> Lane {
    if input.flag() { Lane::Stream } else { Lane::Datagram }
}

impl Sent {
    fn short_id(&self) -> ShortId {
        ShortId::of(ClusterKey::new("").short(self.origin()), self.id.sequence)
    }
}
