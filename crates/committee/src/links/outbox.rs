//! Packs the committee's messages for the node's direct messaging, sends them, and unpacks those that arrive.
//!
//! Short messages to one member share a *datagram*. A longer one travels as a *frame* on a stream transport such as TCP
//! (a *stream lane*). If that fails, it is cut into *pieces* that each fit a datagram. A *digest* at the end is a hash
//! of the sender's history of decisions.

use std::collections::BTreeMap;

use gossip_core::direct::DirectId;
use gossip_core::{CommandError, Instant, Node, NodeId, Peer, StreamHealth};

use crate::committee::{Committee, HeldOutput, PORT};
use crate::links::versions::{LARGE_BATCH, Version};
use crate::log::record::sum;
use crate::machine::Machine;
use crate::wire::bytes::{Put, Reader};
use crate::wire::message::Message;

use super::pieces::{self, Pieces};

/// Messages to one member are packed together up to this length.
const TARGET_DATAGRAM_BYTES: usize = 1000;
/// Maximum number of equal datagrams that are in flight to one member. A long message has one copy, since more would
/// choke a narrow link.
const MAX_COPIES_IN_FLIGHT: usize = 3;
/// Maximum length of a vote, which may join a long proposal.
const MAX_VOTE_BYTES: usize = 160;
/// Room that [`Message::Version`] takes.
const VERSION_TRAILER_BYTES: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// Messages that do not wait for the log. Each gets a datagram of its own.
    without_sync: Vec<(NodeId, Message)>,
    /// Messages in flight, with the checksums of their content.
    sent: BTreeMap<DirectId, u64>,
    pieces: Pieces,
}

impl Outbox {
    /// Queues a message that does not wait for the log.
    pub(crate) fn send_without_sync(&mut self, to: NodeId, message: Message) {
        self.without_sync.push((to, message));
    }

    /// Forgets a message that was acknowledged or has failed. Returns false if another protocol sent it.
    pub(crate) fn on_send_result(&mut self, id: DirectId) -> bool {
        self.sent.remove(&id).is_some()
    }

    /// The number of messages to a member that have this checksum, and no outcome yet.
    fn in_flight<P: Peer>(&self, node: &Node<P>, to: NodeId, checksum: u64) -> usize {
        let sent = self.sent.range(DirectId { to, sequence: 0 }..=DirectId { to, sequence: u64::MAX });
        sent.filter(|(id, other)| **other == checksum && node.directs().is_pending(**id)).count()
    }

    /// Stops waiting for outcomes, which may be among events that are lost.
    pub(crate) fn forget_sent(&mut self) {
        self.sent.clear();
    }

    /// Drops the messages to a committee that is gone.
    pub(crate) fn abandon(&mut self) {
        self.without_sync.clear();
    }
}

impl<M: Machine> Committee<M> {
    /// Queues a message for these members. It is normally sent once the log records before it are on disk.
    pub(crate) fn send(&mut self, to: impl IntoIterator<Item = NodeId>, message: &Message) {
        if self.bypasses_log(message) {
            return to.into_iter().for_each(|to| self.outbox.send_without_sync(to, message.clone()));
        }
        let mut bytes = Vec::new();
        message.write(&mut bytes);
        let bytes = std::sync::Arc::<[u8]>::from(bytes);
        for to in to {
            #[cfg(test)]
            if let Some(lie) = crate::voter::liars::lie(self, to, message) {
                self.hold_for_network(HeldOutput::Send(to, lie));
                continue;
            }
            self.hold_for_network(HeldOutput::Send(to, bytes.clone()));
        }
    }

    /// Handles the messages of a datagram or a frame.
    pub(crate) fn receive(&mut self, now: Instant, from: NodeId, mut reader: Reader<'_>) {
        let mut messages: Vec<Message> = std::iter::from_fn(|| Message::read(&mut reader)).collect();
        if let [Message::Piece { sum, len, index, bytes }] = &messages[..] {
            let total = usize::try_from(*len).unwrap_or(usize::MAX);
            let piece = gossip_collections::Piece { message: *sum, total, position: *index, bytes };
            let Some(whole) = self.outbox.pieces.add(now, from, piece) else { return };
            let mut reader = Reader::new(&whole);
            let is_ours = reader.fixed() == self.id();
            messages = std::iter::from_fn(|| Message::read(&mut reader).filter(|_| is_ours)).collect();
        }
        let digest = messages.pop_if(|last| matches!(last, Message::Digest { .. }));
        let version = match messages.last() {
            Some(Message::Version { has_old_follower: true }) => Version::Followed,
            Some(Message::Version { has_old_follower: false }) => Version::Current,
            Some(_) => Version::Old,
            None => return,
        };
        self.note_version(from, version);
        if self.refuses(now, from) {
            return;
        }
        self.note_answer(from);

        let compare = |committee: &mut Self| {
            if let Some(Message::Digest { height, digest }) = digest {
                committee.compare_digest(now, from, height, digest);
            }
        };
        compare(self);
        if !self.ignores(now, from) {
            let next = self.next_height();
            messages.into_iter().for_each(|message| self.handle_message(now, from, message));
            // The messages may have brought this member to the height of the digest.
            if self.next_height() > next {
                compare(self);
            }
        }
    }

