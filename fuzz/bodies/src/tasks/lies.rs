//! Generates task messages following `docs/internals/wire-format.md`, with lengths and counters near each limit.

use gossip_committee::Put as _;
use gossip_core::kv::Scope;
use gossip_core::reserved::{key, port};
use gossip_tasks::LARGE;
use siphasher::sip::SipHasher13;

use super::{LIAR, Member, NAMED};
use crate::input::Input;
use crate::network::{DELAY, Network, identity};

/// Writes the fields of one kind of message.
type Generator = fn(&mut Lie<'_, '_>);

/// The generators, indexed by message kind. Kind 16 is unassigned, so its generator tests an unknown kind.
const GENERATORS: [Generator; 18] = [
    offer, take, give, copies, reports, id, check, refuse, flag, id, byte, blob, begin, reply, piece, part, id, claims,
];
/// Lengths of inputs, results and texts: around the limits of progress, of a datagram, and of a short message.
const LENGTHS: [usize; 8] = [0, 1, 8, 200, 201, 1300, 9000, LARGE];
/// Lengths of the bodies of long messages: around their minimum, and around the maximum with the larger memory.
const LONG: [usize; 4] = [100, LARGE + 1, 100_000, 100_001];
const ADVERTS: [&str; 4] = ["slots=2 can=s", "slots=65535 can=s,t sets=s,t;u", "slots=1 can=s,u hot=s", "slots=0 can="];

struct Lie<'a, 'i> {
    input: &'a mut Input<'i>,
    out: Vec<u8>,
    /// Whether it is the head of a long message, whose inputs and results are left out.
    is_head: bool,
}

/// Lets the liar send one message, or a long one, or change its advert.
pub(super) fn tell(network: &mut Network<Member>, input: &mut Input<'_>) {
    let to = input.below(LIAR);
    let kind = input.below(GENERATORS.len() + 6);
    match kind.checked_sub(GENERATORS.len()) {
        None => send(network, to, &message(kind, false, input)),
        // Records and reports have most states.
        Some(0..3) => send(network, to, &message(3 + kind % 2, false, input)),
        Some(3..5) => send_long(network, to, input),
        Some(_) => {
            let adopts: &[u8] = if input.escape() { b" adopts=1" } else { b"" };
            let advert = ADVERTS.get(input.below(5)).map_or_else(|| input.bytes(64), |advert| advert.as_bytes());
            let advert = [advert, adopts].concat();
            _ = network.hosts[LIAR].node.kv_mut(network.now).set(Scope::Own(identity(LIAR).id), key::WORK, &advert);
        }
    }
}

fn message(kind: usize, is_head: bool, input: &mut Input<'_>) -> Vec<u8> {
    let mut lie = Lie { input, out: vec![kind as u8], is_head };
    GENERATORS[kind](&mut lie);
    lie.out
}

fn send(network: &mut Network<Member>, to: usize, message: &[u8]) {
    _ = network.hosts[LIAR].node.send_to(network.now, identity(to).id, port::TASKS, message);
    network.run(DELAY);
}

/// Announces a long message and sends its pieces, whatever the receiver replies. A piece may be left out.
fn send_long(network: &mut Network<Member>, to: usize, input: &mut Input<'_>) {
    let head = message(2 + input.below(3), true, input);
    let body = vec![1; LONG[input.below(LONG.len())]];
    let transfer = input.number();
    let mut begin = Lie { input, out: vec![12], is_head: false };
    [transfer, head.len() as u64, body.len() as u64].into_iter().for_each(|field| begin.out.put_integer(field));
    subject(&mut begin, SipHasher13::new().hash(&body));
    send(network, to, &begin.out);

    let left_out = input.below(8);
    let mut offset = 0;
    for (at, bytes) in [&head[..]].into_iter().chain(body.chunks(40_000)).enumerate() {
        let mut piece = vec![14];
        piece.put_integer(transfer);
        piece.put_integer(offset);
        piece.put_block(bytes);
        offset += bytes.len() as u64;
        if at != left_out {
            send(network, to, &piece);
        }
    }
}

