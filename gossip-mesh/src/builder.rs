//! The settings of a member, and its start.

use std::collections::BTreeMap;
use std::net::SocketAddr;
#[cfg(any(feature = "data-dir", feature = "encryption"))]
use std::path::PathBuf;
use std::sync::Arc;

use gossip_core::config::TransportConfig;
use gossip_core::{Config, Instant, Node, NodeId};
#[cfg(feature = "encryption")]
use gossip_core::{KeyPair, Keyring, Roster};
use gossip_handle::{Events, Handle};
use gossip_member::{Letter, Member, OpenError, Profile, Services, Settings, Stored};

use crate::disk::{Files, Opened};
use crate::error::{Error, ErrorKind, Result};
use crate::mesh::{Mesh, Shared};
#[cfg(feature = "encryption")]
use crate::secrets::Secrets;
use crate::transport::{Address, Link, Plan, Runtime, Transport, Udp};

/// The settings of a member, from [`Mesh::builder`]. [`Builder::start`] checks all of them.
#[derive(Debug)]
#[must_use]
pub struct Builder<T = Udp> {
    transport: T,
    wishes: Wishes,
}

#[derive(Debug)]
struct Wishes {
    name: String,
    prefers_stored_name: bool,
    tags: BTreeMap<String, String>,
    plan: Plan,
    cluster: Option<String>,
    is_bound: bool,
    has_stream_lane: bool,
    has_inbox: bool,
    relay_limit: u64,
    #[cfg(feature = "encryption")]
    secrets: Secrets,
    #[cfg(feature = "tasks")]
    tasks: gossip_tasks::TasksConfig,
    #[cfg(feature = "committee")]
    committee: Option<gossip_member::Declared>,
}

impl Mesh<SocketAddr> {
    /// Begins the settings of a member over UDP and TCP. The name must be unique in the cluster: up to 64 letters,
    /// digits, `.`, `_` and `-`.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(name, Udp)
    }
}

impl<T: Transport> Builder<T> {
    /// Begins the settings of a member over any transport.
    pub fn new(name: impl Into<String>, transport: T) -> Self {
        let plan = Plan {
            bind: "127.0.0.1".into(),
            advertise: None,
            contacts: Vec::new(),
            config: Config::lan(),
            data_dir: None,
            binds_like_contact: false,
        };
        let wishes = Wishes {
            name: name.into(),
            prefers_stored_name: false,
            tags: BTreeMap::new(),
            plan,
            cluster: None,
            is_bound: false,
            has_stream_lane: true,
            has_inbox: false,
            relay_limit: gossip_core::DEFAULT_RELAY_LIMIT,
            #[cfg(feature = "encryption")]
            secrets: Secrets::default(),
            #[cfg(feature = "tasks")]
            tasks: gossip_tasks::TasksConfig::default(),
            #[cfg(feature = "committee")]
            committee: None,
        };
        Self { transport, wishes }
    }

