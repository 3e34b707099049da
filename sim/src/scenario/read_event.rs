//! Reads the events of a scenario, and the load that they describe.

use std::time::Duration;

use super::error::{ScenarioError, suggestion};
use super::lasting::{HANDICAPS, read_handicap};
use super::lifecycle::{OPERATIONS, read_operation};
use super::read::{read_keyring, read_node, read_nodes};
use super::read_fault::{read_fault, read_who};
use super::read_member::{WORKS, read_work};
use super::read_obstacle::{OBSTACLES, read_obstacle};
use super::reader::{Field, Section};
use super::spec::{Action, Broadcast, Class, Event, From, Kv, Op, Rekey, Subscribe};

const ACTIONS: [&str; 39] = [
    "crash",
    "restart",
    "leave",
    "partition",
    "pause",
    "lag",
    "link",
    "cut",
    "nat",
    "tcp_only",
    "move",
    "clock",
    "churn",
    "byzantine",
    "loss",
    "subscribe",
    "keyring",
    "broadcast",
    "kv",
    "full",
    "slow_disk",
    "committee",
    "lock",
    "agreed",
    "proposal",
    "task",
    "write",
    "message",
    "expiring",
    "restore",
    "send",
    "delete",
    "start",
    "stop",
    "script",
    "rollout",
    "turns",
    "unread",
    "limits",
];
const NOT_BUILT: [&str; 1] = ["aggregate"];

const MANY: usize = 1_000_000;
/// Maximum number of topics that a node can restrict itself to.
const MAX_TOPICS: usize = 59;
/// Maximum size of a message's payload, in bytes.
const LONGEST: usize = 100_000_000;

/// Returns why an event cannot be part of this kind of scenario.
type Misfit<'a> = &'a dyn Fn(&Action) -> Option<&'static str>;

pub(super) fn read_events(
    root: &mut Section<'_>,
    nodes: usize,
    duration: Duration,
    misfit: Misfit<'_>,
) -> Result<Vec<Event>, ScenarioError> {
    let Some(field) = root.optional("event") else { return Ok(Vec::new()) };
    let mut events =
        field.items()?.map(|item| read_event(&item, nodes, duration, misfit)).collect::<Result<Vec<_>, _>>()?;
    events.sort_by_key(|event| event.at);
    Ok(events)
}

fn read_event(field: &Field<'_>, nodes: usize, duration: Duration, misfit: Misfit<'_>) -> Result<Event, ScenarioError> {
    let mut section = field.section()?;
    let at_field = section.required("at")?;
    let at = at_field.duration()?;
    if at > duration {
        return Err(at_field.error("is after the end of the scenario"));
    }
    for key in NOT_BUILT {
        section.not_built(key)?;
    }
    let mut actions = ACTIONS.iter().filter_map(|key| section.optional(key).map(|field| (*key, field)));
    let (first, second) = (actions.next(), actions.next());
    let Some((key, action)) = first else {
        let written = section.keys().find(|key| *key != "at").unwrap_or("");
        let known = ACTIONS.join(", ");
        let what = if written.is_empty() { String::new() } else { format!(", not `{written}`") };
        let suggestion = suggestion(written, ACTIONS);
        return Err(section.error("", format!("must say what happens: one of {known}{what}{suggestion}")));
    };
    if let Some((other, field)) = second {
        return Err(field.error(format!("an event cannot be both `{key}` and `{other}`: write two events")));
    }
    section.finish()?;
    let event = Event { at, action: read_action(key, &action, nodes, at)? };
    misfit(&event.action).map_or(Ok(event), |why| Err(action.error(why)))
}

fn read_action(key: &str, field: &Field<'_>, nodes: usize, at: Duration) -> Result<Action, ScenarioError> {
    if key == "loss" {
        return field.share().map(Action::Loss);
    }
    let mut section = field.section()?;
    let action = match key {
        "subscribe" => Action::Subscribe(read_subscribe(&mut section, nodes)?),
        "keyring" => {
            let lines = read_keyring(&section.required("lines")?)?;
            let spread = section.optional("spread").map_or(Ok(Duration::ZERO), |field| field.duration())?;
            Action::Keyring(Rekey { lines, spread })
        }
        "broadcast" => Action::Broadcast(read_broadcast(&mut section, nodes)?),
        "kv" => Action::Kv(read_kv(&mut section, nodes)?),
        other if OPERATIONS.contains(&other) => Action::Operation(read_operation(other, &mut section, nodes)?),
        other if HANDICAPS.contains(&other) => Action::Handicap(read_handicap(other, &mut section, nodes, at)?),
        other if OBSTACLES.contains(&other) => Action::Obstacle(read_obstacle(other, &mut section, nodes)?),
        other => match WORKS.iter().find(|(name, _)| *name == other) {
            Some((_, kind)) => Action::Work(read_work(*kind, &mut section, nodes)?),
            None => read_fault(other, &mut section, nodes, at)?,
        },
    };
    section.finish()?;
    Ok(action)
}

