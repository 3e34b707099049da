//! Tasks: submitting, watching and running them.

use std::time::Duration;

use gossip_api::{
    self as api, Accepted, EndTask, Ended, ListTasks, Progress, ReportProgress, Run, SetSlots, Slots, SubmitTask,
};
use gossip_api::{Tasks, Work, Workers, millis};
use gossip_mesh::tasks::{Order, Queue};
use gossip_tasks::{InvalidSkill, Skill, SubmitError, Task, TaskId};
use hyper::StatusCode;

use super::error::{ApiError, of_key};
use super::http::request::bytes;
use super::http::stream::{self, Stream};
use super::names::name_of;
use super::state::State;
use crate::agent::tasks::{row, worker};
use crate::exit::Failure;
use crate::{digits, task};

/// Maximum time until a new task is safe. A failed member is noticed sooner.
const SAFE: Duration = Duration::from_secs(20);
/// Interval at which a client that watches a task of another member gets its state.
const REFRESH: Duration = Duration::from_secs(1);
/// Default for the maximum number of tasks in a list.
const LIMIT: u64 = 1000;

/// Submits a task, and answers once it is safe.
pub(super) async fn submit(state: &State, body: SubmitTask) -> Result<api::Task, ApiError> {
    let mut task = Task::new(skill(&body.can)?, &bytes("data", body.data, body.data_hex)?);
    task.choose_best = body.best;
    task.priority = body.priority;
    task.retries = body.retries.unwrap_or(if body.once { 0 } else { task.retries });
    task.needs_permit = body.once;
    if body.once && task.retries > 0 {
        return Err(ApiError::input("a task that starts once has no retries"));
    }
    if body.once && state.committee.with(|layer, _, _| layer.seats().is_empty()) {
        return Err(ApiError::failed("there is no committee, which has to permit the start")
            .hint("create one with `gossip committee NAME NAME NAME`, best with three or five members"));
    }
    task.expires = body.expires_ms.map(Duration::from_millis);
    task.timeout = body.timeout_ms.map(Duration::from_millis);
    submit_task(state, task).await
}

async fn submit_task(state: &State, task: Task) -> Result<api::Task, ApiError> {
    let submitted = state.tasks.submit(task).map_err(refused)?;
    let (id, safe) = submitted.ok_or_else(|| busy("the agent is stopping", "try again after its restart"))?;
    let problem = match tokio::time::timeout(SAFE, safe).await {
        Ok(Ok(())) => return show_task(&state.tasks, id, false),
        Ok(Err(error)) if error.kind == gossip_mesh::ErrorKind::Disk => format!("not saved here: {}", error.message),
        Ok(Err(_)) => "the agent stopped before all copies were made".into(),
        Err(_) => "not all copies were made in time".into(),
    };
    // Batches read the id from this text.
    let failure = Failure::unacknowledged(format!("submitted as {id}, but {problem}"));
    Err(failure.hint("the task runs all the same: `gossip tasks --json` shows its copies").into())
}

fn refused(error: SubmitError) -> ApiError {
    match error {
        SubmitError::TooLarge { .. } => ApiError::input(error)
            .with_status(StatusCode::PAYLOAD_TOO_LARGE)
            .hint("store the data elsewhere, and submit its location; the limit is tasks.max_payload"),
        SubmitError::TooMany { .. } => busy(error, "try again when some tasks have ended, or raise tasks.max_tasks"),
        _ => busy(error, "try again when some tasks have ended, or raise tasks.max_bytes"),
    }
}

fn busy(message: impl std::fmt::Display, hint: &str) -> ApiError {
    let failure = Failure::busy(message).hint(format!("nothing was submitted: {hint}"));
    ApiError::from(failure).with_status(StatusCode::SERVICE_UNAVAILABLE)
}

fn skill(text: &str) -> Result<Skill, ApiError> {
    text.parse().map_err(|error: InvalidSkill| ApiError::input(format!("{text:?}: {error}")))
}

/// Lists tasks: unfinished ones first, then the latest ends.
pub(super) fn list(state: &State, request: &ListTasks) -> Result<Tasks, ApiError> {
    let (all, limit) = (request.all, request.limit.unwrap_or(LIMIT));
    let can = request.can.as_deref().map(skill).transpose()?;
    Ok(state.tasks.with(|tasks, node, now| {
        let mut ids: Vec<_> = tasks
            .iter()
            .filter(|(_, record)| can.as_ref().is_none_or(|can| *can == record.task.skill))
            .map(|(id, record)| {
                let ended = record.has_ended().then_some(std::cmp::Reverse(record.since));
                (ended, record.submitted, id)
            })
            .collect();
        ids.retain(|(_, _, id)| {
            all || id.origin.id == state.me
                || tasks.keepers(id.origin.id).first().is_some_and(|owner| owner.id == state.me)
        });
        ids.sort_unstable();
        let count = ids.len();
        let shown = ids.into_iter().take(usize::try_from(limit).unwrap_or(usize::MAX));
        let rows: Vec<_> = shown.filter_map(|(_, _, id)| row(tasks, node, now, id, false)).collect();
        Tasks { more: count - rows.len(), tasks: rows }
    }))
}