    /// Adds a tag, which all members see.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.wishes.tags.insert(key.into(), value.into());
        self
    }

    /// Sets the address to listen on, as `IP` or `IP:PORT`. Port 0 picks a free one. Default `127.0.0.1:7946`.
    #[allow(clippy::needless_pass_by_value, reason = "takes texts and addresses")]
    pub fn bind(mut self, addr: impl ToString) -> Self {
        (self.wishes.plan.bind, self.wishes.is_bound) = (addr.to_string(), true);
        self
    }

    /// Sets the address at which others reach this member. A member that is bound to `0.0.0.0` or `[::]` needs this or
    /// a contact, whose route then gives the address.
    #[allow(clippy::needless_pass_by_value, reason = "takes texts and addresses")]
    pub fn advertise(mut self, addr: impl ToString) -> Self {
        self.wishes.plan.advertise = Some(addr.to_string());
        self
    }

    /// Adds members to join through, as `HOST` or `HOST:PORT`. The member keeps trying them in the background, so they
    /// may start later. The list may name the member itself.
    pub fn join(mut self, contacts: impl IntoIterator<Item: ToString>) -> Self {
        self.wishes.plan.contacts.extend(contacts.into_iter().map(|contact| contact.to_string()));
        self
    }

    /// Sets the label of the cluster. Members with different labels ignore each other.
    pub fn cluster(mut self, label: impl Into<String>) -> Self {
        self.wishes.cluster = Some(label.into());
        self
    }

    /// Sets the timing and the limits of the node. Default [`Config::lan`].
    pub fn config(mut self, config: Config) -> Self {
        self.wishes.plan.config = config;
        self
    }

    /// Turns the stream lane on or off. It is on by default, and carries large payloads over TCP at the same port.
    pub fn stream_lane(mut self, is_on: bool) -> Self {
        self.wishes.has_stream_lane = is_on;
        self
    }

    /// Sets how many bytes per second this member relays for others that cannot reach each other. With 0 it relays
    /// nothing, and still uses relays itself. Default 16 MiB.
    pub fn relay_limit(mut self, bytes_per_second: u64) -> Self {
        self.wishes.relay_limit = bytes_per_second;
        self
    }

    /// Gives the member an [inbox](Mesh::inbox) for direct messages, as an agent has. Without one it refuses those of
    /// `gossip send`.
    pub fn inbox(mut self) -> Self {
        self.wishes.has_inbox = true;
        self
    }

    /// Keeps keys, tasks, votes and the ids of received messages in a directory, which is created if it is missing. A
    /// write is answered once it is on disk. Unix only.
    #[cfg(feature = "data-dir")]
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.wishes.plan.data_dir = Some(path.into());
        self
    }

    /// Keeps the name that the data directory has. Without this, a directory of another name is an error.
    #[cfg(feature = "data-dir")]
    pub fn prefer_stored_name(mut self) -> Self {
        self.wishes.prefers_stored_name = true;
        self
    }

    /// Encrypts and authenticates all packets by the keyring in a file of `gossip keygen`.
    #[cfg(feature = "encryption")]
    pub fn keyring_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.wishes.secrets.keyring = Some(crate::secrets::read_keyring(&path.into()));
        self
    }

    /// Encrypts and authenticates all packets by a keyring.
    #[cfg(feature = "encryption")]
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.wishes.secrets.keyring = Some(Ok(keyring));
        self
    }

    /// Joins by an invite, which gives contacts, the cluster's label and its keyring. A label or keyring that is set by
    /// itself counts instead. Without [`Builder::bind`] the member listens on all addresses, or on the loopback device if
    /// the first contact is there. It takes that contact's port, or a free one if that is in use.
    #[cfg(feature = "encryption")]
    pub fn invite(mut self, invite: crate::Invite) -> Self {
        let Wishes { plan, cluster, secrets, .. } = &mut self.wishes;
        plan.contacts.retain(|contact| !invite.contacts.contains(contact));
        plan.contacts.splice(..0, invite.contacts);
        plan.binds_like_contact = true;
        cluster.get_or_insert(invite.cluster);
        secrets.keyring.get_or_insert(Ok(invite.keyring));
        self
    }

    /// Signs by a key pair, and accepts the members of the roster. Needs a keyring. [`crate::secrets`] reads the key.
    #[cfg(feature = "encryption")]
    pub fn identity(mut self, key: KeyPair, roster: Roster) -> Self {
        self.wishes.secrets.signing = Some((key, roster));
        self
    }

    /// Sets the limits of tasks.
    #[cfg(feature = "tasks")]
    pub fn task_limits(mut self, limits: gossip_tasks::TasksConfig) -> Self {
        self.wishes.tasks = limits;
        self
    }

    /// Declares the committee. The members found it once they have met, unless the cluster has one. Give all of them the
    /// same, at each start.
    #[cfg(feature = "committee")]
    pub fn committee(mut self, declared: gossip_member::Declared) -> Self {
        self.wishes.committee = Some(declared);
        self
    }

    /// Opens the data directory and the sockets, and starts the member. It does not wait for the contacts:
    /// [`Mesh::ready`] does.
    ///
    /// # Errors
    /// If a setting is invalid, or the data directory or a socket cannot be opened. Nothing runs then.
    pub async fn start(self) -> Result<Mesh<T::Address>> {
        let start = self.wishes.prepare(self.transport.runtime()?).await?;
        self.transport.start(start).await
    }
}

impl Wishes {
    /// Checks the settings, and opens the data directory.
    async fn prepare(mut self, runtime: Arc<dyn Runtime>) -> Result<Start> {
        self.plan.binds_like_contact &= !self.is_bound;
        let config = &mut self.plan.config;
        config.cluster = self.cluster.take().unwrap_or_else(|| config.cluster.clone());
        config.transport.stream =
            config.transport.stream.or(Some(TransportConfig::FRAME)).filter(|_| self.has_stream_lane);
        config.validate().map_err(|error| Error::invalid(format!("invalid configuration: {error}")))?;
        Profile::new(&self.name, self.tags.clone()).map_err(Error::of_profile)?;
        #[cfg(feature = "encryption")]
        self.secrets.check()?;
        #[cfg(feature = "committee")]
        if self.committee.as_ref().is_some_and(|declared| !declared.is_valid()) {
            let max = gossip_committee::MAX_SEATS;
            return Err(Error::invalid(format!("a committee has 1 to {max} members, and no name twice")));
        }

        let mut disk = None;
        let mut unread = Vec::new();
        if let Some(folder) = self.plan.data_dir.clone() {
            let (name, is_binding, unix_ms) = (self.name.clone(), !self.prefers_stored_name, runtime.unix_ms());
            let inbox_folder = folder.clone();
            let opened = runtime.unblock(move || Files::open(&folder, name, is_binding, unix_ms)).await??;
            if self.has_inbox {
                unread = runtime.unblock(move || Files::read_inbox(&inbox_folder)).await??;
            }
            self.name.clone_from(&opened.name);
            disk = Some(opened);
        }
        Ok(Start { inbox: self.has_inbox.then_some(unread), wishes: self, runtime, disk, has_fixed_address: false })
    }
}

