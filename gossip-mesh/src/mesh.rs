//! The handle to a running member, and the state that it shares with its background tasks.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};

use gossip_core::internal::NodeExt as _;
use gossip_core::internal::event_queue::Kind;
use gossip_core::{Instant, NodeId};
use gossip_handle::internal::HandleExt as _;
use gossip_handle::{Attached, Handle};
use gossip_member::{Profile, Services, UnfinishedWork};
use tokio::sync::watch;

use crate::disk::{Disk, Files};
use crate::error::{Error, Result};
use crate::executor::Executor;
use crate::gauges::Gauges;
use crate::internal::MeshExt as _;
use crate::keys::ChangeLog;
use crate::members::Names;
use crate::messages::{Intake, Past, Topics};
use crate::queries;
use crate::transport::{Address, Link};

/// A running member of a cluster. It is cheap to clone and can be used from any thread.
///
/// [`Mesh::leave`] shuts it down gracefully. It also stops when the last clone is dropped, which looks like a crash to
/// the others. Maps, topics and locks count as clones, and so does a clone inside a handler. Subscriptions and workers
/// do not. After a drop the data directory is released after a short delay, so a restart in the same process should
/// call `leave`.
///
/// The member logs through `tracing`, in a span `member` with its `name`.
#[derive(Clone)]
pub struct Mesh<P: Address = SocketAddr> {
    pub(crate) shared: Arc<Shared<P>>,
    pub(crate) link: Arc<dyn Link<P>>,
}

/// The state that the application shares with the member's tasks. It does not keep the node running.
pub(crate) struct Shared<P: Address> {
    pub(crate) name: String,
    pub(crate) id: NodeId,
    pub(crate) handle: Handle<P>,
    pub(crate) services: Attached<P, Services<P>>,
    pub(crate) runtime: Arc<Executor>,
    pub(crate) phase: watch::Sender<Phase>,
    /// The reason why the node has ended by itself.
    pub(crate) fault: Mutex<Option<Error>>,
    /// The work that the member had not handed over when its node ended.
    pub(crate) owed: Mutex<Vec<UnfinishedWork>>,
    pub(crate) seen_at: Mutex<Option<P>>,
    /// Only locked while the node is locked.
    pub(crate) names: Mutex<Names>,
    pub(crate) disk: Disk,
    pub(crate) gauges: Gauges,
    pub(crate) changes: OnceLock<Arc<ChangeLog<P>>>,
    pub(crate) intake: Intake<P>,
    pub(crate) topics: Arc<Topics>,
    /// Notified when messages have come into the inbox.
    pub(crate) letters: watch::Sender<()>,
    pub(crate) queries: queries::Waiting,
    #[cfg(feature = "tasks")]
    pub(crate) tasks: Mutex<crate::tasks::Clients>,
    #[cfg(feature = "tasks")]
    pub(crate) read_budget: crate::tasks::ReadBudget,
    #[cfg(feature = "committee")]
    pub(crate) committee: crate::committee::CommitteeHandle<P>,
    #[cfg(feature = "committee")]
    pub(crate) agreed_watchers: crate::committee::Watchers,
}

/// The steps of the member's tasks, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Joining,
    Running,
    Leaving,
    /// The member has drained, and its node may leave.
    HandedOver,
    /// The node sends and receives nothing more.
    Closed,
    /// The last writes are on disk, and the data directory is free.
    Ended,
}