    /// Sends the messages and reports the events that no longer wait for the disk.
    pub(crate) fn release_held_output<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        let mut unsent_by_peer: Vec<(NodeId, Vec<u8>)> = Vec::new();
        let committee = self.wire_id();
        let max_datagram_len = node.directs().max_len().saturating_sub(VERSION_TRAILER_BYTES);
        for (to, message) in std::mem::take(&mut self.outbox.without_sync) {
            let mut bytes = Vec::new();
            bytes.put_fixed(committee);
            message.write(&mut bytes);
            self.send_messages(node, now, to, bytes);
        }
        while let Some(item) = self.journal.pop_ready() {
            let (to, message) = match item {
                HeldOutput::SeatRequest => {
                    self.submit_seat_request(now);
                    continue;
                }
                HeldOutput::News(_, news) => {
                    self.news.push_back(news);
                    continue;
                }
                HeldOutput::Notice(notice) => {
                    notice.publish(node, now);
                    continue;
                }
                HeldOutput::Datagram(to, bytes) => {
                    self.transmit(node, now, to, &bytes);
                    continue;
                }
                HeldOutput::Send(to, message) => (to, message),
            };
            let index = unsent_by_peer.iter().position(|(other, _)| *other == to).unwrap_or_else(|| {
                unsent_by_peer.push((to, Vec::new()));
                unsent_by_peer.len() - 1
            });
            let bytes = &mut unsent_by_peer[index].1;
            let len = bytes.len() + message.len();
            // A seat that gets a proposal with its proposer's vote needs one write for both of its own votes.
            let is_piggybacked_vote = message.len() <= MAX_VOTE_BYTES
                && (len <= max_datagram_len
                    || bytes.len() > max_datagram_len
                        && len <= LARGE_BATCH + TARGET_DATAGRAM_BYTES
                        && self.versions.is_new(to));
            if !bytes.is_empty() && len > TARGET_DATAGRAM_BYTES.min(max_datagram_len) && !is_piggybacked_vote {
                self.send_messages(node, now, to, std::mem::take(bytes));
            }
            if bytes.is_empty() {
                bytes.put_fixed(committee);
            }
            bytes.extend_from_slice(&message);
        }
        unsent_by_peer.into_iter().for_each(|(to, bytes)| self.send_messages(node, now, to, bytes));
    }

    /// Sends messages with this member's version, in pieces if no stream lane takes them.
    fn send_messages<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, mut bytes: Vec<u8>) {
        Message::Version { has_old_follower: self.versions.has_old_follower() }.write(&mut bytes);
        if let Some(digest) = self.digest_for(to).filter(|_| !self.versions.is_old(to)) {
            let len = bytes.len();
            let max_datagram_len = node.directs().max_len();
            digest.write(&mut bytes);
            // Leave the digest out if it alone would make the message too long for a datagram.
            if len <= max_datagram_len && bytes.len() > max_datagram_len {
                bytes.truncate(len);
            }
        }
        let is_long = bytes.len() > node.directs().max_len();
        let is_blocked = is_long && matches!(node.stream_health(now, to), StreamHealth::Stalled | StreamHealth::Failed);
        // A member that may be of version 0.1.1 takes no pieces, so a frame is its only chance.
        let tries_whole = !is_blocked || !self.versions.is_new(to);
        if tries_whole && self.transmit(node, now, to, &bytes) {
            return;
        }
        if self.versions.is_old(to) {
            return self.note_version(to, Version::OldWithoutLane);
        }
        self.transmit_pieces(node, now, to, &bytes);
    }

    /// Sends a long message in datagrams, unless a piece of it is still in flight.
    fn transmit_pieces<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, whole: &[u8]) {
        // A frame with the same bytes may be stuck in its lane, and must not count.
        let checksum = !sum(whole);
        if self.outbox.in_flight(node, to, checksum) > 0 {
            return;
        }
        for piece in pieces::cut(whole, node.directs().max_len()) {
            let mut bytes = Vec::new();
            bytes.put_fixed(self.wire_id());
            piece.write(&mut bytes);
            if let Ok(id) = node.send_to(now, to, PORT, &bytes) {
                self.outbox.sent.insert(id, checksum);
            }
        }
    }

    /// Sends a datagram or a frame, unless enough copies of it are in flight. The node repeats those by itself, and more of them
    /// would only make a slow receiver slower. Returns false if it is too long.
    fn transmit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, bytes: &[u8]) -> bool {
        let checksum = sum(bytes);
        let is_frame = bytes.len() > node.directs().max_len();
        let allowed = if is_frame { 1 } else { MAX_COPIES_IN_FLIGHT };
        if self.outbox.in_flight(node, to, checksum) >= allowed {
            return true;
        }
        // A receiver that is not live gets everything again once it is back.
        let sent = node.send_to(now, to, PORT, bytes);
        if let Ok(id) = sent {
            self.outbox.sent.insert(id, checksum);
        }
        !matches!(sent, Err(CommandError::TooLarge { .. }))
    }
}
