//! Command `submit --each-line`. However a batch ends, the user learns which lines are tasks, and their ids.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use gossip_api::{SubmitTask, Task, TaskState};
use indicatif::ProgressBar;
use serde_json::json;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

use super::interrupt::Interrupt;
use super::ledger::Ledger;
use super::link::Link;
use super::result::{failure, warn_of_copies};
use super::submit::{request, style};
use crate::args::SubmitArgs;
use crate::client::http::Client;
use crate::client::input::{Kind, Limit};
use crate::client::reply::Reply;
use crate::exit::{Code, Failure};
use crate::input::Input;
use crate::lines::Lines;
use crate::output;

/// Time between two attempts to submit a line to an agent without room.
const PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between two notes about that.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);

type Line = Result<(u64, Vec<u8>), Failure>;

/// The outcome of a submission.
enum Sent {
    Task(Box<Reply<Task>>),
    /// The task exists with this id, but the agent could not make it safe.
    Unsafe(String, Failure),
    /// The line is no task. There is no failure if the batch was already ending.
    Refused(Option<Failure>),
    /// The agent did not answer, so the line may be a task.
    Unanswered(Failure),
}

/// Submits lines. All lines share it.
struct Sender {
    link: Link,
    /// Whether lines wait for the restart of the agent.
    reconnects: bool,
    /// Whether a line without an answer is submitted again. Its task may run more than once in any case.
    repeats: bool,
    /// Held by the first line that waits for room, so that the others queue behind it. The time of the last note.
    room: Mutex<Option<Instant>>,
    is_ending: AtomicBool,
}

struct Batch<'a> {
    args: &'a SubmitArgs,
    json: bool,
    sender: Arc<Sender>,
    ledger: Ledger,
    sending: JoinSet<(u64, Sent)>,
    watching: JoinSet<(u64, String, Result<Reply<Task>, Failure>)>,
    /// The first reason to read no further lines.
    stop: Option<Failure>,
    /// Whether results are awaited. A signal or a closed output ends that.
    waits: bool,
    can_print: bool,
    /// A batch warns once about missing replicas. With `--json` each task has its own warning.
    has_warned: bool,
    /// Numbers of tasks that were not done, and of those that are not safe.
    failed: u64,
    unsafe_tasks: u64,
}

/// Submits each line of the input, and prints the ids in the order of the lines, or the results.
pub(in crate::client) async fn batch(client: Client, args: &SubmitArgs, json: bool) -> Result<(), Failure> {
    let mut lines = read(&client, &args.file).await?;
    let bar = if args.wait { ProgressBar::new(0) } else { ProgressBar::hidden() };
    let bar = bar.with_style(style("{bar:30} {pos}/{len} {elapsed} {msg}"));
    let sender = Sender {
        link: Link::new(client, args.wait_options.reconnect, bar.clone()),
        reconnects: args.wait,
        repeats: args.wait && !args.once && args.retries > 0,
        room: Mutex::new(None),
        is_ending: AtomicBool::new(false),
    };
    let mut batch = Batch::new(args, json, sender);
    let (mut interrupt, mut count, mut is_read) = (Interrupt::catch()?, 0, false);
    loop {
        let reads = !is_read && batch.stop.is_none();
        if !reads && batch.sending.is_empty() && batch.watching.is_empty() {
            break;
        }
        tokio::select! {
            line = lines.recv(), if reads && batch.ledger.has_room() => match line {
                Some(Ok((line, input))) => {
                    count += 1;
                    bar.set_length(count);
                    batch.send(line, input);
                }
                // The lines before it are still submitted.
                Some(Err(failure)) => batch.stop_reading(failure),
                None => is_read = true,
            },
            Some(Ok((line, sent))) = batch.sending.join_next() => bar.suspend(|| batch.handle_sent(line, sent)),
            Some(Ok((line, id, ended))) = batch.watching.join_next() => batch.handle_ended(line, &id, ended),
            (signal, is_over) = interrupt.next() => {
                // The ids of the lines in flight are awaited for the grace time.
                if is_over {
                    batch.sending = JoinSet::new();
                }
                batch.stop_waiting(signal);
            }
        }
        batch.print();
    }
    bar.finish_and_clear();
    interrupt.finish(batch.end(count, is_read), json)
}

