//! Arguments of `gossip agent`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use gossip_cli_common::duration;
use serde::{Deserialize, Serialize};

const EXAMPLES: &str = "\
Examples:
  gossip agent                                          a member on this machine, at 127.0.0.1:7946
  gossip agent --invite-file mesh.invite --in-memory    a short-lived member on a network; see `gossip invite`
  gossip agent --invite-file mesh.invite --data-dir /var/lib/gossip --name web-1 --tag role=web
  gossip agent --keyring keyring --data-dir data --bind 0.0.0.0 --join 10.0.0.5:7946
  gossip agent --config gossip.toml --cluster staging --json
  gossip agent --on-event member=/etc/gossip/on-member --on-event 'message=logger -t gossip'
  gossip agent --on-query 'load=cat /proc/loadavg' --on-query 'df=df -h'

On a network, the agent needs a key (--invite-file or --keyring), and either --data-dir or --in-memory. On loopback, it
defaults to a generated key that only your user can read, and to the data directory ./NAME.gossip.

Once it accepts commands, the agent prints one line with its address and socket to standard output. Logs go to standard
error. On SIGTERM, SIGINT or `gossip leave`, it leaves the cluster and exits with code 0; a second signal stops it
immediately. SIGHUP reloads the --config and --keyring files. To preview a configuration change, run
`gossip config check FILE`.

