//! Random networks under random faults. Afterwards every member reaches every member, and open ones do so directly.

use std::time::Duration;

use gossip_sim::lab::{Filter, Lab};

use super::world::{CLOUD, FIREWALL, FRIENDLY, Keys, Log, STRICT, TCP_ONLY, World};
use crate::size;

/// The kind of network that a member is in.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    Open,
    Cloud,
    Firewall,
    UdpOnly,
    FriendlyNat,
    StrictNat,
    TcpOnly,
    TcpOnlyBehindNat,
}

impl Place {
    fn draw(lab: &mut Lab<Log>) -> Self {
        use Place::*;
        [Open, Open, Cloud, Firewall, UdpOnly, FriendlyNat, FriendlyNat, StrictNat, TcpOnly, TcpOnlyBehindNat]
            [lab.below(10)]
    }

    fn put(self, lab: &mut Lab<Log>, member: usize) {
        let nat = match self {
            Self::Open | Self::UdpOnly | Self::TcpOnly => None,
            Self::Cloud => Some(CLOUD),
            Self::Firewall => Some(FIREWALL),
            Self::FriendlyNat => Some(FRIENDLY),
            Self::StrictNat | Self::TcpOnlyBehindNat => Some(STRICT),
        };
        lab.set_nat(&[member], nat);
        let filter = match self {
            Self::TcpOnly | Self::TcpOnlyBehindNat => Some(TCP_ONLY),
            Self::UdpOnly => Some(Filter::UdpOnly),
            _ => None,
        };
        lab.set_filter(member, filter);
    }
}

/// Everybody can reach the first two members. They are the contacts of the others, and of each other.
const CONTACTS: usize = 2;

fn wait_up_to(world: &mut World, millis: usize) {
    let time = Duration::from_millis(world.lab.below(millis) as u64);
    world.lab.run(time);
}

fn disturb(world: &mut World, places: &mut [Place]) {
    let (count, member) = (places.len(), world.lab.below(places.len()));
    match world.lab.below(8) {
        0 | 1 if member >= CONTACTS => {
            places[member] = Place::draw(&mut world.lab);
            places[member].put(&mut world.lab, member);
        }
        2 => {
            world.lab.network.reaches = Box::new(move |a, b| a != member && b != member);
            wait_up_to(world, 40_000);
            world.lab.network.reaches = Box::new(|_, _| true);
        }
        kind => {
            let longest = if kind == 3 { 15_000 } else { 200 };
            let members: Vec<usize> = (0..count).filter(|other| *other == member || world.lab.below(3) == 0).collect();
            for member in members {
                world.lab.crash(member);
                wait_up_to(world, longest);
                world.start(member, (0..CONTACTS).filter(|contact| *contact != member));
                wait_up_to(world, 200);
            }
        }
    }
}

fn check(seed: u64) {
    let (count, keys) = (3 + seed as usize % 8, if seed.is_multiple_of(3) { Keys::Pairs } else { Keys::Ring });
    let mut places = vec![Place::Open; count];
    let mut world = World::new(seed, count, keys, |lab| {
        for (member, place) in places.iter_mut().enumerate() {
            *place = if member < CONTACTS { [Place::Open, Place::Cloud][lab.below(2)] } else { Place::draw(lab) };
            place.put(lab, member);
        }
    });
    let reach = |world: &mut World, places: &[Place], from: usize, to: usize, when: &str| {
        let took = world.try_send(from, to, 3000);
        assert!(took.is_some(), "seed {seed}: {from} does not reach {to} {when} in {places:?}");
    };
    let pairs = || (0..count).flat_map(|from| (0..count).map(move |to| (from, to))).filter(|(from, to)| from != to);
    pairs().for_each(|(from, to)| reach(&mut world, &places, from, to, "at first"));
    for member in (0..count).filter(|member| matches!(places[*member], Place::FriendlyNat | Place::StrictNat)) {
        places[member].put(&mut world.lab, member);
        let other = (member + 1 + world.lab.below(count - 1)) % count;
        reach(&mut world, &places, other, member, "after its move");
        reach(&mut world, &places, member, other, "after a move");
    }
    for _ in 0..=world.lab.below(8) {
        disturb(&mut world, &mut places);
        wait_up_to(&mut world, 3000);
    }
    world.until(45, &format!("seed {seed}: all are back in {places:?}"), World::all_alive);
    world.run(15);
    let verdicts = world.false_verdicts();
    pairs().for_each(|(from, to)| reach(&mut world, &places, from, to, "in the end"));
    world.run(30);
    assert_eq!(world.false_verdicts(), verdicts, "seed {seed}: {places:?}");
    for (from, to) in pairs().filter(|(from, to)| places[*from] == Place::Open && places[*to] == Place::Open) {
        assert_eq!(world.route(from, to), None, "seed {seed}: from {from} to {to} in {places:?}");
    }
}

#[test]
fn every_member_is_reached_again_after_restarts_moves_and_outages() {
    size(vec![8, 204, 950, 2203, 2885, 3042, 5208], (1..=500).collect()).into_iter().for_each(check);
}