fn offer(lie: &mut Lie<'_, '_>) {
    flag(lie);
    skill(lie);
}

fn take(lie: &mut Lie<'_, '_>) {
    byte(lie);
    skill(lie);
}

fn give(lie: &mut Lie<'_, '_>) {
    offer(lie);
    list(lie, &[id, start, task]);
}

fn copies(lie: &mut Lie<'_, '_>) {
    list(lie, &[id, start, age, age, task, state]);
}

fn reports(lie: &mut Lie<'_, '_>) {
    list(lie, &[id, start, member, byte, report]);
}

fn check(lie: &mut Lie<'_, '_>) {
    list(lie, &[id, start]);
}

/// Any ids, or a mark.
fn refuse(lie: &mut Lie<'_, '_>) {
    if lie.input.flag() {
        return list(lie, &[id]);
    }
    lie.out.push(0);
    member(lie);
    lie.out.put_integer(1 << 63 | lie.input.number());
    for _ in 0..2 {
        lie.out.push(1);
        task_number(lie);
    }
}

fn begin(lie: &mut Lie<'_, '_>) {
    (0..3).for_each(|_| number(lie));
    subject(lie, 0);
}

fn subject(lie: &mut Lie<'_, '_>, digest: u64) {
    let kind = lie.input.below(3) as u8;
    lie.out.push(kind);
    if kind > 0 {
        id(lie);
    }
    if kind > 1 {
        lie.out.put_integer(digest);
    }
}

fn reply(lie: &mut Lie<'_, '_>) {
    lie.out.push(lie.input.below(6) as u8);
    task_number(lie);
}

fn piece(lie: &mut Lie<'_, '_>) {
    number(lie);
    number(lie);
    blob(lie);
}

fn part(lie: &mut Lie<'_, '_>) {
    id(lie);
    start(lie);
    number(lie);
    blob(lie);
}

fn claims(lie: &mut Lie<'_, '_>) {
    flag(lie);
    list(lie, &[id, claim_list]);
}

fn claim_list(lie: &mut Lie<'_, '_>) {
    let mut claims = Vec::new();
    for _ in 0..lie.input.below(16) {
        claims.extend([lie.input.byte() % 16; 8]);
        claims.put_integer(lie.input.number());
    }
    lie.out.put_block(&claims);
}

/// Up to three items with these fields. A long message has one.
fn list(lie: &mut Lie<'_, '_>, fields: &[Generator]) {
    let items = if lie.is_head { 1 } else { 1 + lie.input.below(3) };
    (0..items).for_each(|_| fields.iter().for_each(|field| field(lie)));
}

fn task(lie: &mut Lie<'_, '_>) {
    skill(lie);
    byte(lie);
    byte(lie);
    let flags = lie.input.below(8) as u8;
    lie.out.push(flags);
    number(lie);
    number(lie);
    blob(lie);
    if flags & 4 != 0 {
        extras(lie);
    }
}

fn extras(lie: &mut Lie<'_, '_>) {
    if lie.input.escape() {
        return notes(lie);
    }
    let mut entry = vec![lie.input.below(16) as u8];
    match lie.input.below(4) {
        0 => entry.put_block(&[lie.input.byte() % 2; 16]),
        1 => entry.put_block(&[&lie.input.array::<3>()[..], b"t,u\xffzone\xffa"].concat()),
        2 => entry.put_block(&vec![0; 4093 + lie.input.below(2)]),
        _ => entry.put_block(lie.input.bytes(32)),
    }
    lie.out.put_block(&entry);
}

