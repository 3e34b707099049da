//! Per-member authentication with key pairs, tested against a malicious member.

#![cfg(all(feature = "broadcast", feature = "identities"))]

use std::sync::OnceLock;

use ed25519_dalek::{Signer as _, SigningKey};
use gossip_core::internal::wire::membership::{Claim, Record};
use gossip_core::internal::wire::{ClusterKey, Item as _, Signature, Signatures, tag};
use gossip_core::{Config, Event, Identity, Instant, KeyPair, Keyring, Lane, Node, NodeId, Roster, Status};

use crate::cluster::Cluster;
use crate::cluster::lab::packet;

/// The member that lies.
const LIAR: u64 = 4;

pub(crate) fn secret(at: u64) -> [u8; 32] {
    let mut secret = [7; 32];
    secret[..8].copy_from_slice(&at.to_be_bytes());
    secret
}

pub(crate) fn id(at: u64) -> NodeId {
    // Deriving a public key is expensive, and the tests ask for ids in their inner loops.
    static IDS: [OnceLock<NodeId>; 128] = [const { OnceLock::new() }; 128];
    *IDS[at as usize].get_or_init(|| KeyPair::new(&secret(at)).id())
}

/// A node with the key pair of this number, which will join node 1.
pub(crate) fn node(at: u64, generation: u64, roster: &str, now: Instant) -> Node<u64> {
    node_with(at, generation, "", roster, now)
}

/// Like [`node`], with a second line in the file of its key pair.
fn node_with(at: u64, generation: u64, pass: &str, roster: &str, now: Instant) -> Node<u64> {
    let seed = [at as u8 ^ generation as u8; 32];
    let mut node = Node::new(Identity::new(id(at), generation), at, Config::lan(), seed, now).unwrap();
    let key = KeyPair::parse(&format!("{}\n{pass}", KeyPair::line(&secret(at)))).unwrap();
    node.set_key_pair(now, key, Roster::parse(roster).unwrap()).unwrap();
    if at > 1 {
        node.join(now, 1).unwrap();
    }
    node
}

pub(crate) fn cluster(count: u64) -> Cluster {
    let nodes = (1..=count).map(|at| (at, node(at, 5, "", Instant::ZERO))).collect();
    let mut lab = Cluster::lab_of(nodes);
    lab.run(10);
    assert!(all_alive(&lab, count));
    lab
}

fn all_alive(lab: &Cluster, count: u64) -> bool {
    let alive = |node: &Node<u64>| node.members().iter().filter(|row| row.status == Status::Alive).count() as u64;
    lab.nodes.values().all(|node| alive(node) == count)
}

fn status(lab: &Cluster, at: u64, of: u64) -> Option<Status> {
    lab.nodes[&at].members().get(id(of)).map(|row| row.status)
}

/// The present record of a member, with another claim.
fn record(lab: &Cluster, of: u64, claim: Claim) -> Record<u64> {
    let members = lab.nodes[&1].members();
    let row = members.get(id(of)).unwrap();
    let member = Identity::new(row.id, row.generation);
    Record { member, incarnation: row.incarnation, claim, addr: of, profile: 0 }
}

/// Signs as docs/internals/wire-format.md says.
fn sign(by: u64, kind: &str, record: &Record<u64>) -> Signature {
    let key = SigningKey::from_bytes(&secret(by));
    let label = ClusterKey::new("").body(b"sealed").to_be_bytes();
    let numbers = [record.member.generation, record.incarnation].map(u64::to_be_bytes).concat();
    let left = [u8::from(record.claim == Claim::Left)];
    let mut message = [kind.as_bytes(), &label, record.member.id.as_bytes(), &numbers, &left].concat();
    if kind.ends_with("statement") {
        message.extend([record.profile, record.addr].map(u64::to_be_bytes).concat());
    }
    Signature { by: key.verifying_key().to_bytes(), bytes: key.sign(&message).to_bytes() }
}

