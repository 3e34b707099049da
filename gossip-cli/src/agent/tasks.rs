//! Tasks and workers as the API shows them.

use std::net::SocketAddr;

use gossip_api::{Task, TaskCounts, TaskState, Worker, millis};
use gossip_core::{Instant, Node, NodeId};
use gossip_tasks::{Advert, Copies, Counters, Evidence, Outcome, Record, Skill, State, TaskId, Tasks, Why};

use crate::profile::Profile;

/// Maximum length of the reason for a failure in a list. The result of the task has all of it.
const MAX_COMPLAINT: usize = 200;

/// One task, as far as this agent knows it. It lacks the result.
pub(super) fn row(tasks: &mut Tasks, node: &Node<SocketAddr>, now: Instant, id: TaskId) -> Option<Task> {
    let members = node.members();
    let name = |id: NodeId| Profile::decode(id, members.get(id).map_or(&[], |member| member.metadata)).name;
    let keepers: Vec<String> = tasks.keepers(id.origin.id).iter().map(|keeper| name(keeper.id)).collect();
    let (why, copies) = (tasks.why(id), tasks.copies(node, id));
    let pause =
        tasks.retry_at(id).map(|at| format!("it failed, and starts again in {:.1} s", at.since(now).as_secs_f64()));
    let too_old = why.filter(|why| matches!(why, Why::Busy { .. }) && tasks.lacks_new_worker(id));
    let too_old = too_old.map(|_| "its input is too large for the version of its workers: upgrade one".to_owned());
    let record = tasks.get(id)?;
    let worker = match &record.state {
        State::Waiting => None,
        State::Running(worker) => Some(worker.id),
        State::Ended { by, .. } => Some(*by),
    };
    Some(Task {
        task: id.to_string(),
        state: state(record),
        can: record.task.skill.to_string(),
        owner: keepers.first().cloned(),
        copies: keepers.get(1..).unwrap_or_default().to_vec(),
        copies_held: copies.map(|copies| copies.held),
        copies_promised: copies.map(|copies| copies.promised),
        warning: copies.filter(Copies::is_short).map(shortage),
        worker: worker.map(name),
        attempt: record.starts,
        retries: record.task.retries,
        priority: record.task.priority,
        age_ms: millis(now.since(record.submitted)),
        state_ms: millis(now.since(record.since)),
        progress: record.progress.clone(),
        why: too_old
            .or_else(|| why.map(|why| reason(why, &record.task.skill, tasks, name)))
            .or(pause)
            .or_else(|| complaint(record)),
        part: None,
        result: None,
        result_hex: None,
    })
}

pub(super) fn shortage(Copies { held, promised }: Copies) -> String {
    let risk = if held == 0 { "only this agent has it" } else { "too few members can keep it" };
    format!("the task has {held} of {promised} promised copies: {risk}")
}

pub(super) fn state(record: &Record) -> TaskState {
    match (&record.state, record.outcome()) {
        (State::Running(_), _) => TaskState::Running,
        (_, None) => TaskState::Waiting,
        (_, Some(Outcome::Done)) => TaskState::Done,
        (_, Some(Outcome::Failed)) => TaskState::Failed,
        (_, Some(Outcome::Lost)) => TaskState::Lost,
        (_, Some(Outcome::Cancelled)) => TaskState::Cancelled,
        (_, Some(Outcome::Expired)) => TaskState::Expired,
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
pub(super) fn counts(tasks: &Tasks) -> TaskCounts {
    let Counters { started, submitted, done, failed, lost, cancelled, expired, .. } = *tasks.counters();
    let (waiting, running) = (tasks.waiting(), tasks.running());
    TaskCounts { waiting, running, started, submitted, done, failed, lost, cancelled, expired }
}

/// A worker, and the experience of this agent with it.
pub(super) fn worker(name: String, id: NodeId, advert: &Advert, evidence: Evidence, now: Instant) -> Worker {
    let count = |thousandths: u32| f64::from(thousandths) / 1000.0;
    Worker {
        name,
        id: id.to_string(),
        can: advert.skills.iter().map(|skill| skill.to_string()).collect(),
        slots: advert.slots,
        done: count(evidence.done()),
        failed: count(evidence.failed()),
        lost: count(evidence.lost()),
        typical_ms: Some(evidence.took()).filter(|took| !took.is_zero()).map(millis),
        rests_ms: millis(evidence.rests_until().since(now)),
    }
}