/// Any of the notes of a record: its claims, its returned starts, whether it stems from a disk, and its adoption.
fn notes(lie: &mut Lie<'_, '_>) {
    let mut notes = Lie { input: &mut *lie.input, out: Vec::new(), is_head: false };
    if notes.input.flag() {
        notes.out.push(6);
        claim_list(&mut notes);
    }
    if notes.input.flag() {
        let mut starts = Vec::new();
        starts.put_integer((notes.input.number() as u32).into());
        notes.out.push(8);
        notes.out.put_block(&starts);
    }
    if notes.input.flag() {
        notes.out.extend([10, 0]);
    }
    if notes.input.flag() {
        notes.out.extend([12, 1, notes.input.below(3) as u8]);
    }
    lie.out.put_block(&notes.out);
}

fn state(lie: &mut Lie<'_, '_>) {
    let kind = lie.input.below(7) as u8;
    let by_origin = if kind > 1 && lie.input.flag() { 0x80 } else { 0 };
    lie.out.push(kind | by_origin);
    match kind {
        0 => {}
        1 => member(lie),
        _ => {
            lie.out.put_node(identity(lie.input.below(4)).id);
            blob(lie);
        }
    }
}

fn report(lie: &mut Lie<'_, '_>) {
    lie.out.push(lie.input.below(6) as u8);
    blob(lie);
}

fn id(lie: &mut Lie<'_, '_>) {
    lie.out.push(0);
    member(lie);
    task_number(lie);
}

/// Mostly a member in its first generation. The fourth one is unknown, and the fifth one is a partial id.
fn member(lie: &mut Lie<'_, '_>) {
    let at = lie.input.below(5);
    lie.out.extend(if at < 4 { *identity(at).id.as_bytes() } else { *b"\x01\x01\x01\x01????????????" });
    let generation = match lie.input.byte() {
        0..192 => 1,
        192..232 => 2,
        _ => lie.input.number(),
    };
    lie.out.put_integer(generation);
}

/// Mostly a number that an honest task has, or will have soon.
fn task_number(lie: &mut Lie<'_, '_>) {
    let number = match lie.input.byte() {
        low @ 0..208 => u64::from(low) % NAMED,
        208..224 => (1 << 63) - 1,
        _ => lie.input.number() | 1 << 10,
    };
    lie.out.put_integer(number);
}

/// The number of a start: mostly an early one, or one around the highest.
fn start(lie: &mut Lie<'_, '_>) {
    let start = match lie.input.byte() {
        early @ 0..208 => u64::from(early % 3),
        208..224 => 255,
        late => u64::from(u32::MAX) + 1 - u64::from(late % 4),
    };
    lie.out.put_integer(start);
}

fn skill(lie: &mut Lie<'_, '_>) {
    lie.out.put_block(["s", "t", "u", "s,t"][lie.input.below(4)].as_bytes());
}

fn age(lie: &mut Lie<'_, '_>) {
    lie.out.put_integer(lie.input.counter());
}

fn blob(lie: &mut Lie<'_, '_>) {
    let len = if lie.is_head { 0 } else { LENGTHS[lie.input.below(LENGTHS.len())] };
    lie.out.put_block(&vec![1; len]);
}

fn number(lie: &mut Lie<'_, '_>) {
    lie.out.put_integer(lie.input.number());
}

fn byte(lie: &mut Lie<'_, '_>) {
    lie.out.push(lie.input.byte());
}

fn flag(lie: &mut Lie<'_, '_>) {
    lie.out.push(lie.input.flag().into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_message_has_a_generator() {
        let page = include_str!("../../../../docs/internals/wire-format.md");
        let section = page.split("Each direct message to port 3").nth(1).unwrap();
        let table = section.split("\n\n").find(|block| block.starts_with('|')).unwrap();
        let kinds = table.lines().filter_map(|row| row.split('|').nth(1)?.trim().parse::<usize>().ok());
        assert!(kinds.eq((0..GENERATORS.len()).filter(|&kind| kind != 16)));
    }
}
