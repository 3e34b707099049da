//! Setting contacts, and waiting for the join and for readiness.

use std::fmt;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use gossip_core::internal::{ContactFaultExt as _, NodeExt as _};
use gossip_core::lifecycle::{ContactFault, ContactTrouble};
use gossip_core::{CommandError, Event, Instant, Node, Peer};

use crate::events::Events;
use crate::handle::{Handle, OUTCOMES};
use crate::shared::State;
use crate::startup::Progress;

/// # Joining a cluster
impl<P: Peer> Handle<P> {
    /// Replaces the contacts (seed nodes). Each is retried for as long as it is listed and is not a member, so members
    /// may start in any order and restart at any time. All members can have the same list: a node skips its own
    /// address.
    ///
    /// Over UDP a contact is `HOST:PORT`, and a host name may have several addresses. Over libp2p it is a multiaddr.
    /// [`Handle::contact_troubles`] reports invalid or unresponsive contacts.
    ///
    /// ```
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// cluster.set_contacts(["seed.example.net:7946", "192.0.2.7:7946"]);
    /// # Ok(()) }
    /// ```
    pub fn set_contacts(&self, contacts: impl IntoIterator<Item: ToString>) {
        let names = contacts.into_iter().map(|contact| contact.to_string()).collect();
        self.run(|state, now| state.startup.set_contacts(state.node.node_mut(), now, names));
    }

    /// Waits until this node has synchronised the members, their metadata and the keys that its cluster had when it
    /// joined. Set the contacts or join first: a node without any is a cluster of one. This method is cancel safe.
    ///
    /// There is no timeout: the call waits for as long as no other member responds, all contacts are invalid or the
    /// invite is rejected. Await [`Handle::joined`] first to detect these cases. A new node also waits while its
    /// contacts are new nodes that cannot reach their own. A later partition does not affect readiness.
    ///
    /// ```
    /// use gossip_core::kv::Scope;
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// cluster.set_contacts(["seed.example.net:7946"]);
    /// cluster.ready().await?;
    /// let color = cluster.get(Scope::Shared, b"color");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns an error if the node stops first.
    pub async fn ready(&self) -> Result<(), JoinFailure> {
        self.coop().cooperate().await;
        self.run(|state, now| state.startup.activate(state.node.node_mut(), now));
        self.wait_for(|progress| progress.is_ready).await.map(drop)
    }

    /// Waits until this node has reached another member, or has no contact but itself. This method is cancel safe.
    ///
    /// ```
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// if cluster.joined().await.is_err() {
    ///     for trouble in cluster.contact_troubles() {
    ///         eprintln!("{trouble}");
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns an error if the node stops first, or still has no peers `membership.join_timeout` after its contacts
    /// were set. The error is [`JoinFailure::InviteRefused`] if the cluster has rejected its invite. After a timeout,
    /// the node keeps retrying the contacts.
    pub async fn joined(&self) -> Result<(), JoinFailure> {
        let progress = self.wait_for(|progress| progress.has_joined || progress.is_overdue);
        let progress = self.call_within(self.join_timeout(), progress).await.ok_or(JoinFailure::Stalled)??;
        if progress.has_joined { Ok(()) } else { Err(self.join_failure()) }
    }

    /// Returns the contacts, as they were set.
    pub fn contacts(&self) -> Vec<String> {
        self.shared().read(|state| state.startup.contact_names())
    }

    /// Returns the contacts that cannot be resolved, or have not answered within `membership.join_timeout`. A rejected
    /// invite is reported immediately.
    pub fn contact_troubles(&self) -> Vec<ContactTrouble> {
        let now = self.shared().now();
        self.shared().read(|state| state.startup.with_contacts(|contacts| contacts.troubles(state.node.node(), now)))
    }

    /// Joins the cluster through `contact`. Returns the number of live members that the contact knows, including itself
    /// and this node. Most programs use [`Handle::set_contacts`] instead.
    ///
    /// Call this concurrently to try several contacts. If this future is dropped, or fails with
    /// [`JoinFailure::NoAnswer`], the node continues to try in the background. It also retries the contact if the
    /// contact later stops. [`Handle::set_contacts`] takes host names, and [`Handle::ready`] waits for members and
    /// keys.
    pub async fn join(&self, contact: P) -> Result<usize, JoinFailure> {
        self.call_within(self.join_timeout(), self.join_through(contact)).await.unwrap_or(Err(JoinFailure::Stalled))
    }