/// Reads lines in a thread of its own, so that results are printed while the input is silent.
async fn read(client: &Client, file: &Path) -> Result<mpsc::Receiver<Line>, Failure> {
    let mut input = Input::file_or_stdin(file)?;
    let Limit { max, what, hint } = Kind::Task.limit(client).await?;
    if file.as_os_str() != "-" && input.remaining().is_some() {
        // A file is checked first, so that the user can mend it and repeat the command. A pipe can be read only once.
        let checked =
            Lines::new(Input::file(file)?, max, what).and_then(|mut lines| lines.try_for_each(|line| line.map(drop)));
        checked.map_err(|failure| failure.suffixed("; nothing was submitted").hint(&hint))?;
    }
    let (to, lines) = mpsc::channel(64);
    std::thread::spawn(move || match Lines::new(input, max, what) {
        Ok(mut lines) => _ = lines.try_for_each(|line| to.blocking_send(line.map_err(|failure| failure.hint(&hint)))),
        Err(failure) => _ = to.blocking_send(Err(failure)),
    });
    Ok(lines)
}

impl<'a> Batch<'a> {
    fn new(args: &'a SubmitArgs, json: bool, sender: Sender) -> Self {
        Self {
            args,
            json,
            sender: Arc::new(sender),
            ledger: Ledger::new(args.keep_order || !args.wait),
            sending: JoinSet::new(),
            watching: JoinSet::new(),
            stop: None,
            waits: args.wait,
            can_print: true,
            has_warned: false,
            failed: 0,
            unsafe_tasks: 0,
        }
    }

    fn send(&mut self, line: u64, input: Vec<u8>) {
        self.ledger.read(line);
        let (sender, body) = (Arc::clone(&self.sender), request(self.args, input));
        self.sending.spawn(async move { (line, sender.send(line, &body).await) });
    }

    fn stop_reading(&mut self, failure: Failure) {
        if self.stop.is_none() && self.waits && !self.json {
            self.sender.link.note(&format!("warning: {}; waiting for the earlier lines", failure.message));
        }
        self.stop.get_or_insert(failure);
    }

    fn stop_sending(&mut self, failure: Failure) {
        self.sender.is_ending.store(true, Relaxed);
        self.stop.get_or_insert(failure);
    }

    fn stop_waiting(&mut self, failure: Failure) {
        self.stop_sending(failure);
        (self.waits, self.watching) = (false, JoinSet::new());
    }

    fn handle_sent(&mut self, line: u64, sent: Sent) {
        let place = format!("line {line}: ");
        let task = match sent {
            Sent::Task(task) => *task,
            Sent::Unsafe(id, failure) => {
                output::warn(&format!("{place}{}", failure.message));
                self.unsafe_tasks += 1;
                let json = json!({ "task": id, "warning": failure.message });
                Reply { typed: Task { task: id, ..Task::default() }, json }
            }
            Sent::Refused(failure) => {
                self.ledger.refused(line);
                return failure.into_iter().for_each(|failure| self.stop_sending(failure.prefixed(&place)));
            }
            // The line stays open, and is named at the end.
            Sent::Unanswered(failure) => return self.stop_sending(failure.prefixed(&place)),
        };
        if task.warning.is_some() && !std::mem::replace(&mut self.has_warned, true) {
            warn_of_copies(&task, &format!("line {line}, and maybe later ones: "));
        }
        let id = task.task.clone();
        self.ledger.submitted(line, id.clone());
        if self.waits {
            let sender = Arc::clone(&self.sender);
            self.watching.spawn(async move {
                let ended = sender.link.watch(&id, |_| ()).await;
                (line, id, ended)
            });
        } else if !self.args.wait {
            self.ledger.finished(line, task);
        }
    }

    fn handle_ended(&mut self, line: u64, id: &str, ended: Result<Reply<Task>, Failure>) {
        match ended {
            Ok(task) => {
                self.sender.link.bar.inc(1);
                self.failed += u64::from(task.state != TaskState::Done);
                self.ledger.finished(line, task);
            }
            // The line stays open, and is named at the end.
            Err(failure) => self.stop_sending(failure.prefixed(&format!("line {line}, task {id}: "))),
        }
    }

    fn print(&mut self) {
        while let Some((line, mut task)) = self.ledger.next_output() {
            let (bar, can_print) = (&self.sender.link.bar, self.can_print);
            let printed = can_print.then(|| bar.suspend(|| print(line, &mut task, self.args.wait, self.json)));
            if printed != Some(Ok(())) {
                self.name(line, &task.task, "was not printed");
            }
            if let Some(Err(failure)) = printed {
                self.can_print = false;
                self.stop_waiting(failure);
            }
        }
    }

