//! The cluster layer of a service, of the kind that is often built on chitchat. Each member advertises keys that end with
//! its process, and says when it is ready for requests. The rest of the service follows a stream of the ready members.
//!
//! `tests.rs` shows how a service uses it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures_lite::{Stream, StreamExt, stream};
use gossip_adapter_tokio_udp::{
    JoinFailure, KvError, MemberState, MemberStateUpdate, NodeId, Scope, UdpNode, WriteOptions,
};

/// The key that says whether a member accepts requests.
const READY: &str = "ready";
const FOR_RUN: WriteOptions = WriteOptions { expires: Some(WriteOptions::THIS_RUN), expect: None };

/// One run of a member that is ready for requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// The member's name.
    pub name: String,
    /// A number that is higher after each restart.
    pub generation: u64,
    /// The member's gossip address.
    pub addr: SocketAddr,
    /// The member's keys. They replicate independently, so one may arrive after the member has become ready.
    pub keys: BTreeMap<String, String>,
}

impl Member {
    fn if_ready(state: MemberState<SocketAddr>) -> Option<Self> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut keys: BTreeMap<_, _> = state.keys.iter().map(|entry| (text(&entry.key), text(&entry.value))).collect();
        let is_ready = keys.remove(READY)? == "true";

        let member = state.member;
        is_ready.then_some(Self { name: member.name?, generation: member.generation, addr: member.addr, keys })
    }
}

/// A change to the set of ready members.
// Exhaustive: a member can only be added, updated or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The member has become ready.
    Added(Member),
    /// The member's keys or address have changed.
    Updated(Member),
    /// The member is no longer ready, or has left, failed or restarted.
    Removed(Member),
}

/// This process's membership of the cluster.
#[derive(Debug)]
pub struct Cluster {
    node: UdpNode,
}

impl Cluster {
    /// Joins through the seed nodes, which are retried until they respond. The member is not ready yet.
    pub fn join(node: UdpNode, seeds: impl IntoIterator<Item: ToString>) -> Self {
        node.handle().set_contacts(seeds);
        Self { node }
    }

    /// Waits until this member has the cluster's members and their keys.
    ///
    /// # Errors
    /// Fails if the node stops first.
    pub async fn synchronised(&self) -> Result<(), JoinFailure> {
        self.node.handle().ready().await
    }

    /// Advertises a key until this process ends. Repeating the current value sends nothing.
    ///
    /// # Errors
    /// Fails if the key or value is too long, or the store is full.
    pub fn set(&self, key: &str, value: &str) -> Result<(), KvError> {
        self.node.handle().set_if_changed(self.own_scope(), key, value.as_bytes(), &FOR_RUN)?;
        Ok(())
    }

    /// Stops advertising a key.
    ///
    /// # Errors
    /// Returns [`KvError::NotFound`] if this member does not have the key.
    pub fn delete(&self, key: &str) -> Result<(), KvError> {
        self.node.handle().delete(self.own_scope(), key)?;
        Ok(())
    }

    /// Tells all members whether this one accepts requests.
    ///
    /// # Errors
    /// Fails if the store is full.
    pub fn set_ready(&self, is_ready: bool) -> Result<(), KvError> {
        self.set(READY, &is_ready.to_string())
    }

    /// Returns the ready members, including this one if it is ready.
    pub fn ready_members(&self) -> Vec<Member> {
        self.node.handle().member_states("").into_iter().filter_map(Member::if_ready).collect()
    }

    /// Returns a stream that adds each ready member, and then reports the changes. It ends when this member stops.
    pub fn changes(&self) -> impl Stream<Item = Change> + Send + Unpin + use<> {
        let mut ready = ReadyMembers::default();
        let updates = self.node.handle().watch_member_states("").flat_map(stream::iter);
        updates.flat_map(move |update| stream::iter(ready.apply(update)))
    }

    /// Returns the gossip metrics in the Prometheus text format.
    pub fn metrics(&self) -> String {
        self.node.handle().metrics().into_text()
    }

    /// Leaves gracefully, so that the other members remove this one immediately. Dropping it instead looks like a crash.
    pub async fn leave(self) {
        self.node.shutdown().await;
    }

    fn own_scope(&self) -> Scope {
        Scope::Own(self.node.handle().id())
    }
}

/// The members that one stream has added and not removed.
#[derive(Default)]
struct ReadyMembers(BTreeMap<NodeId, Member>);

impl ReadyMembers {
    fn apply(&mut self, update: MemberStateUpdate<SocketAddr>) -> Vec<Change> {
        let (id, current) = match update {
            MemberStateUpdate::Up(state) | MemberStateUpdate::Changed(state) => {
                (state.member.id, Member::if_ready(state))
            }
            MemberStateUpdate::Down(state) | MemberStateUpdate::Left(state) => (state.member.id, None),
        };
        let previous = match &current {
            Some(member) => self.0.insert(id, member.clone()),
            None => self.0.remove(&id),
        };

        match (previous, current) {
            (previous, current) if previous == current => Vec::new(),
            (Some(previous), Some(current)) if previous.generation == current.generation => {
                vec![Change::Updated(current)]
            }
            (previous, current) => {
                previous.map(Change::Removed).into_iter().chain(current.map(Change::Added)).collect()
            }
        }
    }
}
