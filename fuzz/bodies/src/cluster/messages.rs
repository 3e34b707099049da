//! The application's calls for broadcast and direct messages.

use std::time::Duration;

use gossip_core::Bytes;
use gossip_core::broadcast::{Class, SendOptions, Survey};
use gossip_core::internal::unread::Arrears;
use gossip_core::internal::{BroadcastsMutExt as _, NodeDirectExt as _};

use super::network::Cluster;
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

    pub(super) fn publish(&mut self, at: usize, input: &mut Input<'_>) {
        let (count, len) = burst(input);
        let topic = TOPICS[input.below(TOPICS.len())];
        let class = Class::ALL[input.below(Class::ALL.len())];
        let after = Vec::from_iter(self.members[at].seen.delivered);
        let kind = input.below(8);
        let key = input.name();
        let options = SendOptions::new().class(class);
        let options = match kind {
            1 => options.expires(Duration::from_millis(8 * u64::from(input.byte()))),
            2 => options.key(&key),
            3 => options.ordered(),
            4 => options.after(&after),
            _ => options,
        };

        let mut payload = vec![1; len];
        for number in 0..count {
            // Equal payloads would share their parts.
            payload.iter_mut().zip(key.iter().chain(&[number as u8])).for_each(|(byte, new)| *byte = *new);
            self.charge(at, len);
            let member = &mut self.members[at];
            let sent = member.subject.run(|node| {
                let mut broadcasts = node.broadcasts_mut(self.now);
                match kind {
                    5 => broadcasts.send_bytes(options, topic, Bytes::copy_from_slice(&payload)),
                    _ => broadcasts.send_with(options, topic, &payload),
                }
            });
            member.seen.published = sent.ok().or(member.seen.published);
        }
    }

    pub(super) fn manage_messages(&mut self, at: usize, input: &mut Input<'_>) {
        let now = self.now;
        let member = &mut self.members[at];
        let published = member.seen.published;
        member.subject.run(|node| {
            let mut broadcasts = node.broadcasts_mut(now);
            match (input.below(10), published) {
                (0, Some(id)) => _ = broadcasts.cancel(id),
                (1, Some(id)) => _ = broadcasts.survey(id, Survey::default()),
                (2, Some(id)) => _ = broadcasts.survey(id, Survey::until(0.5).within(Duration::from_secs(2))),
                (3 | 4, _) => _ = broadcasts.subscribe(TOPICS[input.below(TOPICS.len())]),
                (5, _) => broadcasts.unsubscribe(TOPICS[input.below(TOPICS.len())]),
                (6, _) => broadcasts.skip_payloads_before(now),
                (7, _) => broadcasts.fetch_skipped_payloads(),
                (8, _) => {
                    let mut arrears = Arrears::default();
                    arrears.unread = input.number() as u32 as usize;
                    arrears.dropped = input.byte().into();
                    broadcasts.handle_arrears(arrears);
                }
                _ => broadcasts.subscribe_all(),
            }
        });
    }

    pub(super) fn send_direct(&mut self, at: usize, input: &mut Input<'_>) {
        let now = self.now;
        let kind = input.below(12);
        let port = input.below(2) as u8;
        if kind >= 7 {
            return self.members[at].subject.run(|node| match kind {
                7 => node.set_inbox_room(port, input.below(4)),
                8 => node.close_port(port),
                9 => node.defer_acknowledgements(port),
                10 => node.piggyback_acknowledgements(port),
                _ => node.acknowledge_saved(now, input.below(8)),
            });
        }

        let to = self.choose_id(input);
        let (count, len) = burst(input);
        let payload = vec![2; len];
        for _ in 0..count {
            self.charge(at, len);
            self.members[at].subject.run(|node| match kind {
                0 => _ = node.send_bytes_to(now, to, port, Bytes::copy_from_slice(&payload)),
                _ => _ = node.send_to(now, to, port, &payload),
            });
        }
    }
}
