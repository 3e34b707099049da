//! A typed view of the agreed (linearizable) keys under a prefix.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use gossip_committee::registry::{self, Registry};

use super::agreed_watch::Watch;
use super::{Agreed, AgreedKeys, COMMITTEE_TIMEOUT, is_internal_agreed};
use crate::codec::Codec;
use crate::error::{Error, ErrorKind, Result};
use crate::keys::Change;
use crate::subscription::Subscription;
use crate::transport::Address;

/// The agreed keys that begin with a prefix, with values of one type. Its methods take and return keys without the
/// prefix. The timeouts of [`AgreedKeys`] apply.
pub struct AgreedMap<T, P: Address = SocketAddr> {
    keys: AgreedKeys<P>,
    view: View<T>,
}

/// The part of the agreed keys that a map shows.
pub(super) struct View<T> {
    pub(super) prefix: String,
    codec: Codec<T>,
}

impl<T: 'static, P: Address> AgreedMap<T, P> {
    pub(super) fn new(keys: AgreedKeys<P>, prefix: &str, codec: Codec<T>) -> Self {
        Self { keys, view: View { prefix: prefix.into(), codec } }
    }

    /// Reads a key. The result reflects every write acknowledged before this call.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::get`]. Also fails if the value has a different type.
    pub async fn get(&self, key: &str) -> Result<Option<Agreed<T>>> {
        let found = self.keys.get(&self.view.whole(key)).await?;
        found.map(|found| self.view.decode(key, found)).transpose()
    }

    /// Sets a key, and returns its new version.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::set`].
    pub async fn set(&self, key: &str, value: impl Borrow<T>) -> Result<u64> {
        let bytes = self.view.encode(key, value.borrow())?;
        self.keys.set(&self.view.whole(key), bytes).await
    }

    /// Sets a key only if it has the given version (compare-and-swap). A key that does not exist has version 0.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::set_if`].
    pub async fn set_if(&self, key: &str, version: u64, value: impl Borrow<T>) -> Result<u64> {
        let bytes = self.view.encode(key, value.borrow())?;
        self.keys.set_if(&self.view.whole(key), version, bytes).await
    }

    /// Atomically updates a value and returns the new value. If a concurrent write intervenes, `change` is called again
    /// with the value of that write.
    ///
    /// The whole value is written, so a member with an older struct drops the fields that it does not know, unless it
    /// keeps them in a map with `#[serde(flatten)]`.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// let counters = mesh.agreed().map::<u64>("counter/");
    /// let invoice = counters.update("invoice", |last| last.unwrap_or(0) + 1).await?;
    /// assert_eq!(invoice.value, 1);
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedMap::get`] and [`AgreedMap::set`]. After a `Timeout` the change may still
    /// take effect, once. Returns [`ErrorKind::Conflict`] if concurrent writers keep winning for ten seconds, in which
    /// case nothing is written. A member closer to the committee can starve the others. For fairness, have all writers
    /// hold the same [lock](crate::Mesh::lock) around their updates.
    pub async fn update(&self, key: &str, mut change: impl FnMut(Option<T>) -> T) -> Result<Agreed<T>> {
        let shared = &self.keys.0.shared;
        let deadline = shared.now() + COMMITTEE_TIMEOUT;
        loop {
            let old = self.get(key).await?;
            let old_version = old.as_ref().map_or(0, |old| old.version);
            let value = change(old.map(|old| old.value));

            let bytes = self.view.encode(key, &value)?;
            match self.keys.set_if(&self.view.whole(key), old_version, bytes).await {
                Ok(version) => return Ok(Agreed { value, version }),
                Err(error) if error.kind != ErrorKind::Conflict => return Err(error),
                Err(_) if shared.now() < deadline => {}
                Err(_) => {
                    let message = format!(
                        "could not update {}: other writers kept changing it for {COMMITTEE_TIMEOUT:?}",
                        self.view.subject(key)
                    );
                    return Err(Error::new(ErrorKind::Conflict, message).hint("use a lock to serialise its writers"));
                }
            }
        }
    }

    /// Deletes a key. Returns `false` if it did not exist.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::delete`].
    pub async fn delete(&self, key: &str) -> Result<bool> {
        self.keys.delete(&self.view.whole(key)).await
    }

    /// Reads a consistent snapshot of all keys, reflecting every write acknowledged before this call. From then on, the
    /// member receives all committee decisions.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedMap::get`]. Use [`AgreedMap::entries`] to tolerate values of a different
    /// type.
    pub async fn list(&self) -> Result<BTreeMap<String, Agreed<T>>> {
        self.entries().await?.into_iter().map(|(key, value)| Ok((key, value?))).collect()
    }

    /// Like [`AgreedMap::list`], but returns a value or a decoding error for each key.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::get`].
    pub async fn entries(&self) -> Result<BTreeMap<String, Result<Agreed<T>>>> {
        let committee = self.keys.0.committee();
        committee.follow();
        committee.await_current().await?;
        let copies = committee.read(COMMITTEE_TIMEOUT, |registry, _| {
            self.view.entries(registry).map(|(key, agreed)| (key.to_owned(), copy_of(agreed))).collect::<Vec<_>>()
        });
        let decode = |(key, found): (String, Agreed)| {
            let value = self.view.decode(&key, found);
            (key, value)
        };
        Ok(copies.await?.into_iter().flatten().map(decode).collect())
    }

    /// Yields the existing keys, followed by changes. A slow reader skips intermediate values but always receives the
    /// latest. A value of the wrong type yields an [`ErrorKind::Decode`] with [`Error::key`] set, and the watch
    /// continues.
    ///
    /// The watch yields nothing while there is no committee or this member is partitioned from it. After this call, the
    /// member receives all committee decisions.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// use gossip_mesh::keys::Change;
    ///
    /// let shards = mesh.agreed().map::<u32>("shards/");
    /// let mut changes = shards.watch();
    /// shards.set("users", 8).await?;
    /// if let Some(Ok(Change::Set(table, count))) = changes.next().await {
    ///     println!("{table} has {} shards", count.value);
    /// }
    /// # Ok(()) });
    /// ```
    pub fn watch(&self) -> Subscription<Result<Change<Agreed<T>>>> {
        Subscription::new(self.keys.0.handle().coop(), Watch::new(self.keys.0.committee(), self.view.clone()))
    }
}

