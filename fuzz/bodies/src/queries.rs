//! Fuzz target for the smaller protocols of full members: queries, reachability tests, trust ratings (opinions) and
//! metadata. One of the three members is Byzantine.

use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::reserved::{key, port, topic};
use gossip_member::query::Workload;
use gossip_member::{Member, Phase};
use siphasher::sip::SipHasher13;

use crate::input::Input;
use crate::member::calls::query;
use crate::member::machine::{self, Machine, NAMES, id};
use crate::network::{DELAY, Network};

const LIAR: usize = 2;
const STEPS: usize = 24;
/// Time in which an honest query must be answered after the last lie.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Writes a message. It may name this query or round of an honest member.
type Generator = fn(u64, &mut Input<'_>) -> Vec<u8>;

/// How a message is transported.
#[derive(Clone, Copy)]
enum Place {
    Topic(&'static [u8]),
    Port(u8),
}

/// All messages, by their names in `docs/internals/wire-format.md`.
const MESSAGES: [(&str, Place, Generator); 7] = [
    ("query", Place::Topic(topic::QUERY), question),
    ("request", Place::Port(port::QUERIES), request),
    ("response", Place::Port(port::QUERIES), response),
    ("test", Place::Topic(topic::REACH), test),
    ("token", Place::Port(port::REACHABILITY), token),
    ("report", Place::Port(port::REACHABILITY), report),
    ("report", Place::Topic(topic::REACH_REPORT), report),
];

/// The last message on that page. It follows an escape, so that the committed inputs keep their meaning.
const OFFER: (&str, Place, Generator) = ("offer", Place::Port(port::REACHABILITY), offer);

/// Takes the input as honest queries and tests, and as lies.
///
/// # Panics
/// If an honest member panics, has a score outside its range, or does not answer an honest query after the last lie.
pub fn queries(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut network = machine::cluster(None);
    let is_ready = |machines: &[Machine]| machines.iter().all(|it| it.member.services.phase() == Phase::Ready);
    assert!(network.run_until(Duration::from_secs(10), is_ready), "the members do not start");
    for host in &mut network.hosts[..LIAR] {
        host.member.services.reach().enable_connection_tests([0; 16]);
    }

    let mut number = 0;
    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        let now = network.now;
        let Member { node, services } = &mut network.hosts[0].member;
        match input.below(10) {
            0 => number = services.queries().ask(node, now, query(&mut input)).map_or(number, |(id, _)| id),
            1 => number = services.reach().ask(node, now, Duration::from_secs(1)).unwrap_or(number),
            2 => network.run(DELAY * 4 * u32::from(input.byte())),
            3 if input.escape() => _ = Workload::decode(input.bytes(255)),
            3 => publish_opinions(&mut network, &mut input),
            4 => _ = network.hosts[LIAR].member.node.set_profile(now, metadata(&mut input).as_bytes()),
            _ => send(&mut network, number, &mut input),
        }
        network.run(DELAY);
        for at in 0..NAMES.len() {
            let score = network.hosts[0].member.services.tasks().trust_mut().score(network.now, id(at));
            assert!((0.0..=1.0).contains(&score.value), "{score:?}");
        }
    }

    let Member { node, services } = &mut network.hosts[0].member;
    let (last, _) = services.queries().ask(node, network.now, query(&mut Input::new(&[]))).expect("the query is valid");
    let is_answered = |machines: &[Machine]| machines[0].seen.answered.contains(&(last, id(1)));
    assert!(network.run_until(TIMEOUT, is_answered), "the query after the last lie has no answer");
}

fn send(network: &mut Network<Machine>, number: u64, input: &mut Input<'_>) {
    let (_, place, generator) = if input.escape() { OFFER } else { MESSAGES[input.below(MESSAGES.len())] };
    let number = if input.byte() < 224 { number } else { input.number() };
    let message = if input.byte() < 240 { generator(number, input) } else { input.bytes(255).to_vec() };
    let node = &mut network.hosts[LIAR].member.node;
    for _ in 0..[1, 1, 2, 40][input.below(4)] {
        match place {
            Place::Topic(topic) => _ = node.broadcasts_mut(network.now).send(topic, &message),
            Place::Port(port) => (0..LIAR).for_each(|to| _ = node.send_to(network.now, id(to), port, &message)),
        }
    }
}

/// An end in Unix milliseconds: far ahead, or any.
fn until(input: &mut Input<'_>) -> u64 {
    if input.flag() { input.number() } else { 1 << 60 }
}

fn question(number: u64, input: &mut Input<'_>) -> Vec<u8> {
    let name = ["echo", "none", "fail"][input.below(3)];
    let tags = ["", r#","tags":{"zone":"a"}"#][input.below(2)];
    let head = format!(r#"{{"id":{number},"name":"{name}","ms":{},"until":{}{tags}}}"#, input.number(), until(input));
    [head.as_bytes(), b"\n", input.bytes(255)].concat()
}

fn request(number: u64, input: &mut Input<'_>) -> Vec<u8> {
    [&[5], &question(number, input)[..]].concat()
}

fn response(number: u64, input: &mut Input<'_>) -> Vec<u8> {
    [&[input.below(5) as u8], &number.to_be_bytes()[..], input.bytes(255)].concat()
}

fn test(number: u64, input: &mut Input<'_>) -> Vec<u8> {
    [&number.to_be_bytes()[..], &(input.number() as u32).to_be_bytes(), &until(input).to_be_bytes()].concat()
}

fn token(number: u64, _: &mut Input<'_>) -> Vec<u8> {
    [&[1], &number.to_be_bytes()[..]].concat()
}

fn offer(number: u64, input: &mut Input<'_>) -> Vec<u8> {
    [&[3], &number.to_be_bytes()[..], &[input.byte(); 16]].concat()
}

fn report(number: u64, input: &mut Input<'_>) -> Vec<u8> {
    let mut out = [&[2], &number.to_be_bytes()[..], &[input.number() as u8, input.counter() as u8]].concat();
    for _ in 0..input.below(4) {
        let halves = [id(input.below(NAMES.len())), id(input.below(NAMES.len()))];
        let bits = input.byte();
        out.extend(&halves[0].as_bytes()[..8]);
        out.extend(if bits < 128 { &halves[0].as_bytes()[8..] } else { &halves[1].as_bytes()[..8] });
        out.push(bits);
    }
    out
}

fn publish_opinions(network: &mut Network<Machine>, input: &mut Input<'_>) {
    let mut opinions = vec![1];
    for _ in 0..[1, 3, 64, 65][input.below(4)] {
        opinions.extend(SipHasher13::new().hash(id(input.below(NAMES.len())).as_bytes()).to_be_bytes());
        opinions.extend(input.array::<6>());
    }
    let lifetime = if input.flag() { Duration::from_millis(input.number()) } else { Duration::from_secs(24 * 3600) };
    let options = WriteOptions { expires: Some(lifetime), expect: None };
    let mut store = network.hosts[LIAR].member.node.kv_mut(network.now);
    _ = store.set_with(Scope::Own(id(LIAR)), key::OPINIONS, &opinions, &options);
}

/// Any text, or JSON with a name and a tag.
fn metadata(input: &mut Input<'_>) -> String {
    if input.flag() {
        return input.text(255);
    }
    format!(
        r#"{{"v":1,"n":{:?},"t":{{"zone":{:?}}},"d":{},"x":{}}}"#,
        input.text(8),
        input.text(8),
        input.flag(),
        input.flag()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_message_has_a_generator() {
        let page = include_str!("../../../docs/internals/wire-format.md");
        let section = page.split("### Queries and reachability").nth(1).unwrap();
        let table = section.split("\n\n").find(|block| block.starts_with('|')).unwrap();
        let kinds: Vec<_> = table.lines().skip(2).map(|row| row.split('|').nth(1).unwrap().trim()).collect();
        let mut generated = MESSAGES.map(|(name, ..)| name).to_vec();
        generated.dedup();
        generated.push(OFFER.0);
        assert_eq!(generated, kinds);
    }
}
