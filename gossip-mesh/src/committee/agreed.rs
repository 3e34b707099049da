//! Keys whose reads and writes are linearizable.

use std::net::SocketAddr;

use bytes::Bytes;
use gossip_committee::registry::{Command, Condition, Reply};

use super::{AgreedMap, COMMITTEE_TIMEOUT};
use crate::codec::Codec;
use crate::error::{Error, ErrorKind, Result};
use crate::internal::CommitteeExt as _;
use crate::mesh::Mesh;
use crate::transport::Address;

/// The linearizable (agreed) key-value store, returned by [`Mesh::agreed`]. Every call requires a majority of the
/// committee. After ten seconds without one, the call fails with [`ErrorKind::Timeout`], but a write may still be
/// applied later.
#[derive(Clone, Debug)]
pub struct AgreedKeys<P: Address = SocketAddr>(pub(super) Mesh<P>);

/// The value of an agreed key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Agreed<T = Bytes> {
    /// The value.
    pub value: T,
    /// The version, which increases with each write.
    pub version: u64,
}

/// # Linearizable keys
impl<P: Address> Mesh<P> {
    /// Returns the linearizable key-value store that the committee maintains.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// let version = mesh.agreed().set("release", "v1").await?;
    /// mesh.agreed().set_if("release", version, "v2").await?;
    /// assert_eq!(mesh.agreed().get("release").await?.unwrap().value, "v2");
    /// # Ok(()) });
    /// ```
    pub fn agreed(&self) -> AgreedKeys<P> {
        AgreedKeys(self.clone())
    }
}

impl<P: Address> AgreedKeys<P> {
    /// Returns the agreed keys with a prefix, whose values are bytes.
    pub fn keys(&self, prefix: &str) -> AgreedMap<Bytes, P> {
        AgreedMap::new(self.clone(), prefix, Codec::BYTES)
    }

    /// Returns the agreed keys with a prefix, whose values are stored as JSON.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// let shards = mesh.agreed().map::<u32>("shards/");
    /// shards.set("users", 8).await?;
    /// assert_eq!(shards.list().await?["users"].value, 8);
    /// # Ok(()) });
    /// ```
    #[cfg(feature = "serde")]
    pub fn map<T: serde::Serialize + serde::de::DeserializeOwned + 'static>(&self, prefix: &str) -> AgreedMap<T, P> {
        AgreedMap::new(self.clone(), prefix, Codec::JSON)
    }

    /// Reads a key. The result reflects every write acknowledged before this call.
    ///
    /// # Errors
    /// Returns an error if there is no committee, or the request times out.
    pub async fn get(&self, key: &str) -> Result<Option<Agreed>> {
        let committee = self.0.committee();
        committee.exists().await?;
        let found = committee.get_within(key, COMMITTEE_TIMEOUT).await?;
        Ok(found.map(|agreed| Agreed { value: agreed.value.into(), version: agreed.version }))
    }

    /// Sets a key, and returns its new version.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::get`]. Also fails if the key or value is too long.
    pub async fn set(&self, key: &str, value: impl Into<Bytes>) -> Result<u64> {
        self.write(key, Some(value.into()), Condition::Always).await
    }

    /// Sets a key only if it has the given version (compare-and-swap). A key that does not exist has version 0.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::set`], and [`ErrorKind::Conflict`].
    pub async fn set_if(&self, key: &str, version: u64, value: impl Into<Bytes>) -> Result<u64> {
        self.write(key, Some(value.into()), Condition::Version(version)).await
    }

    /// Deletes a key. Returns `false` if it did not exist.
    ///
    /// # Errors
    /// Returns the same errors as [`AgreedKeys::get`].
    pub async fn delete(&self, key: &str) -> Result<bool> {
        match self.decide(Command::Write { key: key.into(), value: None, condition: Condition::Always }).await? {
            Reply::Done(_) => Ok(true),
            Reply::Unknown => Ok(false),
            other => Err(denied(key, &other)),
        }
    }

    async fn write(&self, key: &str, value: Option<Bytes>, condition: Condition) -> Result<u64> {
        match self.decide(Command::Write { key: key.into(), value: value.map(Vec::from), condition }).await? {
            Reply::Done(version) => Ok(version),
            other => Err(denied(key, &other)),
        }
    }

    async fn decide(&self, command: Command) -> Result<Reply> {
        let committee = self.0.committee();
        committee.exists().await?;
        committee.decide(&command, COMMITTEE_TIMEOUT).await
    }
}

fn denied(key: &str, reply: &Reply) -> Error {
    let (kind, why) = match reply {
        Reply::Conflict(0) => (ErrorKind::Conflict, "does not exist".into()),
        Reply::Conflict(version) => (ErrorKind::Conflict, format!("has version {version}")),
        Reply::Full => (ErrorKind::Busy, "cannot be stored: the committee has too many keys".into()),
        _ => (
            ErrorKind::Invalid,
            "is empty or too long, or its value is too long: the limits are 256 bytes for a key and 8192 bytes for a \
             value"
                .into(),
        ),
    };
    Error::new(kind, format!("the agreed key {key:?} {why}"))
}
