//! Fuzz target for large broadcasts and values, which are transferred in parts. One of the three members is Byzantine.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::broadcast::{Class, MessageId, SendOptions, Survey};
use gossip_core::internal::BroadcastsMutExt as _;
use gossip_core::internal::unread::Arrears;
use gossip_core::internal::wire::broadcast::ShortId;
use gossip_core::internal::wire::bulk::{Part, Run};
use gossip_core::internal::wire::{ClusterKey, tag};
use gossip_core::kv::Scope;
use gossip_core::{Event, Instant, Lane, Node};

use crate::apart::{self, Aim};
use crate::input::Input;
use crate::network::{self, DELAY, Host, Network};
use crate::sections::Model;

const LIAR: usize = 2;
const STEPS: usize = 32;
/// Memory of a member for payloads. It is low, so that inputs reach it.
const BULK_BYTES: usize = 400_000;
/// Lengths of payloads: around a datagram, around a frame, and around that memory.
const LENGTHS: [usize; 8] = [10, 1100, 1300, 5000, 20_000, 66_000, 150_000, BULK_BYTES + 1];
/// Time in which a payload must arrive after the last lie.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The topic of the payload that must arrive.
const LAST: &[u8] = b"last";

struct Member {
    node: Node<u64>,
    delivered: BTreeSet<MessageId>,
    has_last: bool,
}

/// Takes the input as large payloads, disturbances, and sections about those payloads that no honest member sends.
///
/// # Panics
/// If an honest member panics, exceeds its memory, or delivers a payload twice or changed. Also if a last payload does
/// not reach the other honest member.
pub fn payloads(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let without_streams = input.byte();
    let member = |at: usize| {
        let mut config = network::config();
        config.broadcast.bulk_bytes = BULK_BYTES;
        config.membership.zone = ["x", "y"][at % 2].to_owned();
        config.kv.max_value = 70_000;
        config.transport.stream.take_if(|_| without_streams >> (2 * at) & 3 == 3);
        Member { node: network::node(at, config), delivered: BTreeSet::new(), has_last: false }
    };
    let mut network = Network::new((0..=LIAR).map(member).collect());
    network.run(DELAY * 300);

    let mut sent = Vec::new();
    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        match input.below(8) {
            0 | 1 => sent.extend(send(&mut network, &mut input)),
            2 if input.escape() => hold_back(&mut network.hosts[1], network.now, &mut input),
            2 => call(&mut network, &sent, &mut input),
            3..5 => network.disturb(&mut input),
            _ if input.escape() => lie_about_progress(&mut network, &mut input),
            _ => lie(&mut network, &sent, &mut input),
        }
        network.run(DELAY);
    }

    network.isolated = None;
    let is_whole = |members: &[Member]| members.iter().all(|member| member.node.members().live() == members.len());
    assert!(network.run_until(TIMEOUT, is_whole), "the members do not find each other again");
    let now = network.now;
    if network.hosts[0].node.broadcasts_mut(now).send(LAST, &payload(5000)).is_ok() {
        assert!(network.run_until(TIMEOUT, |members| members[1].has_last), "the last payload does not arrive");
    }
}

/// The bytes of a payload tell its length, so its receiver can check it.
fn payload(len: usize) -> Vec<u8> {
    vec![len as u8 | 1; len]
}

fn send(network: &mut Network<Member>, input: &mut Input<'_>) -> Option<(usize, MessageId)> {
    let from = input.below(LIAR + 1);
    let payload = payload(LENGTHS[input.below(LENGTHS.len())]);
    let options = SendOptions::new().class(Class::ALL[input.below(Class::ALL.len())]);
    let options = match input.below(8) {
        0 => options.expires(DELAY * u32::from(input.byte())),
        1 => options.key(b"k"),
        2 => options.ordered(),
        _ => options,
    };
    let topic = [b"a", b"b"][input.below(2)];
    let id = network.hosts[from].node.broadcasts_mut(network.now).send_with(options, topic, &payload).ok()?;
    Some((from, id))
}

