//! Definition of the command line, with the help texts.

mod agent;
mod client;
mod committee;
mod direct;
pub(crate) mod help;
mod invite;
mod keys;
#[cfg(feature = "sim")]
mod maelstrom;
mod reference;
#[cfg(feature = "sim")]
mod sim;
mod snapshot;
mod status;
mod tasks;
mod top;
mod trust;
#[cfg(feature = "sim")]
mod tune;

use std::path::PathBuf;

use clap::builder::Resettable;
use clap::{Parser, Subcommand};
use gossip_cli_common::duration;
use gossip_core::NodeId;
use gossip_demo::DemoArgs;

pub(crate) use agent::{AgentArgs, LogFormat, LogLevel, SocketMode, is_enabled};
#[cfg(feature = "mcp")]
pub(crate) use client::McpArgs;
pub(crate) use client::{
    CancelArgs, ClientCommand, EventsArgs, ForceLeaveArgs, JoinArgs, MembersArgs, PublishArgs, RttArgs, SubscribeArgs,
};
pub(crate) use committee::{Ballot, CommitteeArgs, ElectArgs, HoldArgs, LockArgs, ProposeArgs, Share, VoteArgs};
pub(crate) use direct::{InboxArgs, QueryArgs, ReachabilityArgs, SendArgs};
pub(crate) use invite::{AdminArgs, ExpelArgs, InviteArgs, RevokeArgs};
pub(crate) use keys::{
    DeleteArgs, DiffArgs, ElementsArgs, ExportArgs, GetArgs, HowArgs, ImportArgs, IncrArgs, ListArgs, ResolveArgs,
    SetArgs, SetType, SiblingsArgs, WatchArgs,
};
#[cfg(feature = "sim")]
pub(crate) use maelstrom::{MaelstromArgs, Workload};
pub(crate) use reference::{CompletionsArgs, ManArgs};
#[cfg(feature = "sim")]
pub(crate) use sim::{Seeds, Setting, SimCommand, SimFloorsArgs, SimRunArgs, SimWeatherArgs};
pub(crate) use snapshot::SnapshotCommand;
pub(crate) use status::{AggregateArgs, ContributeArgs};
pub(crate) use tasks::{CardCommand, Choice, FinishArgs, SubmitArgs, TakeArgs, TaskCommand, TasksArgs, WorkArgs};
pub(crate) use top::TopArgs;
pub(crate) use trust::{OwnersArgs, TrustArgs, Verdict};
#[cfg(feature = "sim")]
pub(crate) use tune::TuneArgs;

const EXAMPLES: &str = "\
Examples:
  gossip demo                   see a whole cluster at work on this machine
  gossip agent --name a         start the first member, at 127.0.0.1:7946
  gossip agent --name b --bind 127.0.0.1:0 --join 127.0.0.1 --socket b.sock
  gossip members                list the members
  gossip set greeting hello     write a key at a
  gossip --socket b.sock get greeting

Exit codes:
  0 done
  1 failed
  2 bad usage or input
  3 no agent at the socket
  4 not confirmed in time: too few members acknowledged it, or the committee has not decided
  5 the agent stopped, because another live member has the same name
  6 the agent is busy; try again a little later
  7 not written: the key does not match --if-absent, --if-version or --pick
  8 `gossip diff`: the two members had different keys
  9 incomplete: the agent lacks the data to answer, for example because it has not joined yet";

