//! The application's calls for broadcast and direct messages.

use std::time::Duration;

use gossip_core::Bytes;
use gossip_core::broadcast::{Class, MessageId, SendOptions, Survey};
use gossip_core::internal::unread::Arrears;
use gossip_core::internal::{BroadcastsMutExt as _, NodeDirectExt as _};

use super::network::Cluster;
use super::oracle::{PortChange, Publication, contracts};
use super::payload::Payload;
use crate::input::Input;

/// Lengths of payloads: small, around a datagram, around a frame, and around the memory for payloads.
const LENGTHS: [usize; 12] = [0, 10, 10, 100, 450, 1000, 1150, 1300, 5000, 20_000, 70_000, 130_000];
/// Numbers of calls in a burst.
const BURSTS: [usize; 8] = [1, 1, 1, 2, 4, 12, 40, 150];
/// Maximum number of bytes in a burst of several calls.
const BURST_BYTES: usize = 160_000;
const TOPICS: [&[u8]; 4] = [b"a", b"b", b"", gossip_core::reserved::topic::KV];

/// Chooses the number of calls, and the length of each one's payload.
pub(super) fn burst(input: &mut Input<'_>) -> (usize, usize) {
    let count = BURSTS[input.below(BURSTS.len())];
    let len = LENGTHS[input.below(LENGTHS.len())];
    (count.min(BURST_BYTES / (len + 1)), len)
}

impl Cluster {
    /// Charges for a call that passes `len` bytes to a member.
    pub(super) fn charge(&mut self, at: usize, len: usize) {
        self.fuel -= 1 + (len / 2048) as isize;
        self.members[at].subject.expect_input(len);
    }

    pub(super) fn next_serial(&mut self) -> u32 {
        self.payloads += 1;
        self.payloads
    }

    pub(super) fn publish(&mut self, at: usize, input: &mut Input<'_>) {
        let (count, len) = burst(input);
        let topic = TOPICS[input.below(TOPICS.len())];
        let class = Class::ALL[input.below(Class::ALL.len())];
        let kind = input.below(8);
        let key = input.name();
        let publication = Publication {
            topic,
            class,
            payload: Payload::new(0, len),
            key: (kind == 2).then_some(key),
            expires: (kind == 1).then(|| Duration::from_millis(8 * u64::from(input.byte()))),
            is_ordered: matches!(kind, 3 | 4),
            after: self.members[at].seen.delivered.filter(|_| kind == 4),
        };
        let publication = if input.escape() { self.add_options(at, publication, input) } else { publication };
        for _ in 0..count {
            // Equal payloads share their parts.
            let payload = Payload::new(if kind == 6 { 0 } else { self.next_serial() }, len);
            self.send_message(at, Publication { payload, ..publication.clone() }, kind == 5);
        }
    }

    /// Combines options that [`Self::publish`] chooses only one at a time.
    fn add_options(&self, at: usize, mut publication: Publication, input: &mut Input<'_>) -> Publication {
        let flags = input.byte();
        publication.key = publication.key.or((flags & 1 == 1).then(|| b"a".to_vec()));
        let ttl = if flags >> 4 == 1 { Duration::from_hours(24) } else { Duration::from_secs(3) };
        publication.expires = publication.expires.or((flags & 2 == 2).then_some(ttl));
        publication.is_ordered |= flags & 12 != 0;
        publication.after = publication.after.or(self.members[at].seen.delivered.filter(|_| flags & 8 == 8));
        publication
    }

    /// `is_owned` is whether the node gets the payload's buffer. Returns `None` if the node rejects the message.
    pub(super) fn send_message(&mut self, at: usize, publication: Publication, is_owned: bool) -> Option<MessageId> {
        let Publication { topic, class, payload, ref key, expires, is_ordered, ref after } = publication;
        let mut options = SendOptions::new().class(class);
        options = expires.map_or(options, |ttl| options.expires(ttl));
        options = key.as_ref().map_or(options, |key| options.key(key));
        options = if is_ordered { options.ordered() } else { options };
        options = if after.is_some() { options.after(after.as_slice()) } else { options };

        self.charge(at, payload.len);
        let payload = payload.to_vec();
        let member = &mut self.members[at];
        let sent = member.subject.run(|node| match is_owned {
            true => node.broadcasts_mut(self.now).send_bytes(options, topic, Bytes::copy_from_slice(&payload)),
            false => node.broadcasts_mut(self.now).send_with(options, topic, &payload),
        });
        let id = sent.ok()?;
        member.seen.published = Some(id);
        self.tell(at, |oracle, scene, members| oracle.messages.handle_publish(scene, id, publication, members));
        Some(id)
    }

