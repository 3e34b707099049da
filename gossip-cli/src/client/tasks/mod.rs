//! Commands `tasks`, `workers` and `task`.

mod batch;
mod card;
mod interrupt;
mod job;
mod ledger;
mod link;
mod result;
mod submit;
mod work;

use serde_json::{Value, json};

pub(super) use batch::batch;
pub(super) use card::card;
pub(super) use submit::submit;
pub(super) use work::work;

use self::result::{has_ended, seconds, show_result, warn_of_copies};
use super::http::{Client, Query};
use super::show::text;
use crate::args::{TaskCommand, TasksArgs};
use crate::exit::Failure;
use crate::output;

pub(super) async fn list(client: &Client, args: &TasksArgs, json: bool) -> Result<(), Failure> {
    let mut query = Query::new().flag("all", args.all).add("limit", &args.limit.to_string());
    if let Some(can) = &args.can {
        query = query.add("can", can);
    }
    let answer = client.get("/v1/tasks", query).await?;
    if json {
        return output::json(&answer);
    }
    let row = |task: &Value| {
        let note = ["progress", "why"].iter().find_map(|field| task[field].as_str()).unwrap_or_default();
        let worker = task["worker"].as_str().unwrap_or("-").to_owned();
        let time = task["state_ms"].as_u64().unwrap_or_default();
        vec![text(&task["task"]), text(&task["state"]), worker, seconds(time), text(&task["try"]), note.to_owned()]
    };
    let rows: Vec<Vec<String>> = answer["tasks"].as_array().into_iter().flatten().map(row).collect();
    output::table(&["TASK", "STATE", "AT", "FOR", "TRY", "WHY"], &["FOR", "TRY"], &rows)?;
    let more = answer["more"].as_u64().unwrap_or_default();
    if more > 0 {
        output::note(&format!("{more} more; --limit shows them"));
    }
    Ok(())
}

pub(super) async fn workers(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.get("/v1/tasks/workers", Query::new()).await?;
    if json {
        return output::json(&answer);
    }
    let row = |worker: &Value| {
        let skills: Vec<String> = worker["can"].as_array().into_iter().flatten().map(text).collect();
        let count = |field: &str| format!("{:.0}", worker[field].as_f64().unwrap_or_default());
        let typical = worker["typical_ms"].as_u64().map_or("-".into(), seconds);
        let rest = worker["rests_ms"].as_u64().filter(|ms| *ms > 0);
        let rest = rest.map_or(String::new(), |ms| format!("rests for {} after failures", seconds(ms)));
        let counts = [count("done"), count("failed"), count("lost")];
        [vec![text(&worker["name"]), skills.join(","), text(&worker["slots"])], counts.into(), vec![typical, rest]]
            .concat()
    };
    let rows: Vec<Vec<String>> = answer["workers"].as_array().into_iter().flatten().map(row).collect();
    let header = ["NAME", "CAN", "SLOTS", "DONE", "FAILED", "LOST", "TYPICAL", ""];
    output::table(&header, &["SLOTS", "DONE", "FAILED", "LOST", "TYPICAL"], &rows)
}

pub(super) async fn task(client: Client, command: TaskCommand, json: bool) -> Result<(), Failure> {
    match command {
        TaskCommand::Result { task, wait, wait_options } => {
            let answer = client.get("/v1/tasks/show", Query::new().add("task", &task)).await?;
            if wait && !has_ended(&answer) {
                return submit::wait(client, &task, wait_options.reconnect, json).await;
            }
            if !json && !has_ended(&answer) {
                let message = format!("{task} has not ended yet: it is {}", text(&answer["state"]));
                return Err(Failure::failed(message).hint("--wait waits for its end"));
            }
            show_result(&answer, json)
        }
        TaskCommand::Cancel { task } => {
            let answer = client.post("/v1/tasks/cancel", &json!({ "task": task })).await?;
            if json { output::json(&answer) } else { output::line(&format!("{task} is {}", text(&answer["state"]))) }
        }
        TaskCommand::Retry { task } => {
            let answer = client.post("/v1/tasks/retry", &json!({ "task": task })).await?;
            warn_of_copies(&answer, "");
            if json { output::json(&answer) } else { output::line(&text(&answer["task"])) }
        }
        TaskCommand::Progress { task, text } => {
            let answer = client.post("/v1/tasks/progress", &json!({ "task": task, "text": text })).await?;
            if json { output::json(&answer) } else { Ok(()) }
        }
    }
}
