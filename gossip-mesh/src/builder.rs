//! The settings of a member.

use std::collections::BTreeMap;
use std::net::SocketAddr;
#[cfg(any(feature = "data-dir", feature = "encryption"))]
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_core::{Config, ExtraConfig};
#[cfg(feature = "encryption")]
use gossip_core::{KeyPair, Keyring, Roster};
use gossip_member::Profile;
use tracing::Instrument as _;

use crate::error::{Error, Result};
use crate::mesh::Mesh;
#[cfg(feature = "encryption")]
use crate::secrets::Secrets;
use crate::transport::{Plan, Runtime, Start, Transport, Udp};

/// The settings of a member, from [`Mesh::builder`]. [`Builder::start`] checks all of them.
#[derive(Debug)]
#[must_use]
pub struct Builder<T = Udp> {
    transport: T,
    wishes: Wishes,
}

#[derive(Debug)]
pub(crate) struct Wishes {
    pub(crate) name: String,
    pub(crate) prefers_stored_name: bool,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) plan: Plan,
    cluster: Option<String>,
    is_bound: bool,
    has_stream_lane: bool,
    pub(crate) has_inbox: bool,
    pub(crate) has_own_thread: bool,
    pub(crate) relay_limit: u64,
    pub(crate) drain_time: Option<Duration>,
    pub(crate) extra: ExtraConfig,
    #[cfg(feature = "encryption")]
    pub(crate) secrets: Secrets,
    #[cfg(feature = "tasks")]
    pub(crate) tasks: gossip_tasks::TasksConfig,
    #[cfg(feature = "tasks")]
    pub(crate) max_delayed: Option<usize>,
    #[cfg(feature = "committee")]
    pub(crate) committee: Option<gossip_member::Declared>,
}

impl Mesh<SocketAddr> {
    /// Begins the settings of a member over UDP and TCP. The name must be unique in the cluster: up to 64 letters,
    /// digits, `.`, `_` and `-`.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(name, Udp)
    }
}

#[cfg(any(feature = "tokio", feature = "smol"))]
impl Builder<Udp> {
    /// Runs the member on a thread of its own. It then answers probes and renews its locks while the application blocks,
    /// and it needs no runtime of the application: see [`blocking`](crate::blocking).
    ///
    /// Async handlers still run on the runtime that calls [`Builder::start`], and wait while nothing drives it. Others cannot tell that the application
    /// hangs, so it keeps its locks and its tasks. Give tasks a time limit, and end a process that hangs.
    pub fn own_thread(mut self) -> Self {
        self.wishes.has_own_thread = true;
        self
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
            interface: None,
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
            has_own_thread: false,
            relay_limit: gossip_core::DEFAULT_RELAY_LIMIT,
            drain_time: None,
            extra: ExtraConfig::default(),
            #[cfg(feature = "encryption")]
            secrets: Secrets::default(),
            #[cfg(feature = "tasks")]
            tasks: gossip_tasks::TasksConfig::default(),
            #[cfg(feature = "tasks")]
            max_delayed: None,
            #[cfg(feature = "committee")]
            committee: None,
        };
        Self { transport, wishes }
    }

    /// Replaces the transport, and keeps the settings. The new transport chooses the runtime, so `own_thread` no longer
    /// counts.
    pub fn transport<U: Transport>(mut self, transport: U) -> Builder<U> {
        self.wishes.has_own_thread = false;
        Builder { transport, wishes: self.wishes }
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
    /// a contact, whose route then gives the address. In that case it follows a change of the machine's address.
    #[allow(clippy::needless_pass_by_value, reason = "takes texts and addresses")]
    pub fn advertise(mut self, addr: impl ToString) -> Self {
        self.wishes.plan.advertise = Some(addr.to_string());
        self
    }

    /// Follows the address of an interface. `choose` gets its name and the present address, and returns the one to use.
    #[doc(hidden)]
    pub fn follow_interface(mut self, name: &str, choose: fn(&str, std::net::IpAddr) -> std::net::IpAddr) -> Self {
        self.wishes.plan.interface = Some((name.into(), choose));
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

    /// Sets further settings of the node, such as its memory budget.
    pub fn extra(mut self, extra: ExtraConfig) -> Self {
        self.wishes.extra = extra;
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

    /// Sets how long running work may go on in [`Mesh::drain`]. An idle member does not wait. Default 5 s.
    pub fn drain_time(mut self, time: Duration) -> Self {
        self.wishes.drain_time = Some(time);
        self
    }

    /// Gives the member an [inbox](Mesh::inbox) for direct messages, as an agent has. Without one it refuses those of
    /// `gossip send`.
    pub fn inbox(mut self) -> Self {
        self.wishes.has_inbox = true;
        self
    }

    /// Keeps keys, tasks, votes and the ids of received messages in a directory, which is created if it is missing. A
    /// write is answered once it is on disk. On Windows choose a private directory: the files inherit its access list.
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
        secrets.invite = invite.ticket.is_some().then(|| invite.to_core());
        plan.contacts.retain(|contact| !invite.contacts.contains(contact));
        plan.contacts.splice(..0, invite.contacts);
        plan.binds_like_contact = true;
        cluster.get_or_insert(invite.cluster);
        if invite.ticket.is_none() {
            secrets.keyring.get_or_insert(Ok(invite.keyring));
        }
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

    /// Sets how many tasks from this member may wait for the end of a delay. They do not count towards `max_tasks`
    /// meanwhile. The default is 100 000, or `max_tasks` if that is higher.
    #[cfg(feature = "tasks")]
    pub fn max_delayed(mut self, tasks: usize) -> Self {
        self.wishes.max_delayed = Some(tasks);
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
        #[cfg(any(feature = "tokio", feature = "smol"))]
        if self.wishes.has_own_thread {
            return self.start_on(Arc::new(crate::transport::OwnThread::start()?)).await;
        }
        let runtime = self.transport.runtime()?;
        self.start_on(runtime).await
    }

    pub(crate) async fn start_on(mut self, runtime: Arc<dyn Runtime>) -> Result<Mesh<T::Address>> {
        self.wishes.check()?;
        let start = Start::new(self.wishes, runtime).await?;
        let span = start.span.clone();
        self.transport.start(start).instrument(span).await
    }
}

impl Wishes {
    /// Completes the node's configuration, and checks all settings.
    fn check(&mut self) -> Result<()> {
        self.plan.binds_like_contact &= !self.is_bound;
        let config = &mut self.plan.config;
        config.cluster = self.cluster.take().unwrap_or_else(|| config.cluster.clone());
        config.transport.stream =
            config.transport.stream.or(Some(TransportConfig::FRAME)).filter(|_| self.has_stream_lane);
        config
            .validate()
            .map_err(|error| Error::invalid(format!("invalid configuration: {error}")).with_source(error))?;
        Profile::new(&self.name, self.tags.clone()).map_err(Error::of_profile)?;
        #[cfg(feature = "encryption")]
        self.secrets.check()?;
        #[cfg(feature = "committee")]
        if self.committee.as_ref().is_some_and(|declared| !declared.is_valid()) {
            let max = gossip_committee::MAX_SEATS;
            return Err(Error::invalid(format!("a committee has 1 to {max} members, and no name twice")));
        }
        Ok(())
    }
}