/// Signs a record in the name of its subject.
fn statement(by: u64, record: &Record<u64>) -> Signatures {
    Signatures { subject: Some(sign(by, "gossip/1 statement", record)), ..Signatures::default() }
}

/// Signs a claim about another member. The subject's signature is a real one.
fn verdict(by: u64, subject: u64, record: &Record<u64>) -> Signatures {
    let alive = Record { claim: Claim::Alive, ..*record };
    Signatures { verdict: Some(sign(by, "gossip/1 verdict", record)), ..statement(subject, &alive) }
}

/// Sends records from the liar to all others.
fn tell(lab: &mut Cluster, records: &[(Record<u64>, Signatures)]) {
    let sender = lab.identity(LIAR);
    for chunk in records.chunks(4) {
        let packet = packet(sender, true, |w| {
            let mut chunk = chunk.iter();
            w.list(tag::UPDATES, |w| {
                let Some((record, signatures)) = chunk.next() else { return Ok(false) };
                record.write(w)?;
                w.sign(signatures).map(|()| true)
            });
        });
        for at in (1..=lab.nodes.len() as u64).filter(|at| *at != LIAR) {
            assert_eq!(lab.forge(LIAR, at, &packet), Ok(()));
        }
        lab.settle();
    }
}

#[test]
fn a_member_cannot_move_another_one_or_say_that_it_left() {
    let mut lab = cluster(8);
    let unsigned = Signatures::default();
    let mut lies = Vec::new();
    for of in (1..=8).filter(|of| *of != LIAR) {
        for later in 1..3 {
            let next = |claim| {
                let record = record(&lab, of, claim);
                Record { incarnation: record.incarnation + later, addr: LIAR, ..record }
            };
            for record in [next(Claim::Left), next(Claim::Alive), next(Claim::Down { by: id(LIAR) })] {
                let old = statement(of, &self::record(&lab, of, Claim::Alive));
                lies.extend([unsigned, statement(LIAR, &record), old].map(|signatures| (record, signatures)));
            }
        }
    }
    let before: Vec<_> = lab.nodes.values().map(|node| node.members().revision()).collect();
    tell(&mut lab, &lies);
    assert_eq!(lab.nodes.values().map(|node| node.members().revision()).collect::<Vec<_>>(), before);
    lab.run(30);
    assert!(all_alive(&lab, 8) && lab.nodes.values().all(|node| node.members().at(&LIAR).unwrap().id == id(LIAR)));
}

#[test]
fn no_member_has_the_last_word_about_another_one() {
    let mut lab = cluster(8);
    let mut lies = Vec::new();
    for claim in [Claim::Alive, Claim::Left, Claim::Down { by: id(LIAR) }] {
        let last = record(&lab, 2, claim);
        let life = Identity::new(id(2), u64::MAX);
        for record in [Record { incarnation: u64::MAX, ..last }, Record { member: life, ..last }] {
            let forged =
                Signatures { verdict: Some(sign(LIAR, "gossip/1 verdict", &record)), ..statement(LIAR, &record) };
            lies.extend([statement(LIAR, &record), forged].map(|signatures| (record, signatures)));
        }
    }
    tell(&mut lab, &lies);
    lab.run(10);
    assert!(all_alive(&lab, 8) && lab.identity(2).generation == 5);
    assert!(lab.nodes.values().all(|node| node.members().get(id(2)).unwrap().incarnation < 100));
}

#[test]
fn a_member_that_declares_all_others_down_costs_some_pings() {
    let count = crate::sized(8, 24);
    let mut lab = cluster(count);
    let pings = |lab: &Cluster| lab.nodes.values().map(|node| node.stats().claims).sum::<u64>();
    let before = pings(&lab);
    for round in 0..50 {
        let mut lies = Vec::new();
        for of in (1..=count).filter(|of| *of != LIAR) {
            let by = if round % 2 == 0 { LIAR } else { 1 + of % count };
            let record = record(&lab, of, Claim::Down { by: id(by) });
            lies.push((record, verdict(LIAR, of, &record)));
        }
        tell(&mut lab, &lies);
        lab.run(1);
        assert!(lab.nodes.values().all(|node| node.members().live() as u64 == count));
    }
    // Its allowance is 32 verdicts, and one in 10 s. Each other member checks these.
    assert!((1..=(count - 1) * 40).contains(&(pings(&lab) - before)), "{}", pings(&lab) - before);
}