pub(super) fn copy_of(agreed: &registry::Agreed) -> Agreed {
    Agreed { value: Bytes::copy_from_slice(&agreed.value), version: agreed.version }
}

impl<T> View<T> {
    pub(super) fn whole(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// The keys that the view shows, without the prefix.
    pub(super) fn entries<'a>(
        &'a self,
        registry: &'a Registry,
    ) -> impl Iterator<Item = (&'a str, &'a registry::Agreed)> {
        let shown = registry.keys.iter_from(&self.prefix).filter(|(key, _)| !is_internal_agreed(key));
        shown.map_while(|(key, agreed)| Some((key.strip_prefix(&self.prefix)?, agreed)))
    }

    fn encode(&self, key: &str, value: &T) -> Result<Bytes> {
        self.codec.encode(value, || self.subject(key))
    }

    pub(super) fn decode(&self, key: &str, found: Agreed) -> Result<Agreed<T>> {
        match self.codec.decode(found.value, || self.subject(key)) {
            Ok(value) => Ok(Agreed { value, version: found.version }),
            Err(error) => Err(Error { key: Some(key.into()), ..error }),
        }
    }

    fn subject(&self, key: &str) -> String {
        format!("the agreed key {:?}", self.whole(key))
    }
}

impl<T> Clone for View<T> {
    fn clone(&self) -> Self {
        Self { prefix: self.prefix.clone(), codec: self.codec }
    }
}

impl<T, P: Address> Clone for AgreedMap<T, P> {
    fn clone(&self) -> Self {
        Self { keys: self.keys.clone(), view: self.view.clone() }
    }
}

impl<T, P: Address> fmt::Debug for AgreedMap<T, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AgreedMap").field("prefix", &self.view.prefix).finish_non_exhaustive()
    }
}
