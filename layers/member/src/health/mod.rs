//! Health reporting for `status`. Every component describes a [`Problem`] in the same way: what is wrong, since when,
//! and what to do next.

#[cfg(feature = "access")]
pub(crate) mod access;
mod causes;
#[cfg(feature = "committee")]
pub(crate) mod committee;
mod event_problems;
mod flow;
pub(crate) mod keys;
pub(crate) mod limit;
pub(crate) mod limits;
pub(crate) mod node;
mod partition;
mod routes;
#[cfg(feature = "tasks")]
pub(crate) mod workers;

#[cfg(feature = "tasks")]
use gossip_core::internal::NodeExt as _;
use gossip_core::lifecycle::{ContactFault, ContactTrouble};
use gossip_core::{Instant, Node, NodeId, Peer};

use crate::disk::{Disk, WriteFailure};
use crate::lifecycle::Awaited;
use crate::profile::Profile;
pub(crate) use causes::put_causes_first;
pub(crate) use event_problems::EventProblems;

/// Maximum number of members that a problem names.
const MAX_NAMED: usize = 20;

/// A health problem, from [`Services::problems`](crate::Services::problems).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The machine-readable kind.
    pub kind: Kind,
    /// Whether the problem prevents this member from working. Otherwise it is a warning.
    pub is_failure: bool,
    /// A human-readable description in one sentence.
    pub message: String,
    /// Advice on what to do next.
    pub next: String,
    /// When the problem began, if known.
    pub since: Option<Instant>,
    /// The magnitude, such as the number of members that are down. Among problems of the same kind, a larger value is
    /// worse. It is 0 for kinds without a magnitude.
    pub extent: u64,
    /// With [`Kind::Limit`], the name of the limit.
    pub limit: Option<&'static str>,
    /// Whether another problem already conveys the same information. Only
    /// [`Services::all_problems`](crate::Services::all_problems) returns such problems.
    pub is_implied: bool,
}

