//! The connection of a committee to its node: messages and events come in, messages and news go out.

use std::time::Duration;

use gossip_core::direct::DirectId;
use gossip_core::{CommandError, Event, Instant, Layer, Node, NodeId, Peer, Status};

use crate::bytes::{Put, Reader};
use crate::committee::{Committee, Item, PORT};
use crate::consensus::Consensus;
use crate::machine::Machine;
use crate::message::Message;
use crate::note::Note;
use crate::notice::{KEY, Notice};
use crate::record::sum;
use crate::versions::{LARGE_BATCH, Version};

/// Length of a message from which on nothing more is added.
const FULL: usize = 1000;
/// Maximum number of equal datagrams that are in flight to one member.
const COPIES: usize = 3;
/// Maximum length of a vote, which may join a long proposal.
const VOTE: usize = 160;
/// Room that [`Message::Version`] takes.
const VERSION: usize = 2;
/// Time after which records are written that nothing waits for.
const FLUSH: Duration = Duration::from_millis(100);

impl<P: Peer, M: Machine> Layer<P> for Committee<M> {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        self.start_clock(now);
        match event {
            Event::Direct(direct) if direct.port == PORT => {
                self.note_link(node, now, direct.from.id, Ok(()));
                let mut reader = Reader::new(&direct.data);
                match (reader.fixed(), direct.from.id) {
                    (Some(committee), from) if Some(committee) == self.id() => self.receive(now, from, reader),
                    (Some(0), from) => match Note::read(&mut reader) {
                        Some(Note::Rival(other)) if other != self.name() && self.has_vote() => {
                            self.meet_rival(now, from);
                        }
                        Some(note) => self.handle_note(node, now, from, note),
                        None => {}
                    },
                    _ => {}
                }
                self.finish(node, now);
                true
            }
            Event::Sent { id, result } if self.sent.remove(id).is_some() => {
                self.note_link(node, now, id.to, *result);
                self.lanes.settled(now, *id, *result);
                self.note_mode(node, now);
                true
            }
            // A member that does not follow the committee sends it nothing, and so would learn nothing.
            Event::Partition { .. } if self.id().is_some() => {
                self.links.probe_at = Some(now);
                false
            }
            Event::Lagged(_) => {
                // The outcomes of messages may be among the events that are lost.
                self.sent.clear();
                self.lanes = crate::pieces::Lanes::default();
                self.look(node, now);
                self.finish(node, now);
                false
            }
            Event::Kv(event) if &*event.key == KEY => {
                self.look(node, now);
                self.finish(node, now);
                false
            }
            Event::Members(_) => {
                self.finish(node, now);
                false
            }
            _ => false,
        }
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.start_clock(now);
        self.tick(now, node.identity().generation);
        if self.flush_at.take_if(|at| *at <= now).is_some() {
            self.journal.flush();
        }
        if self.links.probe_at.is_some_and(|at| at <= now) {
            self.probe(node, now);
        }
        if self.founding.due.is_some_and(|due| due <= now) {
            self.found_next(node, now);
        }
        self.finish(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let own = [self.beat_at, self.ask_at].into_iter().filter(|at| *at != Instant::FAR_FUTURE);
        own.chain(self.consensus.as_ref().and_then(Consensus::poll_timeout))
            .chain(self.due_at())
            .chain(self.founding.due)
            .chain(self.links.probe_at)
            .chain(self.reads.poll_timeout())
            .chain(self.gap.as_ref().map(|gap| gap.ask_at))
            .chain(self.flush_at)
            .min()
    }

    fn has_news(&self) -> bool {
        !self.news.is_empty() || self.journal.has_write()
    }
}

impl<M: Machine> Committee<M> {
    /// Handles the messages of a datagram or a frame.
    fn receive(&mut self, now: Instant, from: NodeId, mut reader: Reader<'_>) {
        let mut messages: Vec<Message> = std::iter::from_fn(|| Message::read(&mut reader)).collect();
        if let [Message::Piece { sum, len, index, bytes }] = &mut messages[..] {
            let Some(whole) = self.pieces.add(from, *sum, *len, *index, std::mem::take(bytes)) else { return };
            let mut reader = Reader::new(&whole);
            let is_ours = reader.fixed() == self.id();
            messages = std::iter::from_fn(|| Message::read(&mut reader).filter(|_| is_ours)).collect();
        }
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
        if self.unanswered > 0 && self.seats().contains(&from) {
            self.unanswered = 0;
        }
        messages.into_iter().for_each(|message| self.handle(now, from, message));
    }

