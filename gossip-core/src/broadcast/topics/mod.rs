//! Topic-based routing, similar to Siena (Carzaniga, Rosenblum and Wolf, TOCS 2001).
//!
//! On each tree link, a node advertises the topics that are subscribed to on its side. A message's content follows only
//! the links that lead to a subscriber. The other links carry just its id, so that all members still see the same
//! sequence numbers.

pub(super) mod fetch;
pub(super) mod interests;

use alloc::boxed::Box;
use core::time::Duration;

use gossip_collections::{BTreeSet, SmallVec};

use self::interests::Interests;
use super::message::HistoryIndex;
use super::overlay::links::Link;
use super::overlay::slots::{LinkSlot, Slots};
use super::{Broadcast, Intent, Message};
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;
use crate::wire::broadcast::{Class, Interests as Advert, TopicHash};
use crate::wire::{Writer, tag};

/// How long a message that is sent without its content (as an id only) is delayed for batching.
const ID_BATCH_DELAY: Duration = Duration::from_millis(20);

/// This node's subscriptions and topic routing state.
#[derive(Debug)]
pub(crate) struct Topics {
    /// The application's subscriptions, or `None` for all topics.
    names: Option<BTreeSet<Box<[u8]>>>,
    /// The hashes of the subscribed and internal topics, as advertised to other members.
    own: Interests,
    /// Whether this node or a neighbour has ever restricted its topics. Until then, no subscriptions are advertised.
    pub(crate) active: bool,
    /// Whether the advertised topics need to be recomputed.
    pub(crate) changed: bool,
    /// The downstream links at the time when the advertised topics were last computed.
    branches: Slots,
    /// The topics that the sender of the current packet subscribes to. The response omits the content of other topics.
    response_filter: Option<(Instant, Option<MemberIndex>, Interests)>,
}

impl Topics {
    pub(crate) fn new() -> Self {
        let (names, own, branches) = (None, Interests::All, Slots::default());
        Self { names, own, active: false, changed: false, branches, response_filter: None }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.active
    }

    pub(crate) fn names(&self) -> Option<&BTreeSet<Box<[u8]>>> {
        self.names.as_ref()
    }

    /// Whether this node subscribes to any topic with this hash.
    pub(crate) fn may_want(&self, topic: TopicHash) -> bool {
        self.own.contains(topic)
    }

    /// Whether this node subscribes to a message's topic.
    pub(crate) fn wants(&self, message: &Message) -> bool {
        // Internal topics are always subscribed.
        let reserved = message.topic().first() == Some(&0);
        self.names.as_ref().is_none_or(|names| reserved || names.contains(message.topic()))
    }

    /// Takes the set of topics whose content the sender of the current packet wants in the response. The default is all
    /// topics.
    pub(crate) fn asked(&mut self, now: Instant, by: Option<MemberIndex>) -> Interests {
        let response_filter = self.response_filter.take().filter(|(at, of, _)| (*at, *of) == (now, by));
        response_filter.map_or(Interests::All, |(.., wanted)| wanted)
    }
}

impl<P> Link<P> {
    pub(crate) fn write_wanted(&self, packet: &mut Writer<'_>) {
        if let Some(wanted) = &self.advertised_topics {
            _ = packet.section(tag::INTERESTS, |w| Advert::tell(false, wanted.topics(), w));
        }
    }
}

impl<P: Peer> Broadcast<P> {
    pub(crate) fn restrict_as_configured(&mut self, cx: &mut Cx<'_, P>) {
        let topics = &cx.config.broadcast.topics;
        if !topics.is_empty() {
            let names = topics.iter().map(|topic| topic.as_bytes().into()).collect();
            self.restrict(cx, Some(names));
        }
    }

    /// Replaces the application's subscriptions. `None` subscribes to all topics.
    pub(super) fn restrict(&mut self, cx: &mut Cx<'_, P>, names: Option<BTreeSet<Box<[u8]>>>) {
        let mut own = if names.is_some() { Interests::none() } else { Interests::All };
        for name in names.iter().flatten() {
            own.add(&Interests::Some(alloc::vec![cx.hashes.topic(name)]));
        }
        #[cfg(feature = "kv")]
        if cx.config.kv.enabled {
            own.add(&Interests::Some(alloc::vec![cx.hashes.topic(crate::kv::TOPIC)]));
        }
        self.topics.active |= names.is_some();
        self.topics.changed = true;
        (self.topics.names, self.topics.own) = (names, own);
        self.update_routing(cx);
    }

    pub(super) fn handle_interests(&mut self, cx: &Cx<'_, P>, slot: LinkSlot, advertised: &Advert<'_>) {
        let Some(link) = self.links.get_mut(slot) else { return };
        link.heard = cx.now;
        if link.wanted.update(advertised.topics) {
            self.topics.active = true;
            self.topics.changed = true;
        }
    }

    /// Records the topics whose content the sender of the current packet wants in the response.
    pub(super) fn set_response_filter(&mut self, cx: &Cx<'_, P>, from: &Source<'_, P>, advertised: &Advert<'_>) {
        self.topics.response_filter = Some((cx.now, from.row, Interests::from_wire(advertised.topics)));
    }

