//! Measures how long a node takes to verify the signatures of 1000 members.

use std::time::{Duration, Instant as Clock};

use gossip_core::{Config, Identity, Instant, KeyPair, Lane, Node, NodeId, Roster};

const MEMBERS: u64 = 1000;
/// Number of clusters. The fastest one counts, because everything else that runs only makes a cluster slower.
const CLUSTERS: usize = 50;

fn main() {
    let fastest = |signed| (0..CLUSTERS).map(|_| meet_all(signed)).min().expect("a cluster");
    let ((plain, _), (signed, checks)) = (fastest(false), fastest(true));
    println!("packets of {MEMBERS} new members: {plain:?}, with signatures {signed:?}");
    println!("{checks} signatures checked in {:?}", signed.saturating_sub(plain));
}

/// Lets all members join through one node. Returns the time for their packets there, and the number of checks.
fn meet_all(signed: bool) -> (Duration, u64) {
    let (mut contact, mut now, mut time) = (node(0, signed), Instant::ZERO, Duration::ZERO);
    for at in 1..=MEMBERS {
        let mut member = node(at, signed);
        member.join(now, 0).expect("room for a contact");
        while contact.members().live() as u64 == at {
            now += Duration::from_millis(1);
            member.handle_timeout(now);
            time += exchange(now, (&mut member, at), (&mut contact, 0));
            exchange(now, (&mut contact, 0), (&mut member, at));
        }
    }
    (time, contact.stats().signatures_checked)
}

fn node(at: u64, signed: bool) -> Node<u64> {
    let mut secret = [7; 32];
    secret[..8].copy_from_slice(&at.to_be_bytes());
    let key = KeyPair::new(&secret);
    let id = if signed { key.id() } else { NodeId::from_name(&at.to_string()) };
    let mut node = Node::new(Identity::new(id, 1), at, Config::lan(), secret, Instant::ZERO).expect("a valid preset");
    if signed {
        node.set_key_pair(Instant::ZERO, key, Roster::default()).expect("the id of the key pair");
    }
    node
}

/// Delivers one node's packets to the other, and returns the time that the receiver takes to process them.
fn exchange(now: Instant, (from, source): (&mut Node<u64>, u64), (to, target): (&mut Node<u64>, u64)) -> Duration {
    let (mut buf, mut time) = ([0; 1500], Duration::ZERO);
    while let Some(sent) = from.poll_transmit(now, Lane::Datagram, &mut buf) {
        if sent.to == target {
            let begun = Clock::now();
            // A node may reject requests from a sender that it does not know yet.
            _ = to.handle_packet(now, Lane::Datagram, &source, &mut buf[..sent.len]);
            time += begun.elapsed();
        }
    }
    time
}