    async fn join_through(&self, contact: P) -> Result<usize, JoinFailure> {
        let mut outcomes = self.run(|state, now| {
            if state.closed {
                return Err(JoinFailure::Closed);
            }
            let outcomes = state.hub.subscribe(OUTCOMES, |event| matches!(event, Event::Join { .. } | Event::Left));
            state.join(now, &contact).map_err(JoinFailure::Command)?;
            Ok(Events::new(outcomes))
        })?;
        while let Some(event) = outcomes.recv().await {
            match event {
                Event::Join { contact: asked, result } if asked == contact => {
                    return result.map_err(|_| self.join_failure());
                }
                Event::Left => break,
                // The outcome may be among the missed events. The member table shows whether the node has joined.
                Event::Lagged(_) => {
                    let live = self.shared().read(|state| state.node.node().members().live());
                    if live > 1 {
                        return Ok(live);
                    }
                }
                _ => {}
            }
        }
        Err(JoinFailure::Closed)
    }

    /// Updates the list of contacts atomically. The rules of [`Handle::with`] apply to `change`.
    pub fn update_contacts(&self, change: impl FnOnce(&mut Vec<String>)) {
        self.run(|state, now| {
            let mut names = state.startup.contact_names();
            change(&mut names);
            state.startup.set_contacts(state.node.node_mut(), now, names);
        });
    }

    /// Like [`Handle::join`], but reports the result as an [`Event::Join`] instead of waiting for it.
    ///
    /// # Errors
    /// Returns an error if the node is leaving, or has too many contacts.
    pub fn start_join(&self, contact: &P) -> Result<(), CommandError> {
        self.run(|state, now| state.join(now, contact))
    }

    /// Like [`Handle::start_join`], but afterwards the node retries `contact` only while it has no peers. Use it for a
    /// peer that a transport has found at a contact's address, because another peer may be at that address later.
    ///
    /// # Errors
    /// Returns the same errors as [`Handle::start_join`].
    pub fn join_once(&self, contact: P) -> Result<(), CommandError> {
        self.with(|node, now| node.join_once(now, contact))
    }

    async fn wait_for(&self, is_reached: impl Fn(Progress) -> bool) -> Result<Progress, JoinFailure> {
        let waker = self.shared().run(|state, _| state.watchers.progress.add());
        poll_fn(|cx| {
            waker.register(cx.waker());
            self.shared().read(|state| match state.startup.progress(state.node.node()) {
                _ if state.has_ended() => Poll::Ready(Err(JoinFailure::Closed)),
                progress if is_reached(progress) => Poll::Ready(Ok(progress)),
                _ => Poll::Pending,
            })
        })
        .await
    }

    /// Returns the reason why a join has timed out.
    fn join_failure(&self) -> JoinFailure {
        let refusal = self.inspect(|node, _| ContactFault::of_invite(node));
        if refusal.is_some() { JoinFailure::InviteRefused } else { JoinFailure::NoAnswer }
    }

    fn join_timeout(&self) -> Duration {
        self.inspect(|node, _| node.config().membership.join_timeout)
    }
}

impl<P: Peer> State<P> {
    pub(crate) fn join(&mut self, now: Instant, contact: &P) -> Result<(), CommandError> {
        self.node.join(now, contact.clone())?;
        self.startup.handle_join(self.node.node_mut(), now, contact);
        Ok(())
    }
}

/// The reason why [`Handle::join`] failed. Events have [`gossip_core::JoinError`] instead, which only covers contacts
/// that do not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinFailure {
    /// The node rejected the join command.
    Command(CommandError),
    /// The contact did not respond within `membership.join_timeout`. The node keeps retrying.
    NoAnswer,
    /// The node left or was closed first.
    Closed,
    /// The cluster has rejected the node's invite. [`Handle::contact_troubles`] gives the reason. The node keeps
    /// retrying.
    InviteRefused,
    /// The timeout expired while the node's task was not running, because its executor has stopped or is blocked.
    Stalled,
}

impl fmt::Display for JoinFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(error) => write!(f, "cannot join: {error}"),
            Self::NoAnswer => f.write_str(
                "the contact does not answer: check the address and the firewall, and that a node with the same \
                 cluster label is running there; the node keeps retrying in the background, and `contact_troubles` \
                 reports invalid contacts",
            ),
            Self::Closed => f.write_str("the node has left or was stopped, or its runtime has shut down"),
            Self::Stalled => f.write_str("the node is not running, because its executor has stopped or is blocked"),
            Self::InviteRefused => f.write_str(
                "the cluster has refused this node's invite: it has expired or was revoked, or the contact's clock is \
                 wrong; `contact_troubles` gives the reason",
            ),
        }
    }
}

impl std::error::Error for JoinFailure {}

/// Tests whether another node responds at the advertised address, if this node has no peers. An adapter calls this when
/// a contact resolves to that address, but its socket is not bound to it.
pub fn test_own_address<P: Peer>(node: &mut Node<P>, now: Instant) {
    node.test_own_address(now);
}