Handlers of events (--on-event) and queries (--on-query) get three environment variables: GOSSIP_EVENT (the kind of
event, or `query`), GOSSIP_NAME (this member's name) and GOSSIP_SOCKET (the agent's socket). Their standard error goes
to the agent's log. By default up to four handlers run concurrently, up to 65536 events are queued, and a handler is
killed after 30 seconds. `gossip info` counts the results and the dropped events.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[allow(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub(crate) struct AgentArgs {
    /// Address to listen on, IP or IP:PORT; port 0 picks a free port. An interface or hostname can replace the IP.
    /// Default: 127.0.0.1:7946. With an invite, the default is all addresses, on the port of its first contact (seed
    /// node), falling back to a free port
    #[arg(long, value_name = "ADDR")]
    pub(crate) bind: Option<String>,
    /// File containing an invite (join token) from `gossip invite`, which provides seed nodes, the cluster label and
    /// the keyring. Default: the invite in GOSSIP_INVITE. --cluster and --keyring take precedence. Reloaded on SIGHUP
    #[arg(long, value_name = "FILE")]
    pub(crate) invite_file: Option<PathBuf>,
    #[arg(skip)]
    pub(crate) ignores_invite: bool,
    /// Address at which other members reach this one, as for --bind. Default: the bound address, or if that is
    /// unspecified (0.0.0.0, `[::]`) the local address of the route to the first contact
    #[arg(long, value_name = "ADDR")]
    pub(crate) advertise: Option<String>,
    /// Seed node to join through, HOST or HOST:PORT. Repeatable, or separated by commas: only one needs to respond
    #[arg(long, value_name = "CONTACT", value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// Bootstrap a committee (consensus group) if the cluster has none: a number of seats (voters), or comma-separated
    /// names. Use the same value on all agents
    #[arg(long, value_name = "SIZE|NAMES")]
    pub(crate) committee: Option<crate::declared::DeclaredCommittee>,
    /// Cluster label; packets with a different label are rejected and counted
    #[arg(long, value_name = "LABEL")]
    pub(crate) cluster: Option<String>,
    /// File with the keys that encrypt and authenticate all packets; `gossip keygen FILE` creates one. Reloaded on
    /// SIGHUP
    #[arg(long, value_name = "FILE", env = "GOSSIP_KEYRING", hide_env_values = true)]
    pub(crate) keyring: Option<PathBuf>,
    /// Key pair file for this member; `gossip keygen --identity FILE` creates one. The member's id is derived from the
    /// key, so it cannot be impersonated. It trusts only members that also have a key pair
    #[arg(long, value_name = "FILE")]
    pub(crate) identity: Option<PathBuf>,
    /// Access control file with `allow ID`, `admit ID`, `deny ID` and `unsigned` lines. Default: allow any member that
    /// has the keyring and a key pair. Reloaded on SIGHUP
    #[arg(long, value_name = "FILE")]
    pub(crate) members: Option<PathBuf>,
    /// Require an invite or a keyring that rejects unencrypted packets, even on loopback
    #[arg(long)]
    pub(crate) sealed_only: bool,
    /// Neither require nor generate an encryption key or an HTTP token. Without them, anyone who can reach a port can
    /// read and write everything, and run tasks. Same as GOSSIP_INSECURE=1
    #[arg(long)]
    pub(crate) insecure: bool,
    /// Start even if the data directory was used with a key, and the key is now missing or unrelated. The directory's
    /// data then joins the new cluster. Pass it for one start only; it does not apply to reloads
    #[arg(long)]
    pub(crate) force: bool,
    /// Name of this member, unique in the cluster. Default: the one in the data directory, else the host name and a
    /// suffix
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Tag visible to all members. Repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) tag: Vec<String>,
    /// Use UDP only, without the TCP stream transport; members with and without it interoperate
    #[arg(long)]
    pub(crate) no_stream: bool,
    /// TOML configuration file; `gossip config default` prints a template
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Directory that persists identity, keys, tasks and votes across restarts; each agent needs its own. Key writes
    /// reach disk before they are acknowledged, everything else within about a second. Default on loopback:
    /// ./NAME.gossip, or ./PORT.gossip without --name
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Run without a data directory, for short-lived machines. Data that no other member has is lost when the agent
    /// stops. Same as GOSSIP_IN_MEMORY=1, which --data-dir overrides
    #[arg(long, conflicts_with = "data_dir")]
    pub(crate) in_memory: bool,
    /// Shell command to run on events, with the event as one line of JSON on standard input. KIND is one event kind, or
    /// several separated by commas. Default: member, partition, healed, namesake, address, stranger, join, left and
    /// lagged. A command runs for one event of each key or member at a time, in order. Repeatable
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
    /// Allow --http on any address. Its traffic is not encrypted, and anyone with the token can read and write
    /// everything, run tasks and stop the agent
    #[arg(long)]
    pub(crate) http_allow_remote: bool,
    /// File with a token that clients of --http must send, as `Authorization: Bearer TOKEN` or as a password. Reloaded
    /// on SIGHUP. Default: a generated token, in the file that `gossip info` shows
    #[arg(long, value_name = "FILE", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) http_token_file: Option<String>,
    /// Serve only /metrics, status, members, the status page and the agent card at this address, IP or IP:PORT. Remote
    /// access is allowed, and no token is required. Default port: 7981
    #[arg(long, value_name = "ADDR")]
    pub(crate) http_read_only: Option<String>,
    /// File mode of the Unix socket
    #[arg(long, value_name = "MODE", default_value = "600")]
    pub(crate) socket_mode: SocketMode,
    /// Additional socket for the agent's group. Its clients cannot read the invite or change the membership or
    /// committee
    #[arg(long, value_name = "PATH")]
    pub(crate) app_socket: Option<PathBuf>,
    /// How long running tasks may take to finish at shutdown, up to 24h. Set your supervisor's stop timeout 25s higher.
    /// Default: 5s
    #[arg(long, value_name = "TIME", value_parser = duration::parse_or_zero, overrides_with = "drain_time")]
    pub(crate) drain_time: Option<Duration>,
    /// Leave the cluster and exit when the parent process exits or a pipe on standard input closes
    #[arg(long)]
    pub(crate) end_with_parent: bool,
    /// Minimum log level. Default: info
    #[arg(long, value_name = "LEVEL", env = "GOSSIP_LOG", hide_env_values = true)]
    pub(crate) log: Option<LogLevel>,
    /// Log format: text, or one JSON object per line. Default: text
    #[arg(long, value_name = "FORMAT", env = "GOSSIP_LOG_FORMAT", hide_env_values = true)]
    pub(crate) log_format: Option<LogFormat>,
}

impl AgentArgs {
    /// Applies the variables that stand for flags. The parser would make `GOSSIP_IN_MEMORY` conflict with `--data-dir`.
    pub(crate) fn with_variables(mut self) -> Self {
        self.insecure |= is_enabled("GOSSIP_INSECURE");
        self.in_memory |= is_enabled("GOSSIP_IN_MEMORY") && self.data_dir.is_none();
        self
    }
}

/// Whether an environment variable is `1` or `true`.
pub(crate) fn is_enabled(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| value == "1" || value == "true")
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum SocketMode {
    /// Only the agent's user can use the socket
    #[value(name = "600", alias = "0600")]
    Owner = 0o600,
    /// The agent's group also has full access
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
