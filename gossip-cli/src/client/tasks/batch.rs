//! Command `submit --each-line`. Even if interrupted, it reports which lines were submitted, and their task ids.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use gossip_api::current::{Task, TaskState};
use indicatif::ProgressBar;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::interrupt::Interrupt;
use super::ledger::Ledger;
use super::link::Link;
use super::result::{failure, warn_of_copies};
use super::sender::{Sender, Sent, Step};
use super::submit::{request, style};
use crate::args::SubmitArgs;
use crate::client::http::Client;
use crate::client::input::Kind;
use crate::client::line_reader::LineReader;
use crate::client::reply::Reply;
use crate::exit::{Code, Failure};
use crate::input::Input;
use crate::lines::{Line, Lines};
use crate::profile::parse_tags;
use crate::{output, task};

/// No further line is added to a request of this many bytes.
const FULL: usize = 256 << 10;

struct Batch<'a> {
    args: &'a SubmitArgs,
    tags: BTreeMap<String, String>,
    json: bool,
    sender: Arc<Sender>,
    ledger: Ledger,
    /// Number of lines that were read.
    count: u64,
    steps: mpsc::UnboundedSender<Vec<(u64, Step)>>,
    /// Lines in shared requests: without an answer, and with a task whose result is awaited.
    unanswered: BTreeSet<u64>,
    followed: BTreeSet<u64>,
    /// Lines with a request of their own, because the shared one has failed.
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
    let tags = parse_tags(&args.filter.tag)?;
    let mut lines = read(&client, &args.file).await?;
    let bar = if args.wait { ProgressBar::new(0) } else { ProgressBar::hidden() };
    let bar = bar.with_style(style("{bar:30} {pos}/{len} {elapsed} {msg}"));
    let sender = Sender::new(Link::new(client, args.wait_options.reconnect, bar.clone()), args);
    let (to_steps, mut steps) = mpsc::unbounded_channel();
    let mut batch = Batch::new(args, tags, json, sender, to_steps);
    let (mut interrupt, mut is_read) = (Interrupt::catch()?, false);
    loop {
        let reads = !is_read && batch.stop.is_none();
        let is_idle = batch.sending.is_empty() && batch.watching.is_empty();
        if !reads && is_idle && batch.unanswered.is_empty() && batch.followed.is_empty() {
            break;
        }
        tokio::select! {
            line = lines.next(), if reads && batch.ledger.has_room() => match line {
                Some(line) => batch.send_all(line, &mut lines),
                None => is_read = true,
            },
            Some(first) = steps.recv() => {
                let further = std::iter::from_fn(|| steps.try_recv().ok()).flatten();
                first.into_iter().chain(further).for_each(|(line, step)| batch.handle_step(line, step));
            }
            Some(Ok((line, sent))) = batch.sending.join_next() => {
                bar.suspend(|| batch.handle_sent(line, sent)).into_iter().for_each(|id| batch.watch(line, id));
            }
            Some(Ok((line, id, ended))) = batch.watching.join_next() => batch.handle_ended(line, &id, ended),
            (signal, is_over) = interrupt.next() => {
                // The ids of the lines in flight are awaited for the grace time.
                if is_over {
                    (batch.sending, batch.unanswered) = (JoinSet::new(), BTreeSet::new());
                }
                batch.stop_waiting(signal);
            }
        }
        batch.print();
    }
    bar.finish_and_clear();
    interrupt.finish(batch.end(is_read), json)
}

/// Starts to read the lines.
async fn read(client: &Client, file: &Path) -> Result<LineReader, Failure> {
    let mut input = Input::file_or_stdin(file)?;
    let limit = Kind::Task.limit(client).await?;
    if file.as_os_str() != "-" && input.remaining().is_some() {
        // A file is checked first, so that the user can fix it and repeat the command. A pipe can be read only once.
        let checked = Lines::new(Input::file(file)?, limit.max, limit.what)
            .and_then(|mut lines| lines.try_for_each(|line| line.map(drop)));
        checked.map_err(|failure| failure.suffixed("; nothing was submitted").hint(&limit.hint))?;
    }
    LineReader::start(input, limit)
}

