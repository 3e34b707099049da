//! Packet encryption, tested against nodes with no keyring or a different one, and against replay attacks.

#![cfg(all(feature = "broadcast", feature = "kv", feature = "sealed"))]

use std::time::Duration;

use gossip_core::internal::wire::FLAG_ADDRESSED;
use gossip_core::internal::wire::membership::{Ping, Probe, Section};
use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Identity, Instant, Keyring, Node, PacketError, Status};

use crate::cluster::lab::{Random, packet};
use crate::cluster::{Cluster, id};

/// An address outside of the cluster.
const STRANGER: u64 = 99;

/// The keyring with these keys, where 0 stands for `unsealed`.
fn keyring(lines: &[u8]) -> Keyring {
    let line = |number: &u8| if *number == 0 { "unsealed".into() } else { Keyring::line(&[*number; 32]) };
    Keyring::parse(&lines.iter().map(line).collect::<Vec<_>>().join("\n")).unwrap()
}

fn sealed(count: u64, seed: u8) -> Cluster {
    Cluster::lab_with(count, &Config::lan(), seed, |node| node.set_keyring(Instant::ZERO, keyring(&[1])))
}

/// Runs a cluster for a while with all kinds of packets.
fn busy(count: u64) -> Cluster {
    let mut lab = sealed(count, 0);
    for round in 0..10_u8 {
        for at in 1..=count {
            let now = lab.now;
            lab.node(at).kv_mut(now).set(Scope::Shared, [at as u8, round % 3], &[round; 40]).unwrap();
            lab.node(at).broadcasts_mut(now).send(b"topic", &[round; 100]).unwrap();
        }
        lab.run(2);
    }
    let now = lab.now;
    lab.node(2).kv_mut(now).delete(Scope::Shared, [1, 1]).unwrap();
    lab.run(10);
    forget_events(&mut lab);
    lab
}

fn forget_events(lab: &mut Cluster) {
    lab.nodes.values_mut().for_each(|node| while node.poll_event().is_some() {});
}

/// Everything that a recorded or forged packet must not change.
fn state(lab: &Cluster) -> Vec<String> {
    let state = |node: &Node<u64>| {
        let rows: Vec<_> =
            node.members().iter().map(|row| (row.id, row.generation, row.incarnation, row.status)).collect();
        format!("{rows:?} {} {}", node.kv().fingerprint(), node.broadcasts().history_len())
    };
    lab.nodes.values().map(state).collect()
}

fn all_alive(lab: &Cluster) -> bool {
    lab.nodes.values().all(|node| node.members().iter().all(|row| row.status == Status::Alive))
}

/// Plays packets again, each to all nodes, as if it came from its sender, from a stranger, and from its receiver. Returns
/// how many were taken of those that only one life can open.
fn replay(lab: &mut Cluster, tape: &[(u64, u64, Vec<u8>)]) -> usize {
    let mut taken = 0;
    for (from, to, packet) in tape {
        for at in lab.nodes.keys().copied().collect::<Vec<_>>() {
            for addr in [*from, *to, STRANGER] {
                lab.outside.clear();
                taken += usize::from(lab.forge(addr, at, packet).is_ok() && packet[0] & FLAG_ADDRESSED != 0);
                lab.settle();
                let answer: usize = lab.outside.iter().map(|(_, answer)| answer.len()).sum();
                assert!(lab.outside.len() <= 1 && answer <= packet.len(), "the answer is larger");
            }
        }
    }
    taken
}

#[test]
fn recorded_packets_change_nothing() {
    let mut lab = busy(4);
    let (tape, before) = (lab.heard.clone(), state(&lab));
    assert!(tape.len() > 500 && tape.iter().all(|(_, _, packet)| packet[0] & 2 != 0), "all are sealed");
    // Packets that came before their sender was known were not read then, and may be taken once more.
    let late = replay(&mut lab, &tape);
    assert!(late < 10, "{late} of {}", tape.len());
    assert_eq!((replay(&mut lab, &tape), state(&lab)), (0, before));
    assert!(lab.nodes.values_mut().all(|node| node.poll_event().is_none()));
    lab.run(20);
    assert!(all_alive(&lab) && lab.nodes.values_mut().all(|node| node.poll_event().is_none()));
}

#[test]
fn a_restarted_node_takes_nothing_that_was_sent_to_its_former_life() {
    let mut lab = busy(4);
    let tape = lab.heard.clone();
    let me = Identity::new(id(3), lab.identity(3).generation + 1);
    let mut node = Node::new(me, 3, Config::lan(), [33; 32], lab.now).unwrap();
    node.set_keyring(lab.now, keyring(&[1]));
    lab.nodes.insert(3, node);
    let before = state(&lab);
    replay(&mut lab, &tape);
    assert_eq!((replay(&mut lab, &tape), &state(&lab)[2]), (0, &before[2]));
    assert!(lab.node(3).poll_event().is_none());
    let now = lab.now;
    lab.node(3).join(now, 1).unwrap();
    lab.run(20);
    assert!(all_alive(&lab) && lab.node(3).members().live() == 4);
    assert_eq!(lab.node(3).kv().fingerprint(), lab.node(1).kv().fingerprint());
}

