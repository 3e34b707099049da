//! The handle of a member's part in the committee.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use gossip_committee::registry::{Client, ClientNews, Command, Registry, Reply};
use gossip_committee::{Answer, Committee, Faults, Mode, Trouble};
use gossip_core::{Instant, KeyPair, Members, Node, NodeId, Peer};
use gossip_handle::Handle;
use gossip_store::Log;
use tokio::sync::watch;

use crate::clock::{LeaseClock, SystemClock};
use crate::error::Error;
use crate::shared::Shared;
use crate::worker::run;

/// A member's part in the cluster's committee. Cheap to clone. It runs as long as the node, even if all clones are dropped.
pub struct CommitteeHandle<P: Peer> {
    pub(crate) shared: Arc<Shared<P>>,
}

impl<P: Peer> Clone for CommitteeHandle<P> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<P: Peer> fmt::Debug for CommitteeHandle<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommitteeHandle").field("me", &self.shared.me).finish_non_exhaustive()
    }
}

impl<P: Peer> CommitteeHandle<P> {
    /// Starts this member's part. `folder` holds its log. A member without one loses its seat when it stops, until the
    /// others have given it back.
    ///
    /// # Errors
    /// [`Error::InUse`]: the node has a committee already. [`Error::Stopped`]: the log cannot be read.
    pub fn start(handle: &Handle<P>, folder: Option<&Path>) -> Result<Self, Error> {
        let opened = folder.map(Log::open).transpose().inspect_err(|error| {
            tracing::error!("{error}; {}", error.hint.as_deref().unwrap_or_default());
        });
        let (log, found) = opened.map_err(|_| Error::Stopped)?.unzip();
        let (bytes, synced) = found.flatten().map(|found| (found.bytes, found.synced)).unzip();
        let client = handle.with(|node, now| Client::open(node, now, bytes.as_deref(), synced.unwrap_or(0), None));
        let client = handle.attach(client).ok_or(Error::InUse)?;
        let host = client.clone();
        let committee = Self::hosted(move |f| host.with(f));
        let worker = committee.clone();
        thread::Builder::new()
            .name("gossip-committee".into())
            .spawn(move || run(&worker, &client, log))
            .map_err(|_| Error::Stopped)?;
        Ok(committee)
    }

    /// Creates a handle for a program that runs the [`Client`] itself. That program writes the log, passes the client's
    /// news to [`Self::deliver`], and calls [`Self::close`] at its end.
    ///
    /// `host` locks client and node, and calls its argument once, also after the node is closed.
    pub fn hosted(host: impl Fn(&mut dyn FnMut(&mut Client, &mut Node<P>, Instant)) + Send + Sync + 'static) -> Self {
        Self::hosted_with_clock(host, SystemClock)
    }

    /// As [`Self::hosted`], for a node that runs in virtual time.
    pub fn hosted_with_clock(
        host: impl Fn(&mut dyn FnMut(&mut Client, &mut Node<P>, Instant)) + Send + Sync + 'static,
        clock: impl LeaseClock,
    ) -> Self {
        Self { shared: Arc::new(Shared::new(Box::new(host), Box::new(clock))) }
    }

    /// Hands news of a [hosted](Self::hosted) client to those that wait for them. The client must not be locked.
    pub fn deliver(&self, news: ClientNews) {
        self.shared.deliver(news);
    }

    /// Ends all waiting calls and all claims. Their locks pass on when the lease is over.
    pub fn close(&self) {
        self.shared.close();
    }

    /// Sets the key pair by which this member signs in a committee whose members may lie.
    pub fn set_key_pair(&self, key: KeyPair) {
        self.with(|layer, _, _| layer.set_key_pair(key));
    }

    /// Locks node and committee, and calls `f` with both and the current time. The rules of [`Handle::with`] apply.
    pub fn with<R>(&self, f: impl FnOnce(&mut Committee<Registry>, &mut Node<P>, Instant) -> R) -> R {
        self.with_client(|client, node, now| f(client.committee_mut(), node, now))
    }

    /// As [`Self::with`], for the client around the committee.
    pub fn with_client<R>(&self, f: impl FnOnce(&mut Client, &mut Node<P>, Instant) -> R) -> R {
        self.shared.with(f)
    }

    /// Everything that is wrong with this member's part in the committee.
    pub fn troubles(&self) -> Vec<Trouble> {
        self.with_client(|client, node, now| client.troubles(node, now))
    }

    /// Whether the committee can decide, as far as this member knows.
    pub fn mode(&self) -> Mode {
        self.with(|layer, node, _| layer.mode(node))
    }