/// Shows one task with its result, wherever it is.
pub(super) async fn show(state: &State, text: &str) -> Result<api::Task, ApiError> {
    let id = find(&state.tasks, text)?;
    state.tasks.fetch(id).await;
    show_task(&state.tasks, id, true)
}

/// Streams the states of a task until it has ended.
pub(super) async fn watch(state: &State, text: &str) -> Result<Stream<api::Task>, ApiError> {
    let (queue, me) = (state.tasks.clone(), state.me);
    let id = find(&queue, text)?;
    let mut changes = queue.watch(id);
    let mut is_elsewhere = queue.fetch(id).await;
    let mut last = current(&queue, id, true).ok_or_else(|| unknown(text))?;
    let (to, lines) = stream::channel(1);
    task::spawn(async move {
        while to.send(&last).await && !last.state.has_ended() {
            last = loop {
                tokio::select! {
                    // Only the origin of a task has news of it. An agent that has taken the task over has none.
                    () = tokio::time::sleep(REFRESH), if is_elsewhere || id.origin.id != me => (),
                    () = changes.changed(), if !is_elsewhere => (),
                    () = to.closed() => return,
                }
                is_elsewhere = queue.fetch(id).await;
                let Some(now) = current(&queue, id, true) else { return };
                if (now.state, &now.worker, now.attempt, &now.progress)
                    != (last.state, &last.worker, last.attempt, &last.progress)
                {
                    break now;
                }
            };
        }
    });
    Ok(lines)
}

/// Cancels a task, wherever it is.
pub(super) async fn cancel(state: &State, task: String) -> Result<api::Task, ApiError> {
    let id = known(&state.tasks, &task).await?;
    state.tasks.with(|tasks, node, now| tasks.cancel(node, now, id));
    // The owner gets the two messages in any order. Soon after, its answer is right.
    for _ in 0..10 {
        state.tasks.fetch(id).await;
        let has_ended = state.tasks.with(|tasks, _, _| tasks.get(id).is_none_or(|record| record.has_ended()));
        if has_ended {
            break;
        }
        tokio::time::sleep(REFRESH / 10).await;
    }
    show_task(&state.tasks, id, false)
}

/// Submits a task again that was not done. The new task belongs to this agent.
pub(super) async fn retry(state: &State, task: String) -> Result<api::Task, ApiError> {
    let id = known(&state.tasks, &task).await?;
    let again = state.tasks.with(|tasks, _, _| tasks.get(id).map(|record| (record.outcome(), record.task.clone())));
    match again {
        None => Err(unknown(&task)),
        Some((None, _)) => Err(ApiError::failed(format!("{task} has not ended yet"))),
        Some((Some(gossip_tasks::Outcome::Done), _)) => {
            Err(ApiError::failed(format!("{task} is done")).hint("its input is no longer kept: submit it again"))
        }
        Some((Some(_), task)) => submit_task(state, task).await,
    }
}

/// Notes the progress of a task that runs here.
pub(super) fn progress(state: &State, ReportProgress { task, text }: ReportProgress) -> Result<Progress, ApiError> {
    let id = running(&state.tasks, &task)?;
    state.tasks.with(|tasks, node, now| tasks.progress(node, now, id, &text));
    Ok(Progress { task, progress: text })
}

/// Ends a task that runs here.
pub(super) fn end(state: &State, request: EndTask) -> Result<Ended, ApiError> {
    let EndTask { task, result, result_hex, error } = request;
    let id = running(&state.tasks, &task)?;
    let output = bytes("result", result, result_hex)?;
    let ended = error.as_ref().map_or(Ok(output.as_slice()), |error| Err(error.as_bytes()));
    let done = state.tasks.with(|tasks, node, now| {
        tasks.end(node, now, id, ended);
        error.is_none() && output.len() <= tasks.max_payload()
    });
    Ok(Ended { task, done })
}

