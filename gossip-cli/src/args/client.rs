use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use gossip_api::current::{EventKind, Status};

use super::committee::{CommitteeArgs, DecisionsArgs, ElectArgs, LockArgs, LocksArgs, ProposeArgs, VoteArgs};
use super::direct::{InboxArgs, QueryArgs, ReachabilityArgs, SendArgs};
use super::duration;
use super::keys::{
    DeleteArgs, DiffArgs, ElementsArgs, ExportArgs, GetArgs, ImportArgs, IncrArgs, ListArgs, ResolveArgs, SetArgs,
    SiblingsArgs, WatchArgs,
};
use super::status::{AggregateArgs, ContributeArgs, STATUS_EXAMPLES};
use super::tasks::{CardCommand, SubmitArgs, TaskCommand, TasksArgs, WorkArgs, WorkersArgs};
use super::trust::{OwnersArgs, TrustArgs};

const MEMBERS_EXAMPLES: &str = "\
Examples:
  gossip members
  gossip members --all                      also members that are down or have left
  gossip members --tag role=web --status alive
  gossip members --name 'web-*' --json
  gossip members --why web-3                why web-3 has its status
  gossip members --why --status down        the same for all members that are down

--why also lists members that are down or have left. For a member that is down it shows since when, and
which member decided that. Agents that took part in the decision also show who accused it and who
confirmed. For a live member --why shows its last ping to this agent, and how soon it answers.";
const RTT_EXAMPLES: &str = "\
Examples:
  gossip rtt                          from this member to all others, the nearest first
  gossip rtt web-1                    from this member to web-1
  gossip rtt web-1 db-1               from web-1 to db-1
  gossip rtt --json | jq -r '.members[0].name'

Round-trip times from this member are measured, if it has probed the other one. All others are estimated
from network coordinates, which members learn in their first minutes.";
const KEYRING_EXAMPLES: &str = "\
Examples:
  gossip keyring
  gossip keyring --json | jq -r .next

For each line of this agent's keyring it shows the members that packets go to by that line, and what to do
next. While the line `unsealed` is there, the exit code is 1.";
const REPORT_EXAMPLES: &str = "\
Examples:
  gossip report
  gossip report --json | jq '.hours[].counts.tasks_done'

An agent with --data-dir remembers the hours before its last start.";
const INFO_EXAMPLES: &str = "Examples:\n  gossip info\n  gossip info --json";
const JOIN_EXAMPLES: &str =
    "Examples:\n  gossip join 10.0.0.5:7946\n  gossip join seed-1.example.net seed-2.example.net";
const LEAVE_EXAMPLES: &str = "Examples:\n  gossip leave";
const FORCE_LEAVE_EXAMPLES: &str = "\
Examples:
  gossip force-leave web-3 web-4
  gossip force-leave --all-down
  gossip force-leave 0f3c7a52b8e94d1c6a7be0f2d4c59318

Use this for a member that is down and will not come back. It is shown as left, and the others stop
contacting it. A live member is refused with exit code 1, because it would come back at once. If the
member is alive after all, it returns as soon as it contacts another one.

Make sure that this agent is not the one that is cut off. Once it is no longer in a minority, it decides
the tasks of the removed members, and may end them as lost.

A member that is refused does not keep the others from being marked. With --json, each member is one line.";
const PUBLISH_EXAMPLES: &str = "\
Examples:
  gossip publish deploy --text 'v1.4.2 is out'
  gossip publish config new.json --wait-coverage 0.99 --timeout 5s
  tar cz site | gossip publish site --class bulk
  gossip publish alarm --text fire --class urgent
  gossip publish load --text 0.7 --key web-1 --expires 10s
  tail -f app.log | gossip publish log --each-line

A message can be any bytes. Subscribers see bytes that are not UTF-8 text as hexadecimal digits.

With --wait-coverage the agent asks a random sample of the members whether they have the message. The
sample is as large as needed to confirm the share with 95 % confidence. Up to 1024 members are all asked;
with more of them, no share above 0.996 can be confirmed. A large payload counts as received when its
announcement has arrived. After --timeout the command ends with exit code 4, and the message goes on
spreading.

If too much waits to be sent, nothing is published and the exit code is 6. With --each-line the command
waits for room instead, and prints the number of messages at the end. An ordered message must fit one
datagram. Other messages may have up to 32 MiB by default.";
const CANCEL_EXAMPLES: &str = "\
Examples:
  gossip cancel 6e87284d.1763700000000.5
  gossip cancel \"$(gossip publish deploy --text 'v1.4.2 is out')\"

