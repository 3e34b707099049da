//! Listing and watching the live members together with their own keys.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use atomic_waker::AtomicWaker;
use futures_core::Stream;
use gossip_core::watch::{MemberState, MemberStateUpdate, MemberStateView};
use gossip_core::{Event, Peer};

use crate::by_prefix::ByPrefix;
use crate::coop::Coop;
use crate::handle::Handle;

/// # Members with their keys
impl<P: Peer> Handle<P> {
    /// Watches the list of [`Handle::member_states`]: first its current state, then its changes.
    ///
    /// Each update contains all of one member's keys under `prefix`. To follow thousands of keys per member, use
    /// [`Handle::watch_keys`].
    ///
    /// ```
    /// use gossip_core::watch::MemberStateUpdate::{Changed, Down, Left, Up};
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// let mut states = cluster.watch_member_states("shard/");
    /// while let Some(updates) = states.recv().await {
    ///     for update in updates {
    ///         match update {
    ///             Up(state) | Changed(state) => println!("{:?} has {} shards", state.member.name, state.keys.len()),
    ///             Down(state) | Left(state) => println!("{:?} is gone", state.member.name),
    ///         }
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn watch_member_states(&self, prefix: impl AsRef<[u8]>) -> MemberStateWatch<P> {
        let prefix = prefix.as_ref();
        let watcher = self.shared().run(|state, _| state.state_watchers.add(prefix, state.watchers.members.add()));
        MemberStateWatch { handle: self.clone(), coop: self.coop().clone(), watcher }
    }

    /// Returns the [live members](Handle::live_members), each with its own keys that start with `prefix`. A member that
    /// has restarted never has the [ephemeral keys](Handle::set_for_run) of an earlier run.
    pub fn member_states(&self, prefix: impl AsRef<[u8]>) -> Vec<MemberState<P>> {
        let mut view = MemberStateView::new(prefix);
        self.inspect(|node, _| view.refresh(node));
        view.states().cloned().collect()
    }
}

/// The changes of the live members and their keys, returned by [`Handle::watch_member_states`]. It also implements
/// [`futures_core::Stream`].
///
/// A slow reader receives the latest state of each member and never gets a lag error.
#[derive(Debug)]
pub struct MemberStateWatch<P: Peer> {
    handle: Handle<P>,
    coop: Coop,
    watcher: Arc<StateWatcher<P>>,
}

impl<P: Peer> MemberStateWatch<P> {
    /// The first call returns all live members immediately. Later calls wait for changes, and return at most
    /// one for each member. Returns `None` once the node has stopped. This method is cancel safe.
    pub async fn recv(&mut self) -> Option<Vec<MemberStateUpdate<P>>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns a copy of the list after all changes that were received, sorted by id.
    pub fn states(&self) -> Vec<MemberState<P>> {
        self.watcher.view().states().cloned().collect()
    }
}

impl<P: Peer> Stream for MemberStateWatch<P> {
    type Item = Vec<MemberStateUpdate<P>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { handle, coop, watcher } = self.get_mut();
        coop.poll(cx, || {
            watcher.waker.register(cx.waker());
            handle.shared().read(|state| match watcher.view().refresh(state.node.node()) {
                updates if !updates.is_empty() => Poll::Ready(Some(updates)),
                _ if state.has_ended() => Poll::Ready(None),
                _ => Poll::Pending,
            })
        })
    }
}

#[derive(Debug)]
struct StateWatcher<P> {
    /// Never lock the node while holding this lock.
    view: Mutex<MemberStateView<P>>,
    /// It is also woken when the member table changes and when the node stops.
    waker: Arc<AtomicWaker>,
}

impl<P> StateWatcher<P> {
    fn view(&self) -> MutexGuard<'_, MemberStateView<P>> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes the changes of keys to all watches of member states.
pub(crate) struct StateWatchers<P> {
    watchers: ByPrefix<StateWatcher<P>>,
}

impl<P: Peer> StateWatchers<P> {
    pub(crate) fn new() -> Self {
        Self { watchers: ByPrefix::default() }
    }

    fn add(&mut self, prefix: &[u8], waker: Arc<AtomicWaker>) -> Arc<StateWatcher<P>> {
        let watcher = Arc::new(StateWatcher { view: Mutex::new(MemberStateView::new(prefix)), waker });
        self.watchers.add(prefix, &watcher);
        watcher
    }

    pub(crate) fn handle_event(&mut self, event: &Event<P>, woken: &mut Vec<Waker>) {
        self.watchers.visit_concerned(event, |watcher| {
            if watcher.view().handle_event(event) {
                woken.extend(watcher.waker.take());
            }
        });
    }
}
