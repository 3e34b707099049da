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
  - A task is safe when its id is printed without a warning: this agent and two others have it. A cluster of \
    one or two members keeps fewer copies, and does not warn of that.
  - It runs at least once. It starts again only if it failed, if its worker failed, restarted or does not \
    answer, or in a partition. GOSSIP_TASK is the same each time, so a worker can recognise it.
  - One result is kept. With --retries 0 it starts at most once, and ends as `lost` if that start is interrupted.
  - With --once the committee ensures that even after `force-leave`, and an idempotency key holds in the whole cluster,
    among tasks with the same skill and the same conditions for a worker.

--wait prints the output, and ends with exit code 1 if the task was not done. Exit code 4: the task was
submitted, but not all copies were made in time. Exit code 6: too many tasks have not ended yet.

With --each-line, lines may be any bytes, and end with LF, CRLF or CR. A batch waits if the agent has no room. If it \
ends early, it names its open tasks and the lines that were not submitted.";
const WORK_EXAMPLES: &str = "\
Examples:
  gossip work --can ocr --slots 4 -- ./ocr.sh
  gossip work --can hash -- sha256sum
  gossip work --can fetch --arg -- curl -sf --globoff --proto '=http,https' --url {}
  gossip work --can thumb --arg -- convert ./{} -resize 200 ./{}.png

The command runs once for each task. It gets the input on standard input. Its standard output is the result,
at most 16 MiB. Exit code 0 means done, any other one failed. The tasks of others never name a command.
It also gets GOSSIP_TASK, GOSSIP_TRY and GOSSIP_CAN, and GOSSIP_SOCKET for commands such as
  gossip task progress $GOSSIP_TASK 'page 3 of 9'

The submitter of a failed task gets the end of standard error. Ctrl-C or SIGTERM ends the worker once its tasks have \
ended. A second one, or SIGHUP, stops them.";
const TASKS_EXAMPLES: &str = "\
Examples:
  gossip tasks
  gossip tasks --can ocr --json | jq -r '.tasks[] | select(.state == \"failed\").task'
  gossip tasks --skills             one row for each skill
  gossip tasks --all                also the copies that this agent keeps for others

The last column shows why a task waits, or how far it is.";
const WORKERS_EXAMPLES: &str = "\
Examples:
  gossip workers
  gossip workers --json | jq '[.workers[].slots] | add'

The numbers show the experience of this agent with each worker. Old experience fades: after ten minutes a task
counts half. A worker that fails task after task while others do not gets none for a while.

BUSY counts the tasks of all members. A + says that the worker has not answered, so that only the tasks of this
agent are counted.";
const RESULT_EXAMPLES: &str = "\
Examples:
  gossip task result 6e87284d.1763700000000.t42
  gossip task result 6e87284d.1763700000000.t42 --wait > page.txt

Works at any agent. The exit code is 1 if the task was not done.";
const CANCEL_EXAMPLES: &str = "Examples:\n  gossip task cancel 6e87284d.1763700000000.t42";
const RETRY_EXAMPLES: &str = "\
Examples:
  gossip task retry 6e87284d.1763700000000.t42

Submits a task again that was not done, and prints its new id.";
const TAKE_EXAMPLES: &str = "\
Examples:
  gossip task take --can review --timeout 1m

For a person or a coding agent that does the work itself. `gossip task input` prints the input, and \
`gossip task finish` ends the task. Until then a process in the background holds it. The try ends early at the \
task's time limit, if the task is cancelled, or if the agent stops. Exit code 4: no task came in time.";
const HELD_EXAMPLES: &str = "Examples:\n  gossip task held";
const INPUT_EXAMPLES: &str = "\
Examples:
  gossip task input 6e87284d.1763700000000.t42

The input is kept until the task is done.";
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

For the command of `gossip work`. `gossip tasks` shows the text, up to 200 bytes.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Choice {
    First,
    Best,
}

