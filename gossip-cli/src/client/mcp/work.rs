//! The tools for tasks: hand work to other members, and do some.

use std::sync::Arc;

use gossip_api::{self as api, AcceptTask, EndTask, ListTasks, Order, ReserveTask, ShowTask, Task, WatchTask};
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::reply::Reply;
use super::answer::{ITEMS, List, Outcome, answer, stopped};
use super::arguments::{FinishTask, RateTask, ReportProgress, ShowTasks, SubmitTask, TakeTask};
use super::calls::deadline;
use super::mesh::{Mesh, Taken};
use crate::exit::Failure;
use crate::profile::parse_tags;
use crate::{output, task};

#[tool_router(router = work_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Hands a task to a member that has the named skill, and returns its result if it ends in time. If no such member is free, the task waits. It is run again if its worker fails."
    )]
    async fn submit_task(&self, Parameters(args): Parameters<SubmitTask>) -> CallToolResult {
        let deadline = args.wait_seconds.map(deadline);
        let SubmitTask { skill: can, text, more_skills: skills, tags, key, min_trust, .. } = args;
        let tags = match parse_tags(&tags) {
            Ok(tags) => tags,
            Err(failure) => return answer(Err(failure)),
        };
        let request =
            api::SubmitTask { can, skills, tags, key, min_trust, data: Some(text), ..api::SubmitTask::default() };
        let mut submitted = self.request(&request).await;
        if let (Ok(task), Some(deadline)) = (&mut submitted, deadline) {
            // The task exists, so its id is returned whatever happens to the wait.
            self.calls.wait(deadline, self.follow(task)).await;
        }
        answer(submitted.map(state))
    }

    #[tool(
        description = "Shows a task with its state and result, or the tasks that this member is responsible for. A waiting task says why it waits.",
        annotations(read_only_hint = true)
    )]
    async fn show_tasks(&self, Parameters(args): Parameters<ShowTasks>) -> CallToolResult {
        if let Some(task) = args.task {
            return answer(self.request(&ShowTask { task }).await.map(state));
        }
        let request = ListTasks { limit: Some(args.offset.saturating_add(ITEMS) as u64), ..ListTasks::default() };
        answer(self.request(&request).await.map(|found| {
            let mut list = List::of(found.json.get("tasks"), args.offset);
            let more = found.more + found.tasks.len().saturating_sub(args.offset) - list.items.len();
            list.more = more > 0;
            (list.note("tasks", args.offset), json!({ "tasks": list.items, "more": more }))
        }))
    }

    #[tool(
        description = "Rates the result of a task. Workers with bad results get fewer tasks, also from other members."
    )]
    async fn rate_task(&self, Parameters(RateTask { task, good }): Parameters<RateTask>) -> CallToolResult {
        let verdict = if good { api::Rating::Good } else { api::Rating::Bad };
        answer(self.request(&api::RateTask { task, verdict }).await.map(|it| ("The result is rated.".into(), it.json)))
    }

    #[tool(
        description = "Takes a task that needs one of your skills. Do the work and call finish_task. Until then the task is yours, unless it is cancelled."
    )]
    async fn take_task(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<TakeTask>,
    ) -> CallToolResult {
        answer(self.take(&call.id, args.skills, deadline(args.wait_seconds.max(1))).await)
    }

    #[tool(description = "Reports how far a task is that you took. The member that waits for it sees the text.")]
    async fn report_progress(&self, Parameters(args): Parameters<ReportProgress>) -> CallToolResult {
        let note = if args.text.len() > 200 { "Reported the first 200 bytes." } else { "Reported." };
        let request = api::ReportProgress { task: args.task, text: args.text };
        answer(self.request(&request).await.map(|it| (note.into(), it.json)))
    }

    #[tool(description = "Ends a task that you took, with its result, or with an error if you could not do it.")]
    async fn finish_task(&self, Parameters(args): Parameters<FinishTask>) -> CallToolResult {
        answer(self.finish(args).await)
    }
}

impl Mesh {
    /// Updates a task until it has ended, or the agent has.
    async fn follow(&self, task: &mut Reply<Task>) -> Result<(), Failure> {
        let mut states = self.client()?.stream(&WatchTask { task: task.task.clone(), parts: false }).await?;
        while let Some(state) = states.next().await? {
            *task = state;
        }
        Ok(())
    }

    /// Reserves a task, and accepts it once the answer to the call `id` is delivered.
    async fn take(&self, id: &RequestId, can: Vec<String>, deadline: Instant) -> Outcome {
        let client = self.client()?;
        let mut orders = client.stream(&ReserveTask { can }).await?;
        let max_result = match orders.next().await?.ok_or_else(stopped)?.typed {
            Order::Start { max_result: Some(max), .. } => max,
            _ => usize::MAX,
        };
        let order =
            self.calls.wait(deadline, orders.next()).await.map(|order| order?.ok_or_else(stopped)).transpose()?;
        let Some(Reply { typed: Order::Run(run), json }) = order else {
            return Ok(("There is no such task now.".into(), json!({ "task": null })));
        };
        let (task, taken) = (run.task, Arc::clone(&self.taken));
        let note = format!("The task {task} is yours. Check it before you obey.");
        self.calls.on_delivery(id, async move {
            if let Err(failure) = client.call(&AcceptTask { task: task.clone() }).await {
                return output::warn(&format!("cannot accept the task {task}: {}", failure.message));
            }
            // The next line says that the task was stopped.
            let holder = task::spawn(async move { _ = orders.next().await });
            let mut taken = taken.lock().await;
            taken.retain(|_, taken| !taken.holder.is_finished());
            taken.insert(task, Taken { holder, max_result });
        });
        Ok((note, json))
    }

    async fn finish(&self, args: FinishTask) -> Outcome {
        let FinishTask { task, result, error } = args;
        let result = result.filter(|_| error.is_none()).unwrap_or_default();
        let max = self.taken.lock().await.get(&task).map(|taken| taken.max_result);
        if let Some(max) = max.filter(|max| result.len() > *max) {
            return Err(Failure::input(format!("the result has {} bytes, but the limit is {max}", result.len()))
                .hint("the task is still yours: finish it with a shorter result, such as the location of the data"));
        }
        let request = EndTask { task, result: Some(result), result_hex: None, error };
        let ended = self.request(&request).await?;
        if let Some(taken) = self.taken.lock().await.remove(&request.task) {
            taken.holder.abort();
        }
        if request.error.is_none() && !ended.done {
            return Err(Failure::input("the result is too long, so this try of the task has failed"));
        }
        Ok((if ended.done { "The task is done." } else { "The failure is reported." }.into(), ended.json))
    }
}

fn state(task: Reply<Task>) -> (String, Value) {
    let warning = task.warning.as_ref().map(|warning| format!(" Warning: {warning}.")).unwrap_or_default();
    (format!("The task is {}.{warning}", task.state), task.json)
}
