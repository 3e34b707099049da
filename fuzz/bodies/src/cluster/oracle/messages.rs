//! The guarantees of broadcast: each message is delivered once, intact and in order, or its loss is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::broadcast::{Class, Coverage, Message, MessageId};
use gossip_core::{Event, Identity, Instant, MemberChange, Node};

use super::{Conditions, MemberSet, Progress, Scene, require};
use crate::cluster::member::Member;
use crate::cluster::payload::Payload;
use crate::cluster::setup::MAX_MEMBERS;

/// A loss is reported only for messages that were published this long after the receiver joined.
pub(in crate::cluster) const JOIN_MARGIN: Duration = Duration::from_millis(1200);
/// A member that skips old payloads still gets those of this age. The margin of a second must also cover inexact ages.
const MAX_UNSKIPPED_AGE: Duration = Duration::from_millis(500);
/// Each hop rounds the age of a message.
const MAX_AGE_ERROR: Duration = Duration::from_secs(1);
/// The largest age that a packet can state.
const MAX_WIRE_AGE: Duration = Duration::from_millis(100 * u16::MAX as u64);
/// A payload up to this length fits into the smallest datagram.
const MAX_SMALL_LEN: usize = 100;
/// While fewer messages and bytes than this have been published, no member has had to evict any.
const MAX_CACHED_MESSAGES: usize = 64;
const MAX_CACHED_BYTES: usize = 32 << 10;
/// Number of publishers whose heads fit into the smallest memory budget.
const MIN_HEADS: usize = 4;

/// The arguments of a call that published a message.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct Publication {
    pub(in crate::cluster) topic: &'static [u8],
    pub(in crate::cluster) class: Class,
    pub(in crate::cluster) payload: Payload,
    pub(in crate::cluster) key: Option<Vec<u8>>,
    pub(in crate::cluster) expires: Option<Duration>,
    pub(in crate::cluster) is_ordered: bool,
    pub(in crate::cluster) after: Option<MessageId>,
}

#[derive(Debug)]
struct Published {
    publication: Publication,
    time: Instant,
    /// The publisher, until its run ends.
    publisher: Option<usize>,
    /// The members that must deliver the message or report its loss.
    audience: MemberSet,
    /// The members that had not joined, or only just, when it was published.
    newcomers: MemberSet,
    /// Whether its publisher has a memory budget, and so keeps only a few messages.
    has_small_history: bool,
    /// The members that have not been subscribed to its topic since.
    outsiders: MemberSet,
    /// The members that have delivered it, in any run.
    receivers: MemberSet,
    /// Whether it has a TTL, or has been replaced or cancelled.
    may_be_withdrawn: bool,
    /// The message that has cancelled or replaced it.
    successor: Option<MessageId>,
    /// The members that have received that message before this one.
    forewarned: MemberSet,
}

/// What one run of a member has seen.
#[derive(Default)]
struct Receiver {
    joined_at: Option<Instant>,
    delivered: BTreeSet<MessageId>,
    gaps: Vec<(Identity, u64, u64)>,
    last_ordered: BTreeMap<Identity, u64>,
    /// The dependencies of delivered messages, with the time at which the dependent message was published.
    dependencies: BTreeMap<MessageId, Instant>,
    surveys: BTreeSet<MessageId>,
}

#[derive(Default)]
pub(in crate::cluster) struct Messages {
    log: BTreeMap<MessageId, Published>,
    bytes: usize,
    receivers: [Receiver; MAX_MEMBERS],
    /// The members that have restricted their topics or skipped payloads at some time.
    selective: MemberSet,
}

fn origin(id: MessageId) -> Identity {
    Identity::new(id.origin, id.generation)
}

fn subscribes(node: &Node<u64>, topic: &[u8]) -> bool {
    node.config().broadcast.enabled && node.broadcasts().topics().is_none_or(|mut topics| topics.any(|it| it == topic))
}