#[test]
fn a_node_that_restarts_without_a_contact_is_found_before_it_is_held_down() {
    for seed in 0..5 {
        let mut lab = sealed(8, seed);
        lab.run(10);
        let me = Identity::new(id(3), lab.identity(3).generation + 1);
        let mut node = Node::new(me, 3, Config::lan(), [33; 32], lab.now).unwrap();
        node.set_keyring(lab.now, keyring(&[1]));
        lab.nodes.insert(3, node);
        lab.run(4);
        assert!(all_alive(&lab) && lab.node(3).members().live() == 8, "seed {seed}: {:?}", state(&lab));
    }
}

#[test]
fn forged_and_damaged_packets_get_no_answer() {
    let mut lab = busy(4);
    let (tape, before, mut random) = (lab.heard.clone(), state(&lab), Random(1));
    for number in 0..crate::size(20_000, 1_000_000_usize) {
        let len = 10 + random.number() as usize % 100;
        // Half of them have the header of a real packet.
        let real = &tape[random.number() as usize % tape.len()].2;
        let header = if number % 2 == 0 { real[..10].to_vec() } else { [&[0x12], &random.bytes(9)[..]].concat() };
        let bytes = [header, random.bytes(len)].concat();
        assert!(lab.forge(STRANGER, 1 + number as u64 % 4, &bytes).is_err());
    }
    for (from, to, packet) in tape.iter().rev().take(crate::size(10, 100)) {
        for bit in 0..packet.len() * 8 {
            let mut bent = packet.clone();
            bent[bit / 8] ^= 1 << (bit % 8);
            assert!(lab.forge(STRANGER, *to, &bent).is_err(), "bit {bit} of a packet from {from}");
        }
    }
    lab.settle();
    assert_eq!((lab.outside.len(), state(&lab)), (0, before));
}

#[test]
fn packets_that_are_not_sealed_count_only_with_the_line_for_them() {
    let mut lab = sealed(3, 0);
    let sender = lab.identity(2);
    let ping = packet(sender, true, |w| {
        let section = Section::<u64>::Ping(Ping { probe: Probe { number: 7, fingerprint: 0 }, promise: 0 });
        w.section(section.tag(), |w| section.write(w)).unwrap();
    });
    assert_eq!(lab.forge(2, 1, &ping), Err(PacketError::Unsealed));
    assert_eq!(lab.node(1).stats().dropped_unsealed, 1);
    let now = lab.now;
    lab.node(1).set_keyring(now, keyring(&[1, 0]));
    assert_eq!(lab.forge(2, 1, &ping), Ok(()));
}

#[test]
fn a_node_with_another_key_stays_outside_and_the_contact_names_its_key() {
    let mut lab = sealed(3, 0);
    forget_events(&mut lab);
    let mut node = Node::new(Identity::new(id(9), 1), 9, Config::lan(), [9; 32], lab.now).unwrap();
    node.set_keyring(lab.now, keyring(&[2]));
    node.join(lab.now, 1).unwrap();
    lab.nodes.insert(9, node);
    lab.run(30);
    let events: Vec<_> = std::iter::from_fn(|| lab.node(1).poll_event()).collect();
    let mark = keyring(&[2]).ids().next().flatten().unwrap().mark();
    assert_eq!(events, [Event::ForeignKey { peer: 9, mark }]);
    assert!(matches!(lab.node(9).poll_event(), Some(Event::Join { contact: 1, result: Err(_) })));
    assert_eq!((lab.node(9).members().live(), lab.node(1).members().live()), (1, 3));
}

#[test]
fn a_node_that_was_put_back_to_an_earlier_state_is_soon_heard_again() {
    let (mut lab, mut earlier) = (sealed(4, 0), sealed(4, 0));
    earlier.run(20);
    lab.run(600);
    let mut back = earlier.nodes.remove(&3).unwrap();
    // The clock of a machine that goes on from a snapshot goes on with the others.
    back.handle_timeout(lab.now);
    lab.nodes.insert(3, back);
    forget_events(&mut lab);
    lab.run(60);
    assert!(all_alive(&lab));
    let down = |event: &Event<u64>| format!("{event:?}").contains("Down");
    assert!(lab.nodes.values_mut().all(|node| !std::iter::from_fn(|| node.poll_event()).any(|event| down(&event))));
}

/// The suspended member keeps its replay windows, so its peers must not start again from a lower sequence number.
#[test]
fn a_suspended_member_rejoins_promptly_after_its_peers_have_forgotten_it() {
    let mut config = Config::lan();
    config.membership.forget_after = Duration::from_secs(60);
    for suspended in 1..=3 {
        let mut lab = Cluster::lab_with(3, &config, 0, |node| node.set_keyring(Instant::ZERO, keyring(&[1])));
        lab.run(600);

        let node = lab.nodes.remove(&suspended).unwrap();
        lab.run(200);
        assert!(lab.nodes.keys().all(|peer| lab.status(suspended, *peer).is_none()));
        lab.nodes.insert(suspended, node);

        lab.run(3);
        for peer in 1..=3 {
            assert_eq!(lab.status(suspended, peer), Some(Status::Alive), "node {suspended}, as seen by node {peer}");
        }
        assert_eq!(lab.node(suspended).stats().dropped_replayed, 0);
    }
}

