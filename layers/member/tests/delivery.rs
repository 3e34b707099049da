//! Message delivery results for senders and receivers, on members with persistent storage.

use std::time::Duration;

use gossip_core::direct::Undelivered;
use gossip_core::reserved::port::MESSAGES;
use gossip_core::{Config, Event, Lane};
use gossip_member::{Member, Output, Stored};

use crate::support::{Alone, settings};

const SENDER: usize = 0;
const RECEIVER: usize = 1;
const STEP: Duration = Duration::from_millis(10);

/// Two members. A test answers the writes of the inbox, and all other writes succeed at once.
struct Pair {
    members: Vec<Alone>,
}

fn open(at: usize, generation: u64, disk: Stored) -> Alone {
    let mut settings = settings(["a", "b"][at], at as u64, generation);
    // A second generation starts about this much later.
    settings.unix_ms += (generation - 1) * 28_000;
    settings.config = Config::lan();
    settings.config.broadcast.history = Duration::from_secs(10);
    settings.inbox = Some(Vec::new());
    Alone::open(settings, disk)
}

impl Pair {
    fn new() -> Self {
        let mut members = Vec::from([SENDER, RECEIVER].map(|at| open(at, 1, Stored::default())));
        let now = members[RECEIVER].now;
        members[RECEIVER].member.node.join(now, SENDER as u64).unwrap();
        let mut pair = Self { members };
        pair.run(3_000);
        pair
    }

    fn run(&mut self, millis: u128) {
        for _ in 0..millis / STEP.as_millis() {
            (0..self.members.len()).for_each(|at| self.step(at));
        }
    }

    fn step_without_sending(&mut self, at: usize) {
        let alone = &mut self.members[at];
        alone.poll();
        alone.pass(STEP);
        while let Some(file) = alone.in_flight.keys().next().copied() {
            alone.finish(file);
        }
    }

    fn step(&mut self, at: usize) {
        self.step_without_sending(at);
        let now = self.members[at].now;
        let mut packet = [0; 1500];
        while let Some(sent) = self.members[at].member.node.poll_transmit(now, Lane::Datagram, &mut packet) {
            if let Some(to) = self.members.get_mut(sent.to as usize) {
                _ = to.member.node.handle_packet(to.now, Lane::Datagram, &(at as u64), &mut packet[..sent.len]);
            }
        }
    }

    fn send(&mut self, from: usize) {
        let to = self.members[RECEIVER].member.node.identity().id;
        let Alone { member, now, .. } = &mut self.members[from];
        member.node.send_to(*now, to, MESSAGES, b"x").unwrap();
        self.run(50);
    }

    fn publish(&mut self) {
        let Alone { member, now, .. } = &mut self.members[SENDER];
        member.node.broadcasts_mut(*now).send(b"t", b"x").unwrap();
        self.run(50);
    }

    fn end_write(&mut self, result: Result<(), String>) {
        let Alone { member, now, news, .. } = &mut self.members[RECEIVER];
        assert!(news.drain(..).any(|news| matches!(news, Output::WriteInbox(_))), "no write has begun");
        member.services.handle_inbox_written(*now, result);
        self.run(50);
    }

    fn results(&self, at: usize) -> Vec<Result<(), Undelivered>> {
        let events = self.members[at].events.iter();
        events.filter_map(|event| if let Event::Sent { result, .. } = event { Some(*result) } else { None }).collect()
    }
}

#[test]
fn direct_message_is_persisted_before_acknowledgement() {
    let mut pair = Pair::new();
    pair.send(SENDER);
    pair.send(SENDER);
    pair.run(2_000);
    assert_eq!(pair.results(SENDER), []);
    pair.end_write(Ok(()));
    assert_eq!(pair.results(SENDER), [Ok(())]);
    pair.end_write(Ok(()));
    assert_eq!(pair.results(SENDER), [Ok(()); 2]);
    assert_eq!(pair.members[RECEIVER].member.services.inbox().unwrap().waiting(), 2);
}