    /// Sends and reports what may leave, and brings the cluster's notice up to date.
    #[inline(never)]
    pub(crate) fn finish<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.note_mode(node, now);
        let is_up = |id: &NodeId| node.members().get(*id).is_some_and(|member| member.status == Status::Alive);
        let down: Vec<NodeId> = self.sources().into_iter().filter(|id| !is_up(id)).collect();
        if down != self.down && !self.has_vote() && self.incoming.is_none() && self.beat_at != Instant::FAR_FUTURE {
            // The seat that sends this member the decisions may have stopped.
            self.beat_at = now;
        }
        self.down = down;
        self.note_down();
        self.settle(now);
        if self.advance_reads(now) {
            self.settle(now);
        }
        let is_waiting = !self.own.is_empty() || self.consensus.as_ref().is_some_and(Consensus::is_started);
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(now));
        if !self.is_announced
            && let Some(state) = &self.state
        {
            self.is_announced = true;
            // A founder that crashes before its log is on disk must leave no notice behind.
            self.journal.hold(Item::Notice(Notice::of(state)));
        }
        self.flush_at = self.journal.is_lazy().then(|| self.flush_at.unwrap_or(now + FLUSH));
        self.release(node, now);
    }

    /// Sends and reports what does not wait for the log any longer.
    fn release<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        let mut open: Vec<(NodeId, Vec<u8>)> = Vec::new();
        let (committee, datagram) = (self.name(), node.directs().max_len().saturating_sub(VERSION));
        for (to, message) in std::mem::take(&mut self.prompt) {
            let mut bytes = Vec::new();
            bytes.put_fixed(committee);
            message.write(&mut bytes);
            self.send_messages(node, now, to, bytes);
        }
        while let Some(item) = self.journal.release() {
            let (to, message) = match item {
                Item::News(news) => {
                    self.news.push_back(news);
                    continue;
                }
                Item::Notice(notice) => {
                    notice.publish(node, now);
                    continue;
                }
                Item::Datagram(to, bytes) => {
                    self.transmit(node, now, to, &bytes);
                    continue;
                }
                Item::Send(to, message) => (to, message),
            };
            let index = open.iter().position(|(other, _)| *other == to).unwrap_or_else(|| {
                open.push((to, Vec::new()));
                open.len() - 1
            });
            let bytes = &mut open[index].1;
            let len = bytes.len() + message.len();
            // A seat that gets a proposal with its proposer's vote needs one write for both of its own votes.
            let joins = message.len() <= VOTE
                && (len <= datagram || bytes.len() > datagram && len <= LARGE_BATCH + FULL && self.versions.is_new(to));
            if !bytes.is_empty() && len > FULL.min(datagram) && !joins {
                self.send_messages(node, now, to, std::mem::take(bytes));
            }
            if bytes.is_empty() {
                bytes.put_fixed(committee);
            }
            bytes.extend_from_slice(&message);
        }
        open.into_iter().for_each(|(to, bytes)| self.send_messages(node, now, to, bytes));
    }

    /// Sends messages with this member's version, in pieces if no stream lane takes them.
    fn send_messages<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, mut bytes: Vec<u8>) {
        Message::Version { has_old_follower: self.versions.has_old_follower }.write(&mut bytes);
        let is_blocked = bytes.len() > node.directs().max_len() && self.lanes.is_blocked(now, to);
        // A member that may be of version 0.1.1 takes no pieces, so a frame is its only chance.
        let tries_whole = !is_blocked || !self.versions.is_new(to);
        if tries_whole && self.transmit(node, now, to, &bytes) {
            return;
        }
        if self.versions.is_old(to) {
            return self.note_version(to, Version::OldWithoutLane);
        }
        for piece in crate::pieces::cut(&bytes, node.directs().max_len()) {
            let mut bytes = Vec::new();
            bytes.put_fixed(self.name());
            piece.write(&mut bytes);
            self.transmit(node, now, to, &bytes);
        }
    }

    /// Sends a datagram, unless enough copies of it are in flight. The node repeats those by itself, and more of them
    /// would only make a slow receiver slower. Returns false if it is too long.
    fn transmit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, bytes: &[u8]) -> bool {
        let content = sum(bytes);
        let earlier = self.sent.range(DirectId { to, sequence: 0 }..=DirectId { to, sequence: u64::MAX });
        let copies = earlier.filter(|(id, other)| **other == content && node.directs().is_pending(**id)).count();
        if copies >= COPIES {
            return true;
        }
        // A receiver that is not live gets everything again once it is back.
        let sent = node.send_to(now, to, PORT, bytes);
        if let Ok(id) = sent {
            self.sent.insert(id, content);
            if bytes.len() > node.directs().max_len() {
                self.lanes.sent(now, id);
            }
        }
        !matches!(sent, Err(CommandError::TooLarge { .. }))
    }
}
