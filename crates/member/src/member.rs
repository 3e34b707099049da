//! The one way in which a member comes to life.

use std::fmt;

#[cfg(feature = "committee")]
use gossip_committee::registry::Client;
use gossip_core::reserved::topic;
use gossip_core::wire::direct::PORTS;
use gossip_core::{Config, ConfigError, Identity, Instant, Layer as _, Node, NodeId, Peer, SnapshotError};
#[cfg(feature = "identities")]
use gossip_core::{KeyPair, Keyring, Roster};
#[cfg(feature = "tasks")]
use gossip_tasks::{Tasks, TasksConfig};
use siphasher::sip::SipHasher24;

use crate::contacts::Contacts;
#[cfg(feature = "tasks")]
use crate::disk::TaskFiles;
use crate::disk::{Disk, KeyFiles, Pieces, Stored};
use crate::inbox::{Inbox, Letter};
use crate::lifecycle::Arrival;
use crate::output::Output;
use crate::placement::Placement;
use crate::profile::{Profile, ProfileError};
#[cfg(feature = "tasks")]
use crate::reputation::Reputation;
#[cfg(feature = "committee")]
use crate::seats::{Declared, Seats};
use crate::services::Services;

/// Everything that a member needs besides its disk. Create it with [`Settings::new`], and change fields as needed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings<P> {
    /// Name and tags. The member's id follows from the name, unless it has a key pair.
    pub profile: Profile,
    /// The id, for a transport that derives it from the address. A key pair must have the same one.
    pub id: Option<NodeId>,
    /// The generation. It must be higher than in every earlier run, and than every one that the disk has.
    pub generation: u64,
    /// The address at which others reach the member.
    pub addr: P,
    /// Whether each start has this address, so that others may have it as their contact. A member without contacts then
    /// gives them a moment to find it before it is ready.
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
    /// Members to join through. The driver resolves these names: see [`Output::Lookup`].
    pub contacts: Vec<String>,
    /// Gives the member an [`Inbox`], with the messages of the last [`Output::WriteInbox`]. Without one, the driver
    /// gets the direct messages at that port as events.
    pub inbox: Option<Vec<Letter>>,
    /// The limits of tasks.
    #[cfg(feature = "tasks")]
    pub tasks: TasksConfig,
    /// Divides the times for which tasks and their permits are remembered. Only a simulation should change it.
    #[cfg(feature = "tasks")]
    pub horizons: std::num::NonZeroU32,
    /// A short text that is equal for the members on one machine. Copies and seats prefer other machines.
    pub host: Option<String>,
    /// The committee to found, unless the cluster has one. Give all members the same.
    #[cfg(feature = "committee")]
    pub committee: Option<Declared>,
}

impl<P> Settings<P> {
    /// Settings without keys and contacts.
    pub fn new(profile: Profile, generation: u64, addr: P, config: Config, unix_ms: u64) -> Self {
        Self {
            profile,
            id: None,
            generation,
            addr,
            has_fixed_address: false,
            config,
            unix_ms,
            #[cfg(feature = "identities")]
            keyring: None,
            #[cfg(feature = "identities")]
            signing: None,
            contacts: Vec::new(),
            inbox: None,
            #[cfg(feature = "tasks")]
            tasks: TasksConfig::default(),
            #[cfg(feature = "tasks")]
            horizons: std::num::NonZeroU32::MIN,
            host: None,
            #[cfg(feature = "committee")]
            committee: None,
        }
    }
}

/// Why a member cannot start. Damage to the committee's log is no such reason: the member starts without its vote.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration is invalid.
    Config(ConfigError),
    /// Name and tags are too long.
    Profile(ProfileError),
    /// The certificate of the key pair is for another member or cluster.
    Certificate,
    /// The key pair has another id than [`Settings::id`].
    OtherId,
    /// [`Stored::node`] is damaged.
    Snapshot(SnapshotError),
    /// A batch of [`Stored::keys`] is damaged.
    Journal(SnapshotError),
    /// The stored tasks are damaged.
    Tasks,
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => write!(f, "invalid configuration: {error}"),
            Self::Profile(error) => error.fmt(f),
            Self::Certificate => f.write_str("the certificate of the key pair is for another member or cluster"),
            Self::OtherId => f.write_str("this transport gives the member its id, so it cannot have a key pair"),
            Self::Snapshot(error) => write!(f, "cannot restore the snapshot: {error}"),
            Self::Journal(error) => write!(f, "cannot restore the journal: {error}"),
            Self::Tasks => f.write_str("the stored tasks are damaged"),
        }
    }
}

impl std::error::Error for OpenError {}

/// A whole member: a node and the services above it.
///
/// Packets go to and from the node. A driver that runs a node with a [`Layer`](gossip_core::Layer) already takes the two
/// apart. Any other one calls the methods here, and opens no inbox at the [reserved ports](gossip_core::reserved::port).
#[derive(Debug)]
pub struct Member<P: Peer> {
    /// Membership, broadcasts, direct messages and the key-value store.
    pub node: Node<P>,
    /// Everything above them.
    pub services: Services<P>,
}

