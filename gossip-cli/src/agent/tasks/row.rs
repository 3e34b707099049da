//! Tasks and workers as JSON.

use std::net::SocketAddr;

use gossip_core::{Instant, Node, NodeId};
use gossip_tasks::{Advert, Copies, Evidence, Outcome, Record, Skill, State, TaskId, Tasks, Why};
use serde_json::{Map, Value, json};

use crate::digits::put_text;
use crate::profile::Profile;

/// Maximum length of the reason for a failure in a list. The result of the task has all of it.
const MAX_COMPLAINT: usize = 200;

/// One task, as far as this agent knows it. `result` adds the output of the task, or the reason why it failed.
pub(in crate::agent) fn row(
    tasks: &mut Tasks,
    node: &Node<SocketAddr>,
    now: Instant,
    id: TaskId,
    result: bool,
) -> Option<Value> {
    let members = node.members();
    let name = |id: NodeId| Profile::decode(id, members.get(id).map_or(&[], |member| member.metadata)).name;
    let keepers: Vec<String> = tasks.keepers(id.origin.id).iter().map(|keeper| name(keeper.id)).collect();
    let (why, copies) = (tasks.why(id), tasks.copies(node, id));
    let pause =
        tasks.retry_at(id).map(|at| format!("it failed, and starts again in {:.1} s", at.since(now).as_secs_f64()));
    let record = tasks.get(id)?;
    let worker = match &record.state {
        State::Waiting => None,
        State::Running(worker) => Some(worker.id),
        State::Ended { by, .. } => Some(*by),
    };
    let ms = |since: Instant| u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX);
    let mut row = json!({
        "task": id.to_string(),
        "state": state(record),
        "can": &*record.task.skill,
        "owner": keepers.first(),
        "copies": keepers.get(1..).unwrap_or_default(),
        "copies_held": copies.map(|copies| copies.held),
        "copies_promised": copies.map(|copies| copies.promised),
        "warning": copies.filter(Copies::is_short).map(shortage),
        "worker": worker.map(name),
        "try": record.starts,
        "retries": record.task.retries,
        "priority": record.task.priority,
        "age_ms": ms(record.submitted),
        "state_ms": ms(record.since),
        "progress": record.progress,
        "why": why.map(|why| reason(why, &record.task.skill, tasks, name)).or(pause).or_else(|| complaint(record)),
    });
    if let (true, State::Ended { result, .. }, Value::Object(row)) = (result, &record.state, &mut row) {
        put_text(row, "result", result);
    }
    Some(row)
}

fn shortage(Copies { held, promised }: Copies) -> String {
    let risk = if held == 0 { "only this agent has it" } else { "too few members can keep it" };
    format!("the task has {held} of {promised} promised copies: {risk}")
}

fn state(record: &Record) -> &'static str {
    match (&record.state, record.outcome()) {
        (State::Running(_), _) => "running",
        (_, None) => "waiting",
        (_, Some(Outcome::Done)) => "done",
        (_, Some(Outcome::Failed)) => "failed",
        (_, Some(Outcome::Lost)) => "lost",
        (_, Some(Outcome::Cancelled)) => "cancelled",
        (_, Some(Outcome::Expired)) => "expired",
    }
}

/// The first line of the reason why a task was not done.
fn complaint(record: &Record) -> Option<String> {
    let State::Ended { outcome: Outcome::Failed | Outcome::Lost, result, .. } = &record.state else { return None };
    let text = String::from_utf8_lossy(&result[..result.len().min(MAX_COMPLAINT)]);
    text.lines().next().map(str::to_owned)
}

fn reason(why: Why, skill: &Skill, tasks: &Tasks, name: impl Fn(NodeId) -> String) -> String {
    let mut workers =
        tasks.workers().filter(|(id, advert, _)| tasks.is_unreachable(*id) && advert.skills.contains(skill));
    if let (Why::Busy { .. }, Some((worker, ..))) = (why, workers.next()) {
        return format!("{} can \"{skill}\", but does not answer this agent", name(worker));
    }
    match why {
        Why::NoPermit => "the committee has not permitted the start yet".into(),
        Why::NoWorker => format!("no live member can \"{skill}\""),
        Why::Busy { workers: 1 } => format!("the only worker that can \"{skill}\" is busy"),
        Why::Busy { workers } => format!("all {workers} workers that can \"{skill}\" are busy"),
        Why::Resting { workers } => format!("workers that can \"{skill}\" rest after failures: {workers}"),
        Why::Elsewhere(owner) => format!("{} decides that", name(owner)),
    }
}

/// Numbers of tasks: those that wait or run here, and how those that were submitted here have ended.
pub(in crate::agent) fn counts(tasks: &Tasks) -> [(&'static str, u64); 9] {
    let counters = tasks.counters();
    [
        ("waiting", tasks.waiting() as u64),
        ("running", tasks.running() as u64),
        ("started", counters.started),
        ("submitted", counters.submitted),
        ("done", counters.done),
        ("failed", counters.failed),
        ("lost", counters.lost),
        ("cancelled", counters.cancelled),
        ("expired", counters.expired),
    ]
}

/// A worker, and the experience of this agent with it.
pub(in crate::agent) fn worker(name: String, id: NodeId, advert: &Advert, evidence: Evidence, now: Instant) -> Value {
    let count = |thousandths: u32| f64::from(thousandths) / 1000.0;
    let mut row = Map::new();
    row.insert("name".into(), name.into());
    row.insert("id".into(), id.to_string().into());
    row.insert("can".into(), advert.skills.iter().map(|skill| skill.to_string()).collect());
    row.insert("slots".into(), advert.slots.into());
    row.insert("done".into(), count(evidence.done()).into());
    row.insert("failed".into(), count(evidence.failed()).into());
    row.insert("lost".into(), count(evidence.lost()).into());
    let took = Some(evidence.took()).filter(|took| !took.is_zero());
    row.insert("typical_ms".into(), took.map(|took| took.as_millis() as u64).into());
    row.insert("rests_ms".into(), (evidence.rests_until().since(now).as_millis() as u64).into());
    Value::Object(row)
}
