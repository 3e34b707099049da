//! Dynamic dispatch into the node, so that the protocols are compiled only once.

use std::time::Duration;

use gossip_core::broadcast::{BroadcastError, MessageId, SendOptions, Survey};
use gossip_core::direct::DirectId;
use gossip_core::internal::NodeHandOverExt;
use gossip_core::kv::{DiffId, KvError, Scope, Version, WriteOptions};
use gossip_core::{Bytes, CommandError, Event, Instant, Lane, Node, NodeId, PacketError, Peer, Transmit};

/// The methods of [`Node`] that pull in most of its code. A crate that calls them directly instantiates the protocols
/// again for its address type. Calls through this trait reuse the code of the crate that created the
/// [`Driver`](crate::Driver).
pub(crate) trait Calls<P: Peer>: Send {
    fn node(&self) -> &Node<P>;
    fn node_mut(&mut self) -> &mut Node<P>;

    fn handle_packet(&mut self, now: Instant, lane: Lane, from: &P, packet: &mut [u8]) -> Result<(), PacketError>;
    fn handle_timeout(&mut self, now: Instant);
    fn handle_wall_clock(&mut self, now: Instant, unix_ms: u64);
    fn handle_sleep(&mut self, now: Instant, time: Duration);
    fn handle_unreachable(&mut self, now: Instant, peer: &P);
    fn handle_too_large(&mut self, now: Instant, peer: &P, len: usize);
    fn handle_no_stream(&mut self, now: Instant, peer: &P);
    fn poll_transmit(&mut self, now: Instant, lane: Lane, buf: &mut [u8]) -> Option<Transmit<P>>;
    fn poll_event(&mut self) -> Option<Event<P>>;
    fn poll_timeout(&self) -> Option<Instant>;

    fn join(&mut self, now: Instant, contact: P) -> Result<(), CommandError>;
    fn leave(&mut self, now: Instant);
    fn flush(&mut self, now: Instant, deadline: Instant);
    fn drain(&mut self, now: Instant, deadline: Instant);
    fn force_leave(&mut self, now: Instant, id: NodeId) -> Result<(), CommandError>;
    fn send_to(&mut self, now: Instant, to: NodeId, port: u8, data: &[u8]) -> Result<DirectId, CommandError>;
    fn send_bytes_to(&mut self, now: Instant, to: NodeId, port: u8, data: Bytes) -> Result<DirectId, CommandError>;

    fn set(&mut self, now: Instant, scope: Scope, key: &[u8], value: &[u8]) -> Result<Version, KvError>;
    fn set_bytes(&mut self, now: Instant, scope: Scope, key: &[u8], value: Bytes) -> Result<Version, KvError>;
    fn delete(&mut self, now: Instant, scope: Scope, key: &[u8]) -> Result<Version, KvError>;
    fn diff(&mut self, now: Instant, with: NodeId, within: Duration) -> Result<DiffId, KvError>;
    fn forget_acks(&mut self, now: Instant, version: Version);

    fn publish(
        &mut self,
        now: Instant,
        options: SendOptions<'_>,
        topic: &[u8],
        payload: &[u8],
    ) -> Result<MessageId, BroadcastError>;
    fn publish_bytes(
        &mut self,
        now: Instant,
        options: SendOptions<'_>,
        topic: &[u8],
        payload: Bytes,
    ) -> Result<MessageId, BroadcastError>;
    fn cancel(&mut self, now: Instant, id: MessageId) -> Result<MessageId, BroadcastError>;
    fn survey(&mut self, now: Instant, id: MessageId, survey: Survey) -> Result<(), BroadcastError>;
    fn subscribe(&mut self, now: Instant, topic: &[u8]) -> Result<(), BroadcastError>;
    fn unsubscribe(&mut self, now: Instant, topic: &[u8]);
    fn subscribe_all(&mut self, now: Instant);
}

impl<P: Peer> Calls<P> for Node<P> {
    fn node(&self) -> &Node<P> {
        self
    }

    fn node_mut(&mut self) -> &mut Node<P> {
        self
    }

    fn handle_packet(&mut self, now: Instant, lane: Lane, from: &P, packet: &mut [u8]) -> Result<(), PacketError> {
        self.handle_packet(now, lane, from, packet)
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.handle_timeout(now);
    }

