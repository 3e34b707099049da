//! Creates a [`Member`] from its [`Settings`] and from what it has on disk.
//!
//! A member is a *node*, which runs the gossip protocols, and the *services* above it, such as tasks and the committee.
//! It does no I/O. A *driver* moves its packets, runs its timers and performs its writes.

use std::fmt;

#[cfg(feature = "committee")]
use gossip_committee::registry::Client;
use gossip_core::internal::wire::direct::PORTS;
use gossip_core::internal::{BroadcastsMutExt as _, NodeDirectExt as _, NodeExt as _, ReadinessExt as _};
use gossip_core::lifecycle::{Contacts, Readiness};
use gossip_core::reserved::{port, topic};
use gossip_core::{Config, ConfigError, Identity, Instant, Layer as _, Node, NodeId, Peer, SnapshotError};
#[cfg(feature = "identities")]
use gossip_core::{KeyPair, Keyring, Roster};
#[cfg(feature = "tasks")]
use gossip_tasks::{Tasks, TasksConfig};
use siphasher::sip::SipHasher24;

#[cfg(feature = "tasks")]
use crate::disk::TaskFiles;
use crate::disk::{Disk, KeyFiles, Pieces, Stored};
use crate::inbox::{Inbox, InboxMessage};
use crate::output::Output;
use crate::placement::Placement;
use crate::profile::{Profile, ProfileError};
#[cfg(feature = "tasks")]
use crate::reputation::Reputation;
#[cfg(feature = "committee")]
use crate::seats::{Declared, Seats};
use crate::services::Services;

/// The default of [`Settings::max_result_disk_bytes`]: 1 GiB.
#[cfg(feature = "tasks")]
pub const MAX_RESULT_DISK_BYTES: u64 = 1 << 30;

/// Everything that a member needs besides its disk. Create it with [`Settings::new`], and change fields as needed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings<P> {
    /// Name and tags. The member's id is derived from the name, unless it has a key pair.
    pub profile: Profile,
    /// The id, for a transport that derives it from the address. A key pair must have the same one.
    pub id: Option<NodeId>,
    /// The generation. It must be higher than in any earlier run, including any recorded on disk.
    pub generation: u64,
    /// The generation that created the current data directory. The committee prefers members with older ones.
    pub first_generation: Option<u64>,
    /// The address at which others reach the member.
    pub addr: P,
    /// Whether the address is stable across restarts, so that other members may use it as a contact. If so, a member
    /// without contacts briefly waits to be discovered before it becomes ready.
    pub has_fixed_address: bool,
    /// The node's configuration.
    pub config: Config,
    /// The Unix time in milliseconds.
    pub unix_ms: u64,
    /// The keys that encrypt and authenticate all packets.
    #[cfg(feature = "identities")]
    pub keyring: Option<Keyring>,
    /// The member's key pair, and the members that it accepts.
    #[cfg(feature = "identities")]
    pub signing: Option<(KeyPair, Roster)>,
    /// An admin's invite and the saved access state, used instead of a keyring. See [`Node::set_access`].
    #[cfg(feature = "access")]
    pub access: Option<AccessSettings>,
    /// Seed members to join through. The driver resolves these names: see [`Output::Lookup`].
    pub contacts: Vec<String>,
    /// Enables the [`Inbox`], initialised with the messages of the last [`Output::WriteInbox`]. Without it, the driver
    /// receives direct messages on that port as events.
    pub inbox: Option<Vec<InboxMessage>>,
    /// The limits of tasks.
    #[cfg(feature = "tasks")]
    pub tasks: TasksConfig,
    /// Maximum size of the files with evicted task results, in bytes. Defaults to [`MAX_RESULT_DISK_BYTES`].
    #[cfg(feature = "tasks")]
    pub max_result_disk_bytes: u64,
    /// Divisor for the retention periods of tasks and their permits. Only simulations should change it.
    #[cfg(feature = "tasks")]
    pub horizons: std::num::NonZeroU32,
    /// A short identifier shared by all members on one machine. Task replicas and committee seats are spread across
    /// machines where possible.
    pub host: Option<String>,
    /// The version that the member reports. The simulator fixes it, because its length affects the size of packets.
    pub version: &'static str,
    /// The committee to bootstrap if the cluster has none. Use the same value on all members.
    #[cfg(feature = "committee")]
    pub committee: Option<Declared>,
}

/// The arguments of [`Node::set_access`]. The `Debug` output contains no secrets.
#[cfg(feature = "access")]
#[derive(Clone)]
#[non_exhaustive]
pub struct AccessSettings {
    invite: gossip_core::access::Invite,
    saved: Option<Vec<u8>>,
}