impl<P: Peer> Member<P> {
    /// Restores a member from its disk, or starts one without a disk. It has its keys and all that it stored before it
    /// sends or handles a packet. `now` may have any origin.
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

    /// As [`Self::open`], but takes the node's snapshot and journal from the pieces.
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
        let Settings { profile, id, generation, addr, mut config, unix_ms, contacts, inbox, .. } = settings;
        #[cfg(feature = "identities")]
        let key = settings.signing.as_ref().map(|(key, _)| key.clone());
        #[cfg(feature = "identities")]
        if key.as_ref().and_then(|key| key.is_admitted(&config.cluster)) == Some(false) {
            return Err(OpenError::Certificate);
        }
        #[cfg(feature = "identities")]
        let id = id.or(key.as_ref().map(KeyPair::id));
        let placement = Placement {
            has_disk: Some(stored.is_some()),
            host: settings.host,
            version: Some(env!("CARGO_PKG_VERSION").into()),
            ..Placement::default()
        };
        let metadata = profile.encode_with(&placement, config.membership.max_metadata).map_err(OpenError::Profile)?;
        let id = id.unwrap_or_else(|| NodeId::from_name(&profile.name));
        add_reserved(&mut config.broadcast.topics);
        let mut node = Node::new(Identity::new(id, generation), addr, config, seed, now).map_err(OpenError::Config)?;
        node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
        node.handle_wall_clock(now, unix_ms);
        #[cfg(feature = "identities")]
        if let Some(keyring) = settings.keyring {
            node.set_keyring(now, keyring);
        }
        let cluster = stored.as_ref().and_then(|stored| stored.cluster);
        let keys = pieces.map(|pieces| KeyFiles::open(&mut node, now, cluster, pieces)).transpose()?;
        #[cfg(feature = "identities")]
        if let Some((key, roster)) = settings.signing {
            node.set_key_pair(now, key, roster).map_err(|_| OpenError::OtherId)?;
        }
        node.set_metadata(now, &metadata).expect("the length is checked");

        #[cfg(feature = "committee")]
        let committee = {
            let log = stored.as_ref().and_then(|stored| stored.committee.as_deref());
            Client::open(&node, now, log, stored.as_ref().map_or(0, |it| it.committee_synced), key)
        };
        #[allow(unused_mut, reason = "only tasks change it")]
        let mut disk = keys.map(Disk::new);
        #[cfg(feature = "tasks")]
        let mut tasks = Tasks::new(&node, settings.tasks);
        #[cfg(feature = "tasks")]
        tasks.shorten_horizons(settings.horizons);
        #[cfg(feature = "tasks")]
        if let Some((disk, stored)) = disk.as_mut().zip(stored) {
            disk.tasks = TaskFiles::open(&mut tasks, &mut node, now, &stored).map_err(|_| OpenError::Tasks)?;
        }
        #[cfg(feature = "tasks")]
        tasks.flush_once_a_turn();
        #[cfg(feature = "tasks")]
        let mut reputation = Reputation::default();
        #[cfg(feature = "tasks")]
        reputation.read_all(&mut tasks, &node, now);
        let mut inbox = inbox.map(Inbox::new);
        if let Some(inbox) = &mut inbox {
            inbox.set_refusing(&mut node, false);
        }
        let mut services = Services::new(
            &node,
            now,
            placement,
            Arrival::new(&node, settings.has_fixed_address, now),
            Contacts::new(contacts, now),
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
        services.advance(&mut node, now);
        Ok(Self { node, services })
    }

    /// Returns the next thing for the driver or the application. Call it until `None` after every other call.
    pub fn poll(&mut self, now: Instant) -> Option<Output<P>> {
        let Self { node, services } = self;
        (0..PORTS).filter(|port| services.uses_port(*port)).for_each(|port| node.set_inbox_room(port, usize::MAX));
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

    /// Acts on every deadline that has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.node.handle_timeout(now);
        self.services.handle_timeout(&mut self.node, now);
    }

    /// The next deadline.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.node.poll_timeout().into_iter().chain(self.services.poll_timeout()).min()
    }
}

/// Derives the seed of query ids, which other members see. It must not give the node's seed away.
fn query_seed(seed: [u8; 32]) -> u64 {
    let (key, rest) = seed.split_first_chunk().expect("32 bytes begin with 16");
    SipHasher24::new_with_key(key).hash(rest)
}

/// Adds the member's own topics to a restricted list, so that queries and reachability tests still reach it.
fn add_reserved(topics: &mut Vec<String>) {
    if !topics.is_empty() {
        let reserved = [topic::QUERY, topic::REACH, topic::REACH_REPORT];
        topics.extend(reserved.map(|topic| String::from_utf8_lossy(topic).into_owned()));
    }
}
