//! Arguments of the key-value store commands.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use gossip_core::kv::WriteOptions;

use super::duration;

const SET_EXAMPLES: &str = "\
Examples:
  gossip set greeting hello
  gossip set --own port 8080          this member's own key: others see it as @NAME/port
  gossip set --own ready yes --expires run
  gossip set config - < config.json   read the value from standard input: text or bytes
  gossip set release v2 --wait majority --timeout 2s
  gossip set banner 'back at five' --if-absent --expires 30m
  gossip set config v2 --if-version 0011aabb.115593420800000123.42
  gossip set highest 97 --type max    keep the higher number
  gossip set users/anna 'Anna B.' --field name
  gossip set --agreed config v2 --if-version 17

A write replaces every value of the key that this agent has seen, regardless of type. Concurrently written values are
all kept; see `gossip siblings`.

With --type or --field the command changes the current value. The types max and min keep the highest and the lowest
number. A sketch records the number for its quantiles. A flag is true or false. If a flag is turned on and off
concurrently, on wins; for a strict-flag, off wins. A strict-flag is initially on. If the key has a TTL, such a change
requires --expires, with a new TTL or `never`.

--if-absent and --if-version check only the local replica, which may differ from those of other agents. If the key does
not match, nothing is written and the exit code is 7. It is 9 if the agent has not received the cluster's keys yet. A
key written with --expires is removed everywhere after that time, unless it is written again.

An own key written with --expires run is ephemeral: it is deleted when the agent leaves or restarts. Other members drop
the key one minute after declaring the agent down.

With --wait, the command returns once the given number of other members have acknowledged the write, and lists which
members have and have not. Only members that were alive at the start count. The write is always applied locally, and
persisted with --data-dir. After --timeout, the command exits with code 4; the write is not rolled back and continues to
replicate.

With --agreed, the committee writes a linearizable key in a separate namespace; see `gossip committee --help`. These
writes are totally ordered, so --if-version is an atomic compare-and-swap. The version is an integer. Exit code 4 means
that there is no quorum.";
const INCR_EXAMPLES: &str = "\
Examples:
  gossip incr visits
  gossip incr stock/apples -3
  gossip incr users/anna --field logins
  gossip incr failures --expires 10m

Concurrent increments are summed. The command prints the counter's value in the local replica.

If the key has a TTL, pass --expires with a new TTL or `never`. Otherwise nothing is written and the exit code is 1.";
const ELEMENTS_EXAMPLES: &str = "\
Examples:
  gossip add tags/web-1 blue canary
  gossip remove tags/web-1 blue
  gossip add admins anna --type strict-set   a concurrent removal wins

If an element is added and removed concurrently, the add wins in a set and the remove wins in a strict-set. If the key
has another type, or has a TTL and --expires is missing, nothing is written and the exit code is 1.";
const SIBLINGS_EXAMPLES: &str = "\
Examples:
  gossip siblings config
  gossip siblings config --json | jq -r '.siblings[].version'

Each line shows a version and its value. Usually there is only one. Values are siblings if they were written
concurrently, with neither writer aware of the other's write. `gossip get` returns the one with the latest timestamp.
If members wrote different types concurrently, values other than text or bytes follow, each with its type instead of a
version. With --json, these are in `also`.";
const RESOLVE_EXAMPLES: &str = "\
Examples:
  gossip resolve config 'both of them'
  gossip resolve config --pick 0011aabb.115593420800000123.42

--pick keeps the value of that version. If the key no longer has such a value, nothing is written and the
exit code is 7. If the key has a TTL, --pick requires --expires, with a new TTL or `never`.";
const GET_EXAMPLES: &str = "\
Examples:
  gossip get greeting
  gossip get @web-1/port              the key `port` of member web-1
  gossip get --own port
  gossip get --raw cert > cert.der    the exact bytes, without a newline at the end
  gossip get visits --json            also the type, versions, siblings and remaining time
  gossip get --agreed config          the last value that the committee has decided

A set is printed with one element per line, and a map as JSON. Without --raw, backslashes and invisible characters in
elements are escaped. With --json, `siblings` contains the concurrently written values, if there are several, and
`expires_ms` the time until the key is removed. A key written with --expires run has `ends_with_run` instead.

--agreed performs a linearizable read through the committee, which reflects every earlier write. Without a quorum, the
exit code is 4. Add --local for an immediate but possibly stale read from this agent.";
const DELETE_EXAMPLES: &str = "\
Examples:
  gossip delete greeting
  gossip delete --own port
  gossip delete users/anna --field mail
  gossip delete greeting --if-version 0011aabb.115593420800000123.42
  gossip delete greeting --wait all   wait until all live members have deleted it; see `gossip set --help`
  gossip delete --prefix sessions/    all keys that `gossip list sessions/` shows