impl<P: Address> Shared<P> {
    pub(crate) fn new(
        name: String,
        handle: Handle<P>,
        services: Attached<P, Services<P>>,
        mut files: Option<Files>,
        runtime: Executor,
    ) -> Self {
        #[cfg(feature = "committee")]
        let committee =
            crate::committee::CommitteeHandle::new(services.clone(), handle.coop().clone(), runtime.lease_clock());
        let seen_file = files.as_mut().and_then(Files::take_seen);
        if !matches!(&seen_file, Some(file) if file.was_member()) {
            // A new member delivers older messages only to readers of the history.
            handle.with(|node, now| node.broadcasts_mut(now).skip_payloads_before(now));
        }
        let (id, history) = handle.with(|node, _| (node.identity().id, node.config().broadcast.history_bytes));
        let share = handle.inspect(|node, _| node.event_limits().bytes_of(Kind::Messages));
        let topics = Arc::new(Topics::new(share));
        let watched = Arc::clone(&topics);
        handle.watch_arrears(move |now| watched.take_arrears(now));
        let past = Past::new(seen_file, history, share);
        Self {
            intake: Intake::new(handle.clone(), past, Arc::clone(&topics)),
            gauges: Gauges::default(),
            name,
            id,
            handle,
            services,
            runtime: Arc::new(runtime),
            phase: watch::Sender::new(Phase::Joining),
            fault: Mutex::default(),
            owed: Mutex::default(),
            seen_at: Mutex::default(),
            names: Mutex::default(),
            disk: Disk::new(files),
            changes: OnceLock::new(),
            topics,
            letters: watch::Sender::new(()),
            queries: queries::Waiting::default(),
            #[cfg(feature = "tasks")]
            tasks: Mutex::default(),
            #[cfg(feature = "tasks")]
            read_budget: crate::tasks::ReadBudget::default(),
            #[cfg(feature = "committee")]
            committee,
            #[cfg(feature = "committee")]
            agreed_watchers: crate::committee::Watchers::default(),
        }
    }

    /// Moves on to a phase. Returns false if the member is there or further already.
    pub(crate) fn advance_phase(&self, phase: Phase) -> bool {
        self.phase.send_if_modified(|now| std::mem::replace(now, phase.max(*now)) < phase)
    }

    pub(crate) async fn reached(&self, phase: Phase) {
        // The sender lives as long as `self`.
        _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Whether the member has stopped. A runtime that shuts down may drop the member's tasks before that of its node.
    pub(crate) fn is_closed(&self) -> bool {
        let phase = *self.phase.borrow();
        phase >= Phase::Closed || self.handle.is_closed()
    }

    pub(crate) fn now(&self) -> Instant {
        self.handle.inspect(|_, now| now)
    }

    pub(crate) fn name_of(&self, id: NodeId) -> String {
        self.handle.inspect(|node, _| Profile::of(&node.members(), id).name)
    }
}

/// # Name, tags and contacts
impl<P: Address> Mesh<P> {
    /// Returns the name of this member.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the id of this member. It is derived from the name, or from the key pair if there is one.
    pub fn id(&self) -> NodeId {
        self.shared.id
    }

    /// Returns the address that the member listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.link.local_addr()
    }

    /// Replaces the tags of this member. The application's [metadata](Handle::set_metadata) is unchanged.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// mesh.set_tags([("role".into(), "db".into())].into())?;
    /// # assert_eq!(mesh.members().list()[0].tags["role"], "db");
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns an error if a key is invalid, or name, tags and metadata together exceed `membership.max_metadata`.
    pub fn set_tags(&self, tags: BTreeMap<String, String>) -> Result<()> {
        let profile = Profile::new(self.name(), tags).map_err(Error::of_profile)?;
        self.with(|services, node, now| {
            // Tags that are too long on their own get more specific advice.
            profile.encode(node.config().membership.max_metadata).map_err(Error::of_profile)?;
            services.set_profile(node, now, &profile).map_err(|error| match error {
                gossip_core::CommandError::Leaving => Error::stopped(),
                error => Error::of_profile(error.into()),
            })
        })
        .map_err(|error| self.shared.runtime.explain(error))
    }

    /// Returns the contacts (seed nodes), as configured.
    pub fn contacts(&self) -> Vec<String> {
        self.handle().contacts()
    }

    /// Replaces the contacts of [`Builder::join`](crate::Builder::join).
    pub fn set_contacts(&self, contacts: impl IntoIterator<Item: ToString>) {
        self.handle().set_contacts(contacts);
    }
}

impl<P: Address> fmt::Debug for Mesh<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mesh").field("name", &self.name()).field("id", &self.id()).finish_non_exhaustive()
    }
}