    /// Names a task on standard error that standard output does not have.
    fn name(&self, line: u64, id: &str, state: &str) {
        let json = json!({ "line": line, "task": id, "warning": format!("the task {state}") });
        self.sender.link.note(&if self.json { json.to_string() } else { format!("line {line}: task {id} {state}") });
    }

    /// Accounts for all lines without output, and returns the outcome of the batch.
    fn end(mut self, count: u64, is_read: bool) -> Result<(), Failure> {
        let open = self.ledger.open();
        for (line, id) in &open {
            self.ledger.abandoned(*line);
            match id {
                Some(id) => self.name(*line, id, "is still open"),
                None => output::warn(&format!("line {line} may be a task: the agent did not answer")),
            }
        }
        self.print();
        let Some(mut failure) = self.stop else {
            return match (self.failed, self.unsafe_tasks) {
                (0, not_safe @ 1..) if !self.args.wait => Err(Failure::unacknowledged(format!(
                    "{not_safe} of {count} tasks were submitted, but may not be safe"
                ))),
                (0, _) => Ok(()),
                (failed, _) => Err(Failure::failed(format!("{failed} of {count} tasks were not done"))),
            };
        };
        if !open.is_empty() {
            failure = failure.hint("`gossip task result ID --wait` works at any agent; `gossip tasks` lists the tasks");
        }
        Err(match self.ledger.unsent(is_read) {
            Some(unsent) if failure.code == Code::Done => {
                output::note(&unsent);
                failure
            }
            Some(unsent) => failure.suffixed(&format!("; {unsent}")),
            None => failure,
        })
    }
}

impl Sender {
    async fn send(&self, line: u64, body: &SubmitTask) -> Sent {
        drop(self.room.lock().await);
        let (mut since, mut turn, mut unanswered) = (None, None, None);
        let ended = loop {
            if self.is_ending.load(Relaxed) {
                break None;
            }
            let failure = match self.link.client.try_call(body).await {
                Ok(Ok(task)) => {
                    self.link.note_answer();
                    if unanswered.is_some() {
                        let why = "the agent did not answer the first time, so a second task may exist";
                        self.link.note(&format!("warning: line {line} was submitted again: {why}"));
                    }
                    return Sent::Task(Box::new(task));
                }
                Ok(Err(failure)) if failure.code == Code::Busy => {
                    match &mut turn {
                        None => turn = Some(self.room.lock().await),
                        Some(noted) => self.wait_for_room(noted, line, &failure).await,
                    }
                    since = None;
                    continue;
                }
                Ok(Err(failure)) => match submitted_id(&failure) {
                    Some(id) => return Sent::Unsafe(id, failure),
                    None => break Some(failure),
                },
                Err(failure) if failure.code == Code::NoAgent && self.reconnects => failure,
                Err(failure) if failure.code == Code::NoAgent => break Some(failure),
                Err(failure) if self.repeats => unanswered.insert(failure).clone(),
                Err(failure) => return Sent::Unanswered(failure),
            };
            turn = None;
            if let Err(failure) = self.link.pause(&mut since, failure).await {
                break Some(failure);
            }
        };
        match unanswered {
            Some(first) => Sent::Unanswered(ended.unwrap_or(first)),
            None => Sent::Refused(ended),
        }
    }

    async fn wait_for_room(&self, noted: &mut Option<Instant>, line: u64, why: &Failure) {
        if noted.is_none_or(|at| at.elapsed() >= NOTE_INTERVAL) {
            *noted = Some(Instant::now());
            self.link.note(&format!("line {line} waits for room: {}", why.message));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns the id in the agent's error for a task that exists. Released agents name it in this text alone.
fn submitted_id(failure: &Failure) -> Option<String> {
    Some(failure.message.strip_prefix("submitted as ")?.split_once(',')?.0.to_owned())
}

/// Prints the id of a task, or its result.
fn print(line: u64, task: &mut Reply<Task>, wait: bool, json: bool) -> Result<(), Failure> {
    if json {
        task.json.as_object_mut().map(|fields| fields.insert("line".into(), line.into()));
        return output::json(&task.json);
    }
    if !wait {
        return output::line(&task.task);
    }
    if let Some(failure) = failure(task) {
        output::warn(&format!("line {line}: {}", failure.message));
        return Ok(());
    }
    let mut result = task.output();
    if result.last().is_some_and(|last| *last != b'\n') {
        // The next result begins on a line of its own.
        result.push(b'\n');
    }
    output::bytes(&result)
}