#[test]
fn sealing_costs_17_bytes_a_packet() {
    let shortest = |lab: &mut Cluster| {
        // In the first minute, members also send packets that depend on the order in which they link up.
        lab.run(60);
        lab.heard.clear();
        lab.run(60);
        lab.heard.iter().map(|(_, _, packet)| packet.len()).min()
    };
    let plain = shortest(&mut Cluster::lab(4, &Config::lan())).unwrap();
    assert_eq!(shortest(&mut sealed(4, 0)), Some(plain + 17));
}

#[test]
fn a_node_that_restarts_under_an_older_generation_is_back_at_once() {
    let mut lab = sealed(4, 0);
    lab.run(20);
    forget_events(&mut lab);
    let me = Identity::new(id(3), lab.identity(3).generation - 1);
    let mut node = Node::new(me, 3, Config::lan(), [33; 32], lab.now).unwrap();
    node.set_keyring(lab.now, keyring(&[1]));
    node.join(lab.now, 1).unwrap();
    lab.nodes.insert(3, node);
    lab.run(2);
    assert!(all_alive(&lab) && lab.nodes.values().all(|node| node.members().live() == 4));
    let down = |event: Event<u64>| format!("{event:?}").contains("Down");
    assert!(lab.nodes.values_mut().all(|node| !std::iter::from_fn(|| node.poll_event()).any(down)));
}

#[test]
fn a_recorded_question_does_not_make_two_strangers_ask_each_other_for_ever() {
    let mut lab = sealed(2, 0);
    let last = lab.heard.iter().rev().find(|(from, ..)| *from == 2).unwrap().2.clone();
    for at in 1..=2 {
        let mut node = Node::new(lab.identity(at), at, Config::lan(), [9; 32], lab.now).unwrap();
        node.set_keyring(lab.now, keyring(&[1]));
        lab.nodes.insert(at, node);
    }
    assert_eq!(lab.forge(2, 1, &last), Err(PacketError::UnknownSender));
    assert_eq!(lab.settle(), 1);
}

#[test]
fn clones_use_a_number_twice_but_no_keystream() {
    let packets = [0x00, 0xff].map(|byte| {
        let mut lab = sealed(2, 0);
        let now = lab.now;
        lab.heard.clear();
        lab.node(1).broadcasts_mut(now).send(b"topic", &[byte; 200]).unwrap();
        lab.settle();
        lab.heard.remove(0).2
    });
    assert!(packets[0].len() > 200 && packets[0][..10] == packets[1][..10], "the same key and nonce");
    let shown = packets[0].iter().zip(&packets[1]).filter(|(a, b)| *a ^ *b == 0xff).count();
    assert!(shown < 10, "{shown} bytes show how the two texts differ");
}

#[test]
fn one_of_two_nodes_with_the_same_id_and_seed_yields() {
    for (later, loser) in [(0, 9), (1, 3)] {
        let mut lab = sealed(4, 0);
        let me = Identity::new(id(3), lab.identity(3).generation + later);
        let mut clone = Node::new(me, 9, Config::lan(), [3; 32], lab.now).unwrap();
        clone.set_keyring(lab.now, keyring(&[1]));
        clone.join(lab.now, 1).unwrap();
        lab.nodes.insert(9, clone);
        lab.run(30);
        assert_eq!([3, 9].map(|at| lab.node(at).poll_timeout().is_some()), [3, 9].map(|at| at != loser));
        lab.nodes.remove(&loser);
        assert!(all_alive(&lab));
    }
}

#[test]
fn a_new_member_joins_at_once_at_the_address_of_one_that_just_crashed() {
    let mut lab = sealed(4, 0);
    let mut node = Node::new(Identity::new(id(9), 1), 3, Config::lan(), [9; 32], lab.now).unwrap();
    node.set_keyring(lab.now, keyring(&[1]));
    node.join(lab.now, 1).unwrap();
    lab.nodes.insert(3, node);
    lab.run(1);
    assert!(lab.node(1).members().get(id(9)).is_some());
    lab.run(20);
    assert!(lab.nodes.values().all(|node| node.members().at(&3).unwrap().id == id(9)));
}

#[test]
fn a_goodbye_is_acknowledged_before_the_timeout_of_the_leave() {
    let mut lab = sealed(3, 0);
    let now = lab.now;
    lab.node(3).leave(now);
    lab.run(1);
    assert!(std::iter::from_fn(|| lab.node(3).poll_event()).any(|event| event == Event::Left));
    assert_eq!(lab.node(1).members().get(id(3)).unwrap().status, Status::Left);
}
