//! The connection of a committee to its node: messages and events come in, messages and news go out.

use gossip_core::direct::DirectId;
use gossip_core::{Event, Instant, Layer, Node, NodeId, Peer, Status};

use crate::bytes::{Put, Reader};
use crate::committee::{Committee, Item, PORT};
use crate::consensus::Consensus;
use crate::machine::Machine;
use crate::message::Message;
use crate::note::Note;
use crate::notice::{KEY, Notice};
use crate::record::sum;

/// Length of a message from which on nothing more is added.
const FULL: usize = 1000;
/// Maximum number of equal datagrams that are in flight to one member.
const COPIES: usize = 3;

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
                    (Some(committee), from) if Some(committee) == self.id() => {
                        while let Some(message) = Message::read(&mut reader) {
                            if self.unanswered > 0 && self.seats().contains(&from) {
                                self.unanswered = 0;
                            }
                            self.handle(now, from, message);
                        }
                    }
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
            .min()
    }

    fn has_news(&self) -> bool {
        !self.news.is_empty() || self.journal.has_write()
    }
}

impl<M: Machine> Committee<M> {
    /// Sends and reports what may leave, and brings the cluster's notice up to date.
    pub(crate) fn finish<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.note_mode(node, now);
        let is_up = |id: &NodeId| node.members().get(*id).is_some_and(|member| member.status == Status::Alive);
        self.down = self.sources().into_iter().filter(|id| !is_up(id)).collect();
        self.note_down();
        self.settle(now);
        let is_waiting = !self.own.is_empty() || self.consensus.as_ref().is_some_and(Consensus::is_started);
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(now));
        if !self.is_announced
            && let Some(state) = &self.state
        {
            self.is_announced = true;
            // A founder that crashes before its log is on disk must leave no notice behind.
            self.journal.hold(Item::Notice(Notice::of(state)));
        }
        let mut open: Vec<(NodeId, Vec<u8>)> = Vec::new();
        let committee = self.name();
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
            if !bytes.is_empty() && bytes.len() + message.len() > FULL {
                self.transmit(node, now, to, bytes);
                bytes.clear();
            }
            if bytes.is_empty() {
                bytes.put_fixed(committee);
            }
            bytes.extend_from_slice(&message);
        }
        open.iter().for_each(|(to, bytes)| self.transmit(node, now, *to, bytes));
    }

    /// Sends a datagram, unless enough copies of it are in flight. The node repeats those by itself, and more of them
    /// would only make a slow receiver slower.
    fn transmit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, bytes: &[u8]) {
        let content = sum(bytes);
        let earlier = self.sent.range(DirectId { to, sequence: 0 }..=DirectId { to, sequence: u64::MAX });
        let copies = earlier.filter(|(id, other)| **other == content && node.directs().is_pending(**id)).count();
        // A receiver that is not live gets everything again once it is back.
        if copies < COPIES
            && let Ok(id) = node.send_to(now, to, PORT, bytes)
        {
            self.sent.insert(id, content);
        }
    }
}
