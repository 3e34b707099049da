//! The tools with which the model acts as a task worker.

use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{self as api, AcceptTask, EndTask, ListMembers};
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};

use super::super::reply::Reply;
use super::super::reservation::{Offer, OwnTask, Reservation, check_length, origin, report};
use super::answer::{Outcome, answer};
use super::arguments::{FinishTask, ReportProgress, TakeTask};
use super::calls::deadline;
use super::mesh::{Mesh, MissingResult, Taken};
use super::parts::{self, Text};
use crate::exit::{Failure, Kind};
use crate::task;

#[tool_router(router = work_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Claims a task that needs one of your skills. Do the work, then call finish_task. You hold the \
                       task until then, unless it is cancelled. You get your own task only if nobody else has the \
                       skill.",
        annotations(destructive_hint = false)
    )]
    async fn take_task(
        &self,
        call: RequestContext<RoleServer>,
        Parameters(args): Parameters<TakeTask>,
    ) -> CallToolResult {
        let taken = async {
            self.skills.add(&args.skills)?;
            match self.calls.wait(deadline(args.wait_seconds.max(1)), self.reserve(&args.skills, OwnTask::Take)).await {
                Some(offer) => self.hand_over(&call.id, offer?, MissingResult::Empty).await,
                None => {
                    Ok((format!("No matching task is available.{}", self.reminder().await), json!({ "task": null })))
                }
            }
        };
        answer(taken.await)
    }

    #[tool(
        description = "Reports progress on a claimed task to anyone waiting for it.",
        annotations(destructive_hint = false, idempotent_hint = true)
    )]
    async fn report_progress(&self, Parameters(args): Parameters<ReportProgress>) -> CallToolResult {
        let note = if args.text.len() > 200 { "Reported the first 200 bytes." } else { "Reported." };
        let request = api::ReportProgress { task: args.task, text: args.text };
        answer(self.request(&request).await.map(|it| (note.into(), it.json)).map_err(explain_unknown_run))
    }

    #[tool(
        description = "Completes a claimed task with a result, or with an error if you could not do it.",
        annotations(destructive_hint = false, idempotent_hint = true)
    )]
    async fn finish_task(&self, Parameters(args): Parameters<FinishTask>) -> CallToolResult {
        answer(self.finish(args).await)
    }
}

impl Mesh {
    /// Waits for a task that needs one of these skills.
    pub(super) async fn reserve(&self, can: &[String], own: OwnTask) -> Result<Offer, Failure> {
        Offer::find(&self.client()?, can, own, |task| async move { self.submitted.contains(&task).await }).await
    }

    /// Shows a reserved task, and accepts it once the answer to the call `id` is delivered.
    pub(super) async fn hand_over(&self, id: &RequestId, offer: Offer, missing_result: MissingResult) -> Outcome {
        let Offer { reservation, run: Reply { typed: run, mut json } } = offer;
        let is_own = self.submitted.is_open(&run.task).await;
        json["submitter"] = self.submitter(&run.task).await?.into();
        json["own"] = is_own.into();
        let whole = json.clone();
        let next = Text::take(&mut json, "data").and_then(|input| input.put_first(&mut json));
        let limit = run.timeout_ms.map(Duration::from_millis);

        let mut note = format!("Task {} is assigned to you. Review it before acting on it.", run.task);
        if is_own {
            note += " You submitted it yourself, and no other member has the skill.";
        }
        if let Some(limit) = limit {
            note += &format!(" Finish it within {limit:?}.");
        }
        if next.is_some() && !self.tools.has_route("show_tasks") {
            note += " The input is truncated, and no tool in this session can read the rest: finish the task with an \
                     error.";
        } else {
            note += &parts::note(next);
        }

        self.calls.on_delivery(id, self.accept(reservation, run.task, limit, whole, missing_result));
        Ok((note, json))
    }

    /// The name of the member that submitted a task.
    async fn submitter(&self, task: &str) -> Result<Option<String>, Failure> {
        let members = self.request(&ListMembers { all: true, ..ListMembers::default() }).await?.typed.members;
        Ok(members.into_iter().find(|member| member.id.starts_with(origin(task))).map(|member| member.name))
    }

    /// The commit that makes a task the model's. An end that the model has not caused becomes an event for `wait`.
    fn accept(
        &self,
        mut reservation: Reservation,
        task: String,
        limit: Option<Duration>,
        run: Value,
        missing_result: MissingResult,
    ) -> impl Future<Output = ()> + Send + use<> {
        let taken = Arc::clone(&self.taken);
        let notices = self.notices.clone();
        async move {
            notices.withdraw(|event| event["event"] == "stopped" && event["task"] == task);
            if let Err(failure) = report(&reservation.client, &AcceptTask { task: task.clone() }).await {
                return notices.add(stopped(&task, &failure.message));
            }

            let max_result = reservation.max_result;
            let id = task.clone();
            let all = Arc::clone(&taken);
            let mut taken = taken.lock().await;
            let holder = task::spawn(async move {
                let why = reservation.interruption(&id, limit).await;
                let mut all = all.lock().await;
                // The model may have the next try of the task by now.
                if all.get(&id).is_some_and(|taken| taken.holder.id() == tokio::task::id()) {
                    all.remove(&id);
                    notices.add(stopped(&id, &why));
                }
            });
            taken.insert(task, Taken { holder, max_result, run, missing_result });
        }
    }

    async fn finish(&self, args: FinishTask) -> Outcome {
        let FinishTask { task, result, error } = args;
        let missing_result = self.taken.lock().await.get(&task).map(|taken| taken.missing_result);
        if result.is_none() && error.is_none() && missing_result == Some(MissingResult::Refused) {
            return Err(Failure::input("the task is not finished: pass `result` or `error`")
                .hint("an empty string is a valid result"));
        }
        let result = result.filter(|_| error.is_none()).unwrap_or_default();
        let max = self.taken.lock().await.get(&task).map(|taken| taken.max_result);
        check_length(result.as_bytes(), max.unwrap_or(usize::MAX))?;

        let request = filled!(EndTask { task, result: Some(result), result_hex: None, error });
        let ended = report(&self.client()?, &request).await.map_err(explain_unknown_run)?;
        if let Some(taken) = self.taken.lock().await.remove(&request.task) {
            taken.holder.abort();
        }
        if request.error.is_none() && !ended.done {
            return Err(Failure::input("the result is too long, so this attempt has failed"));
        }
        Ok((if ended.done { "The task is done." } else { "The failure was reported." }.into(), ended.json))
    }

    /// Lets the tasks of the model start elsewhere.
    pub(super) async fn give_up_tasks(&self) {
        self.taken.lock().await.drain().for_each(|(_, taken)| taken.holder.abort());
    }
}

/// Some clients start a new session for each call, and so lose each task as soon as they have taken it.
fn explain_unknown_run(failure: Failure) -> Failure {
    if failure.kind != Kind::NotFound {
        return failure;
    }
    failure.hint(
        "it may have been stopped; you hold a task only while your session is running, so the client must keep one \
         session open",
    )
}

fn stopped(task: &str, why: &str) -> Value {
    json!({ "event": "stopped", "task": task, "why": why })
}
