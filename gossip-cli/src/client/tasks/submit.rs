//! Command `submit`, for one task.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};

use super::interrupt::Interrupt;
use super::link::Link;
use super::result::{show_result, warn_of_copies};
use crate::args::{Choice, SubmitArgs};
use crate::client::http::Client;
use crate::client::input::{Kind, file_or_stdin, put_bytes};
use crate::client::show::text;
use crate::exit::Failure;
use crate::output;

pub(in crate::client) async fn submit(client: Client, args: &SubmitArgs, json: bool) -> Result<(), Failure> {
    let input = match &args.text {
        Some(text) => text.clone().into_bytes(),
        None => file_or_stdin(&client, &args.file, Kind::Task).await?,
    };
    let task = client.post("/v1/tasks", &request(args, input)).await?;
    warn_of_copies(&task, "");
    if !args.wait {
        return if json { output::json(&task) } else { output::line(&text(&task["task"])) };
    }
    wait(client, &text(&task["task"]), args.wait_options.reconnect, json).await
}

/// Waits for the end of a task, and prints its output. A failure names the task.
pub(super) async fn wait(client: Client, id: &str, reconnect: Duration, json: bool) -> Result<(), Failure> {
    let bar = ProgressBar::new_spinner().with_style(style("{spinner} {elapsed} {wide_msg}"));
    bar.enable_steady_tick(Duration::from_millis(100));
    let link = Link::new(client, reconnect, bar);
    let mut interrupt = Interrupt::catch()?;
    let ended = tokio::select! {
        ended = link.watch(id, |state| link.bar.set_message(words(state))) => ended,
        (signal, _) = interrupt.next() => Err(signal),
    };
    link.bar.finish_and_clear();
    let hint = format!("the task goes on: `gossip task result {id} --wait` works at any agent");
    interrupt.finish(ended.map_err(|failure| failure.hint(hint)).and_then(|task| show_result(&task, json)), json)
}

/// The state of a task for a person who waits.
fn words(task: &Value) -> String {
    let at = task["worker"].as_str().map(|worker| format!(" at {worker}")).unwrap_or_default();
    let note = ["progress", "why"].iter().find_map(|field| task[field].as_str());
    let note = note.map(|note| format!(": {note}")).unwrap_or_default();
    output::printable(&format!("{}{at}{note}", text(&task["state"])))
}

/// The body of the request that submits a task.
pub(super) fn request(args: &SubmitArgs, input: Vec<u8>) -> Value {
    let ms = |time: Option<Duration>| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let mut body = json!({
        "can": args.can,
        "best": args.choose == Choice::Best,
        "priority": args.priority,
        "retries": if args.once { 0 } else { args.retries },
        "once": args.once,
        "timeout_ms": ms(args.timeout),
        "expires_ms": ms(args.expires),
    });
    put_bytes(&mut body, "data", input);
    body
}

pub(super) fn style(template: &str) -> ProgressStyle {
    // The templates are constants. If one is ever wrong, the default style is good enough.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