impl Messages {
    pub(in crate::cluster) fn handle_publish(
        &mut self,
        Scene { now, at, node }: Scene<'_>,
        id: MessageId,
        publication: Publication,
        members: &[Member],
    ) {
        assert_eq!(origin(id), node.identity(), "a message has the id of another publisher");
        let mut audience = MemberSet::default();
        let mut outsiders = MemberSet::default();
        let mut newcomers = MemberSet::default();
        for (to, (member, receiver)) in members.iter().zip(&self.receivers).enumerate().filter(|(to, _)| *to != at) {
            let has_joined = receiver.joined_at.is_some_and(|joined| joined + JOIN_MARGIN <= now);
            if !has_joined {
                newcomers.insert(to);
            }
            if !subscribes(member.node(), publication.topic) {
                outsiders.insert(to);
            } else if has_joined {
                audience.insert(to);
            }
        }

        if publication.key.is_some() {
            let earlier =
                self.log.range_mut(MessageId { generation: 0, sequence: 0, ..id }..id).map(|(_, message)| message);
            for old in earlier.filter(|it| it.publication.key == publication.key) {
                if old.publication.topic == publication.topic {
                    old.withdraw(id);
                }
            }
        }
        self.bytes += publication.payload.len;
        let message = Published {
            may_be_withdrawn: publication.expires.is_some(),
            publication,
            time: now,
            publisher: Some(at),
            audience,
            newcomers,
            has_small_history: node.config().memory.is_some(),
            outsiders,
            receivers: MemberSet::default(),
            successor: None,
            forewarned: MemberSet::default(),
        };
        assert!(self.log.insert(id, message).is_none(), "{id:?} is used twice");
    }

    pub(in crate::cluster) fn handle_cancel(&mut self, id: MessageId, cancellation: MessageId) {
        self.log.get_mut(&id).expect("a published message").withdraw(cancellation);
    }

    pub(in crate::cluster) fn handle_survey(&mut self, at: usize, id: MessageId) {
        self.receivers[at].surveys.insert(id);
    }

    /// Records that a member has changed its topics, or skips the payloads that were published until now.
    pub(in crate::cluster) fn handle_selection(&mut self, Scene { now, at, node }: Scene<'_>, skips_payloads: bool) {
        self.selective.insert(at);
        for message in self.log.values_mut() {
            message.outsiders.remove(at);
            let may_skip = skips_payloads && now.since(message.time) > MAX_UNSKIPPED_AGE;
            if may_skip || !subscribes(node, message.publication.topic) {
                message.audience.remove(at);
            }
        }
    }

    pub(in crate::cluster) fn has_delivered(&self, at: usize, id: MessageId) -> bool {
        self.receivers[at].delivered.contains(&id)
    }

    /// `has_record` is whether the new run knows which messages the former one has delivered.
    pub(super) fn handle_restart(&mut self, at: usize, has_record: bool) {
        let former = std::mem::take(&mut self.receivers[at]);
        for (id, message) in &mut self.log {
            // A message counts as received while it waits for its payload or for its predecessors.
            let Publication { payload, is_ordered, .. } = message.publication;
            let may_have_waited = is_ordered || payload.len > MAX_SMALL_LEN || self.selective.contains(at);
            if !has_record || may_have_waited || former.delivered.contains(id) || former.has_reported(*id) {
                message.audience.remove(at);
            }
            message.outsiders.remove(at);
            message.forewarned.remove(at);
            if !has_record {
                message.newcomers.insert(at);
            }
            message.publisher.take_if(|publisher| *publisher == at);
        }
    }

    pub(super) fn handle_event(&mut self, scene: Scene<'_>, event: &Event<u64>, conditions: &Conditions) {
        let Scene { now, at, .. } = scene;
        match *event {
            Event::Members(ref changes) if changes.iter().any(|it| it.change == MemberChange::Up) => {
                self.receivers[at].joined_at.get_or_insert(now);
            }
            Event::Broadcast(ref message) => self.handle_delivery(scene, message, conditions),
            Event::Gap { origin, first, last } => {
                let is_possible = !conditions.is_calm() || conditions.is_cold || !self.is_all_cached(scene, conditions);
                assert!(is_possible && first <= last, "m{at} falsely reports {event:?}");
                self.receivers[at].gaps.push((origin, first, last));
            }
            Event::Coverage(id, coverage) => self.check_coverage(at, id, coverage, conditions),
            _ => (),
        }
    }