#[cfg(feature = "access")]
impl AccessSettings {
    /// `saved` is `None` for a member without a disk.
    pub fn new(invite: gossip_core::access::Invite, saved: Option<Vec<u8>>) -> Self {
        Self { invite, saved }
    }
}

#[cfg(feature = "access")]
impl fmt::Debug for AccessSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.invite, f)
    }
}

impl<P> Settings<P> {
    /// Settings without keys and contacts.
    pub fn new(profile: Profile, generation: u64, addr: P, config: Config, unix_ms: u64) -> Self {
        Self {
            profile,
            id: None,
            generation,
            first_generation: None,
            addr,
            has_fixed_address: false,
            config,
            unix_ms,
            #[cfg(feature = "identities")]
            keyring: None,
            #[cfg(feature = "identities")]
            signing: None,
            #[cfg(feature = "access")]
            access: None,
            contacts: Vec::new(),
            inbox: None,
            #[cfg(feature = "tasks")]
            tasks: TasksConfig::default(),
            #[cfg(feature = "tasks")]
            max_result_disk_bytes: MAX_RESULT_DISK_BYTES,
            #[cfg(feature = "tasks")]
            horizons: std::num::NonZeroU32::MIN,
            host: None,
            version: env!("CARGO_PKG_VERSION"),
            #[cfg(feature = "committee")]
            committee: None,
        }
    }
}

/// The reason why a member cannot start. A corrupt committee log is not fatal: the member starts without its vote.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration is invalid.
    Config(ConfigError),
    /// Name and tags are too long.
    Profile(ProfileError),
    /// The certificate of the key pair is for another member or cluster.
    Certificate,
    /// The key pair's id differs from [`Settings::id`].
    OtherId,
    /// [`Stored::node`] is corrupt.
    Snapshot(SnapshotError),
    /// A batch of [`Stored::keys`] is corrupt.
    Journal(SnapshotError),
    /// The stored tasks are corrupt.
    Tasks,
    /// The invite or the saved access state is corrupt.
    #[cfg(feature = "access")]
    Access(gossip_core::access::AccessError),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => write!(f, "invalid {error}"),
            Self::Profile(error) => error.fmt(f),
            Self::Certificate => f.write_str("the key pair's certificate is for another member or cluster"),
            Self::OtherId => {
                f.write_str("this transport assigns the member's id, so the member cannot have a key pair")
            }
            Self::Snapshot(error) => write!(f, "cannot restore the snapshot: {error}"),
            Self::Journal(error) => write!(f, "cannot restore the journal: {error}"),
            #[cfg(feature = "access")]
            Self::Access(error) => error.fmt(f),
            Self::Tasks => f.write_str("the stored tasks are damaged"),
        }
    }
}

impl std::error::Error for OpenError {}

/// A whole member: a node and the services above it.
///
/// Packets go to and from the node. A driver that supports a [`Layer`](gossip_core::Layer) can run the two fields
/// separately, with the services as the layer. Any other driver calls the methods of this type, and must not open an
/// inbox at the [reserved ports](gossip_core::reserved::port).
#[derive(Debug)]
pub struct Member<P: Peer> {
    /// Membership, broadcasts, direct messages and the key-value store.
    pub node: Node<P>,
    /// The services that are built on the node, such as tasks, the committee and queries.
    pub services: Services<P>,
}

impl<P: Peer> Member<P> {
    /// Restores a member from its disk, or starts one without a disk. Its keys and all stored state are loaded before
    /// it sends or handles a packet. `now` may have any origin.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(
        settings: Settings<P>,
        mut stored: Option<Stored>,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<Self, OpenError> {
        let pieces = stored.as_mut().map(Pieces::take);
        Self::open_in_pieces(settings, stored.zip(pieces), seed, now)
    }

