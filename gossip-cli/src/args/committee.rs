//! Commands that need decisions of the cluster's committee.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::duration;

const COMMITTEE_EXAMPLES: &str = "\
Examples:
  gossip committee                    who is in it, and whether it can decide
  gossip committee a b c              create it, or change its members
  gossip committee --tag role=db      the same, with all members that have this tag
  gossip committee --size 5           grow or shrink to five members, and replace those that leave or die
  gossip committee 5                  the same, unless a member has this name
  gossip committee --byzantine a b c d

A committee of three tolerates one failure, and a committee of five tolerates two. Members that are no longer listed
leave it once all new members have joined. Run the agents with --data-dir so that they keep their seats (remain voters)
across restarts.

The committee provides consensus for locks, leader election, proposals and linearizable keys (`gossip set --agreed`).
Without a majority it is read-only, and the exit code is 4. Pending requests are decided once quorum is restored.";
const LOCK_EXAMPLES: &str = "\
Examples:
  gossip lock backup -- pg_dump -f /srv/backup.sql shop
  gossip lock deploy --timeout 10s -- ./deploy.sh
  gossip lock nightly --timeout 0 -- ./report.sh    skip it if another member has the lock
  gossip lock report -- sh -c 'curl -H \"Fencing-Token: $GOSSIP_LOCK_TOKEN\" ...'

The command runs while the lock is held, and gossip exits with its exit code. GOSSIP_LOCK_TOKEN contains a fencing token
that increases with each holder. Storage that rejects lower tokens is safe even if a holder hangs.

If the lock is lost, the command's process group receives SIGTERM, then SIGKILL after --grace, but always before the
next holder acquires the lock. Signals are forwarded. Exit codes of gossip itself:
  1 the lock was lost, or the command cannot be started
  3 no agent at the socket
  4 the committee has no majority
  6 the lock was still held after --timeout";
const LOCKS_EXAMPLES: &str = "\
Examples:
  gossip locks
  gossip locks --json | jq -r '.locks[] | select(.name == \"backup\").holder'";

const ELECT_EXAMPLES: &str = "\
Examples:
  gossip elect primary                              take part, and print who leads
  gossip elect primary -- ./serve --as-primary      run a command while this member leads

One candidate becomes the leader, and the next takes over when it exits or fails. The fencing token in GOSSIP_LOCK_TOKEN
increases with each leader. Run `gossip events --only leader` on any agent to watch leadership changes. Exit codes are
the same as for `gossip lock`.";
const PROPOSE_EXAMPLES: &str = "\
Examples:
  gossip propose plan.md
  echo 'Move to the new rack?' | gossip propose - --wait 1h
  gossip propose plan.md --threshold 3/4 --open 48h
  gossip propose plan.md --voter ada,bob --tag role=reviewer

Voters respond with `gossip vote`, and the committee tallies the votes. The voters are the committee's members, unless
you select up to 64 others with --voter or --tag. Exit codes with --wait:
  0 accepted
  1 rejected, or not decided while it was open
  4 still open";
const VOTE_EXAMPLES: &str = "\
Examples:
  gossip vote 3 yes
  gossip vote 3 no --reason 'the disks are full'

Casts this agent's vote. You can change it by voting again until the proposal is decided.";
const DECISIONS_EXAMPLES: &str = "\
Examples:
  gossip decisions
  gossip decisions --json | jq '.decisions[] | select(.outcome == \"open\").id'";

#[derive(Args, Debug)]
#[command(after_help = COMMITTEE_EXAMPLES)]
pub(crate) struct CommitteeArgs {
    /// Committee members, by name or id: 1 to 13, separated by spaces or commas
    #[arg(value_name = "MEMBER")]
    pub(crate) members: Vec<String>,
    /// Maintain N members automatically, preferring those with a disk, then choosing by zone, host and age
    #[arg(long, value_name = "N", conflicts_with = "members", value_parser = clap::value_parser!(u64).range(1..=13))]
    pub(crate) size: Option<u64>,
    /// Choose the members by this tag. Repeatable: all must match
    #[arg(long, value_name = "KEY=VALUE", conflicts_with = "members")]
    pub(crate) tag: Vec<String>,
    /// Also tolerate Byzantine faults in fewer than a third of the members. All agents need key pairs (--identity)
    #[arg(long)]
    pub(crate) byzantine: bool,
    /// Change the membership even if too few members can vote, which blocks decisions until the others return. Also
    /// allows bootstrapping on an agent that has rejected keys and so may be unaware of an existing committee
    #[arg(long, conflicts_with = "size")]
    pub(crate) force: bool,
    /// Maximum time to wait for all members to join
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
}

