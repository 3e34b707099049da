//! Command `submit`, for one task.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, stdout};
use std::time::Duration;

use gossip_api::current::{SubmitTask, Task, TaskState, millis};
use gossip_mesh::internal::tasks::SubmissionExt as _;
use gossip_mesh::tasks::Submission;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::interrupt::Interrupt;
use super::link::Link;
use super::parts::Printed;
use super::result::{show_result, warn_of_copies};
use super::sender::{Sender, Sent};
use crate::args::{Choice, SubmitArgs};
use crate::client::http::Client;
use crate::client::input::{Kind, file_or_stdin, text_or_hex};
use crate::client::reply::Reply;
use crate::exit::{self, Failure};
use crate::profile::parse_tags;
use crate::{digits, output};

pub(in crate::client) async fn submit(client: Client, args: &SubmitArgs, json: bool) -> Result<(), Failure> {
    let tags = parse_tags(&args.filter.tag)?;
    let input = match &args.text {
        Some(text) => text.clone().into_bytes(),
        None => file_or_stdin(&client, &args.file, Kind::Task).await?,
    };
    let is_large = input.len() > gossip_tasks::LARGE;
    let sender = Sender::new(Link::new(client.clone(), args.wait_options.reconnect, ProgressBar::hidden()), args);
    let task = match sender.send("the task", request(args, &tags, input)).await {
        Sent::Task(task) => task,
        // The copies of a large input may take longer on a slow path.
        Sent::Unsafe(id, failure) if args.wait && is_large => {
            output::warn(&failure.message);
            return wait(client, &id, args.wait_options.reconnect, json).await;
        }
        Sent::Unsafe(_, failure) | Sent::Unanswered(failure) => return Err(failure),
        Sent::Refused(failure) => return failure.map_or(Ok(()), Err),
    };
    if task.duplicate && args.idempotency_key.is_some() && (args.wait || !json) {
        output::note(&format!(
            "no new task was created: the idempotency key belongs to {}, whose state is {}",
            task.task, task.state
        ));
    }
    warn_of_copies(&task, "");
    if !args.wait {
        return task.show(json, |task| output::line(&task.task));
    }
    wait(client, &task.task, args.wait_options.reconnect, json).await
}

/// Waits for the end of a task, and prints its output. A failure names the task.
pub(super) async fn wait(client: Client, id: &str, reconnect: Duration, json: bool) -> Result<(), Failure> {
    let bar = ProgressBar::new_spinner().with_style(style("{spinner} {elapsed} {wide_msg}"));
    if !bar.is_hidden() && crate::task::has_spare_thread() {
        bar.enable_steady_tick(Duration::from_millis(100));
    }
    let link = Link::new(client, reconnect, bar);
    let mut interrupt = Interrupt::catch()?;
    let mut printed = Printed::new(stdout().is_terminal());
    let show = |state: &Task| {
        link.bar.set_message(words(state));
        let Some(part) = &state.part else { return Ok(()) };
        // The spinner would overwrite a line that is not complete.
        link.bar.finish_and_clear();
        link.bar.set_draw_target(ProgressDrawTarget::hidden());
        output::bytes(printed.add(part))
    };
    let ended = tokio::select! {
        ended = link.watch(id, !json, show) => ended,
        (signal, _) = interrupt.next() => Err(signal),
    };
    link.bar.finish_and_clear();
    let hint =
        format!("the task was not cancelled: run `gossip task result {id} --wait` on any agent to get its result");
    let ended =
        ended.map_err(|failure| if failure.kind == exit::Kind::ResultGone { failure } else { failure.hint(hint) });
    interrupt.finish(ended.and_then(|task| show_rest(&task, &printed, json)), json)
}

/// Prints the output of a task behind its parts.
fn show_rest(task: &Reply<Task>, printed: &Printed, json: bool) -> Result<(), Failure> {
    if json || task.state != TaskState::Done {
        return show_result(task, json);
    }
    printed.rest(&task.output()).map_or_else(
        || {
            let id = &task.task;
            Err(Failure::failed(format!(
                "{id} is done, but it ran again, and the output above is from a failed attempt"
            ))
            .hint(format!("run `gossip task result {id}` to print the result")))
        },
        output::bytes,
    )
}

/// The state of a task for a person who waits.
fn words(task: &Task) -> String {
    let at = task.worker.as_ref().map(|worker| format!(" on {worker}")).unwrap_or_default();
    let note = task.progress.as_ref().or(task.why.as_ref());
    let note = note.map(|note| format!(": {note}")).unwrap_or_default();
    output::printable(&format!("{}{at}{note}", task.state))
}

/// The request that submits a task.
pub(super) fn request(args: &SubmitArgs, tags: &BTreeMap<String, String>, input: Vec<u8>) -> SubmitTask {
    let (data, data_hex) = text_or_hex(input);
    filled!(SubmitTask {
        can: args.can.first().cloned().unwrap_or_default(),
        skills: args.can.iter().skip(1).cloned().collect(),
        share: args.filter.share,
        tags: tags.clone(),
        key: args.key.clone(),
        min_trust: args.min_trust,
        data,
        data_hex,
        best: args.choose == Choice::Best,
        priority: args.priority,
        retries: args.retries.or((args.wait && !args.once).then_some(Submission::RETRIES_IF_AWAITED)),
        once: args.once,
        expires_ms: args.expires.map(millis),
        timeout_ms: args.timeout.map(millis),
        idempotency_key: args.idempotency_key.clone().or_else(|| args.wait.then(random_key)?),
        repeated: args.idempotency_key.is_some(),
        delay_ms: args.delay.filter(|delay| !delay.is_zero()).map(millis),
    })
}

fn random_key() -> Option<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).ok().map(|()| digits::write(&bytes))
}

pub(in crate::client) fn style(template: &str) -> ProgressStyle {
    // The templates are constants. If one is ever wrong, the default style is good enough.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