fn read_subscribe(section: &mut Section<'_>, nodes: usize) -> Result<Subscribe, ScenarioError> {
    let field = section.required("topics")?;
    let topics = field.items()?.map(|item| item.text().map(str::to_owned)).collect::<Result<Vec<_>, _>>()?;
    if topics.len() > MAX_TOPICS {
        return Err(field.error(format!("must be at most {MAX_TOPICS} topics")));
    }
    Ok(Subscribe { who: read_who(section, nodes)?, topics })
}

fn read_broadcast(section: &mut Section<'_>, nodes: usize) -> Result<Broadcast, ScenarioError> {
    let from = section.optional("from").map_or(Ok(From::Random), |field| read_actors(&field, nodes))?;
    let (times, every) = read_repetition(section)?;
    let bytes = section.optional("bytes").map_or(Ok(256), |field| field.count(1..=LONGEST))?;
    let class = section.optional("class").map_or(Ok(Class::Normal), |field| read_class(&field))?;
    let topic = section.optional("topic").map_or(Ok("t"), |field| field.text())?.to_owned();
    let warmup = section.optional("warmup").map_or(Ok(0), |field| field.count(0..=times))?;
    Ok(Broadcast { from, times, every, bytes, class, topic, warmup })
}

fn read_class(field: &Field<'_>) -> Result<Class, ScenarioError> {
    match field.text()? {
        "urgent" => Ok(Class::Urgent),
        "normal" => Ok(Class::Normal),
        "bulk" => Ok(Class::Bulk),
        other => Err(field.error(format!("unknown class `{other}`: use urgent, normal or bulk"))),
    }
}

fn read_kv(section: &mut Section<'_>, nodes: usize) -> Result<Kv, ScenarioError> {
    let on = section.optional("on").map_or(Ok(From::Random), |field| {
        if field.text()? == "all" { Ok(From::All) } else { read_actor(&field, nodes) }
    })?;
    let field = section.required("op")?;
    let op = match field.text()? {
        "set" => Op::Set,
        "delete" => Op::Delete,
        "race" => Op::Race,
        "add" => Op::Add,
        "insert" => Op::Insert,
        "remove" => Op::Remove,
        other => return Err(field.error(format!("unknown op `{other}`: use set, delete, add, insert, remove or race"))),
    };
    let keys = section.required("keys")?.count(1..=MANY)?;
    let prefix = section.optional("prefix").map_or(Ok("k"), |field| field.text())?.to_owned();
    // At least 8 bytes that follow from the key's number, so that no two keys are equal.
    let least = prefix.len() + 8;
    let key_bytes = section.optional("key_bytes").map(|field| field.count(least..=255)).transpose()?;
    let values = section.optional("values").map_or(Ok(32), |field| field.count(1..=MANY))?;
    let (times, every) = read_repetition(section)?;
    let shared = section.optional("shared").map_or(Ok(true), |field| field.boolean())?;
    Ok(Kv { on, op, keys, prefix, key_bytes, values, times, every, shared })
}

pub(super) fn read_actors(field: &Field<'_>, nodes: usize) -> Result<From, ScenarioError> {
    if field.is_list() {
        return read_nodes(field, nodes).map(From::OneOf);
    }
    if field.text()? == "all" { Ok(From::All) } else { read_actor(field, nodes) }
}

fn read_actor(field: &Field<'_>, nodes: usize) -> Result<From, ScenarioError> {
    match field.text()? {
        "random" => Ok(From::Random),
        _ => read_node(field, nodes).map(From::Node),
    }
}

pub(super) fn read_repetition(section: &mut Section<'_>) -> Result<(usize, Duration), ScenarioError> {
    let times = section.optional("times").map_or(Ok(1), |field| field.count(1..=MANY))?;
    let every = section.optional("every").map_or(Ok(Duration::ZERO), |field| field.duration())?;
    Ok((times, every))
}
