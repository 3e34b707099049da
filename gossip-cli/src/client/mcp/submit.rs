//! The tools that hand work to other members.

use std::sync::Arc;

use gossip_api::current::{self as api, ListTasks, ShowTask, Task};
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::json;
use tokio::time::Instant;

use super::super::reply::Reply;
use super::answer::{ITEMS, List, Outcome, answer};
use super::arguments::{CancelTask, RateTask, ShowTasks, SubmitTask, milliseconds};
use super::calls::deadline;
use super::mesh::Mesh;
use super::parts::{self, Text};
use super::submitted::follow;
use crate::exit::{Failure, Kind};
use crate::profile::parse_tags;

#[tool_router(router = submit_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Hands a task to a member that has the named skill, and returns its result if it ends in time. If no such member is free, the task waits. It is run again if its worker fails."
    )]
    async fn submit_task(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<SubmitTask>,
    ) -> CallToolResult {
        let submitted = async {
            let deadline = deadline(args.wait_seconds);
            let task = self.submit(args).await?;
            let is_duplicate = task.duplicate;
            let (mut note, mut json) = self.describe(&call.id, self.await_end(task, deadline).await, 0)?;
            if is_duplicate {
                note.insert_str(0, "No new task was made: the idempotency key names this earlier one. ");
                json["duplicate"] = true.into();
            }
            Ok((note, json))
        };
        answer(submitted.await)
    }

    #[tool(
        description = "Shows a task with its state and result, or the tasks that this member is responsible for. A waiting task says why it waits.",
        annotations(read_only_hint = true)
    )]
    async fn show_tasks(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<ShowTasks>,
    ) -> CallToolResult {
        answer(match args.task {
            Some(task) => self.show(&call.id, task, args.offset, deadline(args.wait_seconds)).await,
            None => self.list(args.offset).await,
        })
    }

    #[tool(description = "Cancels a task that waits or runs.", annotations(destructive_hint = true))]
    async fn cancel_task(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(CancelTask { task }): Parameters<CancelTask>,
    ) -> CallToolResult {
        answer(self.request(&api::CancelTask { task }).await.and_then(|task| self.describe(&call.id, task, 0)))
    }

    #[tool(
        description = "Rates the result of a task. Workers with bad results get fewer tasks, also from other members."
    )]
    async fn rate_task(&self, Parameters(RateTask { task, good }): Parameters<RateTask>) -> CallToolResult {
        let verdict = if good { api::Rating::Good } else { api::Rating::Bad };
        answer(self.request(&api::RateTask { task, verdict }).await.map(|it| ("The result is rated.".into(), it.json)))
    }
}

impl Mesh {
    async fn submit(&self, args: SubmitTask) -> Result<Reply<Task>, Failure> {
        let request = filled!(api::SubmitTask {
            can: args.skill,
            skills: args.more_skills,
            tags: parse_tags(&args.tags)?,
            key: args.key,
            min_trust: args.min_trust,
            data: Some(args.text),
            timeout_ms: milliseconds(args.timeout_seconds),
            repeated: args.idempotency_key.is_some(),
            idempotency_key: args.idempotency_key,
            delay_ms: milliseconds(args.delay_seconds)
        });

        let _in_flight = self.submitted.begin().await;
        let submitted = self.request(&request).await;
        match &submitted {
            Ok(task) => self.submitted.add(task.task.clone()).await,
            Err(Failure { kind: Kind::TaskNotSafe(task), .. }) => self.submitted.add(task.clone()).await,
            Err(_) => {}
        }
        submitted
    }

    /// Returns the state of a task at its end, or at the deadline.
    async fn await_end(&self, mut task: Reply<Task>, deadline: Instant) -> Reply<Task> {
        if !task.state.has_ended() && Instant::now() < deadline {
            let id = task.task.clone();
            // The task exists, so its last state is returned whatever happens to the wait.
            self.calls.wait(deadline, async { follow(&self.client()?, &id, &mut task).await }).await;
        }
        task
    }

    /// Shows a task. An offset is one in its input while the model works on it, and else in its result.
    async fn show(&self, call: &RequestId, task: String, offset: usize, deadline: Instant) -> Outcome {
        if offset > 0
            && let Some(input) = self.taken.lock().await.get(&task).and_then(|taken| taken.input.as_ref())
        {
            let mut part = json!({ "task": task });
            let next = input.put(&mut part, offset)?;
            return Ok((format!("The input of your task goes on.{}", parts::note(next)), part));
        }
        let task = self.request(&ShowTask { task }).await?;
        self.describe(call, self.await_end(task, deadline).await, offset)
    }

    async fn list(&self, offset: usize) -> Outcome {
        let request = ListTasks { limit: Some(offset.saturating_add(ITEMS) as u64), ..ListTasks::default() };
        let found = self.request(&request).await?;
        let mut list = List::of(found.json.get("tasks"), offset);
        let more = found.more + found.tasks.len().saturating_sub(offset) - list.items.len();
        list.more = more > 0;
        Ok((list.note("tasks", offset), json!({ "tasks": list.items, "more": more })))
    }

    /// The answer with a task, and with its result from an offset on. `wait` does not tell of an end that it shows.
    fn describe(&self, call: &RequestId, task: Reply<Task>, offset: usize) -> Outcome {
        let Reply { typed: task, mut json } = task;
        let next = Text::take(&mut json, "result").map(|result| result.put(&mut json, offset)).transpose()?.flatten();
        let warning = task.warning.map(|warning| format!(" Warning: {warning}.")).unwrap_or_default();
        let note = format!("The task is {}.{warning}{}", task.state, parts::note(next));
        if task.state.has_ended() {
            let submitted = Arc::clone(&self.submitted);
            let id = task.task;
            self.calls.on_delivery(call, async move { submitted.forget(&id).await });
        }
        Ok((note, json))
    }
}