#[test]
fn a_verdict_cannot_change_the_address_or_the_key_of_a_member_that_is_down() {
    let mut lab = cluster(6);
    lab.nodes.remove(&6);
    lab.run(20);
    let left = record(&lab, 6, Claim::Left);
    let real = verdict(LIAR, 6, &left);
    tell(&mut lab, &[(Record { addr: LIAR, ..left }, real), (left, verdict(LIAR, LIAR, &left))]);
    assert_eq!(status(&lab, 1, 6), Some(Status::Down));
    tell(&mut lab, &[(left, real)]);
    assert_eq!(status(&lab, 1, 6), Some(Status::Left));
}

#[test]
fn a_member_yields_only_to_a_node_that_has_its_key_pair() {
    for (generation, has_key) in [(5, false), (6, false), (5, true), (6, true)] {
        let mut lab = sealed(4, "");
        let mut other = Node::new(Identity::new(id(3), generation), 0, Config::lan(), [9; 32], lab.now).unwrap();
        other.set_keyring(lab.now, keyring());
        if has_key {
            other.set_key_pair(lab.now, KeyPair::new(&secret(3)), Roster::default()).unwrap();
            other.join(lab.now, 1).unwrap();
        } else {
            // It pings the address of member 3.
            other.assume(lab.now, [(Identity::new(id(9), 1), 3)].into_iter());
            other.join(lab.now, 3).unwrap();
        }
        lab.nodes.insert(0, other);
        lab.run(30);
        assert_eq!(lab.node(3).poll_timeout().is_none(), has_key, "generation {generation}");
    }
}

#[test]
fn members_that_leave_crash_return_and_change_are_believed() {
    let mut lab = cluster(8);
    let now = lab.now;
    lab.node(2).leave(now);
    lab.nodes.remove(&3);
    lab.node(5).set_metadata(now, b"five").unwrap();
    lab.run(20);
    assert!((4..=8).all(|at| status(&lab, at, 2) == Some(Status::Left) && status(&lab, at, 3) == Some(Status::Down)));
    assert!((4..=8).all(|at| lab.nodes[&at].members().get(id(5)).unwrap().metadata == b"five"));
    let why = lab.nodes[&6].members().why(id(3)).cloned().unwrap();
    assert!((4..=8).chain([1]).any(|at| id(at) == why.by));
    // A node whose clock was put back returns under a lower generation, and goes on above the old one.
    lab.nodes.remove(&2);
    for (at, generation) in [(2, 4), (3, 2)] {
        lab.nodes.insert(at, node(at, generation, "", lab.now));
    }
    lab.run(20);
    assert!(all_alive(&lab, 8));
    assert!(lab.identity(2).generation > 5 && lab.identity(3).generation > 5);
    lab.nodes.remove(&3);
    lab.run(20);
    // Gossip alone spreads this, and may miss a member. Each call spreads it again.
    for _ in 0..10 {
        let now = lab.now;
        lab.node(1).force_leave(now, id(3)).unwrap();
        lab.run(1);
    }
    assert!([1, 2, 4, 5, 6, 7, 8].iter().all(|at| status(&lab, *at, 3) == Some(Status::Left)));
}

#[test]
fn each_statement_is_checked_once_by_each_member() {
    let count = crate::sized(24, 64);
    let lab = cluster(count);
    let checks: Vec<_> = lab.nodes.values().map(|node| node.stats().signatures_checked).collect();
    assert!(checks.iter().all(|checks| (count - 1..=count + 6).contains(checks)), "{checks:?}");
}