    /// Like [`Self::open`], but reads the node's snapshot and journal from iterators, so that they need not be in
    /// memory.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_in_pieces(
        settings: Settings<P>,
        disk: Option<(Stored, Pieces<'_>)>,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<Self, OpenError> {
        let (stored, pieces) = disk.unzip();
        #[cfg(feature = "identities")]
        check_certificate(&settings)?;
        let placement = local_placement(&settings, stored.as_ref());
        let max_metadata = settings.config.membership.max_metadata;
        let metadata = settings.profile.encode_with(&placement, max_metadata).map_err(OpenError::Profile)?;

        // Create the node, and restore its keys and member list.
        let has_keys = stored.as_ref().is_some_and(|stored| !stored.is_joining);
        let mut node = new_node(&settings, seed, now)?;
        #[allow(unused_mut, reason = "only tasks change it")]
        let mut disk = restore_node(&mut node, now, stored.as_ref(), pieces)?;

        // Give the node its key pair, name and tags.
        #[cfg(feature = "committee")]
        let committee_key = settings.signing.as_ref().map(|(key_pair, _)| key_pair.clone());
        #[cfg(feature = "identities")]
        if let Some((key_pair, roster)) = settings.signing {
            node.set_key_pair(now, key_pair, roster).map_err(|_| OpenError::OtherId)?;
        }
        node.broadcasts_mut(now).set_zone_reader(Placement::tagged_zone);
        node.set_profile(now, &metadata).map_err(|error| OpenError::Profile(error.into()))?;

        // Restore and start the services.
        #[cfg(feature = "committee")]
        let committee = open_committee(&node, now, stored.as_ref(), committee_key);
        #[cfg(feature = "committee")]
        node.piggyback_acknowledgements(port::COMMITTEE);
        #[cfg(feature = "tasks")]
        let task_disk = disk.as_mut().zip(stored);
        #[cfg(feature = "tasks")]
        let mut tasks =
            open_tasks(&mut node, now, settings.tasks, settings.horizons, settings.max_result_disk_bytes, task_disk)?;
        #[cfg(feature = "tasks")]
        let reputation = load_reputation(&mut tasks, &node, now);
        let inbox = settings.inbox.map(|unread| open_inbox(&mut node, unread, disk.is_some()));
        let mut services = Services::new(
            now,
            placement,
            Readiness::for_member(&node, settings.has_fixed_address, has_keys, now),
            Contacts::new(settings.contacts, now),
            inbox,
            #[cfg(feature = "committee")]
            committee,
            #[cfg(feature = "committee")]
            Seats::new(settings.committee, now),
            #[cfg(feature = "tasks")]
            tasks,
            #[cfg(all(feature = "tasks", feature = "committee"))]
            crate::permits::Permits::new(now, settings.horizons),
            #[cfg(feature = "tasks")]
            reputation,
            disk,
            query_seed(seed),
        );
        services.is_unknown = !settings.has_fixed_address && node.cluster_id().is_none();
        services.advance(&mut node, now);
        Ok(Self { node, services })
    }

    /// Returns the next request for the driver or event for the application. After any other call to the member, call
    /// this until it returns `None`.
    pub fn poll(&mut self, now: Instant) -> Option<Output<P>> {
        let Self { node, services } = self;
        // The loop below consumes all direct messages for the services, so their ports need no flow control.
        for port in (0..PORTS).filter(|port| services.uses_port(*port)) {
            node.set_inbox_room(port, usize::MAX);
        }

        loop {
            while let Some(event) = node.poll_event() {
                if !services.handle_event(node, now, &event) {
                    return Some(Output::Event(event));
                }
            }
            if !services.has_news() {
                return None;
            }
            if let Some(output) = services.poll(node, now) {
                return Some(output);
            }
        }
    }

    /// Handles all deadlines that have passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.node.handle_timeout(now);
        self.services.handle_timeout(&mut self.node, now);
    }

    /// The next deadline.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.node.poll_timeout().into_iter().chain(self.services.poll_timeout()).min()
    }
}

/// Fails if the member's key pair has a certificate that was issued for another member or cluster.
#[cfg(feature = "identities")]
fn check_certificate<P>(settings: &Settings<P>) -> Result<(), OpenError> {
    let Some((key_pair, _)) = &settings.signing else { return Ok(()) };
    match key_pair.is_admitted(&settings.config.cluster) {
        Some(false) => Err(OpenError::Certificate),
        Some(true) | None => Ok(()),
    }
}

/// Returns the id that the settings give. Without one, derives it from the key pair, or else from the member's name.
fn member_id<P>(settings: &Settings<P>) -> NodeId {
    if let Some(id) = settings.id {
        return id;
    }
    #[cfg(feature = "identities")]
    if let Some((key_pair, _)) = &settings.signing {
        return key_pair.id();
    }
    NodeId::from_name(&settings.profile.name)
}

/// Returns what this member advertises besides its name and tags: whether it has a disk, its host and its version.
fn local_placement<P>(settings: &Settings<P>, stored: Option<&Stored>) -> Placement {
    Placement {
        has_disk: Some(stored.is_some()),
        first_generation: stored.and(settings.first_generation),
        host: settings.host.clone(),
        version: Some(settings.version.into()),
        ..Placement::default()
    }
}

