//! A cluster over the transport of `gossip_examples::own_transport`.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use gossip_core::watch::MemberUpdate;
use gossip_core::{Config, Keyring};
use gossip_examples::own_transport::{Cluster, Notification, Transport};

const TIMEOUT: Duration = Duration::from_secs(60);

struct Member {
    cluster: Cluster,
    addr: SocketAddr,
    seen: Vec<Notification>,
}

impl Member {
    fn start(name: &str, key: u8, seeds: &[SocketAddr]) -> Self {
        let transport = Transport::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let addr = transport.local_addr().unwrap();
        let keyring = Keyring::from_keys([Some(&[key; 32])]).unwrap();
        let mut config = Config::local();
        config.membership.join_timeout = Duration::from_secs(1);
        Self { cluster: Cluster::start(name, transport, config, keyring, seeds).unwrap(), addr, seen: Vec::new() }
    }

    fn updates(&self) -> impl Iterator<Item = &MemberUpdate<SocketAddr>> {
        self.seen.iter().filter_map(|seen| if let Notification::Member(update) = seen { Some(update) } else { None })
    }

    /// Returns the last generation of the member with this name that was reported as live.
    fn generation_of(&self, name: &str) -> Option<u64> {
        let generation = |update: &MemberUpdate<SocketAddr>| match update {
            MemberUpdate::Up(it) | MemberUpdate::Changed(it) if it.name.as_deref() == Some(name) => Some(it.generation),
            _ => None,
        };
        self.updates().filter_map(generation).max()
    }

    fn payloads(&self) -> Vec<&[u8]> {
        let messages = self.seen.iter();
        messages
            .filter_map(|seen| if let Notification::Message(it) = seen { Some(it.payload()) } else { None })
            .collect()
    }
}

fn run_until(members: &mut [Member], what: &str, condition: impl Fn(&[Member]) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition(members) {
        assert!(Instant::now() < deadline, "not within {TIMEOUT:?}: {what}");
        for member in members.iter_mut() {
            member.seen.extend(member.cluster.turn(Duration::ZERO));
        }
    }
}

fn three_members() -> Vec<Member> {
    let a = Member::start("a", 1, &[]);
    let seeds = [a.addr];
    let mut members = vec![a, Member::start("b", 1, &seeds), Member::start("c", 1, &seeds)];
    let knows_all = |member: &Member| ["a", "b", "c"].iter().all(|name| member.generation_of(name).is_some());
    run_until(&mut members, "the join", |members| members.iter().all(knows_all));
    members
}

#[test]
fn a_message_of_many_datagrams_reaches_all_members() {
    let mut members = three_members();
    let payload = vec![7; 20_000];
    members[0].cluster.publish(b"changes", &payload).unwrap();
    run_until(&mut members, "the message", |members| members[1..].iter().all(|it| it.payloads() == [&payload]));
}

#[test]
fn members_see_a_rejoin_a_departure_and_a_crash() {
    let mut members = three_members();
    let before = members[0].generation_of("c");
    members[2].cluster.rejoin().unwrap();
    run_until(&mut members, "the rejoin", |members| members[0].generation_of("c") > before);

    members[2].cluster.leave();
    run_until(&mut members, "the departure", |members| {
        members[2].seen.iter().any(|seen| matches!(seen, Notification::Left))
            && members[0].updates().any(|update| matches!(update, MemberUpdate::Left(_)))
    });

    let crashed = members[1].addr;
    members[0].seen.clear();
    run_until(&mut members[..1], "the crash", |members| {
        members[0].updates().any(|update| matches!(update, MemberUpdate::Down(it) if it.addr == crashed))
    });
}

#[test]
fn malformed_datagrams_and_another_key_are_ignored() {
    let seed = Member::start("seed", 1, &[]);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for datagram in [&[][..], &[200, 1], &[1, 1, 1], &[6, 127, 0, 0, 1, 0, 0]] {
        socket.send_to(datagram, seed.addr).unwrap();
    }

    let seeds = [seed.addr];
    let mut members = [seed, Member::start("stranger", 2, &seeds), Member::start("friend", 1, &seeds)];
    run_until(&mut members, "both outcomes", |members| {
        members[0].generation_of("friend").is_some()
            && members[1].seen.iter().any(|seen| matches!(seen, Notification::SeedUnreachable(_)))
    });
    assert_eq!(members[0].generation_of("stranger"), None);
}
