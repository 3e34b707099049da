//! Commands for tasks.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use super::duration;
use super::trust::{RATE_EXAMPLES, Verdict, WorkerFilter, percent, score};

const SUBMIT_EXAMPLES: &str = "\
Examples:
  gossip submit --can ocr page-7.png                      prints the id once the task is safe
  gossip submit --can ocr --wait page-7.png > page-7.txt
  ls *.png | gossip submit --can ocr --each-line --wait   one task for each line
  gossip submit --can ocr --each-line --wait -k pages     results in the order of the lines
  gossip submit --can ocr --text 'page 7' --priority 5 --retries 0 --expires 1h
  gossip submit --can ocr --can german --tag zone=eu --min-trust 0.6 page-7.png
  gossip submit --can chat --key customer-7 --text hello

Guarantees:
  - Once its id is printed without a warning, a task is stored on this agent and two others. A cluster of one or \
    two members keeps fewer replicas, without a warning.
  - It runs at least once. It is restarted only if it fails, if its worker fails, restarts or stops responding, or \
    during a partition. GOSSIP_TASK is the same for every attempt, so a worker can detect duplicates.
  - One result is kept. With --retries 0 it starts at most once, and ends as `lost` if that attempt is interrupted. \
    The exception is a partition during which members join, return or are removed.
  - With --once, the committee enforces at-most-once execution even after `force-leave`, and an idempotency key \
    applies cluster-wide among tasks with the same skill and worker requirements.

--wait prints the output, and exits with code 1 if the task did not succeed. Exit code 4 means that the task was
submitted but not fully replicated in time. Exit code 6 means that there are too many unfinished tasks.

With --each-line, lines may contain any bytes and end with LF, CRLF or CR. A batch waits while the agent is at capacity.
If it stops early, it reports its unfinished tasks and the lines that were not submitted.";
const WORK_EXAMPLES: &str = "\
Examples:
  gossip work --can ocr --slots 4 -- ./ocr.sh
  gossip work --can hash -- sha256sum
  gossip work --can fetch --arg -- curl -sf --globoff --proto '=http,https' --url {}
  gossip work --can thumb --arg -- convert ./{} -resize 200 ./{}.png

The command runs once for each task. It gets the input on standard input. Its standard output is the result, at most 16
MiB. Exit code 0 means success. Exit code 199 fails the task without a retry, and any other code fails the attempt.
Submitters cannot choose the command. Its environment includes GOSSIP_TASK, GOSSIP_TRY and GOSSIP_CAN, and GOSSIP_SOCKET
for commands such as
  gossip task progress $GOSSIP_TASK 'page 3 of 9'

If a task fails, its submitter receives the tail of standard error. On Ctrl-C or SIGTERM, the worker finishes its
running tasks and exits. A second signal, or SIGHUP, aborts them.";
const TASKS_EXAMPLES: &str = "\
Examples:
  gossip tasks
  gossip tasks --can ocr --json | jq -r '.tasks[] | select(.state == \"failed\").task'
  gossip tasks --skills             one row for each skill
  gossip tasks --all                also the copies that this agent keeps for others

The last column shows a task's progress, or why it is waiting.";
const WORKERS_EXAMPLES: &str = "\
Examples:
  gossip workers
  gossip workers --json | jq '[.workers[].slots] | add'

The statistics are this agent's own observations of each worker, and decay with a half-life of ten minutes. A worker
that fails repeatedly while others succeed is temporarily given no tasks.

BUSY counts tasks from all members. A + means that the worker did not respond, so only this agent's tasks are counted.";
const RESULT_EXAMPLES: &str = "\
Examples:
  gossip task result 6e87284d.1763700000000.t42
  gossip task result 6e87284d.1763700000000.t42 --wait > page.txt

Works on any agent. The exit code is 1 if the task did not succeed.";
const CANCEL_EXAMPLES: &str = "Examples:\n  gossip task cancel 6e87284d.1763700000000.t42";
const RETRY_EXAMPLES: &str = "\
Examples:
  gossip task retry 6e87284d.1763700000000.t42

Resubmits an unsuccessful task and prints its new id.";
const TAKE_EXAMPLES: &str = "\
Examples:
  gossip task take --can review --timeout 1m

Lets a person or coding agent work on a task manually. `gossip task input` prints the input, and `gossip task finish`
completes the task. Until then, a background process holds it. The attempt is aborted if the task times out or is
cancelled, or if the agent stops. Exit code 4 means that no task arrived in time.";
const HELD_EXAMPLES: &str = "Examples:\n  gossip task held";
const INPUT_EXAMPLES: &str = "\
Examples:
  gossip task input 6e87284d.1763700000000.t42