--prefix prints the number of deleted keys, which may be 0. It is not atomic, so keys that are written in the meantime
may remain. With --wait, every deletion must be acknowledged, and --timeout applies to each batch of up to 64.";
const LIST_EXAMPLES: &str = "\
Examples:
  gossip list                         all keys
  gossip list services/
  gossip list @                       the own keys of all members
  gossip list @web-1/ --json
  gossip list --limit 100 --after services/db
  gossip list services/ --watch       the keys, then their changes; see `gossip watch --help`";
const IMPORT_EXAMPLES: &str = "\
Examples:
  gossip import services.json                 an object: each field becomes a key
  gossip import catalogue.json --key name     an array: the field `name` of each element is its key
  gossip import log.jsonl --key id            JSON Lines: the field `id` of each line is its key
  gossip import --sample                      the built-in catalogue

A string is stored as its text, and any other value as its JSON, so both 8080 and \"8080\" store 8080.
Bytes, counters, sets and other types are written as by `gossip export`, such as
{\"$gossip\": {\"type\": \"counter\", \"value\": 5}}. They replace everything in the key.
An entry with `expires_at` expires at that time, and is skipped if the time has passed.
Dumps from Consul and etcd are refused; convert them first, as docs/comparison.md shows.

The whole file is validated first. If it contains an error, nothing is imported. A member imports its own keys, which
are written as @NAME/KEY, and skips those of other members.";
const EXPORT_EXAMPLES: &str = "\
Examples:
  gossip export > keys.json
  gossip export --prefix services/
  gossip export --all                 own keys, too, as @NAME/KEY

Text that is valid JSON is written as that JSON, other text as a string. Values that an import would not restore byte
for byte, including after `jq .`, and counters, sets and other types, are written as {\"$gossip\": {\"type\",
\"value\"}}. Sketches are skipped, and their number is printed on standard error. If a key has several values, only the
one that `gossip get` shows is exported. A key with a TTL is wrapped too, with its deadline in `expires_at`, as a Unix
time in milliseconds. Ephemeral keys (--expires run) are skipped.";
const DIFF_EXAMPLES: &str = "\
Examples:
  gossip diff web-2
  gossip diff web-2 --limit 0         only the number of keys that differ, and the traffic
  gossip diff web-2 --json | jq -r '.keys[].key'

The table shows each key that differs, with its latest writes on both members. Deleted keys are not compared. The two
members also exchange any missing writes, so the table shows the state before that repair. The last line shows the
traffic, first for finding the difference, then for exchanging the entries.

The exit code is 0 if both members have the same keys, 8 if not, and 1 if the member is unknown or did not
answer.";
const WATCH_EXAMPLES: &str = "\
Examples:
  gossip watch services/
  gossip watch --json | jq 'select(.deleted)'
  gossip watch services/ --from 6e87284d-1763700000000-42

Each line starts with a revision, the agent's sequence number for that change. Pass it to --from to resume after it.
Revisions are valid only on this agent, until it restarts. A reader that is slow or resumes with --from receives each
changed key once, with its current value. If it falls too many keys behind (agent.watch_history), a separate line
reports how many changes were missed, and you should list the keys again. With --json, the first line is
{\"event\":\"start\"} and includes the starting revision.";

#[derive(Args, Debug)]
#[command(after_help = SET_EXAMPLES)]
pub(crate) struct SetArgs {
    /// Key to write. A shared key may not start with @
    pub(crate) key: String,
    /// Value to write; `-` reads it from standard input
    #[arg(allow_hyphen_values = true)]
    pub(crate) value: String,
    /// Type of the value. Default: text or bytes, which replace whatever the key holds
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) kind: Option<SetType>,
    /// Write this field of a map. Repeat for nested maps
    #[arg(long, value_name = "NAME")]
    pub(crate) field: Vec<String>,
    /// Write only if the key does not exist
    #[arg(long, conflicts_with = "if_version")]
    pub(crate) if_absent: bool,
    /// Write only if VERSION is the key's latest write and has no siblings
    #[arg(long, value_name = "VERSION")]
    pub(crate) if_version: Option<String>,
    /// Write a linearizable key through the committee
    #[arg(long, group = "waits", conflicts_with_all = ["kind", "field", "own", "expires"])]
    pub(crate) agreed: bool,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

/// Types of values that `gossip set --type` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SetType {
    Flag,
    StrictFlag,
    Max,
    Min,
    Sketch,
}

/// Options of every write except deletions.
#[derive(Args, Debug)]
pub(crate) struct HowArgs {
    /// Write this member's own key, which no other member can set
    #[arg(long)]
    pub(crate) own: bool,
    /// TTL: remove the key everywhere after this time, such as 10s, unless it is written again. With `run`, an own key
    /// lasts as long as the agent's process. Default: `never`, but required to update part of a key that has a TTL
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    pub(crate) expires: Option<Duration>,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

/// Options to wait for acknowledgements of other members.
#[derive(Args, Debug)]
pub(crate) struct WaitArgs {
    /// Wait until N other members, all live members, or a majority of the cluster (counting this one) have the
    /// write. `all` and `majority` write nothing unless a majority of the cluster is alive
    #[arg(long, value_name = "N|all|majority", group = "waits", value_parser = quorum)]
    pub(crate) wait: Option<String>,
    /// Maximum time to wait, such as 500ms or 5s, up to 60s. Default: 10s
    #[arg(long, value_name = "TIME", requires = "waits", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

fn lifetime(text: &str) -> Result<Duration, String> {
    match text {
        "run" => Ok(WriteOptions::THIS_RUN),
        "never" => Ok(WriteOptions::NEVER),
        _ => duration::parse(text).map_err(|expected| format!("{expected}; so are `run` and `never`")),
    }
}

fn quorum(text: &str) -> Result<String, String> {
    let right = matches!(text, "all" | "majority") || text.parse::<u32>().is_ok_and(|count| count > 0);
    if right { Ok(text.to_string()) } else { Err("expected a positive integer, `all` or `majority`".into()) }
}

#[derive(Args, Debug)]
#[command(after_help = GET_EXAMPLES)]
pub(crate) struct GetArgs {
    /// Key to read; @NAME/KEY is the own key of member NAME
    pub(crate) key: String,
    /// Read this member's own key
    #[arg(long)]
    pub(crate) own: bool,
    /// Print the exact bytes of the value, without a trailing newline and with set elements unescaped
    #[arg(long)]
    pub(crate) raw: bool,
    /// Read a linearizable key through the committee
    #[arg(long, conflicts_with = "own")]
    pub(crate) agreed: bool,
    /// Read this agent's copy immediately, even if it may be incomplete or stale
    #[arg(long)]
    pub(crate) local: bool,
    /// Maximum time to wait for the committee. Default: 10s
    #[arg(long, value_name = "TIME", requires = "agreed", conflicts_with = "local", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Args, Debug)]
#[command(after_help = DELETE_EXAMPLES)]
pub(crate) struct DeleteArgs {
    /// Key to delete, or its beginning with --prefix
    pub(crate) key: String,
    /// Delete all keys that start with KEY, which may not be empty; @NAME/ selects the own keys of member NAME
    #[arg(long, conflicts_with_all = ["field", "if_version", "expires", "agreed"])]
    pub(crate) prefix: bool,
    /// With --prefix, delete the keys that this agent has, even if it has refused others because of its limits
    #[arg(long, requires = "prefix")]
    pub(crate) force: bool,
    /// Delete only this field of a map. Repeat for nested maps
    #[arg(long, value_name = "NAME")]
    pub(crate) field: Vec<String>,
    /// Delete only if VERSION is the key's latest write and has no siblings
    #[arg(long, value_name = "VERSION")]
    pub(crate) if_version: Option<String>,
    /// Delete this member's own key
    #[arg(long)]
    pub(crate) own: bool,
    /// With --field, the TTL of the remaining map: a time such as 10s, `run` or `never`. Required if the map has a TTL
    #[arg(long, value_name = "TIME", requires = "field", conflicts_with = "agreed", value_parser = lifetime)]
    pub(crate) expires: Option<Duration>,
    /// Delete a linearizable key through the committee
    #[arg(long, group = "waits", conflicts_with_all = ["field", "own"])]
    pub(crate) agreed: bool,
    #[command(flatten)]
    pub(crate) wait: WaitArgs,
}

#[derive(Args, Debug)]
#[command(after_help = INCR_EXAMPLES)]
pub(crate) struct IncrArgs {
    /// Key of the counter
    pub(crate) key: String,
    /// Amount to add; a negative number decrements
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub(crate) by: i64,
    /// Change a counter in this field of a map. Repeat for nested maps
    #[arg(long, value_name = "NAME")]
    pub(crate) field: Vec<String>,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

#[derive(Args, Debug)]
#[command(after_help = ELEMENTS_EXAMPLES)]
pub(crate) struct ElementsArgs {
    /// Key of the set
    pub(crate) key: String,
    /// Elements to add or remove
    #[arg(required = true, value_name = "ELEMENT")]
    pub(crate) elements: Vec<String>,
    /// Type of the set
    #[arg(long = "type", value_name = "TYPE", default_value = "set", value_parser = ["set", "strict-set"])]
    pub(crate) kind: String,
    /// Change a set in this field of a map. Repeat for nested maps
    #[arg(long, value_name = "NAME")]
    pub(crate) field: Vec<String>,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

#[derive(Args, Debug)]
#[command(after_help = SIBLINGS_EXAMPLES)]
pub(crate) struct SiblingsArgs {
    /// Key to read; @NAME/KEY is the own key of member NAME
    pub(crate) key: String,
    /// Read this member's own key
    #[arg(long)]
    pub(crate) own: bool,
}

#[derive(Args, Debug)]
#[command(after_help = RESOLVE_EXAMPLES)]
pub(crate) struct ResolveArgs {
    /// Key to resolve
    pub(crate) key: String,
    /// New value; `-` reads it from standard input
    #[arg(allow_hyphen_values = true, required_unless_present = "pick", conflicts_with = "pick")]
    pub(crate) value: Option<String>,
    /// Keep the value of this version, as listed by `gossip siblings`
    #[arg(long, value_name = "VERSION")]
    pub(crate) pick: Option<String>,
    #[command(flatten)]
    pub(crate) how: HowArgs,
}

#[derive(Args, Debug)]
#[command(after_help = LIST_EXAMPLES)]
pub(crate) struct ListArgs {
    /// List only keys that start with this prefix; @NAME/ lists the own keys of member NAME
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// List only this member's own keys
    #[arg(long)]
    pub(crate) own: bool,
    /// List the linearizable keys
    #[arg(long, conflicts_with_all = ["own", "watch"])]
    pub(crate) agreed: bool,
    /// After the list, print changes as they happen, without gaps or duplicates
    #[arg(long)]
    pub(crate) watch: bool,
    /// List at most N keys
    #[arg(long, value_name = "N", conflicts_with_all = ["agreed", "watch"])]
    pub(crate) limit: Option<NonZeroU64>,
    /// Start after this key, to continue a list that --limit has ended
    #[arg(long, value_name = "KEY", conflicts_with_all = ["agreed", "watch"])]
    pub(crate) after: Option<String>,
    /// List this agent's copy, even if it may be incomplete or stale
    #[arg(long)]
    pub(crate) local: bool,
}

#[derive(Args, Debug)]
#[command(after_help = WATCH_EXAMPLES)]
pub(crate) struct WatchArgs {
    /// Print only keys that start with this prefix; @NAME/ selects the own keys of member NAME
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Print only this member's own keys
    #[arg(long)]
    pub(crate) own: bool,
    /// Resume after this revision, within the agent's retained history. Default: start now
    #[arg(long, value_name = "REVISION")]
    pub(crate) from: Option<String>,
    /// Stop after N changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) count: Option<u64>,
}

#[derive(Args, Debug)]
#[command(after_help = IMPORT_EXAMPLES)]
pub(crate) struct ImportArgs {
    /// File in JSON or JSON Lines; `-` reads standard input
    #[arg(required_unless_present = "sample", conflicts_with = "sample")]
    pub(crate) file: Option<PathBuf>,
    /// Field that holds the key, as text or a number; for an array or JSON Lines
    #[arg(long, value_name = "FIELD", conflicts_with = "sample")]
    pub(crate) key: Option<String>,
    /// Import the built-in sample catalogue
    #[arg(long)]
    pub(crate) sample: bool,
    /// Write the entries as this member's own keys
    #[arg(long)]
    pub(crate) own: bool,
    /// TTL of the entries: a time such as 10s, `never`, or `run` for own keys that last as long as the agent's process.
    /// Default: the deadlines in the file
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    pub(crate) expires: Option<Duration>,
    /// Import the file even if it looks like a dump from Consul or etcd
    #[arg(long, conflicts_with = "sample")]
    pub(crate) force: bool,
    /// Has no effect, because every string is stored as its text
    #[arg(long, hide = true)]
    pub(crate) plain_strings: bool,
    /// Maximum file size. The import needs several times as much memory
    #[arg(long, value_name = "BYTES", default_value_t = crate::entries::MAX_FILE)]
    #[arg(value_parser = gossip_cli_common::size::parse)]
    pub(crate) max_bytes: u64,
}

#[derive(Args, Debug)]
#[command(after_help = DIFF_EXAMPLES)]
pub(crate) struct DiffArgs {
    /// Member to compare with, by name or id
    #[arg(value_name = "PEER")]
    pub(crate) peer: String,
    /// Show at most N keys
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub(crate) limit: usize,
    /// Maximum time to wait for the member, 100ms to 60s
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
}

#[derive(Args, Debug)]
#[command(after_help = EXPORT_EXAMPLES)]
pub(crate) struct ExportArgs {
    /// Export only keys that start with this prefix; @NAME/ selects the own keys of member NAME
    #[arg(long, default_value = "")]
    pub(crate) prefix: String,
    /// Export the own keys of all members, too
    #[arg(long)]
    pub(crate) all: bool,
    /// Export this agent's copy, even if it may be incomplete
    #[arg(long)]
    pub(crate) local: bool,
}