macro_rules! kinds {
    ($($kind:ident = $name:literal: $doc:literal,)*) => {
        /// The kind of a [`Problem`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Kind {
            $(#[doc = $doc] $kind,)*
        }

        impl Kind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The name in JSON and in metrics.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

kinds! {
    Isolated = "isolated": "This member cannot reach any other member.",
    MembersDown = "members_down": "Other members are down.",
    SlowPaths = "slow_paths": "Round-trip times are higher than the configuration assumes.",
    NoRelay = "no_relay": "A member is alive, but neither a direct path nor a relay reaches it.",
    SingleRelay = "single_relay": "This member depends on a single relay to reach some other members.",
    Contact = "contact": "A contact (seed node) has never responded, or none of the contacts is still a member.",
    Keyring = "keyring": "A contact or a member uses a different keyring.",
    Lagging = "lagging": "This member is missing writes.",
    OthersLagging = "others_lagging": "Other live members are missing writes.",
    KeysFull = "keys_full": "The key-value store has no capacity for new keys.",
    Coverage = "coverage": "Recent messages have failed to reach a significant share of the members.",
    MessagesLost = "messages_lost": "This member missed messages that can no longer be recovered.",
    Disk = "disk": "Keys, tasks, direct messages or the cluster key cannot be written to disk.",
    Snapshot = "snapshot": "A snapshot cannot be written to disk.",
    CommitteeReadOnly = "committee_read_only": "This member cannot reach a majority of the committee.",
    CommitteeStalled = "committee_stalled": "The committee has a quorum but is not making progress.",
    CommitteeLog = "committee_log": "This member's committee log is corrupt or cannot be written to disk.",
    CommitteeVote = "committee_vote": "This member is configured as a committee seat but cannot vote.",
    CommitteeFounding = "committee_founding": "A new committee is waiting for its members to agree to bootstrap it.",
    SecondCommittee = "second_committee": "The cluster has two committees.",
    Liar = "liar": "A committee member has provably misbehaved (a Byzantine fault).",
    Worker = "worker": "A worker is unreachable.",
    TaskCopies = "task_copies": "Some tasks have fewer replicas than required.",
    CommitteeSeats = "committee_seats": "A committee seat is missing, or there are fewer seats than configured.",
    Joining = "joining": "This member is not ready yet.",
    Draining = "draining": "This member is shutting down gracefully.",
    Stopped = "stopped": "This member has stopped.",
    CommitteeHistory = "committee_history": "Members' committee logs have diverged, or a seat cannot catch up.",
    NoWorker = "no_worker": "Tasks are queued that no live worker can run.",
    Partition = "partition": "Many members became unreachable at the same time, due to a partition or to crashes.",
    Minority = "minority": "This member can reach fewer than half of the known members.",
    SlowReceivers = "slow_receivers": "Publishing is subject to backpressure from other members or their subscribers.",
    LeftBehind = "left_behind": "Other members or their subscribers missed messages after backpressure timed out.",
    StuckReader = "stuck_reader": "A subscriber on this member has missed messages.",
    TasksHeld = "tasks_held": "Tasks are on hold because a missing member may have started or finished them.",
    Limit = "limit": "Usage of a limited resource has reached 80% of its limit.",
    OldMember = "old_member": "A member runs a version that is too old for this cluster.",
    Horizon = "horizon": "This member was disconnected for so long that it may have resurrected deleted keys.",
    Reload = "reload": "The last configuration reload was rejected.",
    PartialView = "partial_view": "This member's replica is incomplete because a limit made it reject keys.",
    ResultsDropped = "results_dropped": "Results or finished tasks were dropped early to free memory or disk space.",
    KeyRotation = "key_rotation": "The keyring has several entries, so a key rotation is unfinished.",
    Access = "access": "The cluster key or an access change is missing here, or concurrent changes split the cluster.",
    Invite = "invite": "This member will need a new invite after a restart or key change, or it refuses valid ones.",
    WorkerFailing = "worker_failing": "Tasks keep failing on some workers, but not on others.",
    TasksOverdue = "tasks_overdue": "Tasks are still running long after their timeout, so their worker may be frozen.",
    Advertise = "advertise": "Another member responds at the address that this member advertises.",
    UdpBlocked = "udp_blocked": "UDP is blocked between this member and others, so they communicate over TCP.",
    EventsDropped = "events_dropped": "Events were dropped because this member's event handlers were too slow.",
}

impl Problem {
    fn warning(kind: Kind, since: Option<Instant>, message: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            kind,
            is_failure: false,
            message: message.into(),
            next: next.into(),
            since,
            extent: 0,
            limit: None,
            is_implied: false,
        }
    }

    fn failure(kind: Kind, since: Option<Instant>, message: impl Into<String>, next: impl Into<String>) -> Self {
        Self { is_failure: true, ..Self::warning(kind, since, message, next) }
    }

    fn with_extent(self, extent: impl TryInto<u64>) -> Self {
        Self { extent: extent.try_into().unwrap_or(u64::MAX), ..self }
    }
}

pub(crate) fn joining(awaited: Awaited, since: Instant) -> Problem {
    let message = format!("this agent is not ready: it is waiting for {awaited}");
    Problem::warning(Kind::Joining, Some(since), message, "`gossip status --ready` blocks until the agent is ready")
}

/// Omits the reason, because it may quote the configuration and anyone can see problems through the read-only port.
fn refused_reload(since: Instant) -> Problem {
    let message =
        "the last reload was refused: this agent is still using its previous settings, and may fail to restart";
    Problem::warning(Kind::Reload, Some(since), message, "`gossip reload` shows the error; fix it and reload again")
}

/// A single member that misses the last step of a key rotation still admits everyone who has the old key.
#[cfg(feature = "identities")]
fn key_rotation<P: Peer>(node: &Node<P>) -> Option<Problem> {
    let keyring = node.keyring().filter(|keyring| keyring.ids().count() > 1)?;
    let message = if keyring.takes_unsealed() {
        "the keyring has the line `unsealed`, so this agent accepts packets from anyone"
    } else {
        "a key rotation is not finished: this agent accepts more than one key"
    };
    Some(Problem::warning(Kind::KeyRotation, None, message, "`gossip keyring` shows the next step"))
}

#[cfg(feature = "tasks")]
pub(crate) fn outdated<P: Peer>(node: &Node<P>, tasks: &gossip_tasks::Tasks) -> Option<Problem> {
    let members = Some(tasks.outdated_members()).filter(|members| !members.is_empty())?;
    let message = format!(
        "the version of {} is too old: it stores no tasks, and tasks without retries wait",
        names(node, &members)
    );
    Some(Problem::warning(Kind::OldMember, None, message, "upgrade it, or stop it"))
}

pub(crate) fn draining() -> Problem {
    Problem::warning(Kind::Draining, None, "this agent is handing over its work before it stops", "use another member")
}

pub(crate) fn stopped() -> Problem {
    Problem::failure(Kind::Stopped, None, "this member has stopped", "start it again")
}

/// Describes a problem with a contact. `is_failure` means that the join timeout has passed without reaching any member.
/// `obstacle` is the driver's explanation of why packets cannot reach the contact.
pub(crate) fn contact(trouble: &ContactTrouble, is_failure: bool, obstacle: Option<&str>) -> Problem {
    let ContactTrouble { name, since, reason, alone, .. } = trouble;
    let is_keyring = matches!(reason, ContactFault::ForeignKey | ContactFault::Unreadable);
    let kind = if is_keyring { Kind::Keyring } else { Kind::Contact };
    let effect = match reason {
        ContactFault::Gone => {
            "the cluster may be partitioned, and this agent may be unable to rejoin it after a restart"
        }
        _ if *alone => "this agent has found no cluster",
        _ => "this agent has joined through other contacts",
    };
    let message = format!("the contact (seed node) {name}: {reason}; {effect}");
    let is_silent = matches!(reason, ContactFault::Silent | ContactFault::SilentSealed);
    let next = match obstacle {
        Some(obstacle) if is_silent => obstacle.to_owned(),
        None if is_silent && *alone => {
            format!(
                "{}; if it is this machine's external address, specify it with --advertise; a contact that has \
                 reached membership.max_members does not answer either",
                reason.hint()
            )
        }
        _ => reason.hint().to_owned(),
    };
    Problem { is_failure, ..Problem::warning(kind, Some(*since), message, next) }
}

/// Describes a contact that was skipped because this member advertises its address. It has its own kind and is never a
/// failure, because clients take a `contact` problem of a lone member to mean that it is not ready.
pub(crate) fn address_conflict<P: Peer>(node: &Node<P>, since: Instant) -> Option<Problem> {
    let members = node.members();
    let address = members.get(node.identity().id)?.addr;
    let message = format!(
        "this agent has not joined: its advertised address {address:?} belongs to another member, so it has skipped \
         the contact (seed node) at that address"
    );
    let next = "set --advertise to this machine's own address, or remove it, and restart this agent; if the address \
                is shared during a rolling update, the warning ends by itself";
    Some(Problem::warning(Kind::Advertise, Some(since), message, next))
}

pub(crate) fn disk(disk: &Disk) -> impl Iterator<Item = Problem> {
    let failure = disk.failure().map(|WriteFailure { reason, since }| {
        let message = format!("the disk does not accept writes, so this agent is rejecting them: {reason}");
        Problem::failure(Kind::Disk, Some(*since), message, disk_advice(reason))
    });
    let snapshot = disk.snapshot_failure().map(|WriteFailure { reason, since }| {
        let message = format!("a snapshot cannot be written to disk, so the journal keeps growing: {reason}");
        Problem::warning(Kind::Snapshot, Some(*since), message, disk_advice(reason))
    });
    failure.into_iter().chain(snapshot)
}

/// This is only a warning, because a member that restarts with its previous key can fetch the current one.
fn unsaved_key(WriteFailure { reason, since }: &WriteFailure) -> Problem {
    let message = format!(
        "the cluster key cannot be saved in the data directory, so a restart would lose the last access change: \
         {reason}"
    );
    Problem::warning(Kind::Disk, Some(*since), message, disk_advice(reason))
}

/// Returns advice for a write that failed with this operating system error.
pub fn disk_advice(reason: &str) -> &'static str {
    let mentions = |texts: &[&str]| texts.iter().any(|text| reason.contains(text));
    // These are the numbers of EMFILE and ENFILE on Linux, macOS and the BSDs.
    if mentions(&["(os error 24)", "(os error 23)"]) {
        "raise the limit on open files (`ulimit -n`, LimitNOFILE), or close some of this agent's client connections"
    } else if reason.contains("was removed or replaced") {
        "move it back; if it is lost, run `gossip snapshot save FILE` while this agent still has the keys, and \
         restart the agent"
    } else if reason.contains("Read-only file system") {
        "mount the file system that holds the data directory read-write, after checking the kernel log for disk errors"
    } else if mentions(&["Permission denied", "Operation not permitted", "Access is denied"]) {
        "let the agent's user write to the data directory and all its files; `gossip info` shows its path"
    } else if reason.contains("No space left on device") {
        "free space on the disk that holds the data directory, or inodes if `df -i` shows none left; `gossip info` \
         shows its path"
    } else if mentions(&["KiB are free", "not enough space"]) {
        "free space on the disk that holds the data directory; `gossip info` shows its path"
    } else if reason.contains("quota exceeded") {
        "free space on the disk that holds the data directory, or raise the disk quota of the agent's user"
    } else if reason.contains("File too large") {
        "raise the agent's limit on file sizes (`ulimit -f`, LimitFSIZE)"
    } else {
        "check the disk and the file system that hold the data directory; `gossip info` shows its path"
    }
}