    /// Records the cancellations that have overtaken their messages. No event reports them.
    pub(super) fn check_turn(&mut self, Scene { at, node, .. }: Scene<'_>, conditions: &Conditions) {
        if self.selective.contains(at) || !conditions.is_prompt(at) || self.log.len() >= MAX_CACHED_MESSAGES {
            return;
        }
        let has = |id| node.broadcasts().age(id).is_some();
        for (id, message) in &mut self.log {
            if message.successor.is_some_and(has) && !has(*id) && node.config().broadcast.topics.is_empty() {
                message.forewarned.insert(at);
            }
        }
    }

    fn handle_delivery(&mut self, scene: Scene<'_>, message: &Message, conditions: &Conditions) {
        let Scene { at, node, .. } = scene;
        let id = message.id;
        let published =
            self.log.get_mut(&id).unwrap_or_else(|| panic!("m{at} delivers {id:?}, which nobody published"));
        let Publication { topic, class, payload, ref key, is_ordered, after, .. } = published.publication;
        let content = (message.topic(), message.class, message.key(), Payload::identify(message.payload()));
        assert_eq!(content, (topic, class, key.as_deref(), payload), "m{at} delivers {id:?} with other content");
        assert_ne!(origin(id), node.identity(), "m{at} delivers its own message");
        published.receivers.insert(at);

        let receiver = &mut self.receivers[at];
        assert!(receiver.delivered.insert(id), "m{at} delivers {id:?} twice");
        if is_ordered {
            let previous = receiver.last_ordered.insert(origin(id), id.sequence);
            assert!(previous < Some(id.sequence), "m{at} delivers {id:?} after {previous:?}");
        }
        if let Some(dependency) = after {
            receiver.dependencies.insert(dependency, published.time);
        }
        if conditions.is_prompt(at) {
            self.check_timing(scene, id, conditions);
        }
    }

    /// Checks that it is not too late to deliver a message.
    fn check_timing(&self, scene: Scene<'_>, id: MessageId, conditions: &Conditions) {
        let Scene { now, at, node } = scene;
        let Published { publication, time, successor, forewarned, audience, outsiders, .. } = &self.log[&id];
        let is_wanted = subscribes(node, publication.topic) || !outsiders.contains(at);
        assert!(is_wanted, "m{at} delivers {id:?}, whose topic it does not subscribe to");

        let has_expired = publication.expires.is_some_and(|ttl| conditions.last_expiry(*time + ttl) < now);
        assert!(!has_expired, "m{at} delivers {id:?} after its TTL");
        if let Some(age) = node.broadcasts().age(id) {
            assert!(age <= now.since(*time) + MAX_AGE_ERROR, "m{at} overstates the age of {id:?} as {age:?}");
            let is_understated = age < MAX_WIRE_AGE && conditions.last_expiry(*time + age) < now;
            assert!(!is_understated, "m{at} understates the age of {id:?} as {age:?}");
        }
        let is_replaced = successor.is_some_and(|successor| {
            (self.has_delivered(at, successor) || forewarned.contains(at))
                && node.broadcasts().age(successor).is_some()
                && self.is_all_cached(scene, conditions)
        });
        assert!(!is_replaced, "m{at} delivers {id:?} after the message that replaces it");

        let is_waiting = |dependent: &Instant| now.since(*dependent) < node.config().broadcast.ordered_wait;
        let is_overtaken = self.receivers[at].dependencies.get(&id).is_some_and(is_waiting)
            && publication.payload.len <= MAX_SMALL_LEN
            && audience.contains(at)
            && !self.selective.contains(at)
            && self.bytes < node.config().broadcast.ordered_bytes / 4
            && self.is_all_cached(scene, conditions);
        assert!(!is_overtaken, "m{at} delivers {id:?} after a message that depends on it");
    }