    fn handle_sleep(&mut self, now: Instant, time: Duration) {
        self.handle_sleep(now, time);
    }

    fn handle_wall_clock(&mut self, now: Instant, unix_ms: u64) {
        self.handle_wall_clock(now, unix_ms);
    }

    fn handle_unreachable(&mut self, now: Instant, peer: &P) {
        self.handle_unreachable(now, peer);
    }

    fn handle_too_large(&mut self, now: Instant, peer: &P, len: usize) {
        self.handle_too_large(now, peer, len);
    }

    fn handle_no_stream(&mut self, now: Instant, peer: &P) {
        self.handle_no_stream(now, peer);
    }

    fn poll_transmit(&mut self, now: Instant, lane: Lane, buf: &mut [u8]) -> Option<Transmit<P>> {
        self.poll_transmit(now, lane, buf)
    }

    fn poll_event(&mut self) -> Option<Event<P>> {
        self.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.poll_timeout()
    }

    fn join(&mut self, now: Instant, contact: P) -> Result<(), CommandError> {
        self.join(now, contact)
    }

    fn leave(&mut self, now: Instant) {
        self.leave(now);
    }

    fn flush(&mut self, now: Instant, deadline: Instant) {
        NodeHandOverExt::flush(self, now, deadline);
    }

    fn drain(&mut self, now: Instant, deadline: Instant) {
        NodeHandOverExt::drain(self, now, deadline);
    }

    fn force_leave(&mut self, now: Instant, id: NodeId) -> Result<(), CommandError> {
        self.force_leave(now, id)
    }

    fn send_to(&mut self, now: Instant, to: NodeId, port: u8, data: &[u8]) -> Result<DirectId, CommandError> {
        self.send_to(now, to, port, data)
    }

    fn send_bytes_to(&mut self, now: Instant, to: NodeId, port: u8, data: Bytes) -> Result<DirectId, CommandError> {
        self.send_bytes_to(now, to, port, data)
    }

    fn set(&mut self, now: Instant, scope: Scope, key: &[u8], value: &[u8]) -> Result<Version, KvError> {
        self.kv_mut(now).set(scope, key, value)
    }

    fn set_bytes(&mut self, now: Instant, scope: Scope, key: &[u8], value: Bytes) -> Result<Version, KvError> {
        self.kv_mut(now).set_bytes(scope, key, value, &WriteOptions::default())
    }

    fn delete(&mut self, now: Instant, scope: Scope, key: &[u8]) -> Result<Version, KvError> {
        self.kv_mut(now).delete(scope, key)
    }

    fn diff(&mut self, now: Instant, with: NodeId, within: Duration) -> Result<DiffId, KvError> {
        self.kv_mut(now).diff(with, within)
    }

    fn forget_acks(&mut self, now: Instant, version: Version) {
        self.kv_mut(now).forget_acks(version);
    }

    fn publish(
        &mut self,
        now: Instant,
        options: SendOptions<'_>,
        topic: &[u8],
        payload: &[u8],
    ) -> Result<MessageId, BroadcastError> {
        self.broadcasts_mut(now).send_with(options, topic, payload)
    }

    fn publish_bytes(
        &mut self,
        now: Instant,
        options: SendOptions<'_>,
        topic: &[u8],
        payload: Bytes,
    ) -> Result<MessageId, BroadcastError> {
        self.broadcasts_mut(now).send_bytes(options, topic, payload)
    }

    fn cancel(&mut self, now: Instant, id: MessageId) -> Result<MessageId, BroadcastError> {
        self.broadcasts_mut(now).cancel(id)
    }

    fn survey(&mut self, now: Instant, id: MessageId, survey: Survey) -> Result<(), BroadcastError> {
        self.broadcasts_mut(now).survey(id, survey)
    }

    fn subscribe(&mut self, now: Instant, topic: &[u8]) -> Result<(), BroadcastError> {
        self.broadcasts_mut(now).subscribe(topic)
    }

    fn unsubscribe(&mut self, now: Instant, topic: &[u8]) {
        self.broadcasts_mut(now).unsubscribe(topic);
    }

    fn subscribe_all(&mut self, now: Instant) {
        self.broadcasts_mut(now).subscribe_all();
    }
}