#[cfg(feature = "tasks")]
pub(crate) fn tasks<P: Peer>(node: &Node<P>, trouble: &gossip_tasks::Trouble) -> Problem {
    let since = Some(trouble.since());
    if let gossip_tasks::Trouble::UnreachableWorker { worker, .. } = trouble {
        let message = format!("the worker on {} is alive, but does not acknowledge tasks", names(node, &[*worker]));
        return Problem::warning(Kind::Worker, since, message, "`gossip reachability` shows which links are failing");
    }
    if let gossip_tasks::Trouble::NoWorker { tasks, .. } = trouble {
        let message = "tasks are queued that no live worker can run";
        let next = "`gossip tasks` shows what they need; start a matching worker, or cancel them";
        return Problem::warning(Kind::NoWorker, since, message, next).with_extent(*tasks);
    }
    if let gossip_tasks::Trouble::Dropped { results, tasks, .. } = trouble {
        let message = if *tasks == 0 {
            "results were dropped early to free memory or disk space; their tasks keep their states and idempotency keys"
        } else {
            "finished tasks were forgotten early to free memory, along with their idempotency keys"
        };
        let next = "raise tasks.max_bytes on all members, or store large results elsewhere; with a data directory, raise \
                    tasks.max_result_disk_bytes and check the free disk space";
        return Problem::warning(Kind::ResultsDropped, since, message, next).with_extent(results + tasks);
    }
    // A member that has been forgotten can no longer be removed with `force-leave`.
    let next = if node.hears_all() {
        "start the missing members, or cancel the tasks, which `gossip tasks` lists; only if those members are gone \
         permanently, let a new one join: that starts the tasks here, even if they have run there"
    } else {
        "start the missing members; for one that will not come back, run `gossip force-leave NAME`"
    };
    if let gossip_tasks::Trouble::Held { tasks, .. } = trouble {
        let message = "tasks are held back, because an unreachable member may already have started or finished them";
        return Problem::warning(Kind::TasksHeld, since, message, next).with_extent(*tasks);
    }
    let message = "unfinished tasks have too few replicas on other members, and may be lost if this agent fails";
    Problem::warning(Kind::TaskCopies, since, message, next)
}

/// Describes held tasks. Only the members that withhold their approval may know which members to remove.
#[cfg(feature = "tasks")]
pub(crate) fn held_tasks<P: Peer>(node: &Node<P>, trouble: &gossip_tasks::Trouble, approvers: &[NodeId]) -> Problem {
    let mut problem = tasks(node, trouble);
    if !approvers.is_empty() {
        let approvers = names(node, approvers);
        problem.next = format!(
            "{}; this agent is waiting for approval from {approvers}, which may be in a minority: if the members that \
             are down there are gone permanently, run `gossip force-leave --all-down` on {approvers}",
            problem.next
        );
    }
    problem
}

pub(crate) fn count(number: usize, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

fn names<P: Peer>(node: &Node<P>, ids: &[NodeId]) -> String {
    let members = node.members();
    let name = |id: &NodeId| match (members.get(*id), Profile::of(&members, *id).name) {
        (Some(_), name) => name,
        (None, digits) => format!("{digits} (forgotten, or not met yet)"),
    };
    let mut names: Vec<String> = ids.iter().take(MAX_NAMED).map(name).collect();
    if ids.len() > MAX_NAMED {
        names.push("and others".into());
    }
    names.join(", ")
}
