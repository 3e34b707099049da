//! Random networks with random faults. Afterwards all members must reach each other, and publicly reachable ones must
//! do so without a relay.

use std::time::Duration;

use gossip_sim::internal::world::{Application, World};
use gossip_sim::lab::Filter;

use super::cluster::{CLOUD, Cluster, FIREWALL, FRIENDLY, Keys, STRICT, TCP_ONLY, secs};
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
    fn draw(world: &mut World) -> Self {
        use Place::*;
        [Open, Open, Cloud, Firewall, UdpOnly, FriendlyNat, FriendlyNat, StrictNat, TcpOnly, TcpOnlyBehindNat]
            [world.below(10)]
    }

    fn put(self, world: &mut World, member: usize) {
        let nat = match self {
            Self::Open | Self::UdpOnly | Self::TcpOnly => None,
            Self::Cloud => Some(CLOUD),
            Self::Firewall => Some(FIREWALL),
            Self::FriendlyNat => Some(FRIENDLY),
            Self::StrictNat | Self::TcpOnlyBehindNat => Some(STRICT),
        };
        world.set_nat(&[member], nat);
        let filter = match self {
            Self::TcpOnly | Self::TcpOnlyBehindNat => Some(TCP_ONLY),
            Self::UdpOnly => Some(Filter::UdpOnly),
            _ => None,
        };
        world.set_filter(member, filter);
    }
}

/// Everybody can reach the first two members. They are the contacts of the others, and of each other.
const CONTACTS: usize = 2;

fn wait_up_to(cluster: &mut Cluster, millis: usize) {
    let time = Duration::from_millis(cluster.world.below(millis) as u64);
    cluster.run(time);
}

fn disturb(cluster: &mut Cluster, places: &mut [Place]) {
    let count = places.len();
    let member = cluster.world.below(places.len());
    match cluster.world.below(8) {
        0 | 1 if member >= CONTACTS => {
            places[member] = Place::draw(&mut cluster.world);
            places[member].put(&mut cluster.world, member);
        }
        2 => {
            cluster.world.split_off([member]);
            wait_up_to(cluster, 40_000);
            cluster.world.heal();
        }
        kind => {
            let longest = if kind == 3 { 15_000 } else { 200 };
            let members: Vec<usize> =
                (0..count).filter(|other| *other == member || cluster.world.below(3) == 0).collect();
            for member in members {
                cluster.world.crash(member);
                wait_up_to(cluster, longest);
                cluster.start(member, (0..CONTACTS).filter(|contact| *contact != member));
                wait_up_to(cluster, 200);
            }
        }
    }
}

fn check(seed: u64) {
    let (count, keys) = (3 + seed as usize % 8, if seed.is_multiple_of(3) { Keys::Pairs } else { Keys::Ring });
    let mut places = vec![Place::Open; count];
    let mut cluster = Cluster::new(seed, count, keys, |world| {
        for (member, place) in places.iter_mut().enumerate() {
            *place = if member < CONTACTS { [Place::Open, Place::Cloud][world.below(2)] } else { Place::draw(world) };
            place.put(world, member);
        }
    });
    let reach = |cluster: &mut Cluster, places: &[Place], from: usize, to: usize, when: &str| {
        let took = cluster.try_send(from, to, 3000);
        assert!(took.is_some(), "seed {seed}: {from} does not reach {to} {when} in {places:?}");
    };
    let pairs = || (0..count).flat_map(|from| (0..count).map(move |to| (from, to))).filter(|(from, to)| from != to);
    pairs().for_each(|(from, to)| reach(&mut cluster, &places, from, to, "at first"));
    for member in (0..count).filter(|member| matches!(places[*member], Place::FriendlyNat | Place::StrictNat)) {
        places[member].put(&mut cluster.world, member);
        let other = (member + 1 + cluster.world.below(count - 1)) % count;
        reach(&mut cluster, &places, other, member, "after its move");
        reach(&mut cluster, &places, member, other, "after a move");
    }
    for _ in 0..=cluster.world.below(8) {
        disturb(&mut cluster, &mut places);
        wait_up_to(&mut cluster, 3000);
    }
    cluster.until(45, &format!("seed {seed}: all are back in {places:?}"), Cluster::all_alive);
    cluster.run(secs(15));
    let verdicts = cluster.false_verdicts();
    pairs().for_each(|(from, to)| reach(&mut cluster, &places, from, to, "in the end"));
    cluster.run(secs(30));
    assert_eq!(cluster.false_verdicts(), verdicts, "seed {seed}: {places:?}");
    for (from, to) in pairs().filter(|(from, to)| places[*from] == Place::Open && places[*to] == Place::Open) {
        assert_eq!(cluster.route(from, to), None, "seed {seed}: from {from} to {to} in {places:?}");
    }
}

#[test]
fn every_member_is_reached_again_after_restarts_moves_and_outages() {
    size(vec![8, 204, 950, 2203, 2885, 3042, 5208], (1..=500).collect()).into_iter().for_each(check);
}
