//! Tests the invariants of `gossip_core::access`. That module's own tests cover the limits of the access list.

mod cluster;
mod expelled;
mod operators;
mod random;
mod refusals;

use gossip_core::access::{Change, Refusal};
use gossip_core::{Event, Identity, Instant, Layer, MemberChange, Node, Status};
use gossip_sim::lab::{Filter, Lab, Nat, NatKind};

use self::cluster::{Cluster, S};

/// Records what a node's events report.
#[derive(Default)]
struct Observer {
    /// Number of members that the node has declared down.
    verdicts: usize,
    /// Whether the node was told that its invite is revoked, even if only briefly.
    was_refused: bool,
    unknown_keys: usize,
}

impl Layer<u64> for Observer {
    fn port(&self) -> u8 {
        5
    }

    fn handle_event(&mut self, node: &mut Node<u64>, _: Instant, event: &Event<u64>) -> bool {
        match event {
            Event::Members(changes) => {
                self.verdicts += changes.iter().filter(|it| it.change == MemberChange::Down).count();
            }
            Event::Access => self.was_refused |= node.access_status().unwrap().refusal == Some(Refusal::Closed),
            Event::ForeignKey { .. } => self.unknown_keys += 1,
            _ => {}
        }
        true
    }

    fn handle_timeout(&mut self, _: &mut Node<u64>, _: Instant) {}

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn has_news(&self) -> bool {
        false
    }
}

/// A tenth of the members is behind NAT, one is behind a thin link, and 5 % of the datagrams are lost.
fn change_the_key(seed: u64, members: usize) {
    let thin = ("network.thin", r#"{ node = "n3", rate = "256kbit/s", buffer = "1s" }"#);
    let mut cluster = Cluster::new(Lab::with_settings(seed, &[("nodes", "4"), thin]));
    let invite = cluster.founding.clone();
    let open = members - members / 10;
    for member in 0..members {
        if member >= open {
            cluster.lab.set_nat(&[member], Some(Nat { kind: NatKind::Strict, expires: 30 * S }));
        }
        cluster.start(member, &invite, (member >= open).then_some(0));
    }
    let known: Vec<_> = (0..open).map(|member| (Identity::new(cluster.lab.id(member), 1), member as u64)).collect();
    (0..open).for_each(|member| cluster.with(member, |node, now| node.assume(now, known.iter().copied())));
    let cards = |cluster: &mut Cluster| cluster.view(0).invites().values().map(|it| it.members.len()).sum::<usize>();
    cluster.wait(120 * S, |cluster| cards(cluster) == members);
    cluster.run(20 * S);

    (0..members).for_each(|member| _ = cluster.lab.with(member, |observer, _, _| observer.verdicts = 0));
    cluster.lab.network.loss = 0.05;
    cluster.change(0, Change::Rotate);
    let took = cluster.wait(15 * S, |cluster| cluster.keys(0..members).len() == 1);
    cluster.run(20 * S);
    let verdicts: usize =
        (0..members).filter_map(|member| cluster.lab.with(member, |observer, _, _| observer.verdicts)).sum();
    println!("{members} members have the key after {took:?}, with {verdicts} verdicts");
    assert_eq!(verdicts, 0);
}

#[test]
fn a_change_of_the_key_costs_no_verdict() {
    (0..crate::sized(1, 2)).for_each(|seed| change_the_key(seed, 30));
}

#[test]
#[ignore = "takes minutes"]
fn figures_for_a_change_of_the_key_among_a_thousand() {
    change_the_key(1, std::env::var("GOSSIP_MEMBERS").map_or(1000, |text| text.parse().unwrap()));
}

#[test]
fn a_member_whose_uplink_seems_full_spreads_its_change() {
    let mut cluster = Cluster::new(Lab::new(1));
    let founding = cluster.founding.clone();
    (0..12).for_each(|member| cluster.start(member, &founding, [0]));
    cluster.run(20 * S);

    // Nobody acknowledges these messages, because they leave under the new key.
    cluster.change(0, Change::Rotate);
    for number in 0..400 {
        let to = cluster.lab.id(1 + number % 11);
        cluster.with(0, |node, now| _ = node.send_to(now, to, 0, &[7; 1000]));
    }
    cluster.wait(3 * S, |cluster| cluster.keys(0..12).len() == 1);
}

#[test]
fn a_silent_member_is_suspected_only_after_its_time_to_fetch_the_key() {
    let mut cluster = Cluster::new(Lab::new(1));
    let founding = cluster.founding.clone();
    (0..5).for_each(|member| cluster.start(member, &founding, [0]));
    cluster.run(20 * S);
    cluster.change(0, Change::Rotate);
    cluster.run(S);
    cluster.crash(4);

    let silent = cluster.lab.id(4);
    let status = |cluster: &mut Cluster| cluster.with(0, |node, _| node.members().get(silent).unwrap().status);
    cluster.run(8 * S);
    assert_eq!(status(&mut cluster), Status::Alive);
    cluster.wait(8 * S, |cluster| status(cluster) == Status::Down);
}

#[test]
fn a_member_without_udp_joins_and_follows_a_change() {
    let mut cluster = Cluster::new(Lab::new(1));
    cluster.config.transport.stream = Some(32 << 10);
    let founding = cluster.founding.clone();
    (0..2).for_each(|member| cluster.start(member, &founding, [0]));
    cluster.lab.set_filter(2, Some(Filter::TcpOnly { sends_udp: false }));
    let invite = cluster.invite(0, None);
    cluster.start(2, &invite, [0]);
    cluster.wait(20 * S, |cluster| cluster.view(1).invites().len() == 2);
    cluster.wait(20 * S, |cluster| cluster.with(1, |node, _| node.members().live()) == 3);
    cluster.change(1, Change::Rotate);
    cluster.wait(5 * S, |cluster| cluster.with(1, Node::members_without_key).is_empty());
    assert_eq!(cluster.keys(0..3).len(), 1);
}