#[test]
fn sender_is_notified_of_receiver_disk_failure() {
    for from in [SENDER, RECEIVER] {
        let mut pair = Pair::new();
        pair.send(from);
        pair.end_write(Err("no room".into()));
        pair.run(6_000);
        pair.send(from);
        pair.run(6_000);
        pair.end_write(Ok(()));
        assert_eq!(pair.results(from), [Err(Undelivered::NotSaved), Err(Undelivered::InboxFull)]);
    }
}

#[test]
fn a_write_that_succeeds_at_the_second_try_acknowledges_its_message() {
    for from in [SENDER, RECEIVER] {
        let mut pair = Pair::new();
        pair.send(from);
        pair.end_write(Err("no room".into()));
        pair.run(1_500);
        assert_eq!(pair.results(from), []);
        pair.end_write(Ok(()));
        pair.run(6_000);
        assert_eq!(pair.results(from), [Ok(())]);
    }
}

#[test]
fn a_drain_waits_until_the_accepted_messages_are_acknowledged() {
    let mut pair = Pair::new();
    let has_drained = |pair: &Pair| pair.members[RECEIVER].news.iter().any(|news| matches!(news, Output::HandedOver));
    pair.send(SENDER);
    let Alone { member: Member { node, services }, now, .. } = &mut pair.members[RECEIVER];
    services.leave(node, *now);
    pair.run(2_000);
    assert!(!has_drained(&pair));
    pair.end_write(Ok(()));
    pair.run(1_000);
    assert!(has_drained(&pair));
    assert_eq!(pair.results(SENDER), [Ok(())]);
}

#[test]
fn restarted_member_reports_exactly_its_missed_messages() {
    for is_orderly in [false, true] {
        let mut pair = Pair::new();
        pair.publish();
        pair.run(1_000);
        pair.publish();
        if is_orderly {
            let Alone { member, now, .. } = &mut pair.members[RECEIVER];
            member.node.leave(*now);
            pair.run(50);
            pair.members[RECEIVER].member.services.close();
            pair.run(10);
        } else {
            pair.run(3_000);
        }
        let disk = pair.members.remove(RECEIVER).disk;
        pair.publish();
        pair.run(20_000);

        pair.members.push(open(RECEIVER, 2, disk));
        pair.run(90_000);
        let events = pair.members[RECEIVER].events.iter();
        let gaps: Vec<_> = events.filter(|event| matches!(event, Event::Gap { .. })).collect();
        assert!(matches!(gaps[..], [Event::Gap { first: 3, last: 3, .. }]), "{gaps:?}");
    }
}

#[test]
fn a_payload_that_was_still_downloading_at_a_stop_is_reported_as_a_gap() {
    for has_arrived in [false, true] {
        let mut pair = Pair::new();
        pair.publish();
        let Alone { member, now, .. } = &mut pair.members[SENDER];
        member.node.broadcasts_mut(*now).send(b"t", &[7; 200_000]).unwrap();
        pair.run(20);

        // The receiver saves its state while it has only the manifest.
        (0..150).for_each(|_| pair.step_without_sending(RECEIVER));
        if has_arrived {
            pair.run(6_000);
        }
        let received = pair.members[RECEIVER].events.iter().filter(|event| matches!(event, Event::Broadcast(_)));
        assert_eq!(received.count(), 1 + usize::from(has_arrived));
        let disk = pair.members.remove(RECEIVER).disk;
        pair.run(20_000);

        pair.members.push(open(RECEIVER, 2, disk));
        pair.run(90_000);
        let gaps = pair.members[RECEIVER].events.iter().filter_map(|event| match event {
            Event::Gap { first, last, .. } => Some(*first..=*last),
            _ => None,
        });
        assert_eq!(gaps.collect::<Vec<_>>(), Vec::from_iter((!has_arrived).then_some(2..=2)));
    }
}
