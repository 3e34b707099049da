//! One full member, as an agent runs it, in a cluster of scripted peers. They respond immediately to its pings, link
//! queries and name requests, and always agree with its member table.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::internal::wire::membership::{self as wire, Ping, Probe, Record, Section as Membership};
use gossip_core::internal::wire::overlay::{LinkKind, LinkSection};
use gossip_core::internal::wire::{ClusterKey, Packet, Section, Writer, broadcast, kv, tag};
use gossip_core::{Config, Instant, Lane, NodeId};
use gossip_member::{Member, Profile, Settings};

use crate::known::{Sent, packet, record};
use crate::{addr, identity, number};

/// Round trip to every scripted member.
const ROUND_TRIP: Duration = Duration::from_millis(1);

/// The cost of the real member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    /// Time spent in its calls.
    pub time: Duration,
    /// Bytes that it sent.
    pub bytes: u64,
}

/// The real member, which has the number 0, and the script of all others.
#[derive(Debug)]
pub struct Scripted {
    /// The real member.
    pub member: Member<SocketAddr>,
    /// Its current time.
    pub now: Instant,
    size: usize,
    key: ClusterKey,
    /// Fingerprint of the member table in the member's last probe.
    fingerprint: u32,
    /// Answers that are on their way.
    answers: Vec<Sent>,
    /// Number of seconds that have passed, by which the script chooses its actors.
    seconds: usize,
    cost: Cost,
}

impl Scripted {
    /// Creates a member that has just learned the records of `size` members, itself included, but not their names.
    ///
    /// # Panics
    /// If the member does not accept them all.
    pub fn new(size: usize) -> Self {
        let mut config = Config::lan();
        // A member warns when its table is nearly full.
        config.membership.max_members = config.membership.max_members.max(size + size / 2);
        let key = ClusterKey::new(&config.cluster);
        let mut settings = Settings::new(profile(0), identity(0).generation, addr(0), config, 0);
        settings.id = Some(identity(0).id);
        let now = Instant::ZERO;
        let mut member = Member::open(settings, None, [7; 32], now).expect("the settings are valid");
        member.node.join(now, addr(1)).expect("a node takes contacts");
        let cost = Cost::default();
        let mut this = Self { member, now, size, key, fingerprint: 0, answers: Vec::new(), seconds: 0, cost };
        let mut next = 1;
        while next < size {
            let mut records = (next..size).map(|at| Record { profile: 1, incarnation: 1, ..record(at) });
            let sent = this.write(1, |packet| {
                next +=
                    packet.list(tag::UPDATES, |w| records.next().map_or(Ok(false), |it| w.item(&it).map(|()| true)));
            });
            this.deliver(sent);
        }
        assert_eq!(this.member.node.members().live(), size);
        this
    }

    /// Returns the number of members whose names the member does not know.
    pub fn nameless(&self) -> usize {
        self.member.node.members().iter().filter(|member| member.metadata.is_empty()).count()
    }

    /// Lets time pass. In each second one member pings the real one. With `churn`, it also reports a new record.
    pub fn run(&mut self, seconds: usize, churn: bool) -> Cost {
        self.cost = Cost::default();
        for _ in 0..seconds {
            self.seconds += 1;
            let end = self.now + Duration::from_secs(1);
            let from = 1 + self.seconds * 7919 % (self.size - 1);
            let ping = Ping { probe: Probe { number: from as u32, fingerprint: self.fingerprint }, promise: 0 };
            self.answers.push(self.probe(from, Membership::Ping(ping)));
            if churn {
                let mut news = Some(Record { profile: 1, incarnation: 1 + self.seconds as u64, ..record(from) });
                self.answers.push(self.write(from, |packet| {
                    packet.list(tag::UPDATES, |w| news.take().map_or(Ok(false), |it| w.item(&it).map(|()| true)));
                }));
            }
            while self.now < end {
                self.step(end);
            }
        }
        self.cost
    }

