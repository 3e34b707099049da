//! The cluster's event loop: virtual time, and the packets in flight.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_core::internal::wire::section_sizes;
use gossip_core::{Identity, Instant, Lane};

use super::Reached;
use super::attacks::Attacker;
use super::endings::Ending;
use super::faults::{Faults, Route};
use super::member::{Disk, Member, Start};
use super::oracle::{JOIN_MARGIN, Oracle, Scene};
use super::replay::Recorder;
use super::security::{Credentials, Security};
use super::setup::{Adversary, MAX_MEMBERS, Setup};
use super::trace::{SHOWS_PACKETS, trace};
use crate::input::Input;
use crate::network::START;

/// The work that an input may cause, in turns of a member. A packet counts as one more turn for each `TURN_BYTES`.
pub(super) const FUEL: isize = 3000;
const TURN_BYTES: usize = 1024;
/// Number of members whose applications keep views.
const VIEWERS: usize = 2;
/// Time in which the members join and link up before the first step.
const JOIN_TIME: Duration = Duration::from_millis(400);
/// Honest members wait until all have joined, which takes two seconds with invites.
const MAX_JOIN_TIME: Duration = Duration::from_secs(30);
/// Extra fuel that is lent for that time, because members with a rate limit take many turns to join.
const JOIN_FUEL: isize = 100 * FUEL;

/// A packet in flight.
#[derive(Clone)]
pub(super) struct Flight {
    /// The member that sent it, and its identity at that time.
    pub(super) from: usize,
    pub(super) sender: Identity,
    /// The source address that its receiver observes.
    pub(super) source: u64,
    pub(super) to: usize,
    pub(super) lane: Lane,
    pub(super) sent_at: Instant,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct Cluster {
    pub(super) now: Instant,
    /// The members. A member's index is also its first address.
    pub(super) members: Vec<Member>,
    pub(super) security: Security,
    pub(super) faults: Faults,
    pub(super) attacker: Attacker,
    pub(super) fuel: isize,
    pub(super) soaks_left: usize,
    /// The oracle, if all members are honest.
    pub(super) oracle: Option<Box<Oracle>>,
    pub(super) recorder: Recorder,
    pub(super) ending: Ending,
    pub(super) variant: u8,
    /// Number of payloads so far.
    pub(super) payloads: u32,
    /// Number of cluster keys that the admin has used.
    pub(super) issued_keys: usize,
    /// Whether the cluster must recover at the end. Steps that can legitimately prevent that clear it.
    pub(super) must_recover: bool,
    /// The packets in the order of their arrival.
    flights: VecDeque<(Instant, Flight)>,
}

impl Cluster {
    pub(super) fn new(setup: Setup) -> Self {
        let Setup { security, adversary, soaks, is_cold, checks_recovery, ending, variant, members } = setup;
        trace!(START, "{security:?}, {adversary:?}, cold: {is_cold}, {ending:?}");
        let mut cluster = Self {
            now: START,
            members: Vec::with_capacity(MAX_MEMBERS),
            security,
            faults: Faults::default(),
            attacker: Attacker::new(),
            fuel: FUEL,
            soaks_left: soaks,
            oracle: (adversary == Adversary::Network).then(Box::default),
            recorder: Recorder::default(),
            ending,
            variant,
            payloads: 0,
            issued_keys: 1,
            must_recover: checks_recovery,
            flights: VecDeque::new(),
        };
        for (at, options) in members.into_iter().enumerate() {
            trace!(START, "m{at}: {options}");
            let credentials = Credentials::new(security, at);
            let me = Identity::new(credentials.id(at), 1);
            let start = Start { now: START, me, addr: at as u64, contacts: Vec::from_iter((at > 0).then_some(0)) };
            cluster.members.push(Member::start(&start, options, credentials, Disk::default()));
        }
        let has_rate_limit = cluster.has_rate_limit();
        if let Some(oracle) = &mut cluster.oracle {
            oracle.conditions.is_cold = is_cold;
            oracle.conditions.has_rate_limit = has_rate_limit;
        }
        if has_rate_limit {
            cluster.disturb();
        }
        if !is_cold {
            cluster.warm_up();
        }
        cluster
    }

    fn warm_up(&mut self) {
        if !self.is_honest() {
            return self.run(JOIN_TIME);
        }
        let has_joined = |members: &[Member]| members.iter().all(|it| it.node().members().live() == members.len());
        self.fuel += JOIN_FUEL;
        assert!(self.run_until(MAX_JOIN_TIME, has_joined), "the members do not join");
        self.run(JOIN_MARGIN);
        self.fuel -= JOIN_FUEL;
    }

    pub(super) fn is_honest(&self) -> bool {
        self.oracle.is_some()
    }

    pub(super) fn has_rate_limit(&self) -> bool {
        self.members.iter().any(|member| member.options.config.max_bytes_per_second > 0)
    }