    /// Returns the links to members that depend on this node for messages. A node without a route to the root pushes
    /// over all links, but only its children depend on it.
    fn downstream(&self) -> Slots {
        if self.tree.is_attached() {
            return self.tree.branches(&self.links);
        }
        self.links.iter().filter(|(_, link)| link.child).map(|(slot, _)| slot).collect()
    }

    /// Returns the topics to advertise on the given link. These are the topics that this node or its other downstream
    /// neighbours need.
    fn wanted_here(&self, except: LinkSlot) -> Interests {
        let mut wanted = self.topics.own.clone();
        for slot in self.downstream().iter().filter(|slot| *slot != except) {
            if wanted == Interests::All {
                break;
            }
            // Skip new neighbours, whose subscriptions are not known yet.
            let link = self.links.get(slot).filter(|link| link.advert.is_some());
            link.into_iter().for_each(|link| wanted.add(&link.wanted));
        }
        wanted
    }

    /// Whether this node or a downstream neighbour needs the content of this topic.
    pub(super) fn is_wanted(&self, topic: TopicHash, from: Option<LinkSlot>) -> bool {
        let wants = |link: &Link<P>| link.advert.is_some() && link.wanted.contains(topic);
        let downstream = |slot| self.links.get(slot).is_some_and(wants);
        self.topics.may_want(topic) || self.downstream().iter().any(|slot| Some(slot) != from && downstream(slot))
    }

    /// Recomputes the subscriptions to advertise on each link. Returns whether any adverts need to be sent.
    pub(super) fn recompute_interests(&mut self) -> bool {
        let branches = self.downstream();
        let moved = core::mem::replace(&mut self.topics.branches, branches) != branches;
        if !core::mem::take(&mut self.topics.changed) && !moved {
            return false;
        }
        for slot in self.links.all().iter() {
            let wanted = self.wanted_here(slot);
            let Some(link) = self.links.get_mut(slot) else { continue };
            if link.advertised_topics.as_ref().unwrap_or(&Interests::All) != &wanted {
                link.advertised_topics = Some(wanted);
                // Subscriptions are sent with the next advert, and repeated whenever the root refreshes the tree.
                link.last_sent = None;
                self.tree.dirty = true;
            }
        }
        self.tree.dirty
    }

    /// Advertises the subscriptions again to a neighbour that omitted content which this node needs.
    pub(super) fn readvertise_topics(&mut self, slot: LinkSlot) {
        if self.links.get(slot).is_none_or(|link| link.last_sent.is_none()) {
            // An advert is already due.
            return;
        }
        let wanted = self.wanted_here(slot);
        if let Some(link) = self.links.get_mut(slot) {
            link.advertised_topics = Some(wanted);
            link.last_sent = None;
            self.tree.dirty = true;
        }
    }

    /// Writes the subscriptions for this side of a link, ahead of an advert. Writes nothing if they have never been
    /// restricted.
    pub(super) fn write_wanted(&self, to: &Target<P>, packet: &mut Writer<'_>) {
        let link = to.row.and_then(|row| self.links.find(row)).and_then(|slot| self.links.get(slot));
        link.into_iter().for_each(|link| link.write_wanted(packet));
    }

    /// Adds this node's subscriptions to a request, so that the response omits the content of other topics. Writes
    /// nothing if this node subscribes to all topics.
    pub(super) fn write_response_filter(&self, packet: &mut Writer<'_>) {
        if self.topics.own != Interests::All {
            _ = packet.section(tag::INTERESTS, |w| Advert::tell(true, self.topics.own.topics(), w));
        }
    }

    /// Returns a message's topic hash, or `None` if topic filtering does not apply.
    pub(super) fn topic_of(&self, cx: &Cx<'_, P>, index: HistoryIndex) -> Option<TopicHash> {
        let omitted = self.log.history.omitted(index);
        let content = || self.log.history.get(index).map(|message| cx.hashes.topic(message.topic()));
        omitted.or_else(|| if self.topics.active { content() } else { None })
    }

    /// Pushes a message without its content to a tree neighbour that does not need the topic.
    pub(super) fn push_id_only(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, class: Class, index: HistoryIndex) {
        let own = self.log.history.id(index).is_some_and(|id| id.origin == cx.me.id);
        if self.enqueue(cx, slot, class, index) {
            // Do not delay this node's own messages, which are waiting for their first ack.
            if own {
                self.flush(cx, slot);
            } else {
                self.flights.delay_acks(slot, cx.now + ID_BATCH_DELAY);
            }
        }
    }

    /// Sends messages to a member, omitting the content of topics that it does not subscribe to.
    pub(super) fn send_filtered(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: Target<P>,
        mut indices: SmallVec<HistoryIndex, 4>,
        wanted: &Interests,
    ) {
        let mut names: SmallVec<HistoryIndex, 4> = SmallVec::new();
        if *wanted != Interests::All {
            indices.retain(|index| {
                let message = self.log.history.get(*index);
                let keep = message.is_none_or(|message| wanted.contains(cx.hashes.topic(message.topic())));
                names.extend((!keep).then_some(*index));
                keep
            });
        }
        if !names.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::IdsOnly(names));
        }
        if !indices.is_empty() {
            self.intents.push(cx.stats, to, Intent::Messages(indices));
        }
    }
}
