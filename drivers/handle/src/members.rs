//! Listing and watching members, and setting this node's metadata.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use atomic_waker::AtomicWaker;
use futures_core::Stream;
use gossip_core::watch::{LiveMember, MemberUpdate, MemberView};
use gossip_core::{CommandError, Identity, Member, NodeId, Peer, Status};

use crate::coop::Coop;
use crate::handle::Handle;

/// A member as this node knew it when [`Handle::members`] was called.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberInfo<P> {
    /// The member's id.
    pub id: NodeId,
    /// The member's generation, which is higher after each restart.
    pub generation: u64,
    /// The member's status.
    pub status: Status,
    /// The address that the member advertises.
    pub addr: P,
    /// Metadata from the member's application. It is empty until it has arrived. A member that has a name and
    /// no metadata shows the JSON object with its name here.
    pub metadata: Vec<u8>,
    /// The member's zone. It is empty if the member has none, and until it has arrived.
    pub zone: Vec<u8>,
    /// The member's name, if it has one and it has been received.
    pub name: Option<String>,
}

/// # Members
impl<P: Peer> Handle<P> {
    /// Watches the list of [`Handle::live_members`]: first its current state, then its changes.
    ///
    /// ```
    /// use gossip_core::watch::MemberUpdate;
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// let mut members = cluster.watch_members();
    /// while let Some(updates) = members.recv().await {
    ///     for update in updates {
    ///         match update {
    ///             MemberUpdate::Up(member) | MemberUpdate::Changed(member) => println!("+ {:?}", member.name),
    ///             MemberUpdate::Down(member) | MemberUpdate::Left(member) => println!("- {:?}", member.name),
    ///         }
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn watch_members(&self) -> MemberWatch<P> {
        let waker = self.shared().run(|state, _| state.watchers.members.add());
        MemberWatch { handle: self.clone(), coop: self.coop().clone(), view: MemberView::new(), waker }
    }

    /// Returns the live members whose name and metadata have arrived, this node included, sorted by id.
    pub fn live_members(&self) -> Vec<LiveMember<P>> {
        let mut view = MemberView::new();
        self.inspect(|node, _| view.refresh(&node.members()));
        view.members().cloned().collect()
    }

    /// Returns a copy of the member table, this node first. It includes members that are down or have left, until they
    /// are forgotten. Most programs use [`Handle::live_members`], which leaves those out.
    pub fn members(&self) -> Vec<MemberInfo<P>> {
        let copy = |member: Member<'_, P>| MemberInfo {
            id: member.id,
            generation: member.generation,
            status: member.status,
            addr: member.addr.clone(),
            metadata: match member.application_metadata() {
                [] => member.metadata.to_vec(),
                metadata => metadata.to_vec(),
            },
            zone: member.zone.to_vec(),
            name: member.name().map(String::from),
        };
        self.shared().read(|state| state.node.node().members().iter().map(copy).collect())
    }

    /// Returns this node's id. It takes no lock, so it also works inside [`Handle::with`].
    pub fn id(&self) -> NodeId {
        self.shared().id
    }

    /// Returns this node's id and current generation. The generation can increase while the node runs, for example if
    /// an earlier run had a higher one.
    pub fn identity(&self) -> Identity {
        self.inspect(|node, _| node.identity())
    }

    /// Returns whether a live member is known at this address.
    pub fn is_live_at(&self, addr: &P) -> bool {
        self.shared().read(|state| state.node.node().members().at(addr).is_some())
    }

    /// Replaces the metadata that this node advertises to all members, such as its service port. The name and the tags
    /// are unchanged.
    ///
    /// ```
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// cluster.set_metadata(b"http://192.0.2.1:8080")?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns an error if name, tags and metadata together exceed `membership.max_metadata`, or the node is leaving.
    pub fn set_metadata(&self, metadata: &[u8]) -> Result<(), CommandError> {
        self.run(|state, now| {
            state.writable(CommandError::Leaving)?;
            state.node.node_mut().set_metadata(now, metadata)
        })
    }

    /// Marks a member that is down as left, on all members. See [`Node::force_leave`](gossip_core::Node::force_leave).
    ///
    /// # Errors
    /// Returns an error if the member is unknown or not considered down here, or while this node is leaving.
    pub fn force_leave(&self, id: NodeId) -> Result<(), CommandError> {
        self.run(|state, now| {
            state.writable(CommandError::Leaving)?;
            state.node.force_leave(now, id)
        })
    }
}

/// The changes of the live members, returned by [`Handle::watch_members`]. It also implements [`futures_core::Stream`].
///
/// A slow reader receives the latest state of each member and never gets a lag error.
#[derive(Debug)]
pub struct MemberWatch<P: Peer> {
    handle: Handle<P>,
    coop: Coop,
    view: MemberView<P>,
    waker: Arc<AtomicWaker>,
}

impl<P: Peer> MemberWatch<P> {
    /// The first call returns all live members immediately. Later calls wait for changes, and return at most
    /// one for each member. Returns `None` once the node has stopped. This method is cancel safe.
    pub async fn recv(&mut self) -> Option<Vec<MemberUpdate<P>>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the list after all changes that were received, sorted by id.
    pub fn members(&self) -> impl Iterator<Item = &LiveMember<P>> {
        self.view.members()
    }
}

impl<P: Peer> Unpin for MemberWatch<P> {}

impl<P: Peer> Stream for MemberWatch<P> {
    type Item = Vec<MemberUpdate<P>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { handle, coop, view, waker } = self.get_mut();
        coop.poll(cx, || {
            waker.register(cx.waker());
            handle.shared().read(|state| match view.refresh(&state.node.node().members()) {
                updates if !updates.is_empty() => Poll::Ready(Some(updates)),
                _ if state.has_ended() => Poll::Ready(None),
                _ => Poll::Pending,
            })
        })
    }
}