/// A member that waits for its address. A [`Transport`] gets it.
#[derive(Debug)]
pub struct Start {
    wishes: Wishes,
    runtime: Arc<dyn Runtime>,
    disk: Option<Opened>,
    inbox: Option<Vec<Letter>>,
    pub(crate) has_fixed_address: bool,
}

impl Start {
    /// The settings that concern the transport. The data directory exists by now.
    pub fn plan(&self) -> &Plan {
        &self.wishes.plan
    }

    /// The result of [`Transport::runtime`].
    pub fn runtime(&self) -> &Arc<dyn Runtime> {
        &self.runtime
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        #[cfg(feature = "encryption")]
        return self.wishes.secrets.keyring.is_some();
        #[cfg(not(feature = "encryption"))]
        false
    }

    /// Creates the node with its keys and all that was stored. `id` is for a transport that derives it from the address.
    /// `seed` must be unpredictable.
    ///
    /// # Errors
    /// If the node refuses the settings or the stored data.
    pub fn open<P: Address>(
        self,
        addr: P,
        id: Option<NodeId>,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<(Node<P>, Layers<P>)> {
        let Self { wishes, runtime, disk, inbox, has_fixed_address } = self;
        let generation = disk.as_ref().map_or_else(|| runtime.unix_ms(), |disk| disk.generation);
        let (files, stored): (Option<Files>, Option<Stored>) = disk.map(|disk| (disk.files, disk.stored)).unzip();
        let profile = Profile::new(&wishes.name, wishes.tags).map_err(Error::of_profile)?;
        let mut settings = Settings::new(profile, generation, addr, wishes.plan.config, runtime.unix_ms());
        settings.has_fixed_address = has_fixed_address;
        (settings.id, settings.contacts) = (id, wishes.plan.contacts);
        settings.inbox = inbox;
        settings.host = runtime.host();
        #[cfg(feature = "committee")]
        {
            settings.committee = wishes.committee;
        }
        #[cfg(feature = "encryption")]
        {
            (settings.keyring, settings.signing) = (wishes.secrets.keyring.transpose()?, wishes.secrets.signing);
        }
        #[cfg(feature = "tasks")]
        {
            settings.tasks = wishes.tasks;
        }
        let opened = match files.as_ref().zip(stored) {
            Some((files, stored)) => {
                files.read(|keys| Member::open_in_pieces(settings, Some((stored, keys)), seed, now))?
            }
            None => Member::open(settings, None, seed, now),
        };
        let Member { mut node, services } = opened.map_err(|error| refused(error, files.as_ref()))?;
        node.set_relay_limit(wishes.relay_limit);
        Ok((node, Layers { name: wishes.name, services, files, runtime }))
    }
}

fn refused(error: OpenError, files: Option<&Files>) -> Error {
    match (files.and_then(|files| files.damage(&error)), error) {
        (Some(damage), _) => damage,
        (_, OpenError::Profile(error)) => Error::of_profile(error),
        (_, OpenError::Certificate) => Error::invalid("the pass in the identity file is for another member or cluster")
            .hint("`gossip admit --cluster LABEL FILE ID` makes a new one"),
        (_, error @ (OpenError::Config(_) | OpenError::OtherId)) => Error::invalid(error),
        (_, error) => Error::new(ErrorKind::Other, error),
    }
}

/// The parts of a member above its node, from [`Start::open`].
#[derive(Debug)]
pub struct Layers<P: Address> {
    name: String,
    services: Services<P>,
    files: Option<Files>,
    runtime: Arc<dyn Runtime>,
}

impl<P: Address> Layers<P> {
    /// Attaches the layers to their node. Call it before the node handles its first packet.
    ///
    /// # Panics
    /// If the node has a layer or an inbox at one of the reserved ports.
    pub fn attach(mut self, handle: &Handle<P>) -> Ready<P> {
        if let Some(inbox) = self.services.inbox() {
            handle.delegate_port(crate::inbox::PORT, inbox.room()).expect("a new node has no inbox");
        }
        let services = handle.attach(self.services).expect("a new node has no layers");
        Ready {
            events: handle.events(),
            shared: Shared::new(self.name, handle.clone(), services, self.files, self.runtime),
        }
    }
}

/// A member that waits for its running transport, from [`Layers::attach`].
pub struct Ready<P: Address> {
    shared: Shared<P>,
    events: Events<P>,
}

impl<P: Address> Ready<P> {
    /// Starts the member's tasks.
    pub fn run(self, link: impl Link<P>) -> Mesh<P> {
        let mesh = Mesh { shared: Arc::new(self.shared), link: Arc::new(link) };
        mesh.set_handler_limits(64, 256);
        crate::pump::spawn(&mesh, self.events);
        mesh
    }
}
