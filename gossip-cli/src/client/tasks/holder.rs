//! Command `task take`. A run lasts as long as its worker's connection. So the command starts a copy of itself, the
//! *holder*, which takes the task and keeps the connection after the command has ended.

use std::fs::File;
use std::future::ready;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use gossip_api::current::{AcceptTask, Error, GetInfo, Run, millis};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::held::{Held, HeldTask};
use crate::args::TakeArgs;
use crate::client::http::Client;
use crate::client::reply::Reply;
use crate::client::reservation::{Offer, OwnTask, origin, report};
use crate::exit::{Code, Failure};
use crate::output;

/// The variable that makes the command a holder.
const ROLE: &str = "GOSSIP_TASK_HOLDER";
/// Interval at which a holder looks whether its task is finished.
const FINISH_CHECK: Duration = Duration::from_millis(200);

pub(super) async fn take(client: &Client, socket: &Path, args: &TakeArgs, json: bool) -> Result<(), Failure> {
    if std::env::var_os(ROLE).is_some() {
        return hold(client, socket, args).await.or_else(|failure| output::json(&failure.to_json()));
    }

    let failed = |error: io::Error| Failure::failed(format!("the process that holds the task has failed: {error}"));
    let mut holder = start(socket, args).map_err(failed)?;
    let mut line = String::new();
    if let Some(stdout) = holder.stdout.take() {
        BufReader::new(stdout).read_line(&mut line).await.map_err(failed)?;
    }

    let answer: serde_json::Value = serde_json::from_str(&line).map_err(|error| failed(error.into()))?;
    if answer.get("error").is_some() {
        let Error { error, hint, exit, .. } = Reply::<Error>::read(answer)?.typed;
        return Err(Failure::of_code(Code::from_number(exit.into()), error, hint));
    }
    Reply::<Run>::read(answer)?.show(json, |run| output::line(&run.task))
}

/// Starts the holder. It shares no pipe and no process group with the caller's shell, which would wait for it or end it.
fn start(socket: &Path, args: &TakeArgs) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.env(ROLE, "1").arg("--socket").arg(socket).args(["task", "take"]);
    command.arg(format!("--timeout={}ms", millis(args.timeout).max(1)));
    command.args(args.can.iter().map(|skill| format!("--can={skill}"))).args(args.own.then_some("--own"));
    command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
}

/// Takes a task, prints it, and holds it until it is finished or stopped.
async fn hold(client: &Client, socket: &Path, args: &TakeArgs) -> Result<(), Failure> {
    let held = Held::at(socket)?;
    let Offer { mut reservation, run } = tokio::select! {
        offer = timeout(args.timeout, find(client, args)) => offer.map_err(|_| no_task())??,
        ended = end_of_command() => return ended,
    };

    let task = HeldTask { run: run.typed, max_result: reservation.max_result };
    let id = &task.run.task;
    let file = held.add(&task)?;
    let outcome = async {
        report(client, &AcceptTask { task: id.clone() }).await?;
        output::json(&run.json)?;
        tokio::select! {
            _ = reservation.interruption(id, task.run.timeout_ms.map(Duration::from_millis)) => {}
            () = async { while has_name(&file) { sleep(FINISH_CHECK).await } } => {}
        }
        Ok(())
    }
    .await;

    if has_name(&file) {
        held.remove(id);
    }
    outcome
}

async fn find(client: &Client, args: &TakeArgs) -> Result<Offer, Failure> {
    let me = client.call(&GetInfo).await?.typed.id;
    let own = if args.own { OwnTask::Take } else { OwnTask::Leave };
    Offer::find(client, &args.can, own, |task| ready(me.starts_with(origin(&task)))).await
}

/// Waits until the command that started this holder has ended, however it did.
async fn end_of_command() -> Result<(), Failure> {
    let (closed, has_closed) = oneshot::channel();
    crate::task::spawn_thread(move || closed.send(io::copy(&mut io::stdin(), &mut io::sink())).is_ok())?;
    _ = has_closed.await;
    Ok(())
}

/// Whether a file was neither removed nor replaced.
fn has_name(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() > 0)
}

fn no_task() -> Failure {
    Failure::unacknowledged("no task arrived in time")
        .hint("run the command again; to take a task that this member submitted, add --own")
}
