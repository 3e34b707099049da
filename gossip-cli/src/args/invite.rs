//! Arguments of `gossip invite` and the access control commands.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

const EXAMPLES: &str = "\
Examples:
  gossip invite --new HOST --admin admin.key > a.invite   for the first machine of a new cluster
  gossip invite --admin admin.key > b.invite             one for each additional machine
  gossip invite --admin admin.key --expires 1d           for a guest
  gossip agent --invite-file b.invite --name b           on the invited machine
  gossip invite --new host-a.example.net > mesh.invite   for all machines of a new cluster without an admin
  gossip invite                                          for a running cluster without an admin
  gossip invite 203.0.113.7                              the same, with the address that newcomers can reach

An invite issued by an admin is valid until it expires or is revoked. Any other invite contains seed nodes, the cluster
label and the encryption key, and is valid until the key is rotated. Anyone with an invite can read and modify
everything in the cluster, so treat it like a password. Agents read it from --invite-file or the GOSSIP_INVITE
environment variable. If the output is a file, it is made readable only by its owner. If an invite leaks, see
docs/security.md.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InviteArgs {
    /// Create an invite and a key for a new cluster. Does not require an agent
    #[arg(long, requires = "contacts")]
    pub(crate) new: bool,
    /// The admin's key pair. --new and --adopt create this file. Keep it off the workers
    #[arg(long, value_name = "FILE", conflicts_with_all = ["add_key", "first_key"])]
    pub(crate) admin: Option<PathBuf>,
    /// Create a founding (bootstrap) invite for a new admin, using the running cluster's key
    #[arg(long, requires = "admin", conflicts_with = "new")]
    pub(crate) adopt: bool,
    /// How long new members can join with the invite. Members that have already joined are unaffected
    #[arg(long, value_name = "TIME", requires = "admin", conflicts_with_all = ["new", "adopt"])]
    #[arg(value_parser = gossip_cli_common::duration::parse)]
    pub(crate) expires: Option<Duration>,
    /// Add a new key ahead of the agent's keys, to start a key rotation
    #[arg(long, conflicts_with = "new")]
    pub(crate) add_key: bool,
    /// Keep only the agent's first key, to finish a key rotation
    #[arg(long, conflicts_with_all = ["new", "add_key"])]
    pub(crate) first_key: bool,
    /// Member to join through, HOST or HOST:PORT. Default: the host names among the agent's contacts, the agent and two
    /// other members. --admin and key rotations also keep the contacts that are IP addresses
    #[arg(value_name = "CONTACT", value_delimiter = ',')]
    pub(crate) contacts: Vec<String>,
}

#[derive(Args, Debug)]
pub(crate) struct AdminArgs {
    /// The admin's key pair, from `gossip invite --new` or `--adopt`
    #[arg(long, value_name = "FILE")]
    pub(crate) admin: PathBuf,
    /// Proceed even if this locks out live members that have no invite from this admin, or revokes an unknown id
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  gossip expel laptop --admin admin.key > new.invite\n\n\
                  Rotates the key, revokes the member's invite, and prints a new invite.")]
pub(crate) struct ExpelArgs {
    /// Name or id of the member
    pub(crate) member: String,
    /// Also expel the other members that joined with the same invite
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  gossip revoke leaked.invite --admin admin.key > new.invite\n\n\
                  Rotates the key, revokes the invite, and prints a new one.")]
pub(crate) struct RevokeArgs {
    /// The invite's file, or its id from `gossip invites`
    #[arg(required_unless_present = "every_invite")]
    pub(crate) invite: Option<String>,
    /// Revoke every invite issued so far, including unused and forgotten ones. Existing members keep their access
    #[arg(long, conflicts_with_all = ["invite", "all"])]
    every_invite: bool,
    /// Also expel the members that joined with the invite
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}
