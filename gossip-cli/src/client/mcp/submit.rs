//! The tools that hand work to other members.

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{self as api, ShowTask, Task};
use gossip_mesh::internal::tasks::SubmissionExt as _;
use gossip_mesh::tasks::Submission;
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::super::reply::Reply;
use super::answer::{Outcome, answer, stopped};
use super::arguments::{CancelTask, RateTask, ShowTasks, SubmitTask, milliseconds};
use super::calls::deadline;
use super::link::RECONNECT;
use super::mesh::Mesh;
use super::parts::{self, Text};
use super::submitted::follow;
use crate::exit::{Code, Failure, Kind};
use crate::profile::parse_tags;

/// Time for a worker to appear, before a skill counts as mistyped.
const TYPO_TIMEOUT: Duration = Duration::from_secs(3);

#[tool_router(router = submit_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Submits a task to a member with the skill, and returns the result if it arrives within the \
                       wait. The task is queued until a worker is free, and retried if it fails.",
        annotations(destructive_hint = true)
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
            let first_look = Instant::now() + TYPO_TIMEOUT;
            let mut task = self.await_end(task, deadline.min(first_look)).await;
            let seems_mistyped = task.json["similar_skill"].is_string();
            if !seems_mistyped && first_look < deadline {
                task = self.await_end(task, deadline).await;
            }

            let (mut note, mut json) = self.describe(&call.id, task, 0)?;
            if seems_mistyped {
                note += " No member has this skill. If you meant `similar_skill`, cancel the task and submit it again.";
            }
            if is_duplicate {
                note.insert_str(0, "No new task was created: the idempotency key matches this earlier task. ");
                json["duplicate"] = true.into();
            }
            Ok((note, json))
        };
        answer(submitted.await)
    }

    #[tool(
        description = "Lists the tasks you hold or submitted, or shows one with its input or result. Call it to \
                       resume work. Queued tasks show why they are waiting.",
        annotations(read_only_hint = true)
    )]
    async fn show_tasks(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<ShowTasks>,
    ) -> CallToolResult {
        answer(match args.task {
            Some(task) => self.show(&call.id, task, args.offset, args.wait_seconds).await,
            None => self.list(args.offset).await,
        })
    }

    #[tool(
        description = "Cancels a queued or running task.",
        annotations(destructive_hint = true, idempotent_hint = true)
    )]
    async fn cancel_task(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(CancelTask { task }): Parameters<CancelTask>,
    ) -> CallToolResult {
        answer(self.request(&api::CancelTask { task }).await.and_then(|task| self.describe(&call.id, task, 0)))
    }

    #[tool(
        description = "Rates a task's result. Workers with bad results get fewer tasks from you and other members.",
        annotations(destructive_hint = false)
    )]
    async fn rate_task(&self, Parameters(RateTask { task, good }): Parameters<RateTask>) -> CallToolResult {
        let verdict = if good { api::Rating::Good } else { api::Rating::Bad };
        answer(
            self.request(&api::RateTask { task, verdict }).await.map(|it| ("The rating was recorded.".into(), it.json)),
        )
    }
}

impl Mesh {
    async fn submit(&self, args: SubmitTask) -> Result<Reply<Task>, Failure> {
        let max_delay = Submission::MAX_DELAY.as_secs();
        if args.delay_seconds > Some(max_delay) {
            return Err(Failure::input(format!("`delay_seconds` must be a year at most, which is {max_delay}")));
        }

        let input = parts::preview(&args.text).to_owned();
        let request = filled!(api::SubmitTask {
            can: args.skill,
            skills: args.more_skills,
            tags: parse_tags(&args.tags)?,
            key: args.key,
            min_trust: args.min_trust,
            data: Some(args.text),
            retries: (args.wait_seconds > 0).then_some(Submission::RETRIES_IF_AWAITED),
            timeout_ms: milliseconds(args.timeout_seconds),
            repeated: args.idempotency_key.is_some(),
            idempotency_key: args.idempotency_key,
            delay_ms: milliseconds(args.delay_seconds)
        });

        let _in_flight = self.submitted.begin().await;
        let submitted = self.request(&request).await;
        match &submitted {
            Ok(task) => self.submitted.add(&task.task, &input).await,
            Err(Failure { kind: Kind::TaskNotSafe(task), .. }) => self.submitted.add(task, &input).await,
            Err(_) => {}
        }
        submitted
    }