    /// Tells the oracle, if there is one, what has happened at a member.
    pub(super) fn tell(&mut self, at: usize, tell: impl FnOnce(&mut Oracle, Scene<'_>, &[Member])) {
        if let Some(oracle) = &mut self.oracle {
            tell(oracle, Scene { now: self.now, at, node: self.members[at].node() }, &self.members);
        }
    }

    /// Tells the oracle that packets may be lost or late.
    pub(super) fn disturb(&mut self) {
        if let Some(oracle) = &mut self.oracle {
            oracle.conditions.disturb();
            oracle.replication.interrupt_catch_ups();
        }
    }

    pub(super) fn has_fuel(&self) -> bool {
        self.fuel > 0
    }

    pub(super) fn check(&mut self) {
        self.members.iter().for_each(|member| member.subject.check_limits());
        if let Some(oracle) = &mut self.oracle {
            oracle.check_step(self.now, &self.members);
            self.members.iter_mut().take(VIEWERS).for_each(|member| member.check_views(self.now));
        }
    }

    pub(super) fn wait(&mut self, input: &mut Input<'_>) {
        let unit = [1, 4, 20, 100][input.below(4)];
        self.run(Duration::from_millis(unit * u64::from(input.byte())));
    }

    /// Advances the clock without running the members, as if their machine had been stopped. Rarely, it goes to
    /// the end of time.
    pub(super) fn jump(&mut self, input: &mut Input<'_>) {
        let unit = [1, 10, 600, 86_400][input.below(4)];
        self.disturb();
        match input.byte() {
            count if count < 250 || self.is_honest() => self.now += Duration::from_secs(unit * (1 + u64::from(count))),
            _ => {
                self.now = self.now.max(Instant::from_micros(u64::MAX - input.number()));
                self.must_recover = false;
            }
        }
        self.run(Duration::ZERO);
    }

    pub(super) fn run(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Runs until `is_done` returns true. Returns false if the time or the fuel runs out first.
    pub(super) fn run_until(&mut self, time: Duration, is_done: impl Fn(&[Member]) -> bool) -> bool {
        let end = self.now + time;
        while self.has_fuel() {
            while self.has_fuel() && self.flights.front().is_some_and(|(arrival, _)| *arrival <= self.now) {
                let Some((_, flight)) = self.flights.pop_front() else { break };
                if self.is_honest() { self.carry(flight) } else { self.intercept(flight) }
            }
            for at in 0..self.members.len() {
                if self.members[at].due.is_some_and(|due| due <= self.now) {
                    self.settle(at);
                }
            }
            if is_done(&self.members) {
                return true;
            }
            if self.now >= end {
                break;
            }
            let deadlines = self.members.iter().filter(|member| !member.is_paused).filter_map(|member| member.due);
            let arrival = self.flights.front().map(|(arrival, _)| *arrival);
            self.now = self.now.max(deadlines.chain(arrival).fold(end, Instant::min));
        }
        false
    }

    /// Hands a packet to its receiver. Returns whether that accepted it from the address of a live member.
    pub(super) fn deliver(&mut self, mut flight: Flight) -> bool {
        let member = &mut self.members[flight.to];
        if member.is_paused || flight.lane == Lane::Stream && member.options.config.transport.stream.is_none() {
            return false;
        }
        let is_member = member.node().members().at(&flight.source).is_some_and(|row| row.status.is_live());
        let ignored = member.node().stats().ignored_sections;
        let result = member.subject.deliver(self.now, flight.lane, flight.source, &mut flight.bytes);
        let is_accepted = is_member && result.is_ok() && member.node().stats().ignored_sections == ignored;
        if let Some(Oracle { conditions, .. }) = self.oracle.as_deref_mut().filter(|_| result.is_ok()) {
            conditions.longest_transit = conditions.longest_transit.max(self.now.since(flight.sent_at));
        }

        self.fuel -= (flight.bytes.len() / TURN_BYTES) as isize;
        self.settle(flight.to);
        is_accepted
    }

    /// Lets a member do all that is due, and sends its packets.
    pub(super) fn settle(&mut self, from: usize) {
        let Self { now, members, faults, flights, fuel, oracle, .. } = self;
        let size = members.len();
        if members[from].is_paused {
            return;
        }
        *fuel -= 1;
        let now = *now;
        let sender = members[from].node().identity();
        let send = |addr, lane, bytes: &[u8]| {
            if *SHOWS_PACKETS {
                trace!(now, "    m{from} to {addr}, {lane:?}: {:?}", Vec::from_iter(section_sizes(bytes)));
            }
            let Some(route) = faults.route(now, from, addr, lane, bytes.len()).filter(|it| it.to < size) else {
                return;
            };
            let Route { source, to, arrival } = route;
            let flight = Flight { from, sender, source, to, lane, sent_at: now, bytes: bytes.to_vec() };
            let place = flights.partition_point(|(other, _)| *other <= arrival);
            flights.insert(place, (arrival, flight));
        };
        members[from].turn(now, send, |node, event| {
            trace!(now, "  m{from} {event:?}");
            if let Some(oracle) = oracle {
                oracle.handle_event(Scene { now, at: from, node }, event);
            }
        });
        if let Some(oracle) = oracle {
            oracle.check_turn(now, from, members);
        }
    }

    pub(super) fn finish(mut self) -> Reached {
        if self.must_recover {
            self.recover();
        }
        for mut member in self.members {
            member.subject.read_events(|_, _| ());
            member.subject.check();
            member.stop();
        }
        self.attacker.reached()
    }
}
