//! Packs and sends the committee's messages as direct messages, and unpacks incoming ones.
//!
//! Small messages to one member share a datagram. A larger one is sent as a *frame* on a stream transport such as TCP
//! or, if that fails, split into datagram-sized fragments. A trailing *digest* is a hash of the sender's history of
//! decisions.

use std::sync::Arc;

use gossip_core::{CommandError, Instant, Node, NodeId, Peer};

use crate::committee::{Committee, HeldOutput, PORT};
use crate::links::batch_size::LARGE_BATCH;
use crate::machine::Machine;
use crate::wire::bytes::{Put, Reader};
use crate::wire::message::Message;

use super::fragments::{self, Fragments};
use super::in_flight::{Content, is_stream_blocked};

/// Messages to one member are packed together up to this length.
pub(crate) const TARGET_DATAGRAM_BYTES: usize = 1000;
/// Maximum size of a vote, which may be piggybacked on a large proposal.
const MAX_VOTE_BYTES: usize = 160;
/// Encoded size of [`Message::Version`].
const VERSION_TRAILER_BYTES: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// Messages that do not wait for the log. Each gets a datagram of its own.
    without_sync: Vec<(NodeId, Message)>,
    fragments: Fragments,
    pub(crate) outdated: Option<OutdatedMember>,
}

/// The last member that sent no [`Message::Version`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutdatedMember {
    pub(crate) id: NodeId,
    /// When the first such message arrived.
    pub(crate) since: Instant,
    pub(crate) heard_at: Instant,
}

impl Outbox {
    /// Queues a message that does not wait for the log.
    pub(crate) fn send_without_sync(&mut self, to: NodeId, message: Message) {
        self.without_sync.push((to, message));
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
        let content = content_of(message, bytes.len());
        let bytes = Arc::<[u8]>::from(bytes);
        for to in to {
            let bytes = Arc::clone(&bytes);
            #[cfg(test)]
            let bytes = crate::voter::byzantine::lie(self, to, message).unwrap_or(bytes);
            self.hold_for_network(HeldOutput::Send(to, bytes, content.clone()));
        }
    }

