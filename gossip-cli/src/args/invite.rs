use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

const EXAMPLES: &str = "\
Examples:
  gossip invite --new HOST --admin admin.key > mesh.invite   for a new cluster, whose access can be taken back
  gossip invite --admin admin.key --expires 1d           a further invite to such a cluster
  gossip invite --new host-a.example.net > mesh.invite   for a new cluster, whose first member runs on that host
  gossip agent --invite-file mesh.invite                 on each machine, the first too
  gossip invite                                          for the cluster of the running agent
  gossip invite 203.0.113.7                              the same, with the address that newcomers can reach

An invite of an admin works until it expires or is revoked. Any other invite has contacts, the label of the cluster and its key. It works until the key changes. Everybody who has it can read and change everything in the cluster, so pass it on like a password. An agent takes it from --invite-file or from the variable GOSSIP_INVITE. If the output is a file, only its owner may read it afterwards. docs/security.md says what to do if an invite has leaked.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InviteArgs {
    /// Create the invite of a new cluster, with a new key. This needs no agent
    #[arg(long, requires = "contacts")]
    pub(crate) new: bool,
    /// The admin's key pair. --new and --adopt create this file. Keep it off the workers
    #[arg(long, value_name = "FILE", conflicts_with_all = ["add_key", "first_key"])]
    pub(crate) admin: Option<PathBuf>,
    /// Create a founding invite around the running cluster's key, for a new admin
    #[arg(long, requires = "admin", conflicts_with = "new")]
    pub(crate) adopt: bool,
    /// Time after which no new member can come by the invite. Those that have come stay
    #[arg(long, value_name = "TIME", requires = "admin", conflicts_with_all = ["new", "adopt"])]
    #[arg(value_parser = gossip_cli_common::duration::parse)]
    pub(crate) expires: Option<Duration>,
    /// Put a new key above those of the agent, to begin a key change
    #[arg(long, conflicts_with = "new")]
    pub(crate) add_key: bool,
    /// Keep only the agent's first key, to end a key change
    #[arg(long, conflicts_with_all = ["new", "add_key"])]
    pub(crate) first_key: bool,
    /// Member to join through, HOST or HOST:PORT. Default: the host names among the agent's contacts, the agent and two
    /// other members. A key change keeps the agent's contacts
    #[arg(value_name = "CONTACT", value_delimiter = ',')]
    pub(crate) contacts: Vec<String>,
}

#[derive(Args, Debug)]
pub(crate) struct AdminArgs {
    /// The admin's key pair, from `gossip invite --new` or `--adopt`
    #[arg(long, value_name = "FILE")]
    pub(crate) admin: PathBuf,
    /// Go on although that shuts out live members which have no invite of this admin, or closes an unknown id
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  gossip expel laptop --admin admin.key > new.invite\n\nIt changes the key, closes the member's invite, and prints a new invite."
)]
pub(crate) struct ExpelArgs {
    /// Name or id of the member
    pub(crate) member: String,
    /// Also expel the other members that came by the same invite
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  gossip revoke leaked.invite --admin admin.key > new.invite\n\nIt changes the key, closes the invite, and prints a new one."
)]
pub(crate) struct RevokeArgs {
    /// The invite's file, or its id from `gossip invites`
    #[arg(required_unless_present = "every_invite")]
    pub(crate) invite: Option<String>,
    /// Close all invites so far, also unused and forgotten ones. All members stay
    #[arg(long, conflicts_with_all = ["invite", "all"])]
    every_invite: bool,
    /// Also expel the members that came by it
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}
