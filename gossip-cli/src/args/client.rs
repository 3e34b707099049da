//! The subcommands that talk to an agent, and the arguments of the membership, pub/sub, event and MCP commands.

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

--why includes members that are down or have left. For a member that is down, it shows when and by whom it was declared
down. Agents that took part in the decision also show who suspected the failure and who confirmed it. For a live member,
--why shows its last ping to this agent and its response time.";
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

For each line of this agent's keyring, lists the members whose packets are sent using that line, and suggests the next
step. The exit code is 1 as long as the keyring contains `unsealed`.";
const REPORT_EXAMPLES: &str = "\
Examples:
  gossip report
  gossip report --json | jq '.hours[].counts.tasks_done'

With --data-dir, the report also covers the time before the agent's last restart.";
const INFO_EXAMPLES: &str = "Examples:\n  gossip info\n  gossip info --json";
const JOIN_EXAMPLES: &str =
    "Examples:\n  gossip join 10.0.0.5:7946\n  gossip join seed-1.example.net seed-2.example.net";
const LEAVE_EXAMPLES: &str = "Examples:\n  gossip leave";
const FORCE_LEAVE_EXAMPLES: &str = "\
Examples:
  gossip force-leave web-3 web-4
  gossip force-leave --all-down
  gossip force-leave 0f3c7a52b8e94d1c6a7be0f2d4c59318

Use this for a member that has failed permanently. It is marked as left, and other members stop contacting it. A live
member is rejected with exit code 1, because it would rejoin immediately. If a removed member turns out to be alive, it
rejoins as soon as it contacts a peer.

First make sure that this agent is not the one isolated by a partition. Once it is no longer in a minority, it takes
over the removed members' tasks and may mark them as lost.

If one member is rejected, the others are still marked. With --json, the output has one line per member.";
const PUBLISH_EXAMPLES: &str = "\
Examples:
  gossip publish deploy --text 'v1.4.2 is out'
  gossip publish config new.json --wait-coverage 0.99 --timeout 5s
  tar cz site | gossip publish site --class bulk
  gossip publish alarm --text fire --class urgent
  gossip publish load --text 0.7 --key web-1 --expires 10s
  tail -f app.log | gossip publish log --each-line

A message can be any bytes. Subscribers see bytes that are not UTF-8 text as hexadecimal digits.

With --wait-coverage, the agent polls a random sample of members, large enough to confirm the requested coverage with
95 % confidence. With up to 1024 members, all are polled; in larger clusters, coverage above 0.996 cannot be confirmed.
A member counts once it has the whole payload. After --timeout, the command exits with code 4, but the message continues
to propagate.

If the send queue is full, nothing is published and the exit code is 6. With --each-line, the command waits for space
instead, and prints the message count when it finishes. An ordered message must fit in one datagram. Other messages can
be up to 32 MiB by default.";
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

Missed messages are reported on standard error, or with --json as an object: `lagged` if this reader was too slow, `gap`
if messages from a member are no longer available.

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