    /// Sends messages in one datagram or frame, without a wait for the log.
    pub(crate) fn send_now<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        to: NodeId,
        messages: &[Message],
        content: &Content,
    ) {
        let mut bytes = Vec::new();
        bytes.put_fixed(self.wire_id());
        for message in messages {
            #[cfg(test)]
            if let Some(lie) = crate::voter::byzantine::lie(self, to, message) {
                bytes.extend_from_slice(&lie);
                continue;
            }
            message.write(&mut bytes);
        }
        self.send_messages(node, now, to, bytes, content);
    }

    /// Handles the messages of a datagram or a frame.
    pub(crate) fn receive(&mut self, now: Instant, from: NodeId, mut reader: Reader<'_>) {
        let mut messages: Vec<Message> = std::iter::from_fn(|| Message::read(&mut reader)).collect();
        if let [Message::Piece { sum, len, index, bytes }] = &messages[..] {
            let total = usize::try_from(*len).unwrap_or(usize::MAX);
            let piece = gossip_collections::Piece { message: *sum, total, position: *index, bytes };
            let Some(whole) = self.outbox.fragments.add(now, from, piece) else { return };
            let mut reader = Reader::new(&whole);
            let is_ours = reader.fixed() == self.id();
            messages = std::iter::from_fn(|| Message::read(&mut reader).filter(|_| is_ours)).collect();
        }
        let digest = messages.pop_if(|last| matches!(last, Message::Digest { .. }));
        match messages.last() {
            Some(Message::Version) => {}
            Some(_) => {
                // The sender cannot read large batches or an extended state, so it counts as crashed.
                let since = self.outbox.outdated.map_or(now, |outdated| outdated.since);
                self.outbox.outdated = Some(OutdatedMember { id: from, since, heard_at: now });
                return;
            }
            None => return,
        }
        self.record_response(from);

        let compare = |committee: &mut Self| {
            if let Some(Message::Digest { height, digest }) = digest {
                committee.compare_digest(now, from, height, digest);
            }
        };
        compare(self);
        if !self.ignores(now, from) {
            let next = self.next_height();
            messages.into_iter().for_each(|message| self.handle_message(now, from, message));
            // The messages may have advanced this member to the digest's height.
            if self.next_height() > next {
                compare(self);
            }
        }
    }

    /// Sends the messages and reports the events that no longer wait for the disk.
    pub(crate) fn release_held_output<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        let mut unsent_by_peer: Vec<(NodeId, Vec<u8>, Content)> = Vec::new();
        let committee = self.wire_id();
        let max_datagram_len = node.directs().max_len().saturating_sub(VERSION_TRAILER_BYTES);
        for (to, message) in std::mem::take(&mut self.outbox.without_sync) {
            let content = content_of(&message, 0);
            self.send_now(node, now, to, &[message], &content);
        }
        while let Some(item) = self.journal.pop_ready() {
            let (to, message, content) = match item {
                HeldOutput::SeatRequest => {
                    self.submit_seat_request(now);
                    continue;
                }
                HeldOutput::News(_, news) => {
                    self.news.push_back(news);
                    continue;
                }
                HeldOutput::Notice(notice) => {
                    notice.publish(node, now, self.discovery.refuted_committee());
                    continue;
                }
                HeldOutput::Datagram(to, bytes) => {
                    self.transmit(node, now, to, &bytes, &Content::Other);
                    continue;
                }
                HeldOutput::Feed(to, height) => {
                    self.feeds.release(to, height);
                    continue;
                }
                HeldOutput::Send(to, message, content) => (to, message, content),
            };
            if !self.admits(node, now, to, &content) {
                continue;
            }
            let index = unsent_by_peer.iter().position(|(other, ..)| *other == to).unwrap_or_else(|| {
                unsent_by_peer.push((to, Vec::new(), Content::Other));
                unsent_by_peer.len() - 1
            });
            let (_, bytes, packed) = &mut unsent_by_peer[index];
            let len = bytes.len() + message.len();
            // A seat that gets a proposal with its proposer's vote needs one write for both of its own votes.
            let is_piggybacked_vote = message.len() <= MAX_VOTE_BYTES
                && (len <= max_datagram_len
                    || bytes.len() > max_datagram_len && len <= LARGE_BATCH + TARGET_DATAGRAM_BYTES);
            if !bytes.is_empty() && len > TARGET_DATAGRAM_BYTES.min(max_datagram_len) && !is_piggybacked_vote {
                self.send_messages(node, now, to, std::mem::take(bytes), &std::mem::take(packed));
            }
            if bytes.is_empty() {
                bytes.put_fixed(committee);
            }
            bytes.extend_from_slice(&message);
            if matches!(packed, Content::Other | Content::Height(_)) {
                *packed = content;
            }
        }
        for (to, bytes, content) in unsent_by_peer {
            self.send_messages(node, now, to, bytes, &content);
        }
        self.run_feeds(node, now);
    }

    /// Appends this member's version and sends the messages, as fragments if no stream transport is available.
    fn send_messages<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        to: NodeId,
        mut bytes: Vec<u8>,
        content: &Content,
    ) {
        Message::Version.write(&mut bytes);
        if let Some(digest) = self.digest_for(to) {
            let len = bytes.len();
            let max_datagram_len = node.directs().max_len();
            digest.write(&mut bytes);
            // Leave the digest out if it alone would make the message too long for a datagram.
            if len <= max_datagram_len && bytes.len() > max_datagram_len {
                bytes.truncate(len);
            }
        }
        let is_long = bytes.len() > node.directs().max_len();
        let is_blocked = is_long && is_stream_blocked(node, now, to);
        if !is_blocked && self.transmit(node, now, to, &bytes, content) {
            return;
        }
        for piece in fragments::split(&bytes, node.directs().max_len()) {
            let mut bytes = Vec::new();
            bytes.put_fixed(self.wire_id());
            piece.write(&mut bytes);
            self.transmit(node, now, to, &bytes, content);
        }
    }

    /// Passes a datagram or frame to the node. Returns false if it is too large.
    fn transmit<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        to: NodeId,
        bytes: &[u8],
        content: &Content,
    ) -> bool {
        match node.send_to(now, to, PORT, bytes) {
            Ok(id) => self.in_flight.insert(id, bytes.len(), content.clone()),
            Err(CommandError::TooLarge { .. }) => return false,
            Err(_) => self.on_lost(to, content),
        }
        true
    }
}

fn content_of(message: &Message, len: usize) -> Content {
    match message {
        Message::At(height) => Content::Height(*height),
        Message::Ask(_) => Content::Commands,
        Message::Propose(proposal, _) if len > TARGET_DATAGRAM_BYTES => {
            Content::Proposal(proposal.height.0, proposal.round)
        }
        _ => Content::Other,
    }
}
