//! The delivery guarantees: what a member may deliver, and what it must have delivered after the faults have ended.

use std::time::Duration;

use gossip_core::broadcast::{Class, Coverage, Message, MessageId};
use gossip_core::kv::Scope;
use gossip_core::{Event, Instant};

use super::member::Member;
use super::{BULK_BYTES, KEY, LIAR, Mode, Run, Sent, TOPICS};

/// Time in which a payload must arrive after the last fault.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The accuracy of a message's age, which excludes the time in the network.
const AGE_ACCURACY: Duration = Duration::from_secs(1);
/// The longest payload that fits in a datagram with any options.
const SHORT: usize = 1000;

impl Run {
    pub(super) fn check_events(&mut self) {
        for at in 0..=LIAR {
            for (time, event) in std::mem::take(&mut self.network.hosts[at].events) {
                match event {
                    Event::Broadcast(message) => self.check_delivery(at, time, &message),
                    Event::Coverage(id, coverage) => self.check_coverage(id, coverage),
                    Event::Gap { .. } => assert!(self.has_faults(), "member {at} reports {event:?} without a fault"),
                    _ => {}
                }
            }
        }
    }

    fn has_faults(&self) -> bool {
        self.has_lied || self.network.has_lost || self.network.hosts.iter().any(|member| member.has_restarted)
    }

    fn find(&self, id: MessageId) -> &Sent {
        self.sent.iter().find(|sent| sent.id == id).expect("only published messages are delivered")
    }

    fn check_delivery(&self, at: usize, time: Instant, message: &Message) {
        let member = &self.network.hosts[at];
        let id = message.id;
        let sent = self.find(id);
        assert!(message.payload() == sent.payload && message.payload_bytes() == sent.payload, "{id:?} has other bytes");
        assert_eq!((message.topic(), message.class), (sent.topic, sent.class));
        assert_eq!(message.key(), (sent.mode == Mode::Keyed).then_some(KEY));
        assert!(sent.origin() != member.node.identity(), "{id:?} is delivered to its sender");
        let is_unwanted = sent.topic != TOPICS[0] && member.filters_since.is_some_and(|since| since < sent.at);
        assert!(!is_unwanted, "{id:?} is delivered without a subscription");

        let before = member.delivered.iter().take_while(|other| **other != id).map(|other| self.find(*other));
        let mut overtaking = before.clone().filter(|other| other.origin() == sent.origin() && other.id > id);
        match sent.mode {
            Mode::Plain => {}
            Mode::Expires(after) => assert!(time <= sent.at + after + AGE_ACCURACY, "{id:?} is delivered expired"),
            Mode::Keyed => assert!(!overtaking.any(|other| other.replaces(sent)), "{id:?} is delivered replaced"),
            Mode::Ordered(cause) => {
                assert!(!overtaking.any(|other| matches!(other.mode, Mode::Ordered(_))), "{id:?} is out of order");

                // A member waits only for the manifest of a large payload, and not for ever.
                let cause = cause.map(|cause| self.find(cause)).filter(|cause| cause.payload.len() <= SHORT);
                let has_waited = time >= sent.at + member.node.config().broadcast.ordered_wait;
                if let Some(cause) = cause.filter(|cause| self.is_owed(cause, at) && !has_waited) {
                    assert!(before.clone().any(|other| other.id == cause.id), "{id:?} is delivered before its cause");
                }
            }
        }
    }

    /// A member counts only once it has the whole payload.
    fn check_coverage(&self, id: MessageId, coverage: Coverage) {
        assert!(coverage.have <= coverage.asked && coverage.asked <= coverage.members, "{coverage:?}");
        let sent = self.find(id);
        if self.has_lied || matches!(sent.mode, Mode::Ordered(_)) {
            return;
        }
        let may_confirm = |at: &usize| !self.is_owed(sent, *at) || self.network.hosts[*at].delivered.contains(&id);
        let confirming = (0..=LIAR).filter(|at| *at != sent.from).filter(may_confirm).count();
        assert!(coverage.have <= confirming, "{coverage:?}, but only {confirming} members have {id:?}");
    }