#[derive(Args, Debug)]
#[command(after_help = LOCK_EXAMPLES)]
pub(crate) struct LockArgs {
    /// Name of the lock
    pub(crate) name: String,
    /// Maximum time to wait for the lock; 0 tries once. Default: no limit
    #[arg(long, value_name = "TIME", value_parser = duration::parse_or_zero)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) hold: HoldArgs,
    /// Command to run, and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<std::ffi::OsString>,
}

/// Options for the holder of a lock or a role.
#[derive(Args, Debug)]
pub(crate) struct HoldArgs {
    /// Text that all members see in `gossip locks`. Default: the program's name, without arguments
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
    /// Time from SIGTERM to SIGKILL. Default: 2s, and unlimited for a SIGTERM that gossip forwards
    #[arg(long, value_name = "TIME", value_parser = duration::parse_or_zero)]
    pub(crate) grace: Option<Duration>,
}

#[derive(Args, Debug)]
#[command(after_help = LOCKS_EXAMPLES)]
pub(crate) struct LocksArgs {
    /// List this agent's copy, even if no majority of the committee confirms it
    #[arg(long)]
    pub(crate) local: bool,
}

#[derive(Args, Debug)]
#[command(after_help = ELECT_EXAMPLES)]
pub(crate) struct ElectArgs {
    /// Name of the role
    pub(crate) role: String,
    /// Maximum time to wait for leadership; 0 tries once. Default: no limit
    #[arg(long, value_name = "TIME", requires = "command", value_parser = duration::parse_or_zero)]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) hold: HoldArgs,
    /// Command to run while this member is the leader, and its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) command: Vec<std::ffi::OsString>,
}

#[derive(Args, Debug)]
#[command(after_help = PROPOSE_EXAMPLES)]
pub(crate) struct ProposeArgs {
    /// File with the text, of at most 8 KiB; `-` reads standard input
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// A member that votes, by name or id. Repeatable, or separated by commas
    #[arg(long, value_name = "MEMBER", value_delimiter = ',')]
    pub(crate) voter: Vec<String>,
    /// Use the currently live members with this tag as voters. Repeatable: all must match
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) tag: Vec<String>,
    /// Proportion of voters that must agree: a fraction, or a number from 0.01 to 1
    #[arg(long, value_name = "SHARE", default_value = "2/3", value_parser = share)]
    pub(crate) threshold: Share,
    /// How long voting stays open
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = duration::parse)]
    pub(crate) open: Duration,
    /// Wait for the outcome, at most this long
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub(crate) wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) limit: LimitArgs,
}

/// The limit of a command that asks the committee.
#[derive(Args, Debug)]
pub(crate) struct LimitArgs {
    /// Maximum time to wait for the committee
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
}

/// A vote about a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Ballot {
    Yes,
    No,
}

#[derive(Args, Debug)]
#[command(after_help = VOTE_EXAMPLES)]
pub(crate) struct VoteArgs {
    /// Number of the proposal
    pub(crate) id: u64,
    /// The vote
    pub(crate) vote: Ballot,
    /// Reason for the vote, visible to all members
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(crate) reason: String,
    #[command(flatten)]
    pub(crate) limit: LimitArgs,
}

#[derive(Args, Debug)]
#[command(after_help = DECISIONS_EXAMPLES)]
pub(crate) struct DecisionsArgs {
    /// List this agent's copy, even if no majority of the committee confirms it
    #[arg(long)]
    pub(crate) local: bool,
}

/// A share of the voters.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Share {
    Percent(u8),
    Fraction(u8, u8),
}

fn share(text: &str) -> Result<Share, String> {
    let read = || match text.split_once('/') {
        Some((part, whole)) => {
            let (part, whole) = (part.trim().parse().ok()?, whole.trim().parse().ok()?);
            (1..=whole).contains(&part).then_some(Share::Fraction(part, whole))
        }
        None => {
            let share: f64 = text.parse().ok()?;
            (0.01..=1.0).contains(&share).then(|| Share::Percent((share * 100.0).round() as u8))
        }
    };
    read().ok_or_else(|| "expected a fraction such as 2/3, or a number from 0.01 to 1".into())
}