    /// Follows the committee from now on, so that this member hears of its decisions at once.
    pub fn follow(&self) {
        self.with_client(Client::follow);
    }

    /// Whether this member gets each decision, and has caught up since it began to follow.
    pub fn is_following(&self) -> bool {
        self.with_client(|client, _, _| client.is_following())
    }

    /// Brings this member's state up to date. Returns false if no majority confirms that within about two seconds, so
    /// that [`Self::known`] may show old facts. Cancel safe.
    pub async fn catch_up(&self) -> bool {
        let mut changes = self.changes();
        let check = self.with_client(Client::check);
        loop {
            match self.with_client(|client, _, _| client.is_current(check)) {
                None if changes.next().await => {}
                outcome => return outcome == Some(true),
            }
        }
    }

    /// Subscribes to decisions and changes of the mode.
    pub fn changes(&self) -> Changes {
        Changes(self.shared.changed.subscribe())
    }

    /// Calls `f` with the state that this member knows, and the cluster's members. It catches up first if the member has
    /// just begun to follow. `None` if there is no committee. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn known<R>(&self, f: impl Fn(&Registry, &Members<'_, P>) -> R) -> Result<Option<R>, Error> {
        self.follow();
        let mut changes = self.changes();
        loop {
            let known = self.with_client(|client, node, _| match client.committee().machine() {
                Some(registry) => client.is_following().then(|| Some(f(registry, &node.members()))),
                None => client.committee().seats().is_empty().then_some(None),
            });
            match known {
                Some(known) => return Ok(known),
                None if changes.next().await => {}
                None => return Err(Error::Stopped),
            }
        }
    }

    /// Asks for a decision, and waits for it without a time limit: without a majority there is none. A caller that stops
    /// waiting does not take the command back.
    ///
    /// # Errors
    /// All but [`Error::Denied`].
    pub async fn ask(&self, command: &Command) -> Result<Reply, Error> {
        let answer = self.shared.call(|callers, client, node, now| Ok(callers.answer(client.ask(node, now, command)?)));
        match answer?.await? {
            Answer::Machine(reply) => Ok(reply),
            _ => Err(Error::Version),
        }
    }

    /// Founds the committee, or changes its members. New ones join as soon as they can be reached: see [`Self::seated`].
    /// An existing committee keeps the faults that it tolerates. A founding waits for the consent of all named members.
    ///
    /// # Errors
    /// As [`Self::ask`]. [`gossip_committee::Refused::Exists`]: a committee of other members was founded meanwhile.
    /// [`gossip_committee::Refused::PartialView`]: this member knows no committee, and has refused keys.
    pub async fn set_members(&self, members: &[NodeId], faults: Faults) -> Result<(), Error> {
        if self.may_miss_committee() {
            return Err(gossip_committee::Refused::PartialView.into());
        }
        self.force_members(members, faults).await
    }

    /// Whether this member knows no committee, and has refused keys. One of those keys may announce a committee.
    pub fn may_miss_committee(&self) -> bool {
        self.with(|layer, node, _| !layer.exists() && node.has_refused_keys())
    }

    /// As [`Self::set_members`], but a member that has refused keys founds a committee, too. If the cluster has one
    /// already, a lock can then have two holders.
    ///
    /// # Errors
    /// As [`Self::ask`]. [`gossip_committee::Refused::Exists`]: a committee of other members was founded meanwhile.
    pub async fn force_members(&self, members: &[NodeId], faults: Faults) -> Result<(), Error> {
        // A member that founds alone has nobody to ask, so that succeeds even after the node is closed.
        let is_alone = members == [self.shared.me] && !*self.shared.changed.borrow();
        if is_alone && self.with(|layer, node, now| layer.found(node, now, members, faults)).is_ok() {
            return Ok(());
        }
        let answer = self
            .shared
            .call(|callers, client, node, now| Ok(callers.answer(client.set_members(node, now, members, faults)?)));
        answer?.await.map(drop)
    }

    /// Waits until all these members have a seat. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn seated(&self, members: &[NodeId]) -> Result<(), Error> {
        let mut changes = self.changes();
        while !self.with(|layer, _, _| members.iter().all(|id| layer.seats().contains(id))) {
            if !changes.next().await {
                return Err(Error::Stopped);
            }
        }
        Ok(())
    }
}

/// A subscription to decisions and changes of the mode, from [`CommitteeHandle::changes`].
#[derive(Clone, Debug)]
pub struct Changes(watch::Receiver<bool>);

impl Changes {
    /// Waits until something has changed since the last call. Returns false once the node is closed. Cancel safe.
    pub async fn next(&mut self) -> bool {
        *self.0.borrow() && self.0.changed().await.is_ok() && *self.0.borrow()
    }
}