    /// Whether the guarantees say that the member must deliver the message, or report a gap.
    fn is_owed(&self, sent: &Sent, at: usize) -> bool {
        let member = &self.network.hosts[at];
        let is_withdrawn = sent.is_cancelled
            || matches!(sent.mode, Mode::Expires(_))
            || self.sent.iter().any(|later| later.replaces(sent));
        let is_wanted = sent.topic == TOPICS[0] || !member.has_filtered;
        let is_sender_running = self.network.hosts[sent.from].node.identity() == sent.origin();
        let are_honest = !self.has_lied || at != LIAR && sent.from != LIAR;
        at != sent.from && !is_withdrawn && is_wanted && is_sender_running && are_honest && !member.has_restarted
    }

    /// Ends the faults, and waits for everything that must arrive.
    pub(super) fn recover(&mut self) {
        self.network.isolated = None;
        let is_whole = |members: &[Member]| members.iter().all(|member| member.node.members().live() == members.len());
        assert!(self.network.run_until(TIMEOUT, is_whole), "the members do not find each other again");

        self.await_messages();
        self.await_value();

        let earlier = self.sent.len();
        self.publish(0, Class::Normal, Mode::Plain, TOPICS[0], 5000);
        if let Some(Sent { id, .. }) = self.sent.get(earlier) {
            let has_arrived = |members: &[Member]| members[1].delivered.contains(id);
            assert!(self.network.run_until(TIMEOUT, has_arrived), "the last payload does not arrive");
        }
        self.check_events();
    }

    fn await_messages(&mut self) {
        // A sender may evict a payload that a member which was down has not fetched.
        let total: usize = self.sent.iter().map(|sent| sent.payload.len()).sum();
        let may_evict = self.has_faults() && total > BULK_BYTES / 2;

        for at in 0..=LIAR {
            let owed = self.sent.iter().filter(|sent| self.is_owed(sent, at));
            let owed: Vec<MessageId> =
                owed.filter(|sent| !may_evict || sent.payload.len() <= SHORT).map(|sent| sent.id).collect();
            for id in owed {
                let is_settled = |members: &[Member]| members[at].delivered.contains(&id) || members[at].has_gap_at(id);
                assert!(self.network.run_until(TIMEOUT, is_settled), "{id:?} does not reach member {at}");
            }
        }
    }

    /// All members share one clock, so the last write wins, unless it was lost in a restart.
    fn await_value(&mut self) {
        let Some((writer, last)) = self.values.last() else { return };
        let is_durable = self.network.hosts.iter().any(|member| member.node.identity() == *writer);
        let is_valid = |value: Option<&[u8]>| match value {
            Some(value) if is_durable => value == *last,
            Some(value) => self.values.iter().any(|(_, written)| value == *written),
            None => !is_durable,
        };
        let has_converged = |members: &[Member]| {
            let mut values = members.iter().map(|it| it.node.kv().get(Scope::Shared, KEY).map(|entry| entry.value));
            values.next().is_some_and(|first| is_valid(first) && values.all(|value| value == first))
        };
        assert!(self.network.run_until(TIMEOUT, has_converged), "the members do not agree on the last value");
    }

    /// Waits until all messages have left the history, which must free their payloads.
    pub(super) fn check_release(&mut self) {
        let history = self.network.hosts[0].node.config().broadcast.history;
        let is_empty = |member: &Member| member.node.broadcasts().bulk_bytes() == 0;
        let is_free = self.network.run_until(3 * history, |members| members.iter().all(is_empty));
        assert!(is_free, "a payload outlives the history");
        self.check_events();
    }
}

impl Sent {
    fn replaces(&self, earlier: &Self) -> bool {
        let is_later = self.origin() == earlier.origin() && self.id > earlier.id;
        is_later && self.mode == Mode::Keyed && earlier.mode == Mode::Keyed && self.topic == earlier.topic
    }
}
