//! Fuzz target for committees: any bytes, votes and requests for seats, in any order, with restarts between them.

use std::time::Duration;

use gossip_committee::registry::Registry;
use gossip_committee::{Committee, Faults, KEY, PORT, Put as _};
use gossip_core::direct::Direct;
use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Identity, Instant, KeyPair, Layer, Node, NodeId};

use crate::input::Input;
use crate::seats::{census_response, round};

/// Ends a datagram of the present version.
const VERSION: [u8; 2] = [9, 0];
/// The number of a committee in which the member has no seat.
const FOREIGN: u64 = 0xab;
/// The height by which a census response reports that its sender is halted.
const HALTED: u64 = u64::MAX - 4;
/// Time after which such a report expires.
const REPORT_TTL: Duration = Duration::from_secs(5);

/// Bootstraps a committee on one member, and delivers the input's messages to it. Alternatively, delivers census
/// responses to a member without a seat.
///
/// # Panics
/// If the committee panics, cannot read its own log, busy-loops, or is wrong about whether it is halted.
pub fn committee(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if input.escape() {
        return report_halts(&mut input);
    }

    let faults = if input.flag() { Faults::Lies } else { Faults::Crashes };
    let key = KeyPair::new(&[1; 32]);
    let (mut now, mut log) = (Instant::ZERO, Vec::new());
    let mut node = Node::<u64>::new(Identity::new(key.id(), 1), 1, Config::lan(), [0; 32], now)
        .expect("the configuration is valid");
    let ids = [key.id(), NodeId::from_bytes([1; 16]), NodeId::from_bytes([2; 16]), NodeId::from_bytes([3; 16])];
    let mut committee = Committee::<Registry>::new(&node);
    committee.set_key_pair(key.clone());
    committee.found(&mut node, now, &ids, faults).expect("there is none yet");
    sync(&mut committee, &mut node, now, &mut log);
    let name = name(&node);
    while !input.is_empty() {
        if input.escape() {
            let from = Identity::new(ids[input.below(ids.len())], 1);
            meet_rival(&mut committee, &mut node, now, from, &mut input);
        }
        match input.below(8) {
            0 => now += Duration::from_millis(input.number().min(10_000)),
            1 => {
                committee = Committee::open(&node, &log).expect("a member can read its own log");
                committee.set_key_pair(key.clone());
            }
            choice => {
                let from = Identity::new(ids[input.below(ids.len())], 1);
                let height = committee.moment().height + 1;
                let message = match choice {
                    5 => ask_for_seat(from),
                    6 | 7 => vote(height, &mut input),
                    _ => input.bytes(255).to_vec(),
                };
                let data = [&name, &message[..]].concat();
                let direct = Direct { from, port: PORT, data: data.into() };
                committee.handle_event(&mut node, now, &Event::Direct(direct));
            }
        }
        handle_timeouts(&mut committee, &mut node, now);
        sync(&mut committee, &mut node, now, &mut log);
        while committee.take_news().is_some() {}
    }
}

/// A member without a seat is halted while two of the three seats report that they are.
fn report_halts(input: &mut Input<'_>) {
    let mut now = Instant::ZERO;
    let ids = [1, 2, 3, 4, 5].map(|byte| NodeId::from_bytes([byte; 16]));
    let mut node =
        Node::<u64>::new(Identity::new(ids[4], 1), 1, Config::lan(), [0; 32], now).expect("the configuration is valid");
    let mut committee = Committee::<Registry>::new(&node);
    announce(&mut committee, &mut node, now, &ids[..3]);

    let mut reported_at = [None; 4];
    while !input.is_empty() {
        now += Duration::from_millis(50) * input.byte().into();
        handle_timeouts(&mut committee, &mut node, now);

        // The fourth sender has no seat.
        let from = input.below(reported_at.len());
        let height = HALTED + input.below(4) as u64;
        let data = [&FOREIGN.to_le_bytes()[..], &census_response(input.number(), height), &VERSION].concat();
        let direct = Direct { from: Identity::new(ids[from], 1), port: PORT, data: data.into() };
        committee.handle_event(&mut node, now, &Event::Direct(direct));

        if height == HALTED {
            reported_at[from] = Some(now);
        }
        let reports = reported_at[..3].iter().flatten().filter(|at| now.since(**at) < REPORT_TTL).count();
        assert_eq!(committee.is_halted(), reports >= 2, "{reports} seats report a halt");
    }
}

fn handle_timeouts(committee: &mut Committee<Registry>, node: &mut Node<u64>, now: Instant) {
    let mut calls = 0;
    while Layer::<u64>::poll_timeout(committee).is_some_and(|due| due <= now) {
        committee.handle_timeout(node, now);
        calls += 1;
        assert!(calls < 1000, "a deadline never passes");
    }
}

/// Publishes the notice of the foreign committee.
fn announce(committee: &mut Committee<Registry>, node: &mut Node<u64>, now: Instant, seats: &[NodeId]) {
    let seats = seats.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ");
    let notice = format!("committee {FOREIGN:016x}\nfaults crashes\nheight 1\nseats {seats}\nwanted {seats}\n");
    _ = node.kv_mut(now).set(Scope::Shared, KEY, notice.as_bytes());
    while let Some(event) = node.poll_event() {
        committee.handle_event(node, now, &event);
    }
}

/// Publishes the notice of another committee in which `from` has the only seat, and delivers bytes from that member,
/// either as a message of that committee or as a bootstrap message.
fn meet_rival(
    committee: &mut Committee<Registry>,
    node: &mut Node<u64>,
    now: Instant,
    from: Identity,
    input: &mut Input<'_>,
) {
    announce(committee, node, now, &[from.id]);

    let name = if input.flag() { FOREIGN } else { 0 };
    let data = [&name.to_le_bytes()[..], input.bytes(255)].concat();
    committee.handle_event(node, now, &Event::Direct(Direct { from, port: PORT, data: data.into() }));
}

/// The first command of a member, which asks for its seat.
fn ask_for_seat(from: Identity) -> Vec<u8> {
    [&[0], &from.id.as_bytes()[..], &[1, 1, 1, 3, 2, 1, 1], &VERSION].concat()
}

/// A vote without a signature, for a round around some limit.
fn vote(height: u64, input: &mut Input<'_>) -> Vec<u8> {
    let bits = input.below(4) as u8;
    let mut out = vec![2, bits];
    out.put_integer(height);
    out.put_integer(round(input));
    out.push(input.below(4) as u8);
    if bits < 2 {
        out.extend([input.byte() % 2; 32]);
    }
    [&out[..], &[0], &VERSION].concat()
}

/// Writes the log.
fn sync(committee: &mut Committee<Registry>, node: &mut Node<u64>, now: Instant, log: &mut Vec<u8>) {
    while let Some(write) = committee.take_write() {
        if write.replace {
            log.clear();
        }
        log.extend(write.bytes);
        committee.written(node, now, write.number);
    }
}

/// The number of the committee, with which each message begins.
fn name(node: &Node<u64>) -> [u8; 8] {
    let entry = node.kv().get(Scope::Shared, KEY).expect("it is announced");
    let first = str::from_utf8(entry.value).ok().and_then(|text| text.lines().next()?.strip_prefix("committee "));
    u64::from_str_radix(first.expect("it begins with the number"), 16).expect("hexadecimal digits").to_le_bytes()
}
