//! Streams decisions or snapshot parts to lagging members, like a Raft leader replicating to its followers.
//!
//! A *feed* tracks the next item that one member is missing, and sends while the link has capacity. Each ack frees
//! capacity. A request only repositions the feed, so it costs nothing if the response is already in flight.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::internal::NodeDirectExt as _;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::source::MIN_REQUEST_INTERVAL;
use crate::committee::{Committee, HeldOutput};
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::links::in_flight::Content;
use crate::machine::Machine;
use crate::state::MAX_SEATS;
use crate::wire::message::Message;

/// Maximum number of followers per seat.
const MAX_FOLLOWERS: usize = 1024;
/// Maximum number of feeds. Seats, and followers over their limit, receive what they request but no later decisions.
const MAX_FEEDS: usize = 2 * MAX_FOLLOWERS + MAX_SEATS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Decisions,
    /// The parts of the snapshot at this height.
    State(u64),
}

impl Subject {
    /// Returns whether a message contains the decision or snapshot part at `position`.
    fn is_in(self, content: &Content, position: u64) -> bool {
        match (self, content) {
            (Self::Decisions, Content::Decisions(range)) | (Self::State(_), Content::Parts(range)) => {
                range.contains(&position)
            }
            (Self::Decisions, Content::Proposal(height, _)) => *height == position,
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Feed {
    subject: Subject,
    /// The next height or part to send. `requested` is the highest that the member has requested.
    next: u64,
    requested: u64,
    /// A position that was requested again after its ack. The request may predate the ack, so the feed only rewinds on
    /// a second one.
    requested_again: Option<u64>,
    /// The highest height that may be sent. Later ones are not yet on disk, or were not requested.
    released: u64,
    is_follower: bool,
    requested_at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Feeds {
    feeds: BTreeMap<NodeId, Feed>,
    /// The members whose feeds may have something to send.
    ready: BTreeSet<NodeId>,
}

impl Feeds {
    /// Returns the non-voting members that receive every decision.
    pub(crate) fn followers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.feeds.iter().filter(|(_, feed)| feed.is_follower).map(|(id, _)| *id)
    }

    pub(crate) fn is_follower(&self, id: NodeId) -> bool {
        self.feeds.get(&id).is_some_and(|feed| feed.is_follower)
    }

    /// Returns the height of the snapshot that is being sent to a member.
    pub(super) fn snapshot_height_for(&self, id: NodeId) -> Option<u64> {
        let Subject::State(height) = self.feeds.get(&id)?.subject else { return None };
        Some(height)
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        self.feeds.remove(&id);
    }

    /// Stops streaming new decisions to these members. Seats already receive each batch in its proposal.
    pub(crate) fn unfollow(&mut self, seats: &[NodeId]) {
        self.feeds.iter_mut().for_each(|(id, feed)| feed.is_follower &= !seats.contains(id));
    }

    pub(crate) fn remove_idle(&mut self, now: Instant) {
        self.feeds.retain(|_, feed| now.since(feed.requested_at) < 4 * HEARTBEAT_INTERVAL);
    }

    pub(crate) fn wake(&mut self, id: NodeId) {
        if self.feeds.contains_key(&id) {
            self.ready.insert(id);
        }
    }

    pub(crate) fn release(&mut self, id: NodeId, height: u64) {
        if let Some(feed) = self.feeds.get_mut(&id) {
            feed.released = height;
            self.ready.insert(id);
        }
    }

    /// Rewinds the feed to a lost message, unless the member has since requested a later position.
    pub(crate) fn on_lost(&mut self, id: NodeId, content: &Content) {
        if let (Some(feed), Content::Decisions(lost) | Content::Parts(lost)) = (self.feeds.get_mut(&id), content)
            && feed.subject.is_in(content, lost.start.max(feed.requested))
        {
            feed.next = feed.next.min(lost.start.max(feed.requested));
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Handles a member's request for decisions or snapshot parts, starting at `position`.
    pub(super) fn feed(&mut self, now: Instant, to: NodeId, subject: Subject, position: u64) {
        let is_seat = self.seats().contains(&to);
        let is_follower = !is_seat && (self.feeds.is_follower(to) || self.feeds.followers().count() < MAX_FOLLOWERS);
        let feeds = &mut self.feeds.feeds;
        if feeds.len() >= MAX_FEEDS && !feeds.contains_key(&to) {
            feeds.retain(|_, feed| feed.is_follower);
        }
        let new = Feed {
            subject,
            next: position,
            requested: position,
            requested_again: None,
            released: 0,
            is_follower,
            requested_at: now,
        };
        let feed = feeds.entry(to).or_insert(new);

        let is_in_flight = self.in_flight.contents(to).any(|content| subject.is_in(content, position));
        let is_dropped = !is_in_flight && feed.requested_again.replace(position) == Some(position);
        if feed.subject != subject || position >= feed.next || is_dropped {
            *feed = Feed { released: feed.released, ..new };
        } else {
            *feed = Feed { requested: feed.requested.max(position), is_follower, requested_at: now, ..*feed };
        }
        self.hold_for_network(HeldOutput::Feed(to, self.moment().height));
    }

    /// Releases the decision that was just applied to followers, and to seats that are still catching up.
    pub(crate) fn feed_decision(&mut self) {
        let feeds = self.feeds.feeds.iter().filter(|(_, feed)| feed.subject == Subject::Decisions);
        let receivers = feeds.filter(|(_, feed)| feed.is_follower || feed.next <= feed.released);
        for to in receivers.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.hold_for_network(HeldOutput::Feed(to, self.moment().height));
        }
    }

    pub(crate) fn run_feeds<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        while let Some(to) = self.feeds.ready.pop_first() {
            self.fail_blocked_frames(node, now, to);
            while self.in_flight.has_capacity(node, to) && self.feed_next(node, now, to).is_some() {}
        }
    }

    /// Sends a feed's next message. Returns `None` if there is none or the node rejected it.
    fn feed_next<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId) -> Option<()> {
        let feed = self.feeds.feeds.get_mut(&to)?;
        while self.in_flight.contents(to).any(|content| feed.subject.is_in(content, feed.next)) {
            feed.next += 1;
        }
        let Feed { subject, next, requested, released, .. } = *feed;
        let link = node.link(to);
        let (messages, len, content) = match subject {
            Subject::Decisions => self.pack_decisions(next..=released)?,
            Subject::State(height) if height > released => return None,
            Subject::State(height) => self.server.snapshot_at(height)?.pack(next, requested, link.max_in_flight())?,
        };
        let (Content::Decisions(range) | Content::Parts(range)) = &content else { return None };
        self.feeds.feeds.get_mut(&to)?.next = range.end;

        if len > node.directs().max_len() && link.send_time(len) > MIN_REQUEST_INTERVAL {
            // Announce the slow transfer, so that the member does not switch to another seat.
            self.send_now(node, now, to, &[Message::At(released + 1)], &Content::Other);
        }
        self.send_now(node, now, to, &messages, &content);
        (self.feeds.feeds.get(&to)?.next == range.end).then_some(())
    }
}