    /// Delivers the answers that are on their way, or else goes to the member's next deadline before `end`.
    fn step(&mut self, end: Instant) {
        if self.answers.is_empty() {
            self.now = self.timed(|member, now| member.poll_timeout().map_or(end, |due| due.max(now).min(end)));
            self.timed(Member::handle_timeout);
            self.drain();
        } else {
            self.now += ROUND_TRIP;
            std::mem::take(&mut self.answers).into_iter().for_each(|sent| self.deliver(sent));
            self.drain();
        }
    }

    fn timed<T>(&mut self, call: impl FnOnce(&mut Member<SocketAddr>, Instant) -> T) -> T {
        let began = std::time::Instant::now();
        let result = call(&mut self.member, self.now);
        self.cost.time += began.elapsed();
        result
    }

    fn deliver(&mut self, mut sent: Sent) {
        self.timed(|member, now| {
            let handled = member.node.handle_packet(now, Lane::Datagram, &sent.from, &mut sent.bytes);
            handled.expect("the packet is one that a member would send");
            while member.poll(now).is_some() {}
        });
    }

    /// Takes all events and packets of the member, and prepares the answers.
    fn drain(&mut self) {
        let mut buf = [0; 1500];
        self.timed(|member, now| while member.poll(now).is_some() {});
        while let Some(sent) = self.timed(|member, now| member.node.poll_transmit(now, Lane::Datagram, &mut buf)) {
            self.cost.bytes += sent.len as u64;
            let packet =
                Packet::decode::<SocketAddr>(&self.key, &buf[..sent.len]).expect("a node writes whole packets");
            for section in packet.sections(identity(0).id) {
                let answer = self.answer(number(sent.to), &section);
                self.answers.extend(answer);
            }
        }
    }

    fn answer(&mut self, from: usize, section: &Section<'_, SocketAddr>) -> Option<Sent> {
        match section {
            Section::Membership(Membership::Ping(ping)) => {
                self.fingerprint = ping.probe.fingerprint;
                Some(self.probe(from, Membership::Ack(ping.probe)))
            }
            Section::Membership(Membership::Ack(probe)) => {
                self.fingerprint = probe.fingerprint;
                None
            }
            Section::Membership(Membership::ProfileRequest(ids)) => {
                Some(self.write(from, |packet| ids.iter().for_each(|id| self.write_profile(id, packet))))
            }
            Section::Broadcast(broadcast::Section::Link(link)) => {
                let kind = match link.kind {
                    LinkKind::Probe | LinkKind::Check => LinkKind::Echo,
                    LinkKind::Request | LinkKind::Plea => LinkKind::Accept,
                    LinkKind::Release => LinkKind::Drop,
                    _ => return None,
                };
                let answer = broadcast::Section::Link(LinkSection { kind, token: link.token });
                Some(self.write(from, |packet| _ = Section::<SocketAddr>::Broadcast(answer).write(packet)))
            }
            _ => None,
        }
    }

    fn write_profile(&self, id: NodeId, packet: &mut Writer<'_>) {
        let at = number(*self.member.node.members().get(id).expect("the member asks about members").addr);
        let metadata = profile(at).encode(512).expect("the profile is short");
        let profile = wire::Profile { member: identity(at), version: 1, metadata: &metadata, hints: &[], zone: &[] };
        _ = Section::<SocketAddr>::Membership(Membership::Profile(profile)).write(packet);
    }

    /// Returns a ping or an ack, with the fingerprint of the keys.
    fn probe(&self, from: usize, section: Membership<'_, SocketAddr>) -> Sent {
        let summary = kv::Section::Summary(self.member.node.kv().fingerprint());
        self.write(from, |packet| {
            _ = Section::Membership(section).write(packet);
            _ = Section::<SocketAddr>::Kv(summary).write(packet);
        })
    }

    fn write(&self, from: usize, write: impl FnOnce(&mut Writer<'_>)) -> Sent {
        Sent { from: addr(from), bytes: packet(&self.key, from, true, write) }
    }
}

fn profile(at: usize) -> Profile {
    let tags = BTreeMap::from([("role".into(), "web".into())]);
    Profile::new(&format!("host-{at}"), tags).expect("the name is valid")
}
