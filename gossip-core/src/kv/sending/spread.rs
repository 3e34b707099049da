//! Sends new writes to all members as broadcast messages. A message is a packet with one delta, which holds this node's
//! writes since the last message that were not replaced yet. Anti-entropy finds what members missed.
//!
//! A write leaves at once while writes are few. Frequent writes share a message, because each message costs every
//! member far more than a write does. Many waiting writes go as one large message.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Codec as _;

use super::pending::PendingChanges;
use crate::broadcast::{Broadcast, MessageId, SendOptions};
use crate::config::{BroadcastMode, Config};
use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::repair::sync::Range;
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::kv::Section;
use crate::wire::{self, Packet, Writer};

/// Topic of these messages. Topics of applications never begin with a zero byte.
pub(crate) const TOPIC: &[u8] = crate::reserved::topic::KV;
/// Lifetime of a message. Members that miss it find its writes by anti-entropy.
const MESSAGE_LIFETIME: Duration = Duration::from_secs(5);
/// Lifetime of a message in parts. Slow links take that long, and members exchange the parts at less cost than
/// anti-entropy sends them. It ends so that outdated values do not pile up if writes exceed the capacity of the links.
const LIFE_IN_PARTS: Duration = Duration::from_secs(30);
/// Lifetime of any message in typical round trips, if that is longer.
const ROUND_TRIPS: u32 = 16;
/// Bytes of a datagram that are kept free for the headers around a message.
const HEAD: usize = 128;
/// Maximum length of a message. A message that fits no datagram goes in parts.
const MAX_MESSAGE_LEN: usize = 1 << 17;
/// Maximum number of messages sent at once. Further ones wait for `kv.push_interval`.
const AT_ONCE: usize = 16;
/// Number of times in a row that writes leave without a pause. After that they leave once in each `kv.push_interval`.
const BURST: u32 = 4;
/// Waiting writes go as one large message if they are at least `MANY_WRITES`, and fill `MANY_DATAGRAMS`.
const MANY_WRITES: u64 = 16;
const MANY_DATAGRAMS: usize = 8;
/// Maximum length of such a message. One leaves in two intervals, so an import leaves room for other payloads.
const BATCH_LEN: usize = 1 << 16;
/// Maximum number of writes that a node without other members keeps for broadcasting.
const MOST_KEPT: u64 = 32;

/// Tracks which of its writes this node has broadcast.
#[derive(Debug)]
pub(in crate::kv) struct BroadcastProgress {
    writer: Identity,
    through: u64,
    pending: PendingChanges,
    /// Each sending moves this one interval ahead, as in the generic cell rate algorithm.
    busy_until: Instant,
}

impl BroadcastProgress {
    pub(in crate::kv) fn new(writer: Identity) -> Self {
        Self { writer, through: 0, pending: PendingChanges::default(), busy_until: Instant::ZERO }
    }

    /// Returns when the next writes may leave.
    pub(in crate::kv) fn next_turn(&self, now: Instant, interval: Duration) -> Instant {
        now.max(self.busy_until.saturating_sub(interval * (BURST - 1)))
    }

    /// Starts anew if the node writes under another identity. Other members have its earlier writes or will find them.
    pub(in crate::kv) fn begin(&mut self, writer: Identity, before: u64) {
        if self.writer != writer {
            *self = Self { through: before, ..Self::new(writer) };
        }
    }
}

/// Whether new writes are sent as broadcast messages.
pub(in crate::kv) fn is_by_message(config: &Config) -> bool {
    config.broadcast.enabled && config.broadcast.mode == BroadcastMode::Tree
}