#[test]
fn wrong_signatures_take_a_bounded_number_of_checks() {
    let mut lab = cluster(4);
    let before = lab.nodes[&1].stats().clone();
    let lies = (0..crate::sized(1500, 5000)).map(|number| {
        let record = Record { incarnation: 1000 + number, ..record(&lab, 2, Claim::Alive) };
        (
            record,
            Signatures { subject: Some(Signature { bytes: [9; 64], ..sign(2, "", &record) }), ..Signatures::default() },
        )
    });
    let lies: Vec<_> = lies.collect();
    tell(&mut lab, &lies);
    let stats = lab.nodes[&1].stats();
    let checked = stats.signatures_checked - before.signatures_checked;
    assert!((1..=1000).contains(&checked) && stats.signatures_wrong == checked, "{checked}");
    lab.run(10);
    assert!(all_alive(&lab, 4));
}

#[test]
fn only_accepted_members_are_in_the_table() {
    let mut lab = cluster(4);
    let now = lab.now;
    // A member that is denied while it is live.
    for at in [1, 2, 3] {
        lab.node(at).set_roster(now, Roster::parse(&format!("deny {}", id(LIAR))).unwrap());
    }
    lab.run(10);
    let live = |lab: &Cluster, at: u64| lab.nodes[&at].members().live();
    assert_eq!([1, 2, 3].map(|at| live(&lab, at)), [3; 3]);
    // A node without a key pair, one with an id that is not its own, and one that is denied.
    let now = lab.now;
    let plain = |id| Node::new(Identity::new(id, 9), 9, Config::lan(), [9; 32], now).unwrap();
    for mut stranger in [plain(NodeId::from_name("n9")), plain(id(9)), plain(id(3)), node(LIAR, 9, "", now)] {
        stranger.join(now, 1).unwrap();
        lab.nodes.insert(9, stranger);
        lab.run(10);
        assert_eq!([1, 2, 3].map(|at| live(&lab, at)), [3; 3]);
    }
    // The line is gone.
    let now = lab.now;
    lab.nodes.remove(&9);
    for at in [1, 2, 3] {
        lab.node(at).set_roster(now, Roster::default());
    }
    lab.nodes.insert(LIAR, node(LIAR, 10, "", now));
    lab.run(10);
    assert!(all_alive(&lab, 4));
}

#[test]
fn a_pass_admits_a_member_that_no_list_names() {
    let admits = KeyPair::new(&secret(100));
    let roster = format!("admit {}", admits.id());
    let node = |at, pass: &str, now| node_with(at, 5, pass, &roster, now);
    let nodes = (1..=3).map(|at| (at, node(at, &admits.admit("", id(at)), Instant::ZERO)));
    let mut lab = Cluster::lab_of(nodes.collect());
    lab.run(10);
    assert!(all_alive(&lab, 3));
    // No pass, one by another key pair, one for another cluster, one for another member.
    let other = KeyPair::new(&secret(101));
    for pass in ["", &other.admit("", id(4)), &admits.admit("demo", id(4)), &admits.admit("", id(5))] {
        lab.nodes.insert(4, node(4, pass, lab.now));
        lab.run(10);
        assert_eq!([1, 2, 3].map(|at| lab.nodes[&at].members().live()), [3; 3], "{pass}");
    }
    lab.nodes.insert(4, node(4, &admits.admit("", id(4)), lab.now));
    lab.run(10);
    assert!(all_alive(&lab, 4));
    // A member passes a new statement on without the pass.
    let next = Record { incarnation: 1, ..record(&lab, 2, Claim::Alive) };
    let stripped = packet(lab.identity(LIAR), true, |w| {
        w.section(tag::UPDATES, |w| next.write(w).and_then(|()| w.sign(&statement(2, &next)))).unwrap();
    });
    assert_eq!(lab.forge(LIAR, 1, &stripped), Ok(()));
    // The pass of a live member counts again after the file was read again, unless it is denied.
    let now = lab.now;
    for (more, live) in [("", 4), ("deny", 3)] {
        let roster = format!("{roster}\n{more} {}", if more.is_empty() { String::new() } else { id(4).to_string() });
        (1..=3).for_each(|at| lab.node(at).set_roster(now, Roster::parse(&roster).unwrap()));
        assert_eq!(status(&lab, 1, 2), Some(Status::Alive));
        lab.run(10);
        assert_eq!([1, 2, 3].map(|at| lab.nodes[&at].members().live()), [live; 3]);
    }
}