Members that have the message keep it; the others no longer get it. The command prints the version of the
message that announces the cancellation.";
const SUBSCRIBE_EXAMPLES: &str = "\
Examples:
  gossip subscribe deploy
  gossip subscribe deploy --history   recent messages, too
  gossip subscribe --count 1 --json   wait for the next message of any topic
  gossip subscribe site --count 1 --json | jq -r 'select(.event == \"message\").payload_hex' | xxd -r -p | tar xz

If a message is not UTF-8 text, its first bytes are shown as hexadecimal digits, with its length. With
--json the field `payload_hex` has all bytes. Text is in `payload` instead. A gzip file is never text.

Missed messages are reported on standard error, or with --json as an object: `lagged` if this reader was
too slow, `gap` if messages of a member can no longer be obtained.

Messages sent through this agent are shown, too. With --json the first line is {\"event\":\"start\"}; every
message after it is included.";
const EVENTS_EXAMPLES: &str = "\
Examples:
  gossip events
  gossip events --only member,join
  gossip events --json | jq 'select(.event == \"member\")'

With --json the first line is {\"event\":\"start\"}; every event after it is included.";

const MCP_EXAMPLES: &str = "\
Examples:
  claude mcp add mesh -- gossip mcp --invite-file ~/mesh.invite --name coder
  claude mcp add mesh -- gossip mcp              for the local agent
  gossip --socket /tmp/b.sock mcp                for the agent at this socket
  gossip mcp --read-only                         no tool that changes or sends anything
  gossip mcp --allow take_task,finish_task       only these tools

An AI agent starts this command and uses its tools. Most programs want it in their configuration like this:
  {\"mcpServers\": {\"mesh\": {\"command\": \"gossip\", \"args\": [\"mcp\"]}}}";

/// Commands that talk to the local agent.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Show whether everything is all right, and what to do if not
    #[command(after_help = STATUS_EXAMPLES)]
    Status(super::status::StatusArgs),
    /// Sum up the last 24 hours of the agent
    #[command(after_help = REPORT_EXAMPLES)]
    Report,
    /// List the members of the cluster
    Members(MembersArgs),
    /// Show round-trip times between members
    Rtt(RttArgs),
    /// Sum up the values that members contribute: count, mean, quantiles and so on
    Aggregate(AggregateArgs),
    /// Contribute this agent's value to an aggregate
    Contribute(ContributeArgs),
    /// Show which members use which encryption key, and the next step of a key change
    #[command(after_help = KEYRING_EXAMPLES)]
    Keyring,
    /// Show the local agent's identity, address and counters
    #[command(after_help = INFO_EXAMPLES)]
    Info,
    /// Give the cluster to an AI agent, as tools of the Model Context Protocol
    #[command(hide = cfg!(not(feature = "mcp")))]
    Mcp(McpArgs),
    /// Make the agent join a cluster through other members
    Join(JoinArgs),
    /// Make the agent leave the cluster gracefully and stop
    #[command(after_help = LEAVE_EXAMPLES)]
    Leave {
        /// Give up the seat in the committee, because this agent will not start again
        #[arg(long)]
        for_good: bool,
    },
    /// Make the agent read its configuration and key files again, as SIGHUP does
    #[command(after_help = "Examples:\n  gossip reload\n\nA file with a mistake changes nothing.")]
    Reload,
    /// Mark members that are down as left, on all members
    ForceLeave(ForceLeaveArgs),
    /// Write a key, and print the version of the write
    Set(SetArgs),
    /// Print the value of a key
    Get(GetArgs),
    /// Delete a key, and print the version of the write
    Delete(DeleteArgs),
    /// Change a counter, and print its new value
    Incr(IncrArgs),
    /// Add elements to a set, and print the version of the write
    Add(ElementsArgs),
    /// Remove elements from a set, and print the version of the write
    Remove(ElementsArgs),
    /// Show the values of a key that were written at the same time
    Siblings(SiblingsArgs),
    /// Replace values that were written at the same time by a single value
    Resolve(ResolveArgs),
    /// List keys and values
    List(ListArgs),
    /// Write many keys from a JSON file
    Import(ImportArgs),
    /// Print keys and values as one JSON object
    Export(ExportArgs),
    /// Compare the keys of this agent with those of another member
    Diff(DiffArgs),
    /// Send a message to all members
    Publish(PublishArgs),
    /// Stop a message of this agent from reaching members that do not have it yet
    Cancel(CancelArgs),
    /// Print broadcast messages as they arrive
    Subscribe(SubscribeArgs),
    /// Print changes of keys as they happen
    Watch(WatchArgs),
    /// Send a message to one member, and wait until it is delivered
    Send(SendArgs),
    /// Print messages that other members sent to this agent
    Inbox(InboxArgs),
    /// Ask all members, or some of them, and print their answers
    Query(QueryArgs),
    /// Find links between members that are broken or work in one direction only
    Reachability(ReachabilityArgs),
    /// Run a command while this member holds a lock, and stop it if the lock is lost
    Lock(LockArgs),
    /// List the locks, who has them, and who waits
    Locks(LocksArgs),
    /// Take part in the election of a leader
    Elect(ElectArgs),
    /// Put a text to the vote of the committee
    Propose(ProposeArgs),
    /// Vote about a proposal
    Vote(VoteArgs),
    /// List proposals, their votes and their outcomes
    Decisions(DecisionsArgs),
    /// Show, create or change the committee: the members that decide about locks by majority
    Committee(CommitteeArgs),
    /// Print cluster events as they happen
    Events(EventsArgs),
    /// Submit a task, which some worker in the cluster runs
    Submit(SubmitArgs),
    /// Be a worker: run a local command for each task
    Work(WorkArgs),
    /// List tasks, and why they wait
    Tasks(TasksArgs),
    /// Print the result of one task, cancel it or repeat it
    #[command(subcommand)]
    Task(TaskCommand),
    /// Describe this member to others by an agent card, or print one
    #[command(subcommand)]
    Card(CardCommand),
    /// List the workers, with their load and success
    Workers(WorkersArgs),
    /// Show the trust in workers, and where it comes from
    Trust(TrustArgs),
    /// Rank the members for a routing key, by rendezvous hashing
    Owners(OwnersArgs),
}

#[derive(Args, Debug)]
#[command(after_help = MEMBERS_EXAMPLES)]
pub(crate) struct MembersArgs {
    /// Show only members with this tag. Repeatable: all must match
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) tag: Vec<String>,
    /// Show only members with this status. Repeatable: any may match. Default: alive and suspect
    #[arg(long, value_delimiter = ',', value_parser = one_of(Status::ALL, |it| (it.name(), it.about())))]
    pub(crate) status: Vec<Status>,
    /// Show only members with this skill, as workers or by their card
    #[arg(long)]
    pub(crate) skill: Option<String>,
    /// Show only members with this name; `*` matches any text
    #[arg(long, value_name = "PATTERN")]
    pub(crate) name: Option<String>,
    /// Show members that are down or have left, too
    #[arg(long)]
    pub(crate) all: bool,
    /// Show why members have their status; with a name or id, show that member only
    #[arg(long, value_name = "NAME|ID", num_args = 0..=1, default_missing_value = "")]
    pub(crate) why: Option<String>,
}

/// Parses one of the API's words. Help and completions list them with their descriptions.
fn one_of<T: Copy + Default + Display + Send + Sync>(
    all: &'static [T],
    words: fn(T) -> (&'static str, &'static str),
) -> impl TypedValueParser<Value = T> {
    let value = |(name, about): (&'static str, &'static str)| match about.strip_suffix('.') {
        Some(about) => PossibleValue::new(name).help(about),
        None => PossibleValue::new(name),
    };
    let named = move |name: String| all.iter().copied().find(|word| word.to_string() == name).unwrap_or_default();
    PossibleValuesParser::new(all.iter().copied().map(words).map(value)).map(named)
}

#[derive(Args, Debug)]
#[command(after_help = RTT_EXAMPLES)]
pub(crate) struct RttArgs {
    /// Member to measure to, by name or id; if B is given, the member to measure from. Default: all members
    pub(crate) a: Option<String>,
    /// Member to measure to, by name or id
    pub(crate) b: Option<String>,
}

#[derive(Args, Debug)]
#[command(after_help = JOIN_EXAMPLES)]
pub(crate) struct JoinArgs {
    /// Members to join through (seed nodes), HOST or HOST:PORT; one that answers is enough
    #[arg(required = true, value_name = "CONTACT", value_delimiter = ',')]
    pub(crate) contacts: Vec<String>,
}

#[derive(Args, Debug)]
#[command(after_help = FORCE_LEAVE_EXAMPLES)]
pub(crate) struct ForceLeaveArgs {
    /// Members to mark as left, by name or id
    #[arg(value_name = "NAME|ID", required_unless_present = "all_down", value_delimiter = ',')]
    pub(crate) members: Vec<String>,
    /// Mark all members that this agent shows as down
    #[arg(long, conflicts_with = "members")]
    pub(crate) all_down: bool,
}

#[derive(Args, Debug)]
#[command(after_help = PUBLISH_EXAMPLES)]
pub(crate) struct PublishArgs {
    /// Topic of the message, at most 255 bytes
    pub(crate) topic: String,
    /// File with the message; `-` reads standard input
    #[arg(default_value = "-", hide_default_value = true)]
    pub(crate) file: PathBuf,
    /// Text of the message, instead of a file
    #[arg(long, value_name = "TEXT", conflicts_with = "file", allow_hyphen_values = true)]
    pub(crate) text: Option<String>,
    /// Publish each line of the input as a message of its own, except for blank lines
    #[arg(long, conflicts_with_all = ["text", "key", "wait_coverage"])]
    pub(crate) each_line: bool,
    /// Urgency: urgent messages use more links, bulk messages are sent when nothing else waits
    #[arg(long, value_name = "CLASS", default_value = "normal", value_parser = ["urgent", "normal", "bulk"])]
    pub(crate) class: String,
    /// Stop delivering the message after this time, such as 500ms or 10s. Default: as long as messages are kept
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) expires: Option<Duration>,
    /// Replace older messages of this agent with the same topic and key that are still spreading
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Deliver the message after earlier ordered messages of this agent, on every member
    #[arg(long)]
    pub(crate) ordered: bool,
    /// Wait until this share of the other members, 0 to 1, has the message with 95 % confidence
    #[arg(long, value_name = "SHARE", value_parser = share)]
    pub(crate) wait_coverage: Option<f64>,
    /// Maximum time to wait, such as 500ms or 5s, up to 60s. Default: 10s
    #[arg(long, value_name = "TIME", requires = "wait_coverage", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

fn share(text: &str) -> Result<f64, String> {
    let share = text.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| "write a share between 0 and 1, such as 0.99".into())
}

