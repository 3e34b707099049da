//! The settings of a member.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Config;
use gossip_core::config::TransportConfig;
#[cfg(feature = "encryption")]
use gossip_core::{KeyPair, Keyring, Roster};
use gossip_member::Profile;
use tracing::Instrument as _;

use crate::cancelled_starts::Attempt;
use crate::disk::KeyFile;
use crate::error::{Error, Result};
use crate::internal::BuilderExt;
use crate::mesh::Mesh;
#[cfg(feature = "encryption")]
use crate::secrets::Secrets;
use crate::transport::{Plan, Runtime, Start, Transport, Udp};

/// A builder for a member, created by [`Mesh::builder`]. Settings are validated by [`Builder::start`].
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
    is_forced: bool,
    /// The keyring keeps other local users out, but belongs to no particular cluster.
    pub(crate) has_local_key: bool,
    has_stream_lane: bool,
    pub(crate) has_inbox: bool,
    pub(crate) has_own_thread: bool,
    pub(crate) relay_limit: u64,
    pub(crate) drain_time: Option<Duration>,
    #[cfg(feature = "encryption")]
    pub(crate) secrets: Secrets,
    #[cfg(feature = "tasks")]
    pub(crate) tasks: gossip_tasks::TasksConfig,
    #[cfg(feature = "tasks")]
    pub(crate) max_delayed: Option<usize>,
    #[cfg(feature = "tasks")]
    pub(crate) max_result_disk_bytes: u64,
    #[cfg(feature = "committee")]
    pub(crate) committee: Option<gossip_member::Declared>,
}

/// # Starting a member
impl Mesh<SocketAddr> {
    /// Creates a builder for a member over UDP and TCP. The name must be unique in the cluster: up to 64 letters,
    /// digits, `.`, `_` and `-`.
    pub fn builder(name: impl Into<String>) -> Builder {
        Builder::new(name, Udp)
    }
}

#[cfg(any(feature = "tokio", feature = "smol"))]
impl Builder<Udp> {
    /// Runs the member on a dedicated thread. It then answers probes and renews its locks while the application blocks,
    /// and the application does not need to provide a runtime: see [`blocking`](crate::blocking). A second thread writes
    /// the member's log, so a blocked `tracing` subscriber cannot stop it either.
    ///
    /// Async handlers still run on the runtime that calls [`Builder::start`], and make no progress unless it is driven.
    /// Other members cannot detect a hung application, so it keeps its locks and its tasks. Set timeouts on tasks, and
    /// terminate hung processes.
    pub fn own_thread(mut self) -> Self {
        self.wishes.has_own_thread = true;
        self
    }
}

impl<T: Transport> Builder<T> {
    /// Creates a builder for a member over any transport.
    pub fn new(name: impl Into<String>, transport: T) -> Self {
        let plan = Plan {
            bind: "127.0.0.1".into(),
            advertise: None,
            contacts: Vec::new(),
            config: Config::lan(),
            data_dir: None,
            binds_like_contact: false,
            interface: None,
            is_insecure: false,
        };
        let wishes = Wishes {
            name: name.into(),
            prefers_stored_name: false,
            tags: BTreeMap::new(),
            plan,
            cluster: None,
            is_bound: false,
            is_forced: false,
            has_local_key: false,
            has_stream_lane: true,
            has_inbox: false,
            has_own_thread: false,
            relay_limit: gossip_core::DEFAULT_RELAY_LIMIT,
            drain_time: None,
            #[cfg(feature = "encryption")]
            secrets: Secrets::default(),
            #[cfg(feature = "tasks")]
            tasks: gossip_tasks::TasksConfig::default(),
            #[cfg(feature = "tasks")]
            max_delayed: None,
            #[cfg(feature = "tasks")]
            max_result_disk_bytes: gossip_member::MAX_RESULT_DISK_BYTES,
            #[cfg(feature = "committee")]
            committee: None,
        };
        Self { transport, wishes }
    }

    /// Replaces the transport, keeping the other settings. The new transport chooses the runtime, so `own_thread` no
    /// longer has any effect.
    pub fn transport<U: Transport>(mut self, transport: U) -> Builder<U> {
        self.wishes.has_own_thread = false;
        Builder { transport, wishes: self.wishes }
    }