#[test]
fn a_running_cluster_changes_over_one_member_at_a_time() {
    let plain = |at: u64, now| {
        let me = Identity::new(NodeId::from_name(&format!("n{at}")), 5);
        let mut node = Node::new(me, at, Config::lan(), [at as u8; 32], now).unwrap();
        node.join(now, 1 + at % 4).unwrap();
        node
    };
    let nodes = (1..=4).map(|at| (at, plain(at, Instant::ZERO))).collect();
    let mut lab = Cluster::lab_of(nodes);
    lab.run(10);
    for at in 1..=4 {
        let now = lab.now;
        lab.node(at).leave(now);
        lab.run(5);
        let mut next = node(at, 6, "unsigned", lab.now);
        next.join(lab.now, 1 + at % 4).unwrap();
        lab.nodes.insert(at, next);
        lab.run(20);
        assert!(all_alive(&lab, 4), "after {at}");
    }
    // All have a key pair now.
    for at in 1..=4 {
        let now = lab.now;
        lab.node(at).set_roster(now, Roster::default());
        lab.run(5);
        assert!(all_alive(&lab, 4) && (1..=4).all(|of| lab.nodes[&at].is_signed(id(of))), "after {at}");
    }
}

#[test]
fn a_member_is_signed_even_if_others_pass_its_record_on_without_signatures() {
    let plain = Node::new(Identity::new(NodeId::from_name("n1"), 5), 1, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    let mut nodes: Vec<_> = (2..=6).map(|at| (at, node(at, 5, "unsigned", Instant::ZERO))).collect();
    nodes.push((1, plain));
    let mut lab = Cluster::lab_of(nodes);
    lab.run(20);
    assert!(all_alive(&lab, 6) && (2..=6).all(|at| (2..=6).all(|of| lab.nodes[&at].is_signed(id(of)))));
}

/// Node 1 has no key pair. Node 3 has just learned node 2 from it, so without a signature.
fn changing_over() -> Cluster {
    let me = Identity::new(NodeId::from_name("n1"), 5);
    let nodes = [(1, Node::new(me, 1, Config::lan(), [1; 32], Instant::ZERO).unwrap())].into();
    let mut lab = Cluster::lab_of(nodes);
    for at in [2, 3] {
        lab.run(5);
        let mut next = node(at, 5, "unsigned", lab.now);
        next.set_keyring(lab.now, Keyring::parse(&format!("{}\nunsealed", Keyring::line(&[1; 32]))).unwrap());
        lab.nodes.insert(at, next);
        while status(&lab, at, 2).is_none() || status(&lab, 2, at).is_none() {
            lab.run_next_deadline();
        }
    }
    lab
}

/// Removes the lines `unsealed` and `unsigned` at node 3, and some seconds later at node 2.
fn end_change_over(lab: &mut Cluster, pause: u64) {
    lab.nodes.remove(&1);
    for at in [3, 2] {
        let now = lab.now;
        lab.node(at).set_keyring(now, keyring());
        lab.node(at).set_roster(now, Roster::default());
        assert!(at == 2 || status(lab, 3, 2) == Some(Status::Left));
        lab.run(pause);
    }
}

#[test]
fn a_member_that_was_put_out_before_its_signature_arrived_comes_back() {
    for pause in [0, 2] {
        let mut lab = changing_over();
        let record = record(&lab, 3, Claim::Alive);
        let signed = packet(lab.identity(1), true, |w| {
            w.section(tag::UPDATES, |w| record.write(w).and_then(|()| w.sign(&statement(3, &record)))).unwrap();
        });
        lab.forge(1, 2, &signed).unwrap();
        assert!(lab.nodes[&2].is_signed(id(3)));
        end_change_over(&mut lab, pause);
        lab.run(10);
        assert!(all_alive(&lab, 2), "{pause} s apart");
    }
}

#[test]
fn members_that_have_put_each_other_out_can_join_again() {
    let mut lab = changing_over();
    end_change_over(&mut lab, 0);
    assert_eq!(status(&lab, 2, 3), Some(Status::Left));
    lab.run(10);
    let now = lab.now;
    lab.node(3).join(now, 2).unwrap();
    lab.run(10);
    assert!(all_alive(&lab, 2));
}

fn keyring() -> Keyring {
    Keyring::parse(&Keyring::line(&[1; 32])).unwrap()
}

/// A cluster with a keyring and key pairs.
fn sealed(count: u64, roster: &str) -> Cluster {
    let start = |at| {
        let mut node = node(at, 5, roster, Instant::ZERO);
        node.set_keyring(Instant::ZERO, keyring());
        (at, node)
    };
    let nodes = (1..=count).map(start).collect();
    let mut lab = Cluster::lab_of(nodes);
    lab.run(10);
    assert!(all_alive(&lab, count));
    lab
}

#[test]
fn a_sealed_member_that_restarts_under_an_older_generation_is_back_at_once() {
    let mut lab = sealed(4, "");
    let mut back = node(3, 4, "", lab.now);
    back.set_keyring(lab.now, keyring());
    lab.nodes.insert(3, back);
    lab.run(2);
    assert!(all_alive(&lab, 4) && lab.identity(3).generation > 5);
}

#[test]
fn a_node_without_a_key_pair_is_not_heard_while_it_is_asked_to_join() {
    for has_keyring in [true, false] {
        let mut lab = if has_keyring { sealed(3, "") } else { cluster(3) };
        let mut stranger = Node::new(Identity::new(id(9), 5), 9, Config::lan(), [9; 32], lab.now).unwrap();
        if has_keyring {
            stranger.set_keyring(lab.now, keyring());
        }
        stranger.join(lab.now, 1).unwrap();
        stranger.assume(lab.now, [(lab.identity(1), 1)].into_iter());
        lab.nodes.insert(9, stranger);
        for _ in 0..5 {
            let now = lab.now;
            lab.node(1).join(now, 9).unwrap();
            lab.node(9).broadcasts_mut(now).send(b"topic", b"lie").unwrap();
            _ = lab.node(9).send_to(now, id(1), 0, b"lie");
            #[cfg(feature = "kv")]
            lab.node(9).kv_mut(now).set(gossip_core::kv::Scope::Shared, b"k", b"lie").unwrap();
            lab.run(2);
        }
        for at in 1..=3 {
            let heard = events(&mut lab, at).concat();
            assert!(!["Broadcast", "Direct", "Kv"].iter().any(|kind| heard.contains(kind)), "{has_keyring}: {heard}");
        }
    }
}

/// The events of a node, as text.
fn events(lab: &mut Cluster, at: u64) -> Vec<String> {
    std::iter::from_fn(|| lab.node(at).poll_event()).map(|event: Event<u64>| format!("{event:?}")).collect()
}

#[test]
fn a_member_with_the_keyring_cannot_send_as_another_one() {
    for roster in ["", "unsigned"] {
        let mut lab = sealed(4, roster);
        for at in 1..=4 {
            events(&mut lab, at);
        }
        // The liar knows the keyring, and uses the name and the address of member 2.
        let now = lab.now;
        let mut liar = Node::new(lab.identity(2), 2, Config::lan(), [9; 32], now).unwrap();
        liar.set_keyring(now, keyring());
        liar.assume(now, [(lab.identity(1), 1)].into_iter());
        // The numbers of its first packets are too old.
        (0..200).for_each(|_| _ = liar.send_to(now, id(1), 0, b"lie").unwrap());
        liar.broadcasts_mut(now).send(b"topic", b"lie").unwrap();
        let mut buf = [0; 1200];
        for _ in 0..100 {
            let now = lab.now;
            while let Some(sent) = liar.poll_transmit(now, Lane::Datagram, &mut buf) {
                assert_eq!(sent.to, 1);
                _ = lab.forge(2, 1, &buf[..sent.len]);
            }
            lab.settle();
            lab.now = liar.poll_timeout().unwrap().max(now);
            liar.handle_timeout(lab.now);
        }
        let heard = events(&mut lab, 1).concat();
        // While members without a key pair are accepted, nothing is proved.
        assert_eq!(heard.contains("lie") || heard.contains("[108, 105, 101]"), roster == "unsigned", "{heard}");
        lab.run(20);
        assert!(all_alive(&lab, 4));
    }
}

#[test]
fn members_with_key_pairs_have_all_that_others_have() {
    let mut lab = sealed(12, "");
    let count = |lab: &Cluster| lab.nodes.values().map(|node| node.stats().ignored_sections).sum::<u64>();
    let before = count(&lab);
    for at in 1..=12 {
        events(&mut lab, at);
    }
    for round in 0..10 {
        for at in 1..=12 {
            let now = lab.now;
            lab.node(at).broadcasts_mut(now).send(b"topic", &[round; 100]).unwrap();
            lab.node(at).send_to(now, id(1 + at % 12), 0, b"hello").unwrap();
        }
        lab.run(3);
    }
    for at in 1..=12 {
        let heard = events(&mut lab, at);
        let of = |kind| heard.iter().filter(|event| event.starts_with(kind)).count();
        assert_eq!((of("Broadcast"), of("Direct"), of("Member")), (110, 10, 0), "{heard:?}");
    }
    assert!(count(&lab) - before < 20, "{}", count(&lab) - before);
    // All of it is recorded, and is worth nothing.
    let tape = lab.heard.clone();
    let revisions = |lab: &Cluster| lab.nodes.values().map(|node| node.members().revision()).collect::<Vec<_>>();
    let before = revisions(&lab);
    for (from, to, packet) in &tape {
        _ = lab.forge(*from, *to, packet);
    }
    lab.settle();
    assert_eq!(revisions(&lab), before);
    assert!((1..=12).all(|at| events(&mut lab, at).is_empty()));
}

#[test]
fn forged_packets_that_name_one_key_after_the_other_take_no_memory() {
    let mut lab = sealed(2, "");
    let ring = Keyring::parse(&[1, 2].map(|key| Keyring::line(&[key; 32])).join("\n")).unwrap();
    for at in 1..=2 {
        let now = lab.now;
        lab.node(at).set_keyring(now, ring.clone());
    }
    lab.run(10);
    let (now, marks) = (lab.now, ring.ids().flatten().map(|id| id.mark()).collect::<Vec<_>>());
    let mut packet = lab.heard.iter().rev().find(|(from, ..)| *from == 2).unwrap().2.clone();
    let mut forge = || {
        for mark in &marks {
            packet[1] = *mark;
            assert!(lab.node(1).handle_packet(now, Lane::Datagram, &2, &mut packet).is_err());
        }
    };
    forge();
    assert_eq!(allocation_counter::measure(|| (0..100).for_each(|_| forge())).count_total, 0);
}

#[test]
fn a_goodbye_is_acknowledged_before_the_timeout_of_the_leave() {
    let mut lab = cluster(3);
    let now = lab.now;
    lab.node(3).leave(now);
    lab.run(1);
    assert!(std::iter::from_fn(|| lab.node(3).poll_event()).any(|event| event == Event::Left));
    assert_eq!(lab.node(1).members().get(id(3)).unwrap().status, Status::Left);
}