The input is kept until the task succeeds.";
const FINISH_EXAMPLES: &str = "\
Examples:
  gossip task finish 6e87284d.1763700000000.t42 --text 'looks good'
  gossip task finish 6e87284d.1763700000000.t42 --error 'the diff is empty'";
const CARD_SET_EXAMPLES: &str = "\
Examples:
  gossip card set agent-card.json
  gossip members --skill translate

The card follows the A2A protocol. All members can read it, and the agent serves it over HTTP at
/.well-known/agent-card.json.";
const CARD_SHOW_EXAMPLES: &str = "Examples:\n  gossip card show\n  gossip card show gpu-1 | jq .skills";
const PROGRESS_EXAMPLES: &str = "\
Examples:
  gossip task progress $GOSSIP_TASK 'page 3 of 9'

Call this from a command run by `gossip work`. `gossip tasks` shows the text, up to 200 bytes.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Choice {
    First,
    Best,
}

#[derive(Args, Debug)]
#[command(after_help = SUBMIT_EXAMPLES)]
pub(crate) struct SubmitArgs {
    /// Required worker skill (task type), as in `gossip work --can`. Repeatable: the best match is preferred
    #[arg(long, value_name = "SKILL", required = true, value_delimiter = ',')]
    pub(crate) can: Vec<String>,
    #[command(flatten)]
    pub(crate) filter: WorkerFilter,
    /// Routing key: tasks with the same key go to the same worker while it is alive; see `gossip owners`
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Wait for a worker with at least this trust score, 0 to 1. Unknown workers score 0.5; see `gossip trust`
    #[arg(long, value_name = "SCORE", value_parser = score)]
    pub(crate) min_trust: Option<f64>,
    /// File with the input; `-` reads standard input
    #[arg(default_value = "-", conflicts_with = "text")]
    pub(crate) file: PathBuf,
    /// Input of the task, instead of a file
    #[arg(long, value_name = "TEXT")]
    pub(crate) text: Option<String>,
    /// Submit each non-blank input line as a separate task
    #[arg(long, conflicts_with = "text")]
    pub(crate) each_line: bool,
    /// Wait for the task to finish, and print its output
    #[arg(long)]
    pub(crate) wait: bool,
    /// Print the results of --each-line in input order instead of completion order
    #[arg(short, long, requires = "each_line")]
    pub(crate) keep_order: bool,
    #[command(flatten)]
    pub(crate) wait_options: WaitOptions,
    /// Worker selection: the first available, or the best of several, which adds 0.15 s
    #[arg(long, value_enum, default_value_t = Choice::First)]
    pub(crate) choose: Choice,
    /// Tasks of a higher priority start first
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) priority: u8,
    /// Maximum number of retries after a failure. Even with 0, some partitions can start a task twice; only --once
    /// holds in every partition [default: 10, or 2 with --wait]
    #[arg(long, value_name = "N")]
    pub(crate) retries: Option<u8>,
    /// Start the task at most once, even during a partition. The committee authorizes the start; see `gossip committee`
    #[arg(long, conflicts_with = "retries")]
    pub(crate) once: bool,
    /// Make the worker stop and fail an attempt that takes longer than this. A suspended or hung worker process cannot
    /// do so: its tasks stay running, and `gossip status` warns a minute later
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    /// Delay the task by at least this long. --expires counts from the end of the delay
    #[arg(long, value_name = "TIME", value_parser = duration::parse_or_zero)]
    pub(crate) delay: Option<Duration>,
    /// Expire the task if it has to wait longer than this
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) expires: Option<Duration>,
    /// Deduplicate submissions to this agent by this key, so that the command is safe to retry. Reusing a key with a
    /// different skill, input or routing is an error
    #[arg(long, value_name = "KEY", conflicts_with = "each_line")]
    pub(crate) idempotency_key: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct WaitOptions {
    /// How long --wait waits for a stopped agent to restart
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration::parse)]
    pub(crate) reconnect: Duration,
}