    /// Adds a tag, which all members see.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.wishes.tags.insert(key.into(), value.into());
        self
    }

    /// Sets the address to listen on, as `IP` or `IP:PORT`. Port 0 picks a free one. Defaults to `127.0.0.1:7946`.
    /// On an address other than loopback, the member needs a key or [`Builder::insecure`].
    #[allow(clippy::needless_pass_by_value, reason = "takes texts and addresses")]
    pub fn bind(mut self, addr: impl ToString) -> Self {
        (self.wishes.plan.bind, self.wishes.is_bound) = (addr.to_string(), true);
        self
    }

    /// Lets the member use a network address without a key. Anyone who can reach its port can then read and change all
    /// of the cluster's data, and run tasks on its workers. A key that you do set still applies.
    pub fn insecure(mut self) -> Self {
        self.wishes.plan.is_insecure = true;
        self
    }

    /// Sets the address advertised to other members. A member bound to `0.0.0.0` or `[::]` needs either this setting or
    /// a contact. In the latter case it uses the source address of its route to the contact, and tracks changes to the
    /// machine's address.
    #[allow(clippy::needless_pass_by_value, reason = "takes texts and addresses")]
    pub fn advertise(mut self, addr: impl ToString) -> Self {
        self.wishes.plan.advertise = Some(addr.to_string());
        self
    }

    /// Adds contacts (seed nodes) to join through, as `HOST` or `HOST:PORT`. The member keeps trying them in the
    /// background, so they may start later. The list may include the member itself.
    pub fn join(mut self, contacts: impl IntoIterator<Item: ToString>) -> Self {
        self.wishes.plan.contacts.extend(contacts.into_iter().map(|contact| contact.to_string()));
        self
    }

    /// Sets the label of the cluster. Members with different labels ignore each other.
    pub fn cluster(mut self, label: impl Into<String>) -> Self {
        self.wishes.cluster = Some(label.into());
        self
    }

    /// Sets the timing, the limits and the memory budget of the node. Defaults to [`Config::lan`].
    pub fn config(mut self, config: Config) -> Self {
        self.wishes.plan.config = config;
        self
    }

    /// Enables or disables the stream lane. It is enabled by default, and carries large payloads over TCP on the same
    /// port. If `transport.stream` in the [configuration](Self::config) is 0, the lane stays disabled.
    pub fn stream_lane(mut self, is_on: bool) -> Self {
        self.wishes.has_stream_lane = is_on;
        self
    }

    /// Sets how many bytes per second this member relays for others that cannot reach each other. With 0 it relays
    /// nothing, and still uses relays itself. Defaults to 16 MiB. Members on libp2p never relay.
    pub fn relay_limit(mut self, bytes_per_second: u64) -> Self {
        self.wishes.relay_limit = bytes_per_second;
        self
    }

    /// Sets the grace period for in-flight work during [`Mesh::drain`]. An idle member does not wait. Defaults to 5 s.
    pub fn drain_time(mut self, time: Duration) -> Self {
        self.wishes.drain_time = Some(time);
        self
    }

    /// Gives the member an [inbox](Mesh::inbox) for direct messages, as an agent has. Without one it rejects messages
    /// from `gossip send`.
    pub fn inbox(mut self) -> Self {
        self.wishes.has_inbox = true;
        self
    }

    /// Persists keys, tasks, votes and the ids of received messages in a directory, which is created if it is missing.
    /// A write is acknowledged once it is on disk. On Windows choose a private directory: the files inherit its access
    /// control list. A relative path is resolved once, at the start.
    ///
    /// Once it has been used with a key, the directory belongs to that cluster: see [`Builder::force`].
    #[cfg(feature = "data-dir")]
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.wishes.plan.data_dir = Some(path.into());
        self
    }

    /// Starts even if the data directory was used with a key, and the member now has none or an unrelated one. The
    /// member then replicates the directory's data to its new cluster.
    ///
    /// Use it for a single start, for example if the member has missed a whole key rotation. It does not affect later
    /// changes to the running member's keys.
    #[cfg(feature = "data-dir")]
    pub fn force(mut self) -> Self {
        self.wishes.is_forced = true;
        self
    }

    /// Uses the name stored in the data directory. By default, opening a directory that belongs to a different name is
    /// an error.
    #[cfg(feature = "data-dir")]
    pub fn prefer_stored_name(mut self) -> Self {
        self.wishes.prefers_stored_name = true;
        self
    }

    /// Encrypts and authenticates all packets using a keyring file created by `gossip keygen`.
    #[cfg(feature = "encryption")]
    pub fn keyring_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.wishes.secrets.keyring = Some(crate::secrets::read_keyring(&path.into()));
        self
    }

    /// Encrypts and authenticates all packets using a keyring.
    #[cfg(feature = "encryption")]
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.wishes.secrets.keyring = Some(Ok(keyring));
        self
    }

    /// Joins using an invite (join token), which provides contacts, the cluster label and the keyring. An explicitly
    /// set label or keyring takes precedence. Without [`Builder::bind`], the member listens on all addresses, or on
    /// loopback if the first contact is a loopback address. It uses that contact's port, or a free port if that one is
    /// in use.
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

    /// Enables per-member authentication: signs with the key pair and accepts the members in the roster. Requires a
    /// keyring. Use [`crate::secrets`] to load the key.
    #[cfg(feature = "encryption")]
    pub fn identity(mut self, key: KeyPair, roster: Roster) -> Self {
        self.wishes.secrets.signing = Some((key, roster));
        self
    }

    /// Sets the limits of the task queue.
    #[cfg(feature = "tasks")]
    pub fn task_limits(mut self, limits: gossip_tasks::TasksConfig) -> Self {
        self.wishes.tasks = limits;
        self
    }

    /// Sets how many tasks from this member may be delayed at a time. They do not count towards `max_tasks` while
    /// delayed. The default is 100 000, or `max_tasks` if that is higher.
    #[cfg(feature = "tasks")]
    pub fn max_delayed(mut self, tasks: usize) -> Self {
        self.wishes.max_delayed = Some(tasks);
        self
    }

    /// Sets how much of the data directory may hold task results that were evicted from memory. At the limit, the
    /// oldest are dropped. The default is 1 GiB.
    #[cfg(feature = "tasks")]
    pub fn max_result_disk_bytes(mut self, bytes: u64) -> Self {
        self.wishes.max_result_disk_bytes = bytes;
        self
    }

    /// Declares the committee (consensus group). Unless the cluster already has one, the members bootstrap it once they
    /// have discovered each other. Pass the same declaration to every member on every start.
    #[cfg(feature = "committee")]
    pub fn committee(mut self, declared: gossip_member::Declared) -> Self {
        self.wishes.committee = Some(declared);
        self
    }

    /// Opens the data directory and the sockets, and starts the member. It does not wait for the contacts:
    /// [`Mesh::ready`] does. If this future is dropped, the next start waits until the directory and the port are free.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, the data directory or a socket cannot be opened, or the key is missing
    /// or belongs to another cluster than the data. Nothing is left running in that case.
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
        let (attempt, token) = Attempt::begin(&self.wishes, &*runtime).await;
        let key_file = self.wishes.absolute_data_dir().map(|folder| KeyFile { folder });
        let has_local_key = self.wishes.has_local_key;
        let key_check = self.wishes.check_stored_keys(key_file.clone(), &runtime).await;
        let start = Start::new(self.wishes, runtime, token).await?;
        // A directory that cannot be opened at all has the more helpful error.
        key_check?;

        let span = start.span.clone();
        let mesh = self.transport.start(start).instrument(span).await?;
        if let Some(file) = key_file {
            mesh.shared.attach_key_file(file, has_local_key);
        }
        attempt.finish();
        Ok(mesh)
    }
}