    pub(super) fn manage_messages(&mut self, at: usize, input: &mut Input<'_>) {
        match (input.below(10), self.members[at].seen.published) {
            (0, Some(id)) => {
                let cancelled = self.members[at].subject.run(|node| node.broadcasts_mut(self.now).cancel(id));
                if let Ok(cancellation) = cancelled {
                    self.tell(at, |oracle, _, _| oracle.messages.handle_cancel(id, cancellation));
                }
            }
            (1, Some(id)) => self.survey(at, id, Survey::default()),
            (2, Some(id)) => self.survey(at, id, Survey::until(0.5).within(Duration::from_secs(2))),
            (kind, _) => self.select_messages(at, kind, input),
        }
    }

    pub(super) fn survey(&mut self, at: usize, id: MessageId, survey: Survey) {
        if self.members[at].subject.run(|node| node.broadcasts_mut(self.now).survey(id, survey).is_ok()) {
            self.tell(at, |oracle, _, _| oracle.messages.handle_survey(at, id));
        }
    }

    /// Changes which messages a member receives, and how fast.
    fn select_messages(&mut self, at: usize, kind: usize, input: &mut Input<'_>) {
        let now = self.now;
        let topic = if matches!(kind, 3..=5) { TOPICS[input.below(TOPICS.len())] } else { b"" };
        let before = contracts::topics(self.members[at].node());
        self.members[at].subject.run(|node| {
            let mut broadcasts = node.broadcasts_mut(now);
            match kind {
                3 | 4 => _ = broadcasts.subscribe(topic),
                5 => broadcasts.unsubscribe(topic),
                6 => broadcasts.skip_payloads_before(now),
                7 => broadcasts.fetch_skipped_payloads(),
                8 => {
                    let mut arrears = Arrears::default();
                    arrears.unread = input.number() as u32 as usize;
                    arrears.dropped = input.byte().into();
                    broadcasts.handle_arrears(arrears);
                }
                _ => broadcasts.subscribe_all(),
            }
        });
        if matches!(kind, 3..=5) {
            contracts::check_subscription(self.members[at].node(), before, topic, kind != 5);
        }
        if matches!(kind, 3..=6) {
            self.tell(at, |oracle, scene, _| oracle.messages.handle_selection(scene, kind == 6));
        }
    }

    pub(super) fn send_direct(&mut self, at: usize, input: &mut Input<'_>) {
        let now = self.now;
        let kind = input.below(12);
        let port = input.below(2) as u8;
        if kind >= 7 {
            let change = match kind {
                7 => PortChange::Room(input.below(4)),
                8 => PortChange::Close,
                9 => PortChange::Defer,
                10 => PortChange::Piggyback,
                _ => PortChange::Saved(input.below(8)),
            };
            self.tell(at, |oracle, _, _| oracle.directs.handle_port_change(at, port, change));
            if matches!(change, PortChange::Defer) {
                self.members[at].subject.record_deferred_port();
            }
            return self.members[at].subject.run(|node| match change {
                PortChange::Room(room) => node.set_inbox_room(port, room),
                PortChange::Close => node.close_port(port),
                PortChange::Defer => node.defer_acknowledgements(port),
                PortChange::Piggyback => node.piggyback_acknowledgements(port),
                PortChange::Saved(count) => node.acknowledge_saved(now, count),
            });
        }

        let to = self.choose_id(input);
        let (count, len) = burst(input);
        for _ in 0..count {
            self.charge(at, len);
            let payload = Payload::new(self.next_serial(), len);
            let bytes = payload.to_vec();
            let sent = self.members[at].subject.run(|node| match kind {
                0 => node.send_bytes_to(now, to, port, Bytes::copy_from_slice(&bytes)),
                _ => node.send_to(now, to, port, &bytes),
            });
            self.tell(at, |oracle, scene, _| oracle.directs.check_call(scene, to, len, sent, &oracle.conditions));
            if let Ok(id) = sent {
                if to == self.members[at].node().identity().id {
                    self.members[at].subject.record_own_direct();
                }
                self.tell(at, |oracle, scene, members| oracle.directs.handle_send(scene, id, port, payload, members));
            }
        }
    }
}
