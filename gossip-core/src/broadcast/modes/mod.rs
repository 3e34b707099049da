//! Classic gossip algorithms, selected by `broadcast.mode`. They use neither the overlay nor the tree.
//!
//! The `push` module forwards each message a fixed number of times, or until enough receivers report it as a duplicate.
//! The `compare` module pulls missing messages, and the `median` module combines push and pull using counters. All of
//! them contact random members once per `broadcast.gossip_interval`, starting at a random offset.

mod compare;
mod median;
mod push;

use core::time::Duration;

use gossip_collections::VecDeque;

use self::median::Median;
use super::message::HistoryIndex;
use super::receipts::to_row;
use super::{Broadcast, Intent};
use crate::config::{BroadcastConfig, BroadcastMode};
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::random::Rng;
use crate::time::Instant;
use crate::wire::broadcast::Section;

/// Maximum number of messages being gossiped. At the limit, the node stops gossiping the oldest message and relies on
/// anti-entropy to deliver it.
const MAX_HOT: usize = 1024;
/// Messages at least this old, in tenths of a second, are not gossiped. Members must pull them instead.
const MAX_AGE: u16 = 100;

/// State for the classic gossip modes, which spread messages in rounds.
#[derive(Debug)]
pub(super) struct Gossip {
    /// Start of the next round. `None` in `tree` mode.
    next: Option<Instant>,
    /// Messages that are still being gossiped, ordered by history index.
    hot: VecDeque<HotRumour>,
    /// The member contacted in this round.
    called: Option<MemberIndex>,
}

/// A message that is still being gossiped.
#[derive(Debug)]
struct HotRumour {
    index: HistoryIndex,
    stop: StopCondition,
}

/// When to stop gossiping a message.
#[derive(Debug)]
enum StopCondition {
    /// After sending this many more copies.
    Sends(u16),
    /// After this many more receivers report it as a duplicate.
    Duplicates(u8),
    Median(Median),
}

impl Gossip {
    pub(super) fn new(rng: &mut Rng, now: Instant, config: &BroadcastConfig) -> Self {
        let interval = u64::try_from(config.gossip_interval.as_micros()).unwrap_or(u64::MAX);
        let rounds = config.mode != BroadcastMode::Tree;
        let next = rounds.then(|| now + Duration::from_micros(1 + rng.below(interval as usize) as u64));
        Self { next, hot: VecDeque::new(), called: None }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.next
    }

    fn find(&mut self, index: HistoryIndex) -> Option<&mut StopCondition> {
        let at = self.hot.binary_search_by_key(&index, |hot| hot.index).ok()?;
        self.hot.get_mut(at).map(|hot| &mut hot.stop)
    }

    fn forget(&mut self, index: HistoryIndex) {
        if let Ok(at) = self.hot.binary_search_by_key(&index, |hot| hot.index) {
            self.hot.remove(at);
        }
    }
}

impl<P: Peer> Broadcast<P> {
    /// Starts gossiping a newly accepted message. `age` is in tenths of a second.
    pub(super) fn start_gossiping(&mut self, cx: &mut Cx<'_, P>, index: HistoryIndex, age: u16) {
        let config = &cx.config.broadcast;
        let stop = match config.mode {
            BroadcastMode::Push => StopCondition::Sends(push::transmits(config, cx.table.live().len())),
            BroadcastMode::Rumour => StopCondition::Duplicates(config.rumour_counter),
            BroadcastMode::MedianCounter => StopCondition::Median(Median::new()),
            _ => return,
        };
        if age >= MAX_AGE {
            return;
        }
        if self.gossip.hot.len() >= cx.budget.cap_small(MAX_HOT) {
            self.gossip.hot.pop_front();
            cx.stats.dropped_intents += 1;
        }
        self.gossip.hot.push_back(HotRumour { index, stop });
    }

    /// Begins the next round if it is due.
    pub(super) fn begin_round(&mut self, cx: &mut Cx<'_, P>) {
        let Some(due) = self.gossip.next.filter(|due| *due <= cx.now) else { return };
        let interval = cx.config.broadcast.gossip_interval;
        // Skip any missed rounds.
        self.gossip.next = Some(if due + interval > cx.now { due + interval } else { cx.now + interval });
        match cx.config.broadcast.mode {
            BroadcastMode::Tree => (),
            BroadcastMode::Push => self.push_blindly(cx),
            BroadcastMode::Rumour => self.spread_rumours(cx),
            BroadcastMode::Pull | BroadcastMode::PushPull => self.call(cx, Intent::Fingerprint),
            BroadcastMode::EagerPushPull => self.call(cx, Intent::Recent),
            BroadcastMode::MedianCounter => self.count_rumours(cx),
        }
    }

    /// Picks this round's random partner, and queues `intent` to be sent to that member.
    fn call(&mut self, cx: &mut Cx<'_, P>, intent: Intent) {
        self.gossip.called = cx.table.pick(cx.rng, 1, |_| true).first().copied();
        if let Some(row) = self.gossip.called {
            self.intents.push(cx.stats, to_row(cx, row), intent);
        }
    }

    pub(super) fn handle_gossip(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_>) {
        let mode = cx.config.broadcast.mode;
        let known = from.is_known();
        let asked = self.topics.asked(cx.now, from.row);
        match section {
            Section::Messages(messages) => self.handle_messages(cx, from, messages),
            Section::Receipt(receipt) => self.handle_receipt(cx, from, receipt),
            // Respond only to live members.
            _ if !known => (),
            Section::Interests(advertised) => self.set_response_filter(cx, from, &advertised),
            Section::Digest(digest) => self.handle_digest(cx, from, digest),
            Section::Compare(digest) => self.handle_compare(cx, from, digest),
            Section::Pull(wanted) => self.handle_pull(cx, from, &asked, wanted),
            Section::Recent(ids) if mode == BroadcastMode::EagerPushPull => self.push_unlisted(cx, from, &asked, ids),
            Section::Recent(ids) => self.handle_recent(cx, from.addr, &asked, ids),
            Section::Fingerprint(fingerprint) if mode.compares() => self.answer_call(cx, from, fingerprint),
            Section::Fingerprint(fingerprint) if cx.config.broadcast.repair => {
                self.handle_fingerprint(cx, from.addr, fingerprint);
            }
            Section::Prune(had) if mode == BroadcastMode::Rumour => self.handle_feedback(had),
            Section::Rumours(rumours) if mode == BroadcastMode::MedianCounter => {
                self.compare_counters(cx, from, rumours);
            }
            Section::Fingerprint(_) => (),
            _ => cx.stats.broadcast_strangers += 1,
        }
    }
}