    /// Checks that a survey has counted only members that may have the message.
    fn check_coverage(&mut self, at: usize, id: MessageId, coverage: Coverage, conditions: &Conditions) {
        self.receivers[at].surveys.remove(&id);
        let message = &self.log[&id];
        let unknown = [self.selective, conditions.slow_readers, conditions.lagged, conditions.restarted];
        let possible = unknown.into_iter().fold(message.receivers.union(message.outsiders), MemberSet::union);
        let is_undelivered = message.publication.is_ordered || message.may_be_withdrawn;
        assert!(coverage.have <= coverage.asked, "m{at} reports {coverage:?}");
        assert!(is_undelivered || coverage.have <= possible.len(), "m{at} reports {coverage:?} for {message:?}");
    }

    /// Whether no message can have been evicted, or have become too old for the members' histories.
    fn is_all_cached(&self, Scene { now, node, .. }: Scene<'_>, conditions: &Conditions) -> bool {
        let history = node.queues().broadcast.history_bytes;
        self.log.len() < MAX_CACHED_MESSAGES
            && self.bytes < MAX_CACHED_BYTES
            && history.peak < history.limit / 2
            && node.config().memory.is_none()
            && conditions.fault_time(now) < node.config().broadcast.history / 2
    }

    /// Whether a member cannot tell that a lost message was published after it joined: the publisher began before that,
    /// and the member has received none of its earlier messages.
    fn may_precede_join(&self, at: usize, id: MessageId) -> bool {
        let earlier = MessageId { sequence: 0, ..id }..id;
        self.log.range(earlier.clone()).any(|(_, message)| message.newcomers.contains(at))
            && self.receivers[at].delivered.range(earlier).next().is_none()
    }

    /// Whether a member's budget may have made it forget the first and last messages of a publisher.
    fn may_lack_heads(&self, node: &Node<u64>) -> bool {
        let origins: BTreeSet<Identity> = self.log.keys().map(|id| origin(*id)).collect();
        node.config().memory.is_some() && origins.len() > MIN_HEADS
    }

    pub(super) fn check_settled(&self, running: &[Scene<'_>], conditions: &Conditions) -> Progress {
        for &scene in running.iter().filter(|scene| !conditions.lagged.contains(scene.at)) {
            let at = scene.at;
            let receiver = &self.receivers[at];
            require!(receiver.surveys.is_empty(), "the surveys of m{at} do not end: {:?}", receiver.surveys);

            let may_lose =
                conditions.has_suspicion || !conditions.restarted.is_empty() || !self.is_all_cached(scene, conditions);
            for (id, message) in self.log.iter().filter(|(_, it)| it.audience.contains(at) && !it.may_be_withdrawn) {
                if receiver.delivered.contains(id) {
                    continue;
                }
                let is_known = message.publisher.is_some() || running.iter().any(|it| self.has_delivered(it.at, *id));
                let is_reported = receiver.has_reported(*id);
                let may_be_silent = !is_known || self.may_precede_join(at, *id) || self.may_lack_heads(scene.node);
                require!(is_reported || may_be_silent, "m{at} neither delivers {id:?} nor reports a gap: {message:?}");
                let may_time_out = conditions.has_rate_limit && message.publication.payload.len > MAX_SMALL_LEN;
                let is_recoverable =
                    !may_lose && !may_time_out && !message.has_small_history && !message.publication.is_ordered;
                require!(!is_recoverable, "m{at} has lost {id:?}, although its publisher has it: {message:?}");
            }
        }
        Ok(())
    }
}

impl Published {
    fn withdraw(&mut self, successor: MessageId) {
        self.may_be_withdrawn = true;
        self.successor.get_or_insert(successor);
    }
}

impl Receiver {
    fn has_reported(&self, id: MessageId) -> bool {
        self.gaps.iter().any(|(from, first, last)| *from == origin(id) && (*first..=*last).contains(&id.sequence))
    }
}
