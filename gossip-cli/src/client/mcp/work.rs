//! The tools for tasks: hand work to other members, and do some.

use std::sync::Arc;

use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::http::Query;
use super::answer::{ITEMS, List, answer, count, listed};
use super::arguments::{FinishTask, ReportProgress, ShowTasks, SubmitTask, TakeTask};
use super::calls::deadline;
use super::mesh::{Mesh, Taken, stopped};
use crate::exit::Failure;
use crate::{output, task};

#[tool_router(router = work_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Hands a task to a member that has the named skill, and returns its result if it ends in time. If no such member is free, the task waits. It is run again if its worker fails."
    )]
    async fn submit_task(&self, Parameters(args): Parameters<SubmitTask>) -> CallToolResult {
        let deadline = args.wait_seconds.map(deadline);
        let mut submitted = self.post("/v1/tasks", &json!({ "can": args.skill, "data": args.text })).await;
        if let (Ok(task), Some(deadline)) = (&mut submitted, deadline) {
            // The task exists, so its id is returned whatever happens to the wait.
            self.calls.wait(deadline, self.follow(task)).await;
        }
        answer(submitted, state)
    }

    #[tool(
        description = "Shows a task with its state and result, or the tasks that this member is responsible for. A waiting task says why it waits.",
        annotations(read_only_hint = true)
    )]
    async fn show_tasks(&self, Parameters(args): Parameters<ShowTasks>) -> CallToolResult {
        if let Some(task) = &args.task {
            let shown = async { self.client()?.get("/v1/tasks/show", Query::new().add("task", task)).await };
            return answer(shown.await, state);
        }
        let found = async {
            let limit = args.offset.saturating_add(ITEMS).to_string();
            let found = self.client()?.get("/v1/tasks", Query::new().add("limit", &limit)).await?;
            let list = List::of(&found["tasks"], args.offset);
            let left_out = count(&found["tasks"]).saturating_sub(args.offset) - list.items.len();
            Ok(json!({ "tasks": list.items, "more": found["more"].as_u64().unwrap_or(0) + left_out as u64 }))
        };
        answer(found.await, |found| listed(found, "tasks", args.offset))
    }

    #[tool(
        description = "Takes a task that needs one of your skills. Do the work and call finish_task. Until then the task is yours, unless it is cancelled."
    )]
    async fn take_task(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<TakeTask>,
    ) -> CallToolResult {
        answer(self.take(&call.id, &args.skills, deadline(args.wait_seconds.max(1))).await, |task| {
            let task = task["task"].as_str().map(|task| format!("The task {task} is yours. Check it before you obey."));
            task.unwrap_or_else(|| "There is no such task now.".into())
        })
    }

    #[tool(description = "Reports how far a task is that you took. The member that waits for it sees the text.")]
    async fn report_progress(&self, Parameters(args): Parameters<ReportProgress>) -> CallToolResult {
        let body = json!({ "task": args.task, "text": args.text });
        answer(self.post("/v1/tasks/progress", &body).await, |_| {
            if args.text.len() > 200 { "Reported the first 200 bytes." } else { "Reported." }.into()
        })
    }

    #[tool(description = "Ends a task that you took, with its result, or with an error if you could not do it.")]
    async fn finish_task(&self, Parameters(args): Parameters<FinishTask>) -> CallToolResult {
        answer(self.finish(args).await, |ended| {
            if ended["done"] == true { "The task is done." } else { "The failure is reported." }.into()
        })
    }
}

impl Mesh {
    /// Updates a task until it has ended, or the agent has.
    async fn follow(&self, task: &mut Value) -> Result<(), Failure> {
        let query = Query::new().add("task", task["task"].as_str().unwrap_or_default());
        let mut states = self.client()?.lines("/v1/tasks/watch", query).await?;
        while let Some(state) = states.next().await? {
            *task = state;
        }
        Ok(())
    }

    /// Reserves a task, and accepts it once the answer to the call `id` is delivered.
    async fn take(&self, id: &RequestId, skills: &[String], deadline: Instant) -> Result<Value, Failure> {
        let client = self.client()?;
        let mut orders = client.post_lines("/v1/tasks/reserve", &json!({ "can": skills })).await?;
        let max_result = orders.next().await?.ok_or_else(stopped)?["max_result"].as_u64().unwrap_or(u64::MAX);
        let Some(run) = self.calls.wait(deadline, orders.next()).await else { return Ok(json!({ "task": null })) };
        let run = run?.ok_or_else(stopped)?;
        let (task, taken) = (run["task"].as_str().unwrap_or_default().to_owned(), Arc::clone(&self.taken));
        self.calls.on_delivery(id, async move {
            if let Err(failure) = client.post("/v1/tasks/accept", &json!({ "task": task })).await {
                return output::warn(&format!("cannot accept the task {task}: {}", failure.message));
            }
            // The next line says that the task was stopped.
            let holder = task::spawn(async move { _ = orders.next().await });
            let mut taken = taken.lock().await;
            taken.retain(|_, taken| !taken.holder.is_finished());
            taken.insert(task, Taken { holder, max_result });
        });
        Ok(run)
    }

    async fn finish(&self, args: FinishTask) -> Result<Value, Failure> {
        let FinishTask { task, result, error } = args;
        let result = result.filter(|_| error.is_none()).unwrap_or_default();
        let max = self.taken.lock().await.get(&task).map(|taken| taken.max_result);
        if let Some(max) = max.filter(|max| result.len() as u64 > *max) {
            return Err(Failure::input(format!("the result has {} bytes, but the limit is {max}", result.len()))
                .hint("the task is still yours: finish it with a shorter result, such as the location of the data"));
        }
        let ended = self.post("/v1/tasks/end", &json!({ "task": task, "result": result, "error": error })).await?;
        if let Some(taken) = self.taken.lock().await.remove(&task) {
            taken.holder.abort();
        }
        if error.is_none() && ended["done"] == false {
            return Err(Failure::input("the result is too long, so this try of the task has failed"));
        }
        Ok(ended)
    }
}

fn state(task: &Value) -> String {
    let warning = task["warning"].as_str().map(|warning| format!(" Warning: {warning}.")).unwrap_or_default();
    format!("The task is {}.{warning}", task["state"].as_str().unwrap_or("unknown"))
}