An AI agent starts this command and uses its tools. Most MCP clients are configured like this:
  {\"mcpServers\": {\"mesh\": {\"command\": \"gossip\", \"args\": [\"mcp\"]}}}";

/// Commands that talk to the local agent.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Show cluster health and how to fix any problems
    #[command(after_help = STATUS_EXAMPLES)]
    Status(super::status::StatusArgs),
    /// Summarize the agent's last 24 hours
    #[command(after_help = REPORT_EXAMPLES)]
    Report,
    /// List the members of the cluster
    Members(MembersArgs),
    /// Show round-trip times between members
    Rtt(RttArgs),
    /// Aggregate the values that members contribute: count, mean, quantiles and so on
    Aggregate(AggregateArgs),
    /// Contribute this agent's value to an aggregate
    Contribute(ContributeArgs),
    /// Show which members use which encryption key, and the next step of a key rotation
    #[command(after_help = KEYRING_EXAMPLES)]
    Keyring,
    /// Show the local agent's identity, address and counters
    #[command(after_help = INFO_EXAMPLES)]
    Info,
    /// Expose the cluster to an AI agent as Model Context Protocol (MCP) tools
    #[command(hide = cfg!(not(feature = "mcp")))]
    Mcp(McpArgs),
    /// Make the agent join a cluster through other members
    Join(JoinArgs),
    /// Make the agent leave the cluster gracefully and stop
    #[command(after_help = LEAVE_EXAMPLES)]
    Leave {
        /// Leave permanently, giving up this agent's committee seat
        #[arg(long)]
        for_good: bool,
    },
    /// Reload the agent's configuration and key files, like SIGHUP
    #[command(after_help = "Examples:\n  gossip reload\n\nAn invalid file is not applied.")]
    Reload,
    /// Mark members that are down as left, on all members
    ForceLeave(ForceLeaveArgs),
    /// Write a key, and print the version of the write
    Set(SetArgs),
    /// Print the value of a key
    Get(GetArgs),
    /// Delete a key, and print the version of the write
    Delete(DeleteArgs),
    /// Increment or decrement a counter, and print its new value
    Incr(IncrArgs),
    /// Add elements to a set, and print the version of the write
    Add(ElementsArgs),
    /// Remove elements from a set, and print the version of the write
    Remove(ElementsArgs),
    /// Show a key's concurrently written values
    Siblings(SiblingsArgs),
    /// Replace concurrently written values with a single value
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
    /// Stop propagating a message that this agent published
    Cancel(CancelArgs),
    /// Print broadcast messages as they arrive
    Subscribe(SubscribeArgs),
    /// Print key changes as they happen
    Watch(WatchArgs),
    /// Send a message to one member, and wait until it is delivered
    Send(SendArgs),
    /// Print messages that other members sent to this agent
    Inbox(InboxArgs),
    /// Query all or some members, and print their responses
    Query(QueryArgs),
    /// Find links between members that are broken or work in one direction only
    Reachability(ReachabilityArgs),
    /// Run a command while this member holds a lock, and stop it if the lock is lost
    Lock(LockArgs),
    /// List locks with their holders and waiters
    Locks(LocksArgs),
    /// Take part in a leader election
    Elect(ElectArgs),
    /// Submit a proposal for the committee to vote on
    Propose(ProposeArgs),
    /// Vote on a proposal
    Vote(VoteArgs),
    /// List proposals, their votes and their outcomes
    Decisions(DecisionsArgs),
    /// Show, create or change the committee, the consensus group that grants locks
    Committee(CommitteeArgs),
    /// Print cluster events as they happen
    Events(EventsArgs),
    /// Submit a task to run on a worker in the cluster
    Submit(SubmitArgs),
    /// Start a worker that runs a local command for each task
    Work(WorkArgs),
    /// List tasks and why they are waiting
    Tasks(TasksArgs),
    /// Print a task's result, cancel it or retry it
    #[command(subcommand)]
    Task(TaskCommand),
    /// Publish this member's agent card, or print a member's card
    #[command(subcommand)]
    Card(CardCommand),
    /// List workers with their load and success rate
    Workers(WorkersArgs),
    /// Show and explain workers' trust scores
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
    /// Show only members that offer this skill (task type) as a worker or in their agent card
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
    /// Members to join through (seed nodes), HOST or HOST:PORT; only one needs to respond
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
    /// Publish each non-blank input line as a separate message. Cannot be combined with --key or --wait-coverage
    #[arg(long, conflicts_with_all = ["text", "key", "wait_coverage"])]
    pub(crate) each_line: bool,
    /// Priority class: urgent messages use more links; bulk messages are sent when nothing else is queued
    #[arg(long, value_name = "CLASS", default_value = "normal", value_parser = ["urgent", "normal", "bulk"])]
    pub(crate) class: String,
    /// Stop delivering the message after this time, such as 500ms or 10s. Default: as long as messages are kept
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) expires: Option<Duration>,
    /// Replace older messages from this agent with the same topic and key that are still propagating
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    /// Deliver the message after earlier ordered messages from this agent, on every member
    #[arg(long)]
    pub(crate) ordered: bool,
    /// Wait until this fraction of the other members, 0 to 1, has the message with 95 % confidence
    #[arg(long, value_name = "SHARE", value_parser = share)]
    pub(crate) wait_coverage: Option<f64>,
    /// Maximum time to wait, such as 500ms or 5s, up to 60s. Default: 10s, or longer while members are downloading
    #[arg(long, value_name = "TIME", requires = "wait_coverage", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

fn share(text: &str) -> Result<f64, String> {
    let share = text.parse::<f64>().ok().filter(|share| (0.0..=1.0).contains(share));
    share.ok_or_else(|| "expected a number between 0 and 1, such as 0.99".into())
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
    /// First replay the last few minutes of messages retained by this agent and its peers, oldest first
    #[arg(long)]
    pub(crate) history: bool,
    /// Stop after N messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
    /// Stop after this long. The exit code is 4 if fewer than --count messages arrived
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
    /// Run a dedicated member for this session, using the invite in this file. Default: the invite in GOSSIP_INVITE, if
    /// --name or --tag is given, or if no socket is specified and no local agent is running
    #[arg(long, value_name = "FILE")]
    pub(crate) invite_file: Option<PathBuf>,
    /// Name of the session's member. A second session on this machine gets NAME-2, and so on. Default: the host name
    /// and a suffix
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Tag of the session's member. Repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) tag: Vec<String>,
    /// Key pair of the session's member, from `gossip keygen --identity`. Only one session at a time can use it
    #[arg(long, value_name = "FILE", requires = "name")]
    pub(crate) identity: Option<PathBuf>,
    /// Members file of the session's member, as for `gossip agent`
    #[arg(long, value_name = "FILE", requires = "identity")]
    pub(crate) members: Option<PathBuf>,
    /// Offer only tools that neither modify nor send anything: `members`, `read_keys` and `show_tasks`, or the
    /// read-only tools in --allow
    #[arg(long)]
    pub(crate) read_only: bool,
    /// Offer only these tools. Repeatable, or separated by commas
    #[arg(long, value_name = "TOOL", value_delimiter = ',')]
    pub(crate) allow: Vec<String>,
    /// Give the model only the published messages of this topic. Repeatable. Default: all topics
    #[arg(long)]
    pub(crate) topic: Vec<String>,
}