#[derive(Args, Debug)]
#[command(after_help = SUBMIT_EXAMPLES)]
pub(crate) struct SubmitArgs {
    /// Skill that a worker needs, as in `gossip work --can`. Repeatable: the best match comes first
    #[arg(long, value_name = "SKILL", required = true, value_delimiter = ',')]
    pub(crate) can: Vec<String>,
    #[command(flatten)]
    pub(crate) filter: WorkerFilter,
    /// Tasks with the same key go to the same worker while it lives: see `gossip owners`
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Wait for a worker with this score, from 0 to 1. An unknown one has 0.5: see `gossip trust`
    #[arg(long, value_name = "SCORE", value_parser = score)]
    pub(crate) min_trust: Option<f64>,
    /// File with the input; `-` reads standard input
    #[arg(default_value = "-", conflicts_with = "text")]
    pub(crate) file: PathBuf,
    /// Input of the task, instead of a file
    #[arg(long, value_name = "TEXT")]
    pub(crate) text: Option<String>,
    /// Submit each line of the input as a task of its own, except for blank lines
    #[arg(long, conflicts_with = "text")]
    pub(crate) each_line: bool,
    /// Wait until the task has ended, and print its output
    #[arg(long)]
    pub(crate) wait: bool,
    /// Print the results of --each-line in the order of the lines, instead of as they come
    #[arg(short, long, requires = "each_line")]
    pub(crate) keep_order: bool,
    #[command(flatten)]
    pub(crate) wait_options: WaitOptions,
    /// Worker that gets the task: the first free one, or the best of some, which takes 0.15 s longer
    #[arg(long, value_enum, default_value_t = Choice::First)]
    pub(crate) choose: Choice,
    /// Tasks of a higher priority start first
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) priority: u8,
    /// How often the task may start again after a failure
    #[arg(long, value_name = "N", default_value_t = 2)]
    pub(crate) retries: u8,
    /// Start the task once in all, even in a partition. The committee permits the start: see `gossip committee`
    #[arg(long, conflicts_with = "retries")]
    pub(crate) once: bool,
    /// A run that takes longer has failed
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
    /// Start the task no sooner than after this time. --expires counts from then on
    #[arg(long, value_name = "TIME", value_parser = duration::parse_or_zero)]
    pub(crate) delay: Option<Duration>,
    /// Give the task up if it has to wait longer than this
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) expires: Option<Duration>,
    /// Make no second task if one was submitted at this agent with the same key, so that the command can be repeated.
    /// The key of a task with another skill is refused
    #[arg(long, value_name = "KEY", conflicts_with = "each_line")]
    pub(crate) idempotency_key: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct WaitOptions {
    /// How long --wait waits for the restart of an agent that has stopped
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration::parse)]
    pub(crate) reconnect: Duration,
}

#[derive(Args, Debug)]
#[command(after_help = WORK_EXAMPLES)]
pub(crate) struct WorkArgs {
    /// Skill of this worker. Repeatable, or separated by commas
    #[arg(long, value_name = "SKILL", required = true, value_delimiter = ',')]
    pub(crate) can: Vec<String>,
    /// Number of tasks to run at a time
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) slots: u16,
    /// Take no tasks above this processor load, 80 unless given, and begin again below 30
    #[arg(long, value_name = "PERCENT", num_args = 0..=1, default_missing_value = "80", value_parser = |text: &str| percent(text, 1))]
    pub(crate) max_load: Option<u8>,
    /// Pass the input as an argument: in place of each {}, or else as the last one
    #[arg(long)]
    pub(crate) arg: bool,
    /// End the input with a newline if it has none, as `while read` needs
    #[arg(long, conflicts_with = "arg")]
    pub(crate) newline: bool,
    /// Pass the command's output on while it runs, so that `gossip submit --wait` prints it as it comes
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
    /// Also list the copies that this agent keeps for other members
    #[arg(long)]
    pub(crate) all: bool,
    /// List only tasks for this skill
    #[arg(long, value_name = "SKILL")]
    pub(crate) can: Option<String>,
    /// Show only one row for each skill: its numbers of tasks by state, and its oldest wait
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
    /// The reason why this try has failed, instead of a result
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["file", "text"], allow_hyphen_values = true)]
    pub(crate) error: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CardCommand {
    /// Describe this member to others: a JSON object with its name and its skills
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
        /// Wait until it has ended
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        wait_options: WaitOptions,
        /// Stop waiting after this time, with exit code 4. The task goes on
        #[arg(long, value_name = "TIME", requires = "wait", value_parser = duration::parse)]
        timeout: Option<Duration>,
    },
    /// Print the input of a task
    #[command(after_help = INPUT_EXAMPLES)]
    Input {
        /// Id of the task
        task: String,
    },
    /// Take a task to do it yourself, and print its id
    Take(TakeArgs),
    /// List the tasks that you have taken and not finished
    #[command(after_help = HELD_EXAMPLES)]
    Held,
    /// End a task that you have taken
    Finish(FinishArgs),
    /// Cancel a task, wherever it is
    #[command(after_help = CANCEL_EXAMPLES)]
    Cancel {
        /// Id of the task
        task: String,
    },
    /// Submit a task again that was not done
    #[command(after_help = RETRY_EXAMPLES)]
    Retry {
        /// Id of the task
        task: String,
    },
    /// Judge the result of a task, which changes the trust in its worker
    #[command(after_help = RATE_EXAMPLES)]
    Rate {
        /// Id of the task
        task: String,
        /// Whether the result is right
        #[arg(value_enum)]
        verdict: Verdict,
    },
    /// Say how far a task is that runs at this agent
    #[command(after_help = PROGRESS_EXAMPLES)]
    Progress {
        /// Id of the task
        task: String,
        /// Text for people
        text: String,
    },
}