    /// Returns the state of a task at its end, or at the deadline.
    async fn await_end(&self, mut task: Reply<Task>, deadline: Instant) -> Reply<Task> {
        if !task.state.has_ended() && Instant::now() < deadline {
            // The task exists, so its last state is returned whatever happens to the wait.
            if let Some(Err(failure)) = self.calls.wait(deadline, self.follow_or_poll(&mut task)).await {
                task.json["stale"] = failure.message.into();
            }
        }
        self.explain(slice::from_mut(&mut task.json)).await;
        task
    }

    /// Keeps a task current until it has ended. It polls while an overloaded agent refuses waits.
    async fn follow_or_poll(&self, task: &mut Reply<Task>) -> Result<(), Failure> {
        let client = self.client()?;
        let request = ShowTask { task: task.task.clone() };
        while !task.state.has_ended() {
            match follow(&client, &request.task, task).await {
                Err(failure) if failure.code == Code::Busy => sleep(RECONNECT).await,
                has_ended => return has_ended?.then_some(()).ok_or_else(stopped),
            }
            match client.call(&request).await {
                Err(failure) if failure.code == Code::Busy => task.json["stale"] = failure.message.into(),
                state => *task = state?,
            }
        }
        Ok(())
    }

    /// Shows a task. An offset is one in its input until it has ended, and then in its result.
    async fn show(&self, call: &RequestId, id: String, offset: usize, wait_seconds: u64) -> Outcome {
        let deadline = deadline(wait_seconds);
        let is_held = self.taken.lock().await.contains_key(&id);
        let state = if is_held && offset > 0 { None } else { Some(self.request(&ShowTask { task: id.clone() }).await) };
        let (note, mut json) = match state {
            Some(Ok(task)) => {
                let task = self.await_end(task, deadline).await;
                // A model that waits for a result again and again does not need the input each time.
                if task.state.has_ended() || wait_seconds > 0 && !is_held {
                    return self.describe(call, task, offset);
                }
                self.describe(call, task, 0)?
            }
            Some(Err(failure)) if !is_held => return self.show_kept(call, id, offset, failure).await,
            _ => ("This is the input of your task.".into(), json!({ "task": id })),
        };
        let rest = self.add_input(&id, &mut json, offset).await?;
        Ok((note + &rest, json))
    }

    /// Builds the response for a task, with its result from `offset`. `wait` does not repeat an outcome shown here.
    fn describe(&self, call: &RequestId, task: Reply<Task>, offset: usize) -> Outcome {
        let Reply { typed: task, json } = task;
        let warning = task.warning.map(|warning| format!(" Warning: {warning}.")).unwrap_or_default();
        let mut note = format!("The task is {}.{warning}", task.state);
        if task.state.has_ended() {
            let (rest, json) = self.deliver(call, task.task, json, offset)?;
            return Ok((note + &rest, json));
        }
        if json["stale"].is_string() {
            note += " This state may be out of date: see `stale` for the reason.";
        }
        Ok((note, json))
    }

    /// Cuts the result of an ended task to one part. The whole result is kept until the model has its last part.
    fn deliver(&self, call: &RequestId, id: String, whole: Value, offset: usize) -> Outcome {
        let mut json = whole.clone();
        let next = Text::take(&mut json, "result").map(|result| result.put(&mut json, offset)).transpose()?.flatten();
        let submitted = Arc::clone(&self.submitted);
        self.calls.on_delivery(call, async move {
            if next.is_some() && submitted.is_open(&id).await {
                submitted.results.keep_whole(&id, &whole);
            }
            submitted.forget(&id).await;
            if next.is_none() {
                submitted.results.drop_whole(&id);
            }
        });
        Ok((parts::note(next), json))
    }

    /// Shows the unread result of a task that the agent has failed to show.
    async fn show_kept(&self, call: &RequestId, id: String, offset: usize, failure: Failure) -> Outcome {
        if let Some(task) = self.submitted.results.find(&id) {
            let (rest, json) = self.deliver(call, id, task, offset)?;
            return Ok((format!("The task has ended. This copy is kept until you have read all of it.{rest}"), json));
        }
        if matches!(failure.kind, Kind::NotFound | Kind::Incomplete) && self.submitted.is_open(&id).await {
            return Err(
                failure.hint("it may still run if a member that has a copy rejoins; `wait` then reports its result")
            );
        }
        Err(failure)
    }
}
