//! Many tasks in one request: their submission, and their results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gossip_api::current::{BatchEvent, SubmitTasks, TaskAccepted, TaskEnded, TaskPart, TaskRefused};
use gossip_mesh::Bytes;
use gossip_mesh::internal::tasks::{Batch, Queue, SubmissionExt as _, Update, View};
use gossip_mesh::tasks::Submission;
use gossip_tasks::{Copies, Record, TaskId};

use super::error::ApiError;
use super::http::admission::Class;
use super::http::limiter::Slot;
use super::http::stream::{self, Stream, Writer};
use super::names::name_of;
use super::parts::{Cursor, MAX_PART, Part};
use super::state::State;
use super::tasks;
use crate::agent::tasks::{row, row_of, shortage, state};
use crate::exit::{Code, Failure};
use crate::task;

/// Maximum number of tasks in one request.
const MAX_TASKS: usize = 1024;

/// A line of the answer, and its field that may be too long to be copied, with its name.
type Line = (BatchEvent, Option<(&'static str, Bytes)>);

/// The state of one task in the answer.
#[derive(Default)]
struct Open {
    is_duplicate: bool,
    is_accepted: bool,
    has_ended: bool,
    parts: Cursor,
}

/// The tasks of a request whose last line is still to come.
struct Answer {
    /// By id and place in the request. Two places have the same id if they have the same idempotency key.
    open: BTreeMap<(TaskId, usize), Open>,
    /// The open tasks that may have more streamed output than was read so far.
    behind: BTreeSet<(TaskId, usize)>,
    /// The ended tasks whose result has to be read from disk for their last line.
    archived: Vec<(TaskId, usize)>,
    waits: bool,
    has_details: bool,
}

/// Submits tasks, and streams their ids once they are safe, and their results on request.
pub(super) async fn submit(state: &State, slot: &Slot, request: SubmitTasks) -> Result<Stream<BatchEvent>, ApiError> {
    let count = checked_count(request.tasks.len())?;
    let mut all = Vec::with_capacity(count);
    // Under overload, reject each task as a full queue would, so that clients wait for capacity.
    let mut invalid = request.wait.then(|| slot.admit(Class::Wait, &state.http)).and_then(Result::err);
    let admitted = if invalid.is_none() { request.tasks } else { Vec::new() };
    for mut body in admitted {
        if request.wait && !body.once {
            body.retries.get_or_insert(Submission::RETRIES_IF_AWAITED);
        }
        match tasks::submission_of(state, body) {
            Ok(submission) => all.push(submission),
            Err(error) => {
                invalid = Some(error);
                break;
            }
        }
    }
    let batch = state.tasks.enqueue_all(all).await?.ok_or_else(tasks::stopping)?;
    let refusal = batch.refusal().map(tasks::refused).or(invalid).map(ApiError::into_failure);
    let refusals =
        refusal.iter().flat_map(|first| (batch.ids().len()..count).enumerate().map(move |it| refused(first, it)));
    let lines = refusals.collect();
    let places = batch.ids().iter().copied().zip(0..);
    let open =
        places.zip(batch.duplicates().iter().map(|&is_duplicate| Open { is_duplicate, ..Open::default() })).collect();
    let (to, stream) = stream::writer();
    let answer = Answer {
        open,
        behind: BTreeSet::new(),
        archived: Vec::new(),
        waits: request.wait,
        has_details: request.details,
    };
    task::spawn(answer.write(state.tasks.clone(), batch, lines, to));
    Ok(stream)
}

pub(super) fn checked_count(count: usize) -> Result<usize, ApiError> {
    let error = || ApiError::input(format!("`tasks` must have 1 to {MAX_TASKS} items, not {count}"));
    (1..=MAX_TASKS).contains(&count).then_some(count).ok_or_else(error)
}

/// The line for a task that was refused, or that comes `after` places behind the one that was.
fn refused(first: &Failure, (after, index): (usize, usize)) -> Line {
    let Failure { code, message, hint, kind } = match after > 0 && first.code != Code::Busy {
        true => Failure::failed("an earlier task in the request was rejected"),
        false => first.clone(),
    };
    let line =
        filled!(TaskRefused { index, error: message, hint, exit: code.number(), kind: Some(kind.name().into()) });
    (BatchEvent::Refused(line), None)
}

impl Answer {
    async fn write(mut self, queue: Queue, mut batch: Batch, mut lines: Vec<Line>, mut to: Writer<BatchEvent>) {
        loop {
            for line in lines.drain(..) {
                write_line(&mut to, line).await;
            }
            for place in std::mem::take(&mut self.archived) {
                if let Some(line) = self.end_line_from_disk(&queue, place).await {
                    write_line(&mut to, line).await;
                }
                if !to.flush().await {
                    return;
                }
            }
            if !to.flush().await || self.open.is_empty() {
                return;
            }
            let updates = tokio::select! {
                biased;
                updates = batch.next() => updates,
                () = std::future::ready(()), if !self.behind.is_empty() => Some(BTreeMap::new()),
                () = to.closed() => return,
            };
            queue.inspect(|view| {
                let mut cx = Cx { view, lines: &mut lines, copied: 0 };
                while cx.copied < MAX_PART
                    && let Some(place) = self.behind.pop_first()
                {
                    self.advance(&mut cx, place, None);
                }
                match updates {
                    Some(updates) => updates.into_iter().for_each(|(id, update)| self.update(&mut cx, id, &update)),
                    None => self.stop(&mut cx),
                }
            });
        }
    }

    async fn end_line_from_disk(&self, queue: &Queue, (id, index): (TaskId, usize)) -> Option<Line> {
        let record = match tasks::load(queue, id).await {
            Ok(record) => record,
            Err(error) => return Some(refused(&error.into_failure(), (0, index))),
        };
        let (event, _) = queue.inspect(|view| end_line(view, (id, index), &record, self.has_details))?;
        Some((event, Some(("result", record.into_result()?))))
    }

    /// Adds the last lines of an agent that stops.
    fn stop(&mut self, cx: &mut Cx<'_, '_>) {
        for place in self.open.keys().copied().collect::<Vec<_>>() {
            self.advance(cx, place, Some(Err(tasks::STOPPED.into())));
        }
        self.open.clear();
    }

    fn update(&mut self, cx: &mut Cx<'_, '_>, id: TaskId, update: &Update) {
        let mut next = 0;
        while let Some((&place, open)) = self.open.range_mut((id, next)..=(id, usize::MAX)).next() {
            open.has_ended |= update.has_ended;
            let safe = update.safe.as_ref().map(|safe| safe.as_ref().copied().map_err(tasks::not_safe));
            self.advance(cx, place, safe);
            next = place.1 + 1;
        }
    }

    /// Adds the lines of one task that are due.
    fn advance(&mut self, cx: &mut Cx<'_, '_>, (id, index): (TaskId, usize), safe: Option<Result<(), String>>) {
        let Some(open) = self.open.get_mut(&(id, index)) else { return };
        let mut details = || self.has_details.then(|| row(cx.view, id).map(Box::new)).flatten();
        let accepted = safe.filter(|_| !open.is_accepted).map(|safe| (safe, details()));
        open.is_accepted |= accepted.is_some();
        let ends = self.waits && open.is_accepted && open.has_ended;
        if let Some((safe, details)) = accepted {
            let warning = cx.view.tasks().copies(cx.view.node, id).filter(Copies::is_short).map(shortage);
            let failure = safe.err().map(|problem| tasks::unsafe_task(id, &problem));
            let kind = failure.as_ref().map(|failure| failure.kind.name().into());
            let error = failure.map(|failure| failure.message);
            let line = filled!(TaskAccepted {
                index,
                task: id.to_string(),
                warning,
                error,
                details,
                kind,
                duplicate: open.is_duplicate
            });
            cx.lines.push((BatchEvent::Accepted(line), None));
        }
        if self.waits && open.is_accepted {
            let has_room = cx.copied < MAX_PART;
            if has_room && let Some(Part { attempt, offset, data }) = open.parts.read(cx.view.tasks(), id) {
                cx.copied += data.len();
                let line = TaskPart { index: Some(index), attempt, offset, data: None, data_hex: None };
                cx.lines.push((BatchEvent::Part(line), Some(("data", data.into()))));
            }
            if !has_room || open.parts.is_behind() {
                self.behind.insert((id, index));
            }
        }
        let is_duplicate = open.is_duplicate;
        if ends || open.is_accepted && !self.waits {
            self.open.remove(&(id, index));
        }
        if ends {
            self.end(cx, (id, index), is_duplicate);
        }
    }

    /// Adds the last line of a task that has ended.
    fn end(&mut self, cx: &mut Cx<'_, '_>, (id, index): (TaskId, usize), is_duplicate: bool) {
        if let Some(record) = cx.view.tasks().get(id).cloned() {
            cx.lines.extend(end_line(cx.view, (id, index), &record, self.has_details));
        } else if cx.view.tasks().is_archived(id) {
            self.archived.push((id, index));
        } else if let Some(receipt) = cx.view.tasks().receipt(id).filter(|_| is_duplicate) {
            // A new task whose result is gone gets no last line. Its client may submit it again, and is then told.
            cx.lines.push(refused(&tasks::result_gone(id, receipt).into_failure(), (0, index)));
        }
    }
}

fn end_line(view: &mut View<'_>, (id, index): (TaskId, usize), record: &Record, has_details: bool) -> Option<Line> {
    let gossip_tasks::State::Ended { by, result, .. } = &record.state else { return None };
    let details = has_details.then(|| Box::new(row_of(view, id, record)));
    let line = filled!(TaskEnded {
        index,
        task: id.to_string(),
        state: state(record),
        worker: name_of(&view.node.members(), *by),
        attempt: record.starts,
        details,
    });
    Some((BatchEvent::Ended(line), Some(("result", Bytes::from_owner(Arc::clone(result))))))
}

async fn write_line(to: &mut Writer<BatchEvent>, (event, bytes): Line) {
    to.write(&event, bytes.as_ref().map(|(name, bytes)| (*name, &**bytes))).await;
}

/// The locked tasks, and the lines that are written once they are free again.
struct Cx<'a, 'b> {
    view: &'a mut View<'b>,
    lines: &'a mut Vec<Line>,
    /// Bytes of streamed output that were copied into the lines.
    copied: usize,
}