impl<'a> Batch<'a> {
    fn new(
        args: &'a SubmitArgs,
        tags: BTreeMap<String, String>,
        json: bool,
        sender: Sender,
        steps: mpsc::UnboundedSender<Vec<(u64, Step)>>,
    ) -> Self {
        Self {
            args,
            tags,
            json,
            sender: Arc::new(sender),
            ledger: Ledger::new(args.keep_order || !args.wait),
            count: 0,
            steps,
            unanswered: BTreeSet::new(),
            followed: BTreeSet::new(),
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

    /// Submits a line, and the further ones that are ready, in one request.
    fn send_all(&mut self, first: Line, more: &mut LineReader) {
        let (mut next, mut lines, mut tasks, mut bytes) = (Some(first), Vec::new(), Vec::new(), 0);
        while let Some(line) = next.take() {
            match line {
                Ok((line, input)) => {
                    self.ledger.read(line);
                    bytes += input.len();
                    lines.push(line);
                    tasks.push(request(self.args, &self.tags, input));
                    next = (bytes < FULL && self.ledger.has_room()).then(|| more.try_next()).flatten();
                }
                // The lines before it are still submitted.
                Err(failure) => self.stop_reading(failure),
            }
        }
        self.count += lines.len() as u64;
        self.sender.link.bar.set_length(self.count);
        self.unanswered.extend(&lines);
        let (sender, steps, json) = (Arc::clone(&self.sender), self.steps.clone(), self.json);
        if !lines.is_empty() {
            let report = move |group: Vec<(usize, Step)>| {
                _ = steps.send(group.into_iter().map(|(at, step)| (lines[at], step)).collect());
            };
            task::spawn(async move { sender.send_all(tasks, json, report).await });
        }
    }

    fn handle_step(&mut self, line: u64, step: Step) {
        let sender = Arc::clone(&self.sender);
        match step {
            Step::Sent(sent) if self.unanswered.remove(&line) => {
                let accepted = sender.link.bar.suspend(|| self.handle_sent(line, sent));
                self.followed.extend(accepted.map(|_| line));
            }
            Step::Again(body) if self.unanswered.remove(&line) => {
                self.sending.spawn(async move { (line, sender.send(&format!("line {line}"), *body).await) });
            }
            Step::Ended(task) if self.followed.remove(&line) => self.handle_ended(line, "", Ok(*task)),
            Step::Watch(id) if self.followed.remove(&line) => self.watch(line, id),
            _ => {}
        }
    }

    fn watch(&mut self, line: u64, id: String) {
        let sender = Arc::clone(&self.sender);
        self.watching.spawn(async move {
            let ended = sender.link.watch(&id, false, |_| Ok(())).await;
            (line, id, ended)
        });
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
        (self.waits, self.watching, self.followed) = (false, JoinSet::new(), BTreeSet::new());
    }

    /// Returns the id of a task whose result is awaited.
    fn handle_sent(&mut self, line: u64, sent: Sent) -> Option<String> {
        let place = format!("line {line}: ");
        let task = match sent {
            Sent::Task(task) => *task,
            Sent::Unsafe(id, failure) => {
                output::warn(&format!("{place}{}", failure.message));
                self.unsafe_tasks += 1;
                let json = json!({ "task": id, "warning": failure.message });
                Reply { typed: filled!(Task { task: id }), json }
            }
            Sent::Refused(failure) => {
                self.ledger.refused(line);
                self.stop_sending(failure?.prefixed(&place));
                return None;
            }
            // The line stays open, and is named at the end.
            Sent::Unanswered(failure) => {
                self.stop_sending(failure.prefixed(&place));
                return None;
            }
        };
        if task.warning.is_some() && !std::mem::replace(&mut self.has_warned, true) {
            warn_of_copies(&task, &format!("line {line}, and possibly later lines: "));
        }
        let id = task.task.clone();
        self.ledger.submitted(line, id.clone());
        if !self.args.wait {
            self.ledger.finished(line, task);
        }
        self.waits.then_some(id)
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
        let mut tasks: Vec<_> = std::iter::from_fn(|| self.ledger.next_output()).collect();
        let mut printed = 0;
        if self.can_print && !tasks.is_empty() {
            let outcome =
                self.sender.link.bar.suspend(|| print_all(&mut tasks, &mut printed, self.args.wait, self.json));
            if let Err(failure) = outcome {
                self.can_print = false;
                self.stop_waiting(failure);
            }
        }
        for (line, task) in &tasks[printed..] {
            self.name(*line, &task.task, "was not printed");
        }
    }

    /// Names a task on standard error that standard output does not have.
    fn name(&self, line: u64, id: &str, state: &str) {
        let json = json!({ "line": line, "task": id, "warning": format!("the task {state}") });
        self.sender.link.note(&if self.json { json.to_string() } else { format!("line {line}: task {id} {state}") });
    }

    /// Accounts for all lines without output, and returns the outcome of the batch.
    fn end(mut self, is_read: bool) -> Result<(), Failure> {
        let (count, open) = (self.count, self.ledger.open());
        for (line, id) in &open {
            self.ledger.abandoned(*line);
            match id {
                Some(id) => self.name(*line, id, "is still open"),
                None => {
                    output::warn(&format!("line {line} may have been submitted as a task: the agent did not answer"));
                }
            }
        }
        self.print();
        let Some(mut failure) = self.stop else {
            return match (self.failed, self.unsafe_tasks) {
                (0, not_safe @ 1..) if !self.args.wait => Err(Failure::unacknowledged(format!(
                    "{not_safe} of {count} tasks were submitted, but may not be fully replicated"
                ))),
                (0, _) => Ok(()),
                (failed, _) => Err(Failure::failed(format!("{failed} of {count} tasks did not succeed"))),
            };
        };
        if !open.is_empty() {
            failure = failure.hint(
                "run `gossip task result ID --wait` on any agent to get a result, or `gossip tasks` to list the tasks",
            );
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

/// Prints tasks with few writes. `printed` counts those that have been written out, even if a later write fails.
fn print_all(tasks: &mut [(u64, Reply<Task>)], printed: &mut usize, wait: bool, json: bool) -> Result<(), Failure> {
    let mut out = output::Buffered::default();
    for (index, (line, task)) in tasks.iter_mut().enumerate() {
        print(&mut out, *line, task, wait, json)?;
        if out.is_empty() {
            *printed = index + 1;
        }
    }
    out.flush()?;
    *printed = tasks.len();
    Ok(())
}

/// Prints the id of a task, or its result.
fn print(out: &mut output::Buffered, line: u64, task: &mut Reply<Task>, wait: bool, json: bool) -> Result<(), Failure> {
    if json {
        task.json.as_object_mut().map(|fields| fields.insert("line".into(), line.into()));
        return out.json(&task.json);
    }
    if !wait {
        return out.line(&task.task);
    }
    if let Some(failure) = failure(task) {
        out.flush()?;
        output::warn(&format!("line {line}: {}", failure.message));
        return Ok(());
    }
    let mut result = task.output();
    if result.last().is_some_and(|last| *last != b'\n') {
        // The next result begins on a line of its own.
        result.push(b'\n');
    }
    out.write(result)
}