/// Streams tasks to a program that runs them, as long as it reads.
pub(super) fn work(state: &State, Work { can, slots }: &Work) -> Result<Stream<api::Order>, ApiError> {
    orders(state, can, Some(*slots))
}

/// Streams a single task. It waits again, with all its tries, if the program goes away before it accepts the task.
pub(super) fn reserve(state: &State, can: &[String]) -> Result<Stream<api::Order>, ApiError> {
    orders(state, can, None)
}

/// Notes that the work on a reserved task may have begun.
pub(super) fn accept(state: &State, task: String) -> Result<Accepted, ApiError> {
    let id = running(&state.tasks, &task)?;
    state.tasks.with(|tasks, _, _| tasks.accept(id));
    Ok(Accepted { task })
}

/// Opens a seat, and streams its orders. A seat without `slots` reserves a single task.
fn orders(state: &State, can: &[String], slots: Option<u16>) -> Result<Stream<api::Order>, ApiError> {
    let skills = can.iter().map(|text| skill(text)).collect::<Result<Vec<_>, _>>()?;
    if skills.is_empty() || skills.len() > 16 || slots == Some(0) {
        return Err(ApiError::input("a worker needs 1 to 16 skills, and at least one slot"));
    }
    let (seat, mut orders) = state.tasks.work(&skills, slots).map_err(|error| of_key("work", error))?;
    let (queue, (to, lines)) = (state.tasks.clone(), stream::channel(1));
    task::spawn(async move {
        let max_result = slots.is_none().then(|| queue.with(|tasks, _, _| tasks.max_payload()));
        let mut next = api::Order::Start { seat, max_result };
        while to.send(&next).await {
            let order = tokio::select! {
                order = orders.recv() => order,
                () = to.closed() => None,
            };
            let Some(order) = order else { break };
            next = in_words(&order);
        }
        queue.stop_work(seat);
    });
    Ok(lines)
}

fn in_words(order: &Order) -> api::Order {
    match order {
        Order::Run { id, start, task } => {
            let ((data, data_hex), timeout_ms) = (digits::split(&task.payload), task.timeout.map(millis));
            let can = task.skill.to_string();
            api::Order::Run(Run { task: id.to_string(), can, attempt: *start, timeout_ms, data, data_hex })
        }
        Order::Stop(id) => api::Order::Stop { task: id.to_string() },
    }
}

/// Changes the number of slots of a program that runs tasks. With none, it gets no more.
pub(super) fn set_slots(state: &State, &SetSlots { seat, slots }: &SetSlots) -> Result<Slots, ApiError> {
    let set = state.tasks.with(|tasks, node, now| tasks.set_slots(node, now, seat, slots));
    set.map_err(|error| of_key("work", error))?;
    Ok(Slots { seat, slots })
}

/// Lists the live workers, and the experience of this agent with them.
pub(super) fn workers(state: &State) -> Workers {
    state.tasks.with(|tasks, node, now| {
        let members = node.members();
        let rows =
            tasks.workers().map(|(id, advert, evidence)| worker(name_of(&members, id), id, advert, evidence, now));
        Workers { workers: rows.collect() }
    })
}

fn find(queue: &Queue, text: &str) -> Result<TaskId, ApiError> {
    queue.with(|tasks, node, _| tasks.find(node, text)).ok_or_else(|| unknown(text))
}

/// Finds a task, and gets its state from its owner.
async fn known(queue: &Queue, text: &str) -> Result<TaskId, ApiError> {
    let id = find(queue, text)?;
    queue.fetch(id).await;
    let is_known = queue.with(|tasks, _, _| tasks.get(id).is_some());
    if is_known { Ok(id) } else { Err(unknown(text)) }
}

fn running(queue: &Queue, text: &str) -> Result<TaskId, ApiError> {
    let id = find(queue, text)?;
    let is_running = queue.with(|tasks, _, _| tasks.is_running(id));
    let error = || ApiError::not_found(format!("the task {text} does not run here")).hint("perhaps it was stopped");
    if is_running { Ok(id) } else { Err(error()) }
}

fn unknown(text: &str) -> ApiError {
    ApiError::not_found(format!("no task {text:?} is known")).hint(
        "`gossip tasks` lists those of this agent; finished tasks are forgotten after an hour, failed ones after a day",
    )
}

fn current(queue: &Queue, id: TaskId, result: bool) -> Option<api::Task> {
    queue.with(|tasks, node, now| row(tasks, node, now, id, result))
}

fn show_task(queue: &Queue, id: TaskId, result: bool) -> Result<api::Task, ApiError> {
    current(queue, id, result).ok_or_else(|| unknown(&id.to_string()))
}