/// Returns the options for sending a message of this length.
fn options<P: Peer>(cx: &Cx<'_, P>, len: usize) -> SendOptions<'static> {
    let fits = len <= cx.config.transport.datagram_mtu.saturating_sub(HEAD);
    let least = if fits { MESSAGE_LIFETIME } else { LIFE_IN_PARTS };
    SendOptions::new().expires(least.max(cx.table.typical_round_trip() * ROUND_TRIPS))
}

impl<P: Peer> KvState<P> {
    /// Reads the writes that have arrived as broadcast messages, and sends new ones of this node.
    pub(crate) fn exchange(&mut self, cx: &mut Cx<'_, P>, broadcast: &mut Broadcast<P>) {
        if broadcast.has_internal() {
            for message in broadcast.take_internal().iter().filter(|message| message.topic() == TOPIC) {
                self.handle_message(cx, message.id, message.payload());
            }
        }
        self.fetch_more(cx, |cx, writer| broadcast.is_arriving_in_parts(cx, writer, TOPIC));
        if !Self::is_by_message(cx) || !self.is_message_due(cx) {
            return;
        }
        let interval = cx.config.kv.push_interval;
        self.progress.busy_until = self.progress.busy_until.max(cx.now) + interval;
        if self.next_batch(cx).is_some_and(|batch| self.publish(cx, broadcast, batch)) {
            self.push_at = Some(cx.now + interval * 2);
            return;
        }
        for _ in 0..AT_ONCE {
            let Some(message) = self.next_message(cx) else { return };
            if !self.publish(cx, broadcast, message) {
                break;
            }
        }
        self.push_at = Some(cx.now + interval);
    }

    /// Sends a message with the writes up to `through`. Returns whether broadcast took it.
    fn publish(
        &mut self,
        cx: &mut Cx<'_, P>,
        broadcast: &mut Broadcast<P>,
        (payload, through): (Vec<u8>, u64),
    ) -> bool {
        let options = options(cx, payload.len());
        let payload = if payload.len() > cx.config.transport.datagram_mtu {
            // The buffer loses its spare capacity, because broadcast counts only its length.
            Payload::Owned(payload.into_boxed_slice().into())
        } else {
            Payload::Borrowed(&payload)
        };
        let is_sent = broadcast.publish(cx, &options, TOPIC, payload).is_ok();
        if is_sent {
            self.mark_broadcast(through);
        }
        is_sent
    }

    /// Returns one large message, if many small writes wait.
    fn next_batch(&self, cx: &Cx<'_, P>) -> Option<(Vec<u8>, u64)> {
        let ((writer, last), through) = (self.counter, self.progress.through);
        let (mtu, len) = (cx.config.transport.datagram_mtu, BATCH_LEN.min(cx.config.broadcast.bulk_bytes / 16));
        // In a small cluster all members are a hop or two away, and parts would only race with anti-entropy.
        let is_small = cx.table.live().len() <= cx.config.broadcast.fanout + 1;
        if is_small || last.saturating_sub(through) < MANY_WRITES || len < MANY_DATAGRAMS * mtu {
            return None;
        }
        // A key that fits no datagram has a message of its own.
        let sizes = self.store.written(writer, through + 1, last).map(|(_, key, item)| key.name().len() + item.size());
        let mut sum = 0;
        let is_many = sizes.take_while(|size| *size < mtu).any(|size| {
            sum += size;
            sum >= MANY_DATAGRAMS * mtu
        });
        is_many.then(|| self.message_of(cx, (writer, through + 1, last), len))?
    }

    /// Whether new writes are to be broadcast now. A node that knows no other member, because it has just started, keeps a
    /// few writes until it does. Anti-entropy alone would take long to spread them.
    fn is_message_due(&mut self, cx: &Cx<'_, P>) -> bool {
        let (writer, last) = self.counter;
        let waiting = if self.progress.writer == writer { last.saturating_sub(self.progress.through) } else { 0 };
        let is_due = self.push_at.take_if(|at| *at <= cx.now).is_some();
        if cx.table.live().len() > 1 {
            return is_due || self.push_at.is_none() && waiting > 0;
        }
        if is_due && waiting > MOST_KEPT {
            self.mark_broadcast(last);
        }
        false
    }

    /// Returns the next message, if one is due, and the last write in it. Call [`Self::mark_broadcast`] after sending it.
    pub(in crate::kv) fn next_message(&mut self, cx: &mut Cx<'_, P>) -> Option<(Vec<u8>, u64)> {
        let (writer, last) = self.counter;
        while self.progress.through < last {
            let range = (writer, self.progress.through + 1, last);
            let lens = [cx.config.transport.datagram_mtu.saturating_sub(HEAD), MAX_MESSAGE_LEN];
            let message = lens.into_iter().find_map(|len| self.message_of(cx, range, len));
            if message.is_some() {
                return message;
            }
            // The first of these writes fits no message. Anti-entropy sends it in parts.
            let next = self.store.written(writer, range.1, last).next();
            self.progress.through = next.map_or(last, |(counter, ..)| counter);
        }
        None
    }

    fn message_of(&self, cx: &Cx<'_, P>, range: Range, len: usize) -> Option<(Vec<u8>, u64)> {
        let (mut buf, mut ids) = (alloc::vec![0; len], Vec::new());
        let mut packet = Writer::new(&mut buf, &mut ids, cx.hashes, range.0, false).ok()?;
        let shorter = |key: &Key, item: &Item| self.progress.pending.of(key, item);
        let through = self.write_range(cx.now, range, false, &mut packet, &shorter)?;
        let len = packet.finish(cx.hashes);
        buf.truncate(len);
        Some((buf, through))
    }

    /// Notes that writes up to `through` were broadcast.
    pub(in crate::kv) fn mark_broadcast(&mut self, through: u64) {
        self.progress.through = through;
        self.progress.pending.mark_broadcast(through);
    }

    /// Tracks a write that turned `before` into `after`. `last` is the writer's counter before it.
    pub(in crate::kv) fn note_change(&mut self, cx: &Cx<'_, P>, key: &Key, last: u64, before: &Item, after: &Item) {
        let head = after.heads().last().filter(|_| Self::is_by_message(cx));
        if let Some(head) = head {
            self.progress.begin(head.writer, last);
            self.progress.pending.note(key, *head, self.progress.through, before, after);
        }
    }

    /// Takes a message from another member.
    pub(in crate::kv) fn handle_message(&mut self, cx: &mut Cx<'_, P>, origin: MessageId, payload: &[u8]) {
        if !cx.config.kv.enabled {
            return;
        }
        let Ok(packet) = Packet::decode::<P>(cx.hashes, payload) else {
            cx.stats.kv_malformed += 1;
            return;
        };
        for section in packet.sections::<P>(origin.origin) {
            let wire::Section::Kv(Section::Delta(delta)) = section else {
                cx.stats.kv_malformed += 1;
                continue;
            };
            let is_ahead = self.handle_delta(cx, delta);
            // News of a new member may come later than its first writes.
            let row = cx.table.find(origin.origin).map(|row| cx.table.row(row)).filter(|row| row.status.is_live());
            let Some(with) = row.map(|row| row.addr.clone()) else { continue };
            if is_ahead {
                self.mismatch(cx, &with);
            }
            if self.context.has_gap(delta.writer) {
                self.gap(cx, &with, delta.writer);
            }
        }
    }
}