fn call(network: &mut Network<Member>, sent: &[(usize, MessageId)], input: &mut Input<'_>) {
    let now = network.now;
    let message = input.pick(sent);
    let at = message.map_or(0, |(from, _)| *from);
    let node = &mut network.hosts[at].node;
    match (input.below(6), message) {
        (0, Some((_, id))) => _ = node.broadcasts_mut(now).cancel(*id),
        (1, Some((_, id))) => _ = node.broadcasts_mut(now).survey(*id, Survey::default()),
        (2, _) => [LAST, b"a"].into_iter().for_each(|topic| _ = node.broadcasts_mut(now).subscribe(topic)),
        (3, _) => node.broadcasts_mut(now).subscribe_all(),
        (4, _) => node.handle_no_stream(now, &(input.below(LIAR + 1) as u64)),
        _ => _ = node.kv_mut(now).set(Scope::Shared, b"k", &payload(LENGTHS[input.below(LENGTHS.len())])),
    }
}

/// Lets a receiver join again without the earlier payloads, fetch them after all, or report a slow reader.
fn hold_back(member: &mut Member, now: Instant, input: &mut Input<'_>) {
    match input.below(3) {
        0 => {
            member.node = network::restarted(&member.node, now);
            member.node.broadcasts_mut(now).skip_payloads_before(now);
            member.delivered.clear();
        }
        1 => {
            let mut broadcasts = member.node.broadcasts_mut(now);
            assert!(
                broadcasts.skipped_payloads().all(|id| !member.delivered.contains(&id)),
                "a delivered payload counts as skipped"
            );
            broadcasts.fetch_skipped_payloads();
        }
        _ => {
            let mut arrears = Arrears::default();
            arrears.unread = input.u32() as usize;
            arrears.dropped = input.byte().into();
            member.node.broadcasts_mut(now).handle_arrears(arrears);
        }
    }
}

/// A section of flow control, or of the exchange of heads.
fn lie_about_progress(network: &mut Network<Member>, input: &mut Input<'_>) {
    let kind = [tag::FLOW_QUESTION, tag::FLOW_REPORT, tag::HEAD_DIGEST, tag::HEADS][input.below(4)];
    let section = Model::Apart(kind, apart::body(kind, Aim::default(), input));
    network.forge(LIAR, input.below(LIAR), Lane::Datagram, |packet| _ = section.write(packet));
}

fn lie(network: &mut Network<Member>, sent: &[(usize, MessageId)], input: &mut Input<'_>) {
    let short_id =
        |(from, id): &(usize, MessageId)| ShortId::of(ClusterKey::new("").short(network::identity(*from)), id.sequence);
    let body = input.pick(sent).map_or(ShortId(0), short_id);
    let run = |input: &mut Input<'_>| Run { gap: apart::part(input), more: apart::part(input) };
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
    let lane = if input.flag() { Lane::Stream } else { Lane::Datagram };
    network.forge(LIAR, input.below(LIAR), lane, |packet| _ = section.write(packet));
}

impl Host for Member {
    fn node(&mut self) -> &mut Node<u64> {
        &mut self.node
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.poll_timeout()
    }

    fn turn(&mut self, now: Instant) {
        if self.deadline().is_some_and(|due| due <= now) {
            self.node.handle_timeout(now);
        }
        while let Some(event) = self.node.poll_event() {
            let Event::Broadcast(message) = event else { continue };
            assert!(self.delivered.insert(message.id), "{:?} is delivered twice", message.id);
            assert!(message.payload() == payload(message.payload().len()), "{:?} has other bytes", message.id);
            self.has_last |= message.topic() == LAST;
        }
        let held = self.node.broadcasts().bulk_bytes();
        // One payload of another member may exceed the limit, and a payload takes half of it at most.
        assert!(held <= BULK_BYTES + BULK_BYTES / 2, "payloads take {held} bytes");
    }
}
