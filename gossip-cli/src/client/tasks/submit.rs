//! Command `submit`.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::result::{failure, result, show_result, warn_of_copies, watch};
use crate::args::{Choice, SubmitArgs};
use crate::client::http::Client;
use crate::client::input::{file_or_stdin, put_bytes};
use crate::client::show::text;
use crate::exit::{Code, Failure};
use crate::output;

/// Maximum number of lines that are submitted and awaited at a time.
const AT_ONCE: usize = 256;
/// Time to wait if the agent has too many tasks.
const PAUSE: Duration = Duration::from_millis(200);

pub(in crate::client) async fn submit(socket: PathBuf, args: &SubmitArgs, json: bool) -> Result<(), Failure> {
    let client = Client::new(socket);
    if args.each_line {
        return each_line(client, args, json).await;
    }
    let input = match &args.text {
        Some(text) => text.clone().into_bytes(),
        None => file_or_stdin(&args.file)?,
    };
    let task = client.post("/v1/tasks", &request(args, input)).await?;
    warn_of_copies(&task, "");
    if !args.wait {
        return if json { output::json(&task) } else { output::line(&text(&task["task"])) };
    }
    let bar = ProgressBar::new_spinner().with_style(style("{spinner} {elapsed} {wide_msg}"));
    bar.enable_steady_tick(Duration::from_millis(100));
    let ended = watch(&client, &text(&task["task"]), |state| bar.set_message(words(state))).await;
    bar.finish_and_clear();
    show_result(&ended?, json)
}

/// The state of a task for a person who waits.
fn words(task: &Value) -> String {
    let at = task["worker"].as_str().map(|worker| format!(" at {worker}")).unwrap_or_default();
    let note = ["progress", "why"].iter().find_map(|field| task[field].as_str());
    let note = note.map(|note| format!(": {}", output::printable(note))).unwrap_or_default();
    format!("{}{at}{note}", text(&task["state"]))
}

fn request(args: &SubmitArgs, input: Vec<u8>) -> Value {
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

/// The state that the lines of a batch share.
struct Batch {
    client: Client,
    /// A batch warns once about missing copies. With `--json` each task has its own warning.
    warning: Once,
}

/// Submits each line of the input. Prints the ids in the order of the lines, or the results as they come.
async fn each_line(client: Client, args: &SubmitArgs, json: bool) -> Result<(), Failure> {
    let (batch, mut lines) = (Arc::new(Batch { client, warning: Once::new() }), lines(&args.file)?);
    let (mut tasks, mut ids) = (JoinSet::new(), BTreeMap::new());
    let (mut read, mut printed, mut failed, mut is_over) = (0_u64, 0_u64, 0_u64, false);
    let bar = ProgressBar::new(0).with_style(style("{bar:30} {pos}/{len} {elapsed} {msg}"));
    if !args.wait {
        bar.set_draw_target(indicatif::ProgressDrawTarget::hidden());
    }
    while !is_over || !tasks.is_empty() {
        tokio::select! {
            line = lines.recv(), if !is_over && tasks.len() < AT_ONCE => match line {
                Some(line) => {
                    read += 1;
                    bar.set_length(read);
                    tasks.spawn(one_line(Arc::clone(&batch), request(args, line?.into_bytes()), read, args.wait));
                }
                None => is_over = true,
            },
            Some(ended) = tasks.join_next() => {
                let (line, task) = ended.map_err(|error| Failure::failed(format!("a line was lost: {error}")))?;
                let task = task.map_err(|failure| failure.prefixed(&format!("line {line}: ")))?;
                bar.inc(1);
                if args.wait {
                    failed += u64::from(task["state"] != "done");
                    bar.suspend(|| print_result(&task, json))?;
                    continue;
                }
                ids.insert(line, task);
                while let Some(task) = ids.remove(&(printed + 1)) {
                    printed += 1;
                    if json { output::json(&task)? } else { output::line(&text(&task["task"]))? }
                }
            }
        }
    }
    bar.finish_and_clear();
    if failed > 0 {
        return Err(Failure::failed(format!("{failed} of {read} tasks were not done")));
    }
    Ok(())
}

/// Submits a line, and perhaps waits for its end. The answer has the number of the line.
async fn one_line(batch: Arc<Batch>, body: Value, line: u64, wait: bool) -> (u64, Result<Value, Failure>) {
    let client = &batch.client;
    let submitted = loop {
        match client.post("/v1/tasks", &body).await {
            Err(failure) if failure.code == Code::Busy => tokio::time::sleep(PAUSE).await,
            other => break other,
        }
    };
    if let Some(task) = submitted.as_ref().ok().filter(|task| task["warning"].is_string()) {
        batch.warning.call_once(|| warn_of_copies(task, &format!("line {line}, and maybe later ones: ")));
    }
    let ended = match submitted {
        Ok(task) if wait => watch(client, &text(&task["task"]), |_| ()).await,
        other => other,
    };
    let numbered = ended.map(|mut task| {
        task["line"] = line.into();
        task
    });
    (line, numbered)
}

fn print_result(task: &Value, json: bool) -> Result<(), Failure> {
    if json {
        return output::json(task);
    }
    match failure(task) {
        Some(failure) => output::warn(&format!("line {}: {}", task["line"], failure.message)),
        None => {
            let mut result = result(task);
            if result.last().is_some_and(|last| *last != b'\n') {
                // The next result begins on a line of its own.
                result.push(b'\n');
            }
            output::bytes(&result)?;
        }
    }
    Ok(())
}

/// Reads lines in a thread of its own, so that results are printed while the input is silent.
fn lines(file: &Path) -> Result<mpsc::Receiver<Result<String, Failure>>, Failure> {
    let input: Box<dyn BufRead + Send> = if file.as_os_str() == "-" {
        Box::new(BufReader::new(io::stdin()))
    } else {
        let cannot = |error| Failure::input(format!("cannot read {}: {error}", file.display()));
        Box::new(BufReader::new(std::fs::File::open(file).map_err(cannot)?))
    };
    let (to, lines) = mpsc::channel(AT_ONCE);
    std::thread::spawn(move || {
        for line in input.lines() {
            let line = line.map_err(|error| Failure::input(format!("cannot read the lines: {error}")));
            let is_over = line.is_err();
            if to.blocking_send(line).is_err() || is_over {
                return;
            }
        }
    });
    Ok(lines)
}

fn style(template: &str) -> ProgressStyle {
    // The templates are constants. If one is ever wrong, the default style is good enough.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