/// Cluster membership, failure detection, shared state and broadcast over a gossip protocol.
#[derive(Debug, Parser)]
#[command(name = "gossip", version, after_help = EXAMPLES)]
pub(crate) struct Cli {
    /// Unix socket of the local agent. Default: gossip.sock in the runtime directory
    #[arg(long, global = true, value_name = "PATH", env = "GOSSIP_SOCKET", hide_env_values = true)]
    pub(crate) socket: Option<PathBuf>,
    /// Print JSON, including errors on standard error
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run an agent: one member of the cluster
    Agent(Box<AgentArgs>),
    /// Show or check the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Save, check or restore a backup of the shared and the agreed keys
    #[command(subcommand, after_help = snapshot::EXAMPLES)]
    Snapshot(SnapshotCommand),
    /// Create a keyring: the file with the key that encrypts a cluster's packets
    #[command(after_help = KEYGEN_EXAMPLES)]
    Keygen {
        /// Create a key pair instead, which protects one member from impersonation
        #[arg(long)]
        identity: bool,
        /// File to create
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Print an invite: the secret token that lets a new member join
    Invite(InviteArgs),
    /// List the admin's used invites, and the members that joined with each
    #[command(after_help = "Examples:\n  gossip invites")]
    Invites,
    /// Revoke a member's access to the cluster
    Expel(ExpelArgs),
    /// Revoke an invite
    Revoke(RevokeArgs),
    /// Rotate the encryption key of a cluster that has an admin
    #[command(after_help = "Examples:\n  gossip rotate --admin admin.key")]
    Rotate(AdminArgs),
    /// Sign a certificate that lets a member join
    #[command(after_help = ADMIT_EXAMPLES)]
    Admit {
        /// Label of the cluster
        #[arg(long, value_name = "LABEL", default_value = "")]
        cluster: String,
        /// Signing key pair, whose id appears in an `admit` line of the members files
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Id of the new member
        #[arg(value_name = "ID")]
        id: NodeId,
    },
    /// Run a whole cluster in one process: keys, messages, crashes, tasks, a lock and a vote
    Demo(DemoArgs),
    /// Run scenarios on simulated networks
    #[command(subcommand)]
    #[cfg(feature = "sim")]
    Sim(SimCommand),
    /// Not in this build
    #[cfg(not(feature = "sim"))]
    #[command(hide = true, aliases = ["tune", "maelstrom"], disable_help_flag = true)]
    Sim {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Show a live terminal dashboard of members, round-trip times, keys, rates and events
    #[command(hide = cfg!(not(feature = "top")))]
    Top(TopArgs),
    /// Use the simulator to tune the configuration for a network, bandwidth budget and latency target
    #[cfg(feature = "sim")]
    Tune(TuneArgs),
    /// Run as a node in Maelstrom, Jepsen's distributed systems test harness
    #[cfg(feature = "sim")]
    Maelstrom(MaelstromArgs),
    /// Print a completion script for a shell
    Completions(CompletionsArgs),
    /// Print or write manual pages
    Man(ManArgs),
    #[command(flatten)]
    Client(ClientCommand),
}

const KEYGEN_EXAMPLES: &str = "\
Examples:
  gossip keygen /etc/gossip/keyring
  gossip agent --bind 0.0.0.0 --join seed.example.net --keyring /etc/gossip/keyring --data-dir /var/lib/gossip
  umask 077; gossip keygen new && cat new keyring > both     the new key first, to begin a key rotation
  gossip keygen --identity /etc/gossip/identity              for one member; never copy this file

Copy the keyring to all members. Only its owner may read it. docs/security.md explains how to encrypt a running cluster
and how to rotate keys.";

const ADMIT_EXAMPLES: &str = "\
Examples:
  gossip keygen --identity admission                  once; keep this file away from the members
  gossip admit admission 5f0c8a9b… >> identity        for each new member, whose file `identity` has this id

Members with an `admit ID` line in their members file accept members with a certificate signed by the key pair with that
id. If the cluster has a label, pass it with --cluster.";

const CHECK_EXAMPLES: &str = "\
Examples:
  gossip config check gossip.toml && gossip reload
  gossip config check gossip.toml --json

Exit code 0 means that the file is valid. The table compares it with the configuration of the agent at the
socket, or with the defaults if no agent runs there. Warnings name what could prevent the next start, such as a network
address without a key or a choice of storage.";

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Validate a configuration file, and show what would change on SIGHUP or restart
    #[command(after_help = CHECK_EXAMPLES)]
    Check {
        /// Configuration file to check
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Print a commented template with every field and its default
    #[command(after_help = "Examples:\n  gossip config default > gossip.toml && gossip agent --config gossip.toml")]
    Default,
}

/// Treats empty environment variables as unset.
pub(crate) fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |arg: &clap::Arg| arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
    let without = |arg: clap::Arg| if is_empty(&arg) { arg.env(Resettable::Reset) } else { arg };
    command.mut_args(without).mut_subcommands(without_empty_variables)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_shows_examples_in_its_help() {
        fn check(command: &clap::Command) {
            if command.get_subcommands().next().is_none() || command.get_name() == "gossip" {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                assert!(help.contains("Examples:"), "{} has no examples", command.get_name());
            }
            command.get_subcommands().for_each(check);
        }
        check(&Cli::command());
    }
}