#[derive(Args, Debug)]
#[command(after_help = WORK_EXAMPLES)]
pub(crate) struct WorkArgs {
    /// Skill (task type) that this worker offers. Repeatable, or separated by commas
    #[arg(long, value_name = "SKILL", required = true, value_delimiter = ',')]
    pub(crate) can: Vec<String>,
    /// Number of tasks to run concurrently
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) slots: u16,
    /// Stop accepting tasks above this CPU load (80 if no value is given), and resume below 30
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, default_missing_value = "80", value_parser = |text: &str| percent(text, 1))]
    pub(crate) max_load: Option<u8>,
    /// Pass the input as an argument, replacing each {}, or appended if there is none
    #[arg(long)]
    pub(crate) arg: bool,
    /// Append a newline to the input if it is missing, as `while read` requires
    #[arg(long, conflicts_with = "arg")]
    pub(crate) newline: bool,
    /// Stream the command's output, so that `gossip submit --wait` prints it as it is produced
    #[arg(long)]
    pub(crate) stream: bool,
    /// Time from SIGTERM to SIGKILL when a command is stopped
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration::parse_or_zero)]
    pub(crate) grace: Duration,
    /// Command that runs each task, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

#[derive(Args, Debug)]
#[command(after_help = TASKS_EXAMPLES)]
pub(crate) struct TasksArgs {
    /// Also list the replicas that this agent keeps for other members
    #[arg(long)]
    pub(crate) all: bool,
    /// List only tasks for this skill
    #[arg(long, value_name = "SKILL")]
    pub(crate) can: Option<String>,
    /// Show one row per skill, with task counts by state and the longest current wait
    #[arg(long, conflicts_with_all = ["all", "limit"])]
    pub(crate) skills: bool,
    /// Maximum number of tasks to list
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub(crate) limit: u64,
}

#[derive(Args, Debug)]
#[command(after_help = WORKERS_EXAMPLES)]
pub(crate) struct WorkersArgs {}

#[derive(Args, Debug)]
#[command(after_help = TAKE_EXAMPLES)]
pub(crate) struct TakeArgs {
    /// Your skill. Repeatable, or separated by commas
    #[arg(long, value_name = "SKILL", required = true, value_delimiter = ',')]
    pub(crate) can: Vec<String>,
    /// Maximum time to wait for a task
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// Also take a task that this member has submitted, if no other worker has the skill
    #[arg(long)]
    pub(crate) own: bool,
}

#[derive(Args, Debug)]
#[command(after_help = FINISH_EXAMPLES)]
pub(crate) struct FinishArgs {
    /// Id of the task
    pub(crate) task: String,
    /// File with the result; `-` reads standard input
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The result, instead of a file
    #[arg(long, value_name = "TEXT", conflicts_with = "file", allow_hyphen_values = true)]
    pub(crate) text: Option<String>,
    /// Fail this attempt with the given reason instead of returning a result
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["file", "text"], allow_hyphen_values = true)]
    pub(crate) error: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CardCommand {
    /// Publish this member's agent card: a JSON object with its name and skills
    #[command(after_help = CARD_SET_EXAMPLES)]
    Set {
        /// File with the card; `-` reads standard input
        file: PathBuf,
    },
    /// Print a card
    #[command(after_help = CARD_SHOW_EXAMPLES)]
    Show {
        /// Member whose card is printed, by name. Default: this one
        member: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum TaskCommand {
    /// Print the output of a task
    #[command(after_help = RESULT_EXAMPLES)]
    Result {
        /// Id of the task
        task: String,
        /// Wait for the task to finish
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        wait_options: WaitOptions,
        /// Stop waiting after this time, with exit code 4. The task is not cancelled
        #[arg(long, value_name = "TIME", requires = "wait", value_parser = duration::parse)]
        timeout: Option<Duration>,
    },
    /// Print the input of a task
    #[command(after_help = INPUT_EXAMPLES)]
    Input {
        /// Id of the task
        task: String,
    },
    /// Claim a task to work on manually, and print its id
    Take(TakeArgs),
    /// List the tasks that you have claimed but not finished
    #[command(after_help = HELD_EXAMPLES)]
    Held,
    /// Finish a task that you have claimed
    Finish(FinishArgs),
    /// Cancel a task, wherever it is
    #[command(after_help = CANCEL_EXAMPLES)]
    Cancel {
        /// Id of the task
        task: String,
    },
    /// Resubmit an unsuccessful task
    #[command(after_help = RETRY_EXAMPLES)]
    Retry {
        /// Id of the task
        task: String,
    },
    /// Rate a task's result, which updates its worker's trust score
    #[command(after_help = RATE_EXAMPLES)]
    Rate {
        /// Id of the task
        task: String,
        /// Whether the result is correct
        #[arg(value_enum)]
        verdict: Verdict,
    },
    /// Report the progress of a task running on this agent
    #[command(after_help = PROGRESS_EXAMPLES)]
    Progress {
        /// Id of the task
        task: String,
        /// Human-readable progress message
        text: String,
    },
}
