//! Generates application calls from the fuzzer's input. The member may reject them.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{Command, Condition, Kind, Name};
use gossip_committee::{Faults, MAX_COMMAND};
use gossip_core::aggregate::Contribution;
use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::{Instant, NodeId};
use gossip_member::query::Query;
use gossip_member::{Growth, Member};
use gossip_tasks::{TaskId, Verdict};

use super::machine::{Machine, NAMES, id};
use crate::input::Input;
use crate::tasks::{any_task, skill};

/// Lengths of values and messages: short ones, and those that need several datagrams.
const LENGTHS: [usize; 4] = [1, 100, 3000, MAX_COMMAND - 100];

pub(crate) fn call(machine: &mut Machine, now: Instant, input: &mut Input<'_>) {
    match input.below(8) {
        0..3 => committee(&mut machine.member, now, input),
        3..5 => tasks(machine, now, input),
        5 => keys(&mut machine.member, now, input),
        _ => messages(&mut machine.member, now, input),
    }
}

fn value(input: &mut Input<'_>) -> Vec<u8> {
    vec![1; LENGTHS[input.below(LENGTHS.len())]]
}

fn some_members(input: &mut Input<'_>) -> Vec<NodeId> {
    let bits = input.byte();
    (0..NAMES.len()).filter(|at| bits >> at & 1 == 0).map(id).collect()
}

fn committee(member: &mut Member<u64>, now: Instant, input: &mut Input<'_>) {
    let Member { node, services } = member;
    let client = services.committee();
    match input.below(12) {
        0 => _ = client.set_members(node, now, &some_members(input), Faults::Crashes),
        1 => {
            let wish = Growth { size: input.below(4), tags: BTreeMap::new() };
            _ = services.resize_committee(now, wish, Faults::Crashes);
        }
        2 | 3 => {
            let kind = if input.flag() { Kind::Role } else { Kind::Lock };
            _ = client.claim(node, now, Name { kind, text: "l".into() }, input.text(4));
        }
        4 => client.release(node, now, input.below(4) as u64),
        5 => _ = client.read(node, now, "k"),
        6 => {
            let check = client.check(node, now);
            _ = (client.is_current(check), client.held(1, now), client.valid_until());
        }
        7 => client.follow(node, now),
        _ => _ = client.ask(node, now, &command(input)),
    }
}

fn command(input: &mut Input<'_>) -> Command {
    match input.below(6) {
        0 => Command::Propose {
            text: input.text(4),
            percent: input.byte(),
            time: input.number(),
            voters: some_members(input),
        },
        1 => Command::Vote { id: input.number(), yes: input.flag(), reason: input.text(4) },
        2 => permit(input),
        _ => Command::Write {
            key: ["k", "l", "_committee"][input.below(3)].into(),
            value: (!input.flag()).then(|| value(input)),
            condition: if input.flag() { Condition::Version(input.number()) } else { Condition::Always },
        },
    }
}

/// Writes a permit, a reservation, a mark or the floor of permits, with any numbers.
fn permit(input: &mut Input<'_>) -> Command {
    let origin = format!("started/{:.8}.{}", id(0).to_string(), input.number());
    let [first, second] = [input.number(), input.number()];
    let (key, value) = match input.below(4) {
        0 if input.escape() => {
            let values = [
                format!("reserved/{first}"),
                format!("unchecked/{first}"),
                format!("a.1 1:{first:x}-{second}:reserved {first} {second}"),
            ];
            (format!("{origin}.t1/1"), values[input.below(values.len())].clone())
        }
        0 => (format!("{origin}.t1/1"), format!("a.1 1 {first} {second}")),
        1 => (format!("{origin}.t{first}/1"), format!("a.1 {second}")),
        2 => (origin, format!("{first}/{second}")),
        _ => ("started/floor".into(), format!("{first}/{second}")),
    };
    Command::Write { key, value: Some(value.into()), condition: Condition::Always }
}

fn tasks(machine: &mut Machine, now: Instant, input: &mut Input<'_>) {
    let Member { node, services } = &mut machine.member;
    let own = TaskId { origin: node.identity(), number: input.below(4) as u64 };
    match input.below(12) {
        0..3 => _ = services.tasks().work(node, now, &[skill("s"), skill("t")], 1),
        3 => services.cancel_task(node, now, own),
        4 => {
            let verdict = if input.flag() { Verdict::Bad } else { Verdict::Good };
            _ = services.tasks().rate(node, now, machine.seen.ended.pop().unwrap_or(own), verdict);
        }
        5 => services.leave(node, now),
        _ => {
            let (task, extras) = any_task(input);
            if services.may_submit(now, &extras) {
                _ = services.tasks().submit_with(node, now, task, extras);
            }
        }
    }
}

/// The key may be a reserved one.
fn keys(member: &mut Member<u64>, now: Instant, input: &mut Input<'_>) {
    let Member { node, services } = member;
    let scope = if input.flag() { Scope::Own(node.identity().id) } else { Scope::Shared };
    let key = [&b"k"[..], b"l", b"work", b"_committee"][input.below(4)];
    let options = WriteOptions { expires: input.flag().then_some(Duration::from_secs(2)), expect: None };
    let mut store = node.kv_mut(now);
    match input.below(6) {
        0 => _ = store.delete(scope, key),
        1 => _ = store.update(scope, key, |content, pen| content.counter().add(pen, 1)),
        2 => _ = store.set(scope, key, input.bytes(255)),
        3 => _ = node.aggregates_mut(now).contribute("a", &Contribution::Number(input.float())),
        _ => _ = store.set_with(scope, key, &value(input), &options),
    }
    services.save();
}

fn messages(member: &mut Member<u64>, now: Instant, input: &mut Input<'_>) {
    let Member { node, services } = member;
    let to = id(input.below(NAMES.len()));
    match input.below(8) {
        0 => _ = node.broadcasts_mut(now).send(b"topic", &value(input)),
        1 => _ = node.send_to(now, to, input.below(8) as u8, input.bytes(255)),
        2 => _ = node.send_to(now, to, 0, &value(input)),
        3 => _ = services.inbox().map(|inbox| inbox.remove(node, input.number())),
        4 => _ = services.reach().ask(node, now, Duration::from_secs(1)),
        5 => _ = services.queries().request(node, now, to, query(input)),
        6 => _ = services.queries().ask(node, now, query(input)),
        _ => _ = node.force_leave(now, to),
    }
}

/// The name chooses the handler's behaviour.
pub(crate) fn query(input: &mut Input<'_>) -> Query {
    Query {
        name: ["echo", "none", "fail"][input.below(3)].into(),
        data: value(input),
        tags: input.flag().then(|| ("zone".into(), "b".into())).into_iter().collect(),
        timeout: Duration::from_secs(2),
    }
}
