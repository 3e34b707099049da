//! Takes in messages of this node and of others, once each, and passes them on.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::log::gaps::report_gap;
use super::log::{Accepted, Incoming, Keeping};
use super::message::{Held, MessagePlace};
use super::overlay::slots::{LinkSlot, Slots};
use super::tree::MANY_MEMBERS;
use super::{Broadcast, Intent, Message, MessageId, timing};
use crate::config::BroadcastMode;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::broadcast::{Body, Message as WireMessage, ShortId};

/// Time after which a missing message is given up, if no member around has it.
const MISSING_TIMEOUT: Duration = Duration::from_secs(30);

/// The source of a message: the sender's address, the link, and whether the message was pushed rather than pulled.
pub(crate) struct Arrival<'a, P> {
    pub(crate) from: &'a P,
    pub(crate) slot: Option<LinkSlot>,
    pub(crate) pushed: bool,
}

impl<P: Peer> Broadcast<P> {
    /// Takes in a new message and passes it on. Returns `None` if it is known, or if there is no room for its origin.
    #[inline(never)]
    pub(super) fn accept_message(
        &mut self,
        cx: &mut Cx<'_, P>,
        held: Held,
        age: u16,
        came: Option<&Arrival<'_, P>>,
    ) -> Option<MessagePlace> {
        let (id, class) = (held.id(), held.class());
        let origin = cx.table.find(id.origin);
        let current = origin.map(|row| cx.table.row(row)).filter(|row| row.member == id.origin());
        let short = current.map_or_else(|| cx.hashes.short(id.origin()), |row| row.short());
        let own = id.origin == cx.me.id;
        let keeping = Keeping::new(cx);
        // If all fingerprints agree for a while, no member around has what is missing here.
        let agrees = self.differed.is_none() && cx.now >= self.compared + MISSING_TIMEOUT;
        let patience = if agrees { MISSING_TIMEOUT } else { timing::kept_for(cx) };
        let known = own || origin.is_some();
        let time = Duration::from_millis(100) * u32::from(age);
        let late = time >= timing::settled_after(cx) && self.was_member_at(cx.now.saturating_sub(time));
        let coming = Incoming { known, origin: short, age, late, patience };
        let Accepted { placed, given_up, gap } = self.log.accept(cx.now, &keeping, &coming, held)?;
        self.vain = 0;
        cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(given_up);
        if let Some((first, last)) = gap {
            report_gap(cx, id.origin(), first, last);
        }
        cx.stats.broadcast_displaced += u64::from(placed.displaced);
        let named = ShortId::of(short, id.sequence);
        let mut have: Slots = came.and_then(|came| came.slot).into_iter().collect();
        // A neighbour has the messages that it sent itself.
        have = have.and(origin.and_then(|row| self.links.find(row)).into_iter().collect());
        let weight = self.log.history.bytes_of(placed.place);
        self.flights.lasting = timing::recent(cx);
        self.flights.begin(cx.now, placed.place, named, weight, have);
        self.lazy.came(cx.now, named, came.and_then(|came| came.slot));
        came.filter(|_| !own).into_iter().for_each(|came| self.fetch_if_wanted(cx, placed.place, came));
        let pulled = came.is_some_and(|came| !came.pushed);
        let settled = pulled && time >= timing::settled_after(cx);
        self.flights.get_mut(placed.place).into_iter().for_each(|flight| flight.settled = settled);
        if cx.config.broadcast.mode != BroadcastMode::Tree {
            self.keep_spreading(cx, placed.place, age);
        } else if self.links.len() > 0 {
            if self.is_manifest(placed.place) {
                let bearer = came.filter(|came| came.pushed).and_then(|came| came.slot);
                self.bulk.collect(cx, named, bearer, self.tree.branches(&self.links));
            }
            if settled {
                // The neighbours had time to get it. Most have it, unless a partition has just ended.
                self.offer(cx, placed.place, have);
                // Neighbours that did not even announce it may be gone.
                self.check_silent(cx, time);
            } else {
                self.push(cx, class, placed.place, have);
                if came.is_none() {
                    self.send_to_root(cx, placed.place);
                }
            }
            self.announce_later(cx);
        } else if !settled {
            self.push_at_random(cx, placed.place, origin, came.map(|came| came.from));
        }
        if came.is_none() {
            self.watch(cx, id, placed.place);
        }
        Some(placed.place)
    }