/// Creates a node that has its keys, accepts the services' broadcast topics, and has the default limit for relaying.
fn new_node<P: Peer>(settings: &Settings<P>, seed: [u8; 32], now: Instant) -> Result<Node<P>, OpenError> {
    let identity = Identity::new(member_id(settings), settings.generation);
    let mut config = settings.config.clone();
    add_reserved_topics(&mut config.broadcast.topics);
    let mut node = Node::new(identity, settings.addr.clone(), config, seed, now).map_err(OpenError::Config)?;
    node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
    node.handle_wall_clock(now, settings.unix_ms);

    #[cfg(feature = "access")]
    if let Some(AccessSettings { invite, saved }) = &settings.access {
        node.set_access(now, invite, saved.as_deref()).map_err(OpenError::Access)?;
    }
    #[cfg(feature = "identities")]
    if let Some(keyring) = &settings.keyring {
        node.set_keyring(now, keyring.clone());
    }
    Ok(node)
}

/// Loads the snapshot and the journal into the node. Returns the state that schedules further writes to the disk, or
/// `None` if the member has no disk.
fn restore_node<P: Peer>(
    node: &mut Node<P>,
    now: Instant,
    stored: Option<&Stored>,
    pieces: Option<Pieces<'_>>,
) -> Result<Option<Disk>, OpenError> {
    let Some(pieces) = pieces else { return Ok(None) };
    let cluster_id = stored.and_then(|stored| stored.cluster);
    let is_joining = stored.is_some_and(|stored| stored.is_joining);
    let key_files = KeyFiles::open(node, now, cluster_id, is_joining, pieces)?;
    Ok(Some(Disk::new(key_files)))
}

/// Creates the member's client of the committee, from the committee's log if the disk has one.
#[cfg(feature = "committee")]
fn open_committee<P: Peer>(node: &Node<P>, now: Instant, stored: Option<&Stored>, key_pair: Option<KeyPair>) -> Client {
    let log = stored.and_then(|stored| stored.committee.as_deref());
    let synced_len = stored.map_or(0, |stored| stored.committee_synced);
    Client::open(node, now, log, synced_len, key_pair)
}

/// Creates the task service, and restores the stored tasks if the member has a disk.
#[cfg(feature = "tasks")]
fn open_tasks<P: Peer>(
    node: &mut Node<P>,
    now: Instant,
    config: TasksConfig,
    horizon_divisor: std::num::NonZeroU32,
    archive_quota: u64,
    disk: Option<(&mut Disk, Stored)>,
) -> Result<Tasks, OpenError> {
    let mut tasks = Tasks::new(node, config);
    tasks.shorten_horizons(horizon_divisor);
    tasks.support_claims();
    if let Some((disk, stored)) = disk {
        disk.tasks = TaskFiles::open(&mut tasks, node, now, &stored, archive_quota).map_err(|_| OpenError::Tasks)?;
    }
    tasks.flush_once_a_turn();
    Ok(tasks)
}

/// Reads the ratings of workers from the restored key-value store.
#[cfg(feature = "tasks")]
fn load_reputation<P: Peer>(tasks: &mut Tasks, node: &Node<P>, now: Instant) -> Reputation {
    let mut reputation = Reputation::default();
    reputation.read_all(tasks, node, now);
    reputation
}

/// Creates the inbox with its stored messages, and lets the node accept new direct messages for it.
fn open_inbox<P: Peer>(node: &mut Node<P>, unread: Vec<InboxMessage>, has_disk: bool) -> Inbox {
    if has_disk {
        node.defer_acknowledgements(port::MESSAGES);
    }
    let mut inbox = Inbox::new(unread);
    inbox.set_refusing(node, false);
    inbox
}

/// Derives the seed for query ids. Other members see those ids, so they must not reveal the node's seed.
fn query_seed(seed: [u8; 32]) -> u64 {
    let (key, rest) = seed.split_first_chunk().expect("32 bytes begin with 16");
    SipHasher24::new_with_key(key).hash(rest)
}

/// Adds the member's own topics to a restricted list, so that queries and reachability tests still reach it.
fn add_reserved_topics(topics: &mut Vec<String>) {
    if !topics.is_empty() {
        let reserved = [topic::QUERY, topic::REACH, topic::REACH_REPORT];
        topics.extend(reserved.map(|topic| String::from_utf8_lossy(topic).into_owned()));
    }
}
