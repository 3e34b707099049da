//! Generates committee messages following `docs/internals/wire-format.md`, with lengths and counters near each limit.

use std::time::Duration;

use gossip_committee::{Faults, MAX_COMMAND, PORT, Put as _};
use gossip_core::NodeId;
use sha2::{Digest as _, Sha256};

use super::TIMEOUT;
use super::cluster::{Cluster, LIAR, STRANGER, WRITER};
use crate::input::Input;

/// Writes a message of one kind for a sender.
type Generator = fn(&mut Cluster, usize, &mut Input<'_>) -> Vec<u8>;

/// The generators, indexed by message kind. A piece can carry any long message.
const GENERATORS: [Generator; 14] = [
    ask,
    proposal,
    vote,
    heights::<1>,
    heights::<1>,
    decision,
    heights::<2>,
    part,
    sum,
    flag,
    heights::<2>,
    bound,
    raw,
    digest,
];
/// Lengths of commands: short ones, and those around the limits of a command, a batch and a message in pieces.
const LENGTHS: [usize; 8] = [1, 40, 800, MAX_COMMAND, MAX_COMMAND + 1, 50_000, 64_000, 130_900];
/// Length of the parts of a state in one frame.
const PARTS: usize = 64 * 900;
/// The counter that makes a query a census.
const CENSUS: u64 = 3 << 47;

/// Lets a liar tell one lie, or a series of them.
pub(super) fn tell(cluster: &mut Cluster, input: &mut Input<'_>) {
    // If seats do not lie, only the member without a seat misbehaves, and it forges no votes and no decisions.
    let is_trusting = cluster.honest().faults() == Faults::Crashes;
    let from = if is_trusting || input.flag() { STRANGER } else { LIAR };
    cluster.is_liar_silent |= from == LIAR;
    let receivers = input.byte();
    if input.escape() {
        return send(cluster, from, receivers, &census(input));
    }
    let kind = match input.byte() {
        u8::MAX if !is_trusting => return vote_twice(cluster, receivers),
        other => usize::from(other) % (GENERATORS.len() + 3),
    };
    match kind.checked_sub(GENERATORS.len()) {
        Some(0) => flood_with_state(cluster, from, receivers),
        Some(1) if !is_trusting => lead_without_work(cluster, input),
        Some(2) if !is_trusting => flood_with_rounds(cluster, receivers),
        None if !is_trusting || matches!(kind, 0 | 3 | 6 | 8..=10) => {
            let fields = GENERATORS[kind](cluster, from, input);
            send(cluster, from, receivers, &[&[kind as u8], &fields[..]].concat());
        }
        _ => {}
    }
}

/// The question of a census, or a response: without a vote, with a failing disk, with a vote, or halted.
fn census(input: &mut Input<'_>) -> Vec<u8> {
    if input.flag() {
        return census_response(input.number(), u64::MAX - 1 - input.below(4) as u64);
    }
    let mut out = vec![10, 0];
    out.put_integer(CENSUS);
    out
}

pub(crate) fn census_response(born: u64, height: u64) -> Vec<u8> {
    let mut out = vec![11, 0];
    [CENSUS, born, height].into_iter().for_each(|field| out.put_integer(field));
    out.push(0);
    out
}

/// Sends 3 MB of a state that nobody has asked for.
fn flood_with_state(cluster: &mut Cluster, from: usize, receivers: u8) {
    const FRAMES: u64 = 50;
    for frame in 0..FRAMES {
        let mut message = vec![7];
        [1 << 40, FRAMES * PARTS as u64, frame * 64].into_iter().for_each(|field| message.put_integer(field));
        message.put_block(&[1; PARTS]);
        send(cluster, from, receivers, &message);
    }
}

/// Proposes long batches for rounds far ahead.
fn flood_with_rounds(cluster: &mut Cluster, receivers: u8) {
    cluster.is_liar_silent = true;
    let commands = commands(cluster, LIAR, 1 << 20, MAX_COMMAND).repeat(3);
    let leader = cluster.honest().leader();
    let place = cluster.honest().seats().iter().position(|id| Some(*id) == leader).unwrap_or(0) as u64;
    for turn in 0..40 {
        let round = 1_000_000 + 4 * turn + (4 - place) % 4;
        let fields = signed_proposal(cluster, [next(cluster), round + 1, 0], &batch(id(cluster, LIAR), 0, &commands));
        send(cluster, LIAR, receivers, &[&[1], &fields[..]].concat());
    }
}

/// Votes for two values in one round. The honest seats then agree on the proof.
fn vote_twice(cluster: &mut Cluster, receivers: u8) {
    for value in [1, 2] {
        let mut fields = vec![0];
        fields.put_integer(next(cluster));
        fields.extend([1, LIAR as u8]);
        fields.extend([value; 32]);
        let signature = sign(cluster, LIAR, &[b"vote", &fields[..]].concat());
        send(cluster, LIAR, receivers, &[&[2], &fields[..], &[1], &signature].concat());
    }
}

/// Proposes empty batches for six seconds, with or without their time, while an honest write may wait.
fn lead_without_work(cluster: &mut Cluster, input: &mut Input<'_>) {
    const PAUSE_MS: u64 = 200;
    cluster.is_liar_silent = true;
    let elapsed = if input.flag() { PAUSE_MS } else { 0 };
    if input.flag() {
        cluster.ask();
    }
    let first = next(cluster);
    for _ in 0..30 {
        cluster.run(Duration::from_millis(PAUSE_MS));
        let fields = signed_proposal(cluster, [next(cluster), 1, 0], &batch(id(cluster, LIAR), elapsed, &[]));
        send(cluster, LIAR, u8::MAX, &[&[1], &fields[..]].concat());
    }
    let has_lead = cluster.honest().leader() == Some(id(cluster, LIAR));
    let lost = Duration::from_millis((next(cluster) - first) * (PAUSE_MS - elapsed));
    assert!(!has_lead || lost < TIMEOUT, "decided time has lost {lost:?}");
}

/// Sends a message to the honest seats whose bits are set, in pieces if it fits no frame.
fn send(cluster: &mut Cluster, from: usize, receivers: u8, message: &[u8]) {
    // The version ends a datagram, and only a digest follows it.
    let version = [9, 0];
    let is_digest = message.first() == Some(&13);
    let messages = if is_digest { [&version, message] } else { [message, &version] };
    let whole = [&name(cluster), &messages.concat()[..]].concat();
    let checksum = siphasher::sip::SipHasher13::new().hash(&whole);
    for to in (WRITER..STRANGER).filter(|to| receivers >> to & 1 == 1) {
        if transmit(cluster, from, to, &whole) {
            continue;
        }
        for (bytes, index) in whole.chunks(30_000).zip(0..) {
            let mut piece = [&name(cluster)[..], &[12], &checksum.to_le_bytes()].concat();
            piece.put_integer(whole.len() as u64);
            piece.put_integer(index);
            piece.put_block(bytes);
            transmit(cluster, from, to, &piece);
        }
    }
}

fn transmit(cluster: &mut Cluster, from: usize, to: usize, bytes: &[u8]) -> bool {
    let receiver = id(cluster, to);
    let is_sent = cluster.members[from].node.send_to(cluster.now, receiver, PORT, bytes).is_ok();
    cluster.run(Duration::from_micros(100));
    is_sent
}

fn name(cluster: &Cluster) -> [u8; 8] {
    cluster.honest().id().expect("it is founded").to_le_bytes()
}

fn id(cluster: &Cluster, at: usize) -> NodeId {
    cluster.members[at].key.id()
}

fn next(cluster: &Cluster) -> u64 {
    cluster.honest().moment().height + 1
}

fn sign(cluster: &Cluster, by: usize, bytes: &[u8]) -> [u8; 96] {
    cluster.members[by].key.sign_for("gossip-committee", &[&name(cluster), bytes].concat())
}

/// Mostly a height near the next one.
fn height(cluster: &Cluster, input: &mut Input<'_>) -> u64 {
    match input.below(8) {
        0..4 => next(cluster),
        4 => next(cluster) + 1,
        5 => next(cluster) - 1,
        _ => input.number(),
    }
}

/// A round plus one: mostly an early one, or one around the highest.
pub(crate) fn round(input: &mut Input<'_>) -> u64 {
    match input.byte() {
        early @ 0..192 => u64::from(early % 6),
        late => (1_u64 << (28 + late % 5)) + u64::from(late / 8 % 4) - 2,
    }
}

/// One command of a member. Each is the first of a generation, so that it can be decided.
fn commands(cluster: &Cluster, by: usize, generation: u64, len: usize) -> Vec<u8> {
    let mut numbers = Vec::new();
    numbers.put_integer(generation);
    numbers.put_integer(1);
    let mut command = vec![0; len];
    if cluster.honest().faults() == Faults::Lies {
        command.extend(sign(cluster, by, &[b"command", &numbers[..], &command].concat()));
    }
    let mut out = [&id(cluster, by).as_bytes()[..], &numbers, &[1]].concat();
    out.put_block(&command);
    out
}

fn batch(by: NodeId, elapsed: u64, commands: &[u8]) -> Vec<u8> {
    let mut out = by.as_bytes().to_vec();
    out.put_integer(elapsed);
    out.extend(commands);
    out
}

fn any_batch(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let commands = if input.flag() { ask(cluster, from, input) } else { Vec::new() };
    batch(id(cluster, input.below(5)), input.number(), &commands)
}

/// The fields of a proposal from the liar's seat. `head` has height, round and valid round.
fn signed_proposal(cluster: &Cluster, head: [u64; 3], batch: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    head.into_iter().for_each(|field| out.put_integer(field));
    out.push(LIAR as u8);
    let signature = sign(cluster, LIAR, &[b"proposal", &out[..], &Sha256::digest(batch)].concat());
    out.put_block(batch);
    [&out[..], &[1], &signature, &[0]].concat()
}

fn ask(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let len = LENGTHS[input.below(LENGTHS.len())];
    cluster.decided_bytes += if len <= MAX_COMMAND { len } else { 0 };
    commands(cluster, from, input.counter(), len)
}

fn proposal(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let head = [height(cluster, input), round(input), round(input)];
    let batch = any_batch(cluster, from, input);
    signed_proposal(cluster, head, &batch)
}

fn vote(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let bits = input.below(4) as u8;
    let mut out = vec![bits];
    out.put_integer(height(cluster, input));
    out.put_integer(round(input));
    out.push(if input.flag() { LIAR as u8 } else { input.byte() });
    if bits < 2 {
        out.extend(Sha256::digest(batch(id(cluster, LIAR), input.number(), &[])));
    }
    let signature = sign(cluster, from, &[b"vote", &out[..]].concat());
    [&out[..], &[1], &signature].concat()
}

fn decision(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let mut out = heights::<1>(cluster, from, input);
    out.put_block(&any_batch(cluster, from, input));
    out.put_integer(round(input));
    let votes = input.below(5);
    out.push(votes as u8);
    for _ in 0..votes {
        out.extend([input.below(5) as u8, 1]);
        out.extend(sign(cluster, from, b"vote"));
    }
    out
}

fn heights<const N: usize>(cluster: &mut Cluster, _: usize, input: &mut Input<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    (0..N).for_each(|_| out.put_integer(height(cluster, input)));
    out
}

fn part(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let mut out = heights::<1>(cluster, from, input);
    let bytes = if input.flag() { vec![0; 900] } else { input.bytes(255).to_vec() };
    out.put_integer(if input.flag() { bytes.len() as u64 } else { input.number() });
    out.put_integer(input.number());
    out.put_block(&bytes);
    out
}

fn sum(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    [heights::<1>(cluster, from, input), Sha256::digest([0; 900]).to_vec(), flag(cluster, from, input)].concat()
}

fn flag(_: &mut Cluster, _: usize, input: &mut Input<'_>) -> Vec<u8> {
    vec![u8::from(input.flag())]
}

fn bound(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    let fields = heights::<4>(cluster, from, input);
    let signature = sign(cluster, from, &[b"bound", &id(cluster, WRITER).as_bytes()[..], &fields].concat());
    [&fields[..], &[1], &signature].concat()
}

fn raw(_: &mut Cluster, _: usize, input: &mut Input<'_>) -> Vec<u8> {
    input.bytes(255).to_vec()
}

fn digest(cluster: &mut Cluster, from: usize, input: &mut Input<'_>) -> Vec<u8> {
    [heights::<1>(cluster, from, input), input.number().to_le_bytes().to_vec()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_message_has_a_generator() {
        let page = include_str!("../../../../docs/internals/wire-format.md");
        let section = page.split("### The committee").nth(1).unwrap();
        let table = section.split("\n\n").find(|block| block.starts_with('|')).unwrap();
        let kinds = table.lines().filter_map(|row| row.split('|').nth(1)?.trim().parse::<usize>().ok());
        assert!(kinds.eq(0..GENERATORS.len()));
    }
}