    /// Whether a message has a payload that is sent in parts.
    pub(super) fn is_manifest(&self, place: MessagePlace) -> bool {
        self.log.history.get(place).is_some_and(Message::is_in_parts)
    }

    /// Sends an own message straight to the root, too, as PIM-SM does (RFC 7761 §3.1). That saves the hops up the tree
    /// for two more copies in all. Nobody repeats this copy, because the tree brings the message anyway.
    fn send_to_root(&mut self, cx: &mut Cx<'_, P>, place: MessagePlace) {
        let is_calm = !self.tree.load.is_high() && !self.flights.is_busy(cx.now);
        // Parts and topics follow the links of the tree.
        let is_plain = !self.topics.active && self.log.history.get(place).is_some_and(|one| !one.is_in_parts());
        let pays = cx.table.live().len() >= MANY_MEMBERS && is_calm && is_plain;
        if let Some(root) = self.tree.far_root(cx.table, &self.links).filter(|_| pays) {
            self.intents.push(
                cx.stats,
                Target::member(cx.table, root),
                Intent::Messages(SmallVec::from_slice(&[place])),
            );
        }
    }

    /// Sends a message to a few random members, because this node has no neighbours.
    fn push_at_random(
        &mut self,
        cx: &mut Cx<'_, P>,
        place: MessagePlace,
        origin: Option<MemberIndex>,
        from: Option<&P>,
    ) {
        let other = |index| Some(index) != origin && from.is_none_or(|from| cx.table.row(index).addr != *from);
        for index in cx.table.pick(cx.rng, cx.config.broadcast.fanout, other) {
            let to = Target::member(cx.table, index);
            self.log.history.push_one(place, false);
            self.intents.push(cx.stats, to, Intent::Messages(SmallVec::from_slice(&[place])));
        }
    }

    /// Takes in a message from the network, passes it on, and delivers it unless it was withdrawn before it came. Does
    /// nothing if the message is known, or if there is no room for its origin.
    pub(super) fn receive<O>(
        &mut self,
        cx: &mut Cx<'_, P>,
        id: MessageId,
        wire: &WireMessage<'_, O>,
        came: &Arrival<'_, P>,
    ) {
        let takes_back = matches!(wire.body, Body::Withdrawn { back: 1.. });
        let held = Held::new(cx.now, id, wire.class, &wire.body);
        let Some(place) = self.accept_message(cx, held, wire.age, Some(came)) else {
            cx.stats.broadcast_origins_full += 1;
            return;
        };
        // Messages that this node sent before it restarted are kept for others alone.
        if !self.awaits_content(id) && id.origin != cx.me.id {
            self.tell_application(cx, place, takes_back);
        }
    }

    /// Delivers a message that has arrived, if it is wanted. Messages that come after it need not wait for it any more.
    pub(super) fn tell_application(&mut self, cx: &mut Cx<'_, P>, place: MessagePlace, takes_back: bool) {
        match self.log.history.get(place).cloned() {
            Some(message) if !message.is_in_parts() => return self.deliver(cx, place, message),
            // Messages that come after one in parts do not wait for its payload.
            Some(message) if self.topics.wants(&message) => self.manifests.push(message),
            Some(_) => (),
            None if self.log.history.left_out(place).is_some() => (),
            None => cx.stats.broadcast_withdrawn += u64::from(!takes_back),
        }
        if let Some(short) = self.log.history.short(place) {
            self.settle(cx, short);
        }
    }
}
