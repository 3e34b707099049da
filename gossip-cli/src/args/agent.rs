use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use gossip_cli_common::duration;
use serde::{Deserialize, Serialize};

const EXAMPLES: &str = "\
Examples:
  gossip agent                                          a member on this machine, at 127.0.0.1:7946
  gossip agent --invite-file mesh.invite                a member of an encrypted cluster; see `gossip invite`
  gossip agent --bind 0.0.0.0 --join seed.example.net   a member in a network; the default port is 7946
  gossip agent --name web-1 --tag role=web --data-dir /var/lib/gossip --bind 0.0.0.0 --join 10.0.0.5:7946
  gossip agent --config gossip.toml --cluster staging --json
  gossip agent --on-event member=/etc/gossip/on-member --on-event 'message=logger -t gossip'
  gossip agent --on-query 'load=cat /proc/loadavg' --on-query 'df=df -h'

Once it takes commands, the agent prints one line with its address and its socket on standard output. Logs go
to standard error. On SIGTERM, SIGINT and `gossip leave` the agent leaves the cluster and ends with exit
code 0; a second signal ends it at once. On SIGHUP it reads the --config and --keyring files again. To see
what the first would change, run `gossip config check FILE`.

Handlers of events (--on-event) and queries (--on-query) get three environment variables: GOSSIP_EVENT
(the kind of event, or `query`), GOSSIP_NAME (this member's name) and GOSSIP_SOCKET (the agent's socket).
Their standard error goes to the agent's log. By default four handlers run at a time, 256 events wait, and
a handler is killed after 30 seconds. `gossip info` counts the results and the dropped events.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AgentArgs {
    /// Address to listen on, IP or IP:PORT; port 0 picks a free port. An interface or a host name can replace the IP.
    /// Default: 127.0.0.1:7946; with an invite all addresses, at the port of its first contact or else a free one
    #[arg(long, value_name = "ADDR")]
    pub(crate) bind: Option<String>,
    /// File with an invite of `gossip invite`, which gives contacts, label and keyring. Default: the invite in the
    /// variable GOSSIP_INVITE. --cluster and --keyring count instead. SIGHUP reads the file again
    #[arg(long, value_name = "FILE")]
    pub(crate) invite_file: Option<PathBuf>,
    #[arg(skip)]
    pub(crate) ignores_invite: bool,
    /// Address at which other members reach this one, as for --bind. Default: the bound address, or if that is
    /// unspecified (0.0.0.0, `[::]`) the local address of the route to the first contact
    #[arg(long, value_name = "ADDR")]
    pub(crate) advertise: Option<String>,
    /// Seed node to join through, HOST or HOST:PORT. Repeatable, or separated by commas: one that answers is enough
    #[arg(long, value_name = "CONTACT", value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// Committee to found, unless the cluster has one: a number of seats, or names with commas between them. Give all
    /// agents the same
    #[arg(long, value_name = "SIZE|NAMES")]
    pub(crate) committee: Option<crate::declared::DeclaredCommittee>,
    /// Label of the cluster; packets of clusters with another label are refused and counted
    #[arg(long, value_name = "LABEL")]
    pub(crate) cluster: Option<String>,
    /// File with the keys that encrypt and authenticate all packets; `gossip keygen FILE` creates one. SIGHUP reads
    /// it again
    #[arg(long, value_name = "FILE", env = "GOSSIP_KEYRING", hide_env_values = true)]
    pub(crate) keyring: Option<PathBuf>,
    /// File with this member's key pair; `gossip keygen --identity FILE` creates one. The member then has the id of that
    /// key, nobody else can speak for it, and it believes only members that have a key pair, too
    #[arg(long, value_name = "FILE")]
    pub(crate) identity: Option<PathBuf>,
    /// File with the members that may take part: lines `allow ID`, `admit ID`, `deny ID` and `unsigned`. Default: all
    /// that have the keyring and a key pair. SIGHUP reads it again
    #[arg(long, value_name = "FILE")]
    pub(crate) members: Option<PathBuf>,
    /// Run only with a keyring that refuses packets that are not encrypted
    #[arg(long)]
    pub(crate) sealed_only: bool,
    /// Name of this member, unique in the cluster. Default: the one in the data directory, else the host name and a
    /// suffix
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Tag that all members see. Repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) tag: Vec<String>,
    /// Use UDP only, without the TCP stream lane; members with and without it work together
    #[arg(long)]
    pub(crate) no_stream: bool,
    /// TOML configuration file; `gossip config default` prints a template
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Directory that keeps identity, keys, tasks and votes across restarts; one for each agent. Key writes are on disk
    /// before they are answered, everything else within about a second
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Shell command to run on events, with the event as one line of JSON on standard input. KIND is one event kind, or
    /// several separated by commas. Default: member, partition, healed, namesake, address, stranger, join, left and
    /// lagged. Repeatable
    #[arg(long, value_name = "[KIND=]CMD")]
    pub(crate) on_event: Vec<String>,
    /// Shell command that answers queries named NAME. It gets the query's data on standard input and writes the answer
    /// to standard output. Repeatable, once for each name
    #[arg(long, value_name = "NAME=CMD")]
    pub(crate) on_query: Vec<String>,
    /// Serve HTTP at this loopback address, IP or IP:PORT: the agent's API, /metrics for Prometheus and /openapi.json.
    /// Default port: 7980; port 0 picks a free port
    #[arg(long, value_name = "ADDR")]
    pub(crate) http: Option<String>,
    /// Allow --http on any address. Without a token, everybody who reaches it can read and write everything, run tasks
    /// and stop the agent
    #[arg(long)]
    pub(crate) http_allow_remote: bool,
    /// File with a token that clients of --http must send, as `Authorization: Bearer TOKEN` or as a password. SIGHUP
    /// reads it again
    #[arg(long, value_name = "FILE", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) http_token_file: Option<String>,
    /// Serve only /metrics, status, members, the page and the card at this address, IP or IP:PORT. Other machines may
    /// reach it, and it needs no token. Default port: 7981
    #[arg(long, value_name = "ADDR")]
    pub(crate) http_read_only: Option<String>,
    /// File mode of the Unix socket
    #[arg(long, value_name = "MODE", default_value = "600")]
    pub(crate) socket_mode: SocketMode,
    /// A second socket for the agent's group, which cannot print the invite, or change members or the committee
    #[arg(long, value_name = "PATH")]
    pub(crate) app_socket: Option<PathBuf>,
    /// Time for running tasks to end when the agent stops, up to 24h. Let a supervisor wait 25s longer. Default: 5s
    #[arg(long, value_name = "TIME", value_parser = duration::parse_or_zero, overrides_with = "drain_time")]
    pub(crate) drain_time: Option<Duration>,
    /// Leave the cluster and end when the parent process has ended, or when a pipe at standard input closes
    #[arg(long)]
    pub(crate) end_with_parent: bool,
    /// Lowest severity of messages to log. Default: info
    #[arg(long, value_name = "LEVEL", env = "GOSSIP_LOG", hide_env_values = true)]
    pub(crate) log: Option<LogLevel>,
    /// Format of the log: text, or a JSON object on each line. Default: text
    #[arg(long, value_name = "FORMAT", env = "GOSSIP_LOG_FORMAT", hide_env_values = true)]
    pub(crate) log_format: Option<LogFormat>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum SocketMode {
    /// Only the agent's user can use the socket
    #[value(name = "600", alias = "0600")]
    Owner = 0o600,
    /// The agent's group can use it too, with all rights
    #[value(name = "660", alias = "0660")]
    Group = 0o660,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    Text,
    Json,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogLevel {
    Off,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}
