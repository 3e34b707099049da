//! Writing, reading and watching keys.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use gossip_core::kv::{Content, KvError, Scope, Version, VersionAllocator, WriteOptions};
use gossip_core::watch::{KeyEntry, KeyUpdate, KeyView};
use gossip_core::{Bytes, Peer};

use crate::coop::Coop;
use crate::handle::Handle;
use crate::watchers::KeyWatcher;

/// # Keys
///
/// Reads return what the local replica has. Until [`Handle::ready`] returns, it may be missing any key: see
/// [`Node::kv_completeness`](gossip_core::Node::kv_completeness).
impl<P: Peer> Handle<P> {
    /// Writes a key. A node may write any key in [`Scope::Shared`], but only its own in [`Scope::Own`].
    pub fn set(&self, scope: Scope, key: impl AsRef<[u8]>, value: &[u8]) -> Result<Version, KvError> {
        let key = key.as_ref();
        self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            state.node.set(now, scope, key, value)
        })
    }

    /// Returns the value of a key and the version that wrote it, from the local replica. Counters, sets and other typed
    /// values have no bytes: [`Handle::content`] reads them.
    pub fn get(&self, scope: Scope, key: impl AsRef<[u8]>) -> Option<(Vec<u8>, Version)> {
        self.copy_value(scope, key.as_ref())
    }

    fn copy_value(&self, scope: Scope, key: &[u8]) -> Option<(Vec<u8>, Version)> {
        self.shared().read(|state| {
            let kv = state.node.node().kv();
            kv.get(scope, key).map(|entry| (entry.value.to_vec(), entry.version))
        })
    }

    /// Deletes a key, under the rules of [`Handle::set`].
    pub fn delete(&self, scope: Scope, key: impl AsRef<[u8]>) -> Result<Version, KvError> {
        let key = key.as_ref();
        self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            state.node.delete(now, scope, key)
        })
    }

    /// Returns the keys that start with `prefix`, in ascending order, with their values. The scope `None` selects the
    /// shared keys and the own keys of all members, including those that are down.
    ///
    /// ```
    /// use gossip_core::kv::Scope;
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// for entry in cluster.keys(Scope::Shared, "route/") {
    ///     println!("{:?} = {:?}", entry.key, entry.value);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn keys(&self, scope: impl Into<Option<Scope>>, prefix: impl AsRef<[u8]>) -> Vec<KeyEntry> {
        let prefix = prefix.as_ref();
        let scope = scope.into();
        self.inspect(|node, _| KeyEntry::list(&node.kv(), scope, prefix))
    }

    /// Watches the keys that [`Handle::keys`] lists: first their current state, then their changes.
    ///
    /// ```
    /// use gossip_core::watch::KeyUpdate;
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// let mut routes = cluster.watch_keys(None, "route/");
    /// while let Some(updates) = routes.recv().await {
    ///     for update in updates {
    ///         match update {
    ///             KeyUpdate::Set(entry) => println!("{:?} = {:?}", entry.key, entry.value),
    ///             KeyUpdate::Deleted { key, .. } => println!("{key:?} is gone"),
    ///         }
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn watch_keys(&self, scope: impl Into<Option<Scope>>, prefix: impl AsRef<[u8]>) -> KeyWatch<P> {
        let prefix = prefix.as_ref();
        let view = KeyView::new(scope.into(), prefix);
        let watcher = self.shared().run(|state, _| state.watchers.add_keys(prefix, view));
        KeyWatch { handle: self.clone(), coop: self.coop().clone(), watcher, is_first: true }
    }

    /// Like [`Handle::set`], with a TTL or other [`WriteOptions`].
    ///
    /// A condition is checked against the local replica, and the call never waits.
    ///
    /// # Errors
    /// Returns the same errors as [`Handle::set`]. A conditional write fails with [`KvError::Incomplete`] while the node
    /// is joining, and for a few round trips after a pause of the process. Await [`Handle::ready`], and try again.
    pub fn set_with(
        &self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        let key = key.as_ref();
        self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            state.node.node_mut().kv_mut(now).set_with(scope, key, value, options)
        })
    }

    /// Sets an ephemeral key in this member's own namespace. The key is deleted when the member leaves or restarts,
    /// and no member shows it alongside the generation of a later run.
    ///
    /// Other members drop it a minute after declaring the member down, and restore it if the member returns.
    ///
    /// ```
    /// use gossip_core::kv::Scope;
    /// # fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// cluster.set_for_run("shard/7", b"ready")?;
    /// assert!(cluster.get(Scope::Own(cluster.id()), "shard/7").is_some());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Handle::set`].
    pub fn set_for_run(&self, key: impl AsRef<[u8]>, value: &[u8]) -> Result<Version, KvError> {
        let options = WriteOptions { expires: Some(WriteOptions::THIS_RUN), ..WriteOptions::default() };
        self.set_with(Scope::Own(self.id()), key.as_ref(), value, &options)
    }

    /// Like [`Handle::set_with`], but writes nothing and returns `None` if the key already has this value and lifetime.
    /// See [`KvMut::set_if_changed`](gossip_core::kv::KvMut::set_if_changed).
    ///
    /// ```
    /// use gossip_core::kv::{Scope, WriteOptions};
    /// # fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    ///
    /// let own = Scope::Own(cluster.id());
    /// let for_run = WriteOptions { expires: Some(WriteOptions::THIS_RUN), ..WriteOptions::default() };
    /// assert!(cluster.set_if_changed(own, "load", b"low", &for_run)?.is_some());
    /// assert!(cluster.set_if_changed(own, "load", b"low", &for_run)?.is_none());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Handle::set_with`], even if the value is unchanged.
    pub fn set_if_changed(
        &self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<Option<Version>, KvError> {
        let key = key.as_ref();
        self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            state.node.node_mut().kv_mut(now).set_if_changed(scope, key, value, options)
        })
    }

    /// Changes a counter, a set or another typed value. See [`KvMut::update`](gossip_core::kv::KvMut::update). The rules
    /// of [`Handle::with`] apply to `change`.
    ///
    /// # Errors
    /// Returns the same errors as [`Handle::set`], and [`KvError::HasTtl`] if the key expires. To update such a key,
    /// call [`KvMut::update_with`](gossip_core::kv::KvMut::update_with) inside [`Handle::with`].
    pub fn update<R>(
        &self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        change: impl FnOnce(&mut Content, &mut VersionAllocator<'_>) -> R,
    ) -> Result<(Version, R), KvError> {
        let key = key.as_ref();
        self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            state.node.node_mut().kv_mut(now).update(scope, key, change)
        })
    }

    /// Returns the content of a key of any type: a value, a counter, a set and so on. Returns `None` if the key does
    /// not exist.
    pub fn content(&self, scope: Scope, key: impl AsRef<[u8]>) -> Option<Content> {
        let key = key.as_ref();
        self.shared().read(|state| state.node.node().kv().content(scope, key))
    }

    /// Like [`Handle::set`], without copying a long value. See [`KvMut::set_bytes`](gossip_core::kv::KvMut::set_bytes).
    pub fn set_bytes(&self, scope: Scope, key: impl AsRef<[u8]>, value: Bytes) -> Result<Version, KvError> {
        let key = key.as_ref();
        self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            state.node.set_bytes(now, scope, key, value)
        })
    }

    /// Like [`Handle::get`], without copying a long value.
    pub fn get_bytes(&self, scope: Scope, key: impl AsRef<[u8]>) -> Option<(Bytes, Version)> {
        self.share_value(scope, key.as_ref())
    }

    fn share_value(&self, scope: Scope, key: &[u8]) -> Option<(Bytes, Version)> {
        self.shared().read(|state| {
            let holding = state.node.node().kv().key(scope, key)?;
            Some((holding.value_bytes()?, holding.entry()?.version))
        })
    }
}

/// The changes of some keys, returned by [`Handle::watch_keys`]. It also implements [`futures_core::Stream`].
///
/// A slow reader receives the latest value of each key and never gets a lag error.
#[derive(Debug)]
pub struct KeyWatch<P: Peer> {
    handle: Handle<P>,
    coop: Coop,
    watcher: Arc<KeyWatcher>,
    is_first: bool,
}

impl<P: Peer> KeyWatch<P> {
    /// The first call returns all current keys immediately, even if there are none. Later calls wait for
    /// changes, and return at most one for each key. Returns `None` once the node has stopped. This method is cancel
    /// safe.
    pub async fn recv(&mut self) -> Option<Vec<KeyUpdate>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl<P: Peer> Stream for KeyWatch<P> {
    type Item = Vec<KeyUpdate>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { handle, coop, watcher, is_first } = self.get_mut();
        coop.poll(cx, || {
            watcher.waker.register(cx.waker());
            let is_first = std::mem::take(is_first);
            handle.shared().read(|state| match watcher.view().refresh(&state.node.node().kv()) {
                updates if is_first || !updates.is_empty() => Poll::Ready(Some(updates)),
                _ if state.has_ended() => Poll::Ready(None),
                _ => Poll::Pending,
            })
        })
    }
}