#[derive(Args, Debug)]
#[command(after_help = CANCEL_EXAMPLES)]
pub(crate) struct CancelArgs {
    /// Message to cancel, as printed by `gossip publish`
    pub(crate) message: String,
}

#[derive(Args, Debug)]
#[command(after_help = SUBSCRIBE_EXAMPLES)]
pub(crate) struct SubscribeArgs {
    /// Show only messages of this topic
    pub(crate) topic: Option<String>,
    /// Start with the messages of the last minutes that this agent and others still keep, oldest first
    #[arg(long)]
    pub(crate) history: bool,
    /// Stop after N messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
    /// Stop after this time. The exit code is 4 if fewer messages came than --count asks for
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Args, Debug)]
#[command(after_help = EVENTS_EXAMPLES)]
pub(crate) struct EventsArgs {
    /// Show only events of these kinds, and how many events were missed
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    #[arg(value_parser = one_of(EventKind::ALL, |it| (it.name(), it.about())))]
    pub(crate) only: Vec<EventKind>,
    /// Stop after N events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
}

/// Arguments of `gossip mcp`.
#[derive(Debug, Args)]
#[command(after_help = MCP_EXAMPLES)]
pub(crate) struct McpArgs {
    /// Start a member of its own with the invite in this file, which ends with the session. Default: the invite in the
    /// variable GOSSIP_INVITE, if --name or --tag is given, or if no socket is named and no local agent runs
    #[arg(long, value_name = "FILE")]
    pub(crate) invite_file: Option<PathBuf>,
    /// Name of that member. A further session on this machine gets NAME-2, and so on. Default: the host name and a suffix
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Tag of that member. Repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) tag: Vec<String>,
    /// Key pair of that member, from `gossip keygen --identity`. Only one session at a time can use it
    #[arg(long, value_name = "FILE", requires = "name")]
    pub(crate) identity: Option<PathBuf>,
    /// Members file of that member, as for `gossip agent`
    #[arg(long, value_name = "FILE", requires = "identity")]
    pub(crate) members: Option<PathBuf>,
    /// Offer only tools that change and send nothing: `members`, `read_keys` and `show_tasks`, or those of --allow
    #[arg(long)]
    pub(crate) read_only: bool,
    /// Offer only these tools. Repeatable, or separated by commas
    #[arg(long, value_name = "TOOL", value_delimiter = ',')]
    pub(crate) allow: Vec<String>,
}
