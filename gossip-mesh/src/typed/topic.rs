//! Typed pub/sub topics.

use std::borrow::Borrow;
use std::net::SocketAddr;

use super::Value;
use crate::codec::Codec;
use crate::error::Result;
use crate::mesh::Mesh;
use crate::messages::{self, Message, MessageId, SendOptions};
use crate::subscription::Subscription;
use crate::transport::Address;

/// A topic whose messages have the type `T`, returned by [`Mesh::typed_topic`].
#[derive(Debug)]
pub struct Topic<T, P: Address = SocketAddr> {
    topic: messages::Topic<P>,
    codec: Codec<T>,
}

/// # Typed messages, requests and tasks
impl<P: Address> Mesh<P> {
    /// Like [`Mesh::topic`], for messages of one type.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// #[derive(serde::Serialize, serde::Deserialize)]
    /// struct Deploy {
    ///     version: u32,
    /// }
    ///
    /// let mut deploys = other.typed_topic::<Deploy>("deploy").subscribe();
    /// mesh.typed_topic::<Deploy>("deploy").publish(Deploy { version: 2 }).await?;
    /// assert_eq!(deploys.next().await.unwrap()?.payload.version, 2);
    /// # Ok(()) });
    /// ```
    pub fn typed_topic<T: Value>(&self, name: &str) -> Topic<T, P> {
        Topic { topic: self.topic(name), codec: Codec::JSON_OR_EMPTY }
    }
}

impl<T: Value, P: Address> Topic<T, P> {
    /// Like [`messages::Topic::publish`].
    ///
    /// # Errors
    /// Returns the same errors as that method. Also fails if JSON cannot represent the value.
    pub async fn publish(&self, value: impl Borrow<T>) -> Result<MessageId> {
        self.publish_with(SendOptions::new(), value).await
    }

    /// Like [`messages::Topic::publish_with`].
    ///
    /// # Errors
    /// Returns the same errors as [`Topic::publish`].
    pub async fn publish_with(&self, options: SendOptions<'_>, value: impl Borrow<T>) -> Result<MessageId> {
        let payload = self.codec.encode(value.borrow(), || "the message".into())?;
        self.topic.publish_with(options, payload).await
    }

    /// Like [`messages::Topic::subscribe`]. A message of a different type is a [`Decode`](crate::ErrorKind::Decode)
    /// error, after which the subscription continues.
    pub fn subscribe(&self) -> Subscription<Result<Message<T>>> {
        let codec = self.codec;
        self.topic.subscribe().convert(move |message| {
            let Message { id, from, topic, payload } = message?;
            let payload = codec.decode(payload, || format!("a message from {from} to \"{}\"", topic.escape_ascii()))?;
            Ok(Message { id, from, topic, payload })
        })
    }
}

impl<T, P: Address> Clone for Topic<T, P> {
    fn clone(&self) -> Self {
        Self { topic: self.topic.clone(), codec: self.codec }
    }
}