impl Wishes {
    /// Files are opened by path after the start too, when the process may have changed its working directory.
    pub(crate) fn absolute_data_dir(&self) -> Option<PathBuf> {
        self.plan.data_dir.as_ref().map(|folder| std::path::absolute(folder).unwrap_or_else(|_| folder.clone()))
    }

    async fn check_stored_keys(&self, file: Option<KeyFile>, runtime: &Arc<dyn Runtime>) -> Result<()> {
        let Some(file) = file.filter(|_| !self.is_forced) else { return Ok(()) };
        let prefix = format!("cannot use the data directory {}: ", file.folder.display());
        let stored = runtime.unblock(move || file.read()).await??;
        stored.check(self).map_err(|mismatch| Error::of_mismatch(mismatch).prefixed(&prefix))
    }

    /// Completes the node's configuration, and checks all settings.
    fn check(&mut self) -> Result<()> {
        self.plan.binds_like_contact &= !self.is_bound;
        let config = &mut self.plan.config;
        config.cluster = self.cluster.take().unwrap_or_else(|| config.cluster.clone());
        config.transport.stream.get_or_insert(TransportConfig::FRAME);
        config.transport.stream = config.transport.frame_limit().filter(|_| self.has_stream_lane);
        config.validate().map_err(|error| Error::invalid(format!("invalid {error}")))?;
        Profile::new(&self.name, self.tags.clone()).map_err(Error::of_profile)?;
        #[cfg(feature = "encryption")]
        self.secrets.check()?;
        #[cfg(feature = "committee")]
        if self.committee.as_ref().is_some_and(|declared| !declared.is_valid()) {
            let max = gossip_committee::MAX_SEATS;
            return Err(Error::invalid(format!("a committee must have 1 to {max} members, with no duplicate names")));
        }
        Ok(())
    }
}

impl<T: Transport> BuilderExt for Builder<T> {
    fn follow_interface(mut self, name: &str, choose: fn(&str, std::net::IpAddr) -> std::net::IpAddr) -> Self {
        self.wishes.plan.interface = Some((name.into(), choose));
        self
    }

    #[cfg(feature = "encryption")]
    fn local_keyring(mut self, keyring: Keyring) -> Self {
        self.wishes.has_local_key = true;
        self.keyring(keyring)
    }
}
