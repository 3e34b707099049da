//! The network between the nodes, which decides the fate of each packet.
//!
//! A packet passes its sender's uplink, the shared links out of one site and into another if it changes sites, and its
//! receiver's downlink. Each of these links has a queue, if it has a rate.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use gossip_core::{Instant, Lane};

use super::bursts::Bursts;
use super::latency::Distances;
use super::links::Links;
use super::obstacles::Obstacles;
use super::pipe::Pipes;
use super::thin::ThinLink;
use crate::random::{Random, Stream, mix};
use crate::scenario::spec::{Latency, Network as Spec};
use crate::trace::Uplinks;

#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) spec: Spec,
    /// Links cut by a test. A cut may be one-way, and does not affect packets already in flight.
    pub(crate) reaches: Option<Reaches>,
    pub(crate) obstacles: Obstacles,
    random: Random,
    distances: Distances,
    uplinks: Option<Pipes>,
    downlinks: Option<Pipes>,
    pub(super) thin: Option<ThinLink>,
    sites: Option<Sites>,
    bursts: Option<Bursts>,
    /// Source of jitter, and the last arrival on each path, to keep packets in order. Looked up only.
    jitter: Random,
    last: HashMap<(usize, usize), Instant>,
    /// Current partitions: their number, and the side of each node.
    partitions: Vec<(usize, Vec<usize>)>,
    /// Sides of the partition that ended last, until a packet crosses their border.
    united: Option<Vec<usize>>,
    links: Links,
    /// The current round, if time advances in rounds, and the salt that decides which contacts fail in it.
    round: Option<u64>,
    contacts: u64,
}

/// Whether packets from the first node reach the second one.
pub(crate) struct Reaches(pub(crate) Box<dyn Fn(usize, usize) -> bool>);

impl fmt::Debug for Reaches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reaches")
    }
}

/// The shared links of sites.
#[derive(Debug)]
struct Sites {
    /// By node: number of its site.
    of: Vec<usize>,
    outward: Pipes,
    inward: Pipes,
}

/// One copy of a packet that will arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) at: Instant,
    /// Position of the packet at that time.
    pub(super) leg: Leg,
    /// Number of the bit that is flipped on the way.
    pub(super) flipped: Option<usize>,
}

/// Position of a packet on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leg {
    /// In front of the shared link out of its site. Afterwards it travels for this time.
    Leaves(Duration),
    /// In front of the shared link into its receiver's site.
    Enters,
    /// In front of its receiver's downlink.
    Reaches,
    /// At its receiver.
    Arrived,
}

impl Network {
    pub(super) fn new(spec: &Spec, nodes: usize, seed: u64) -> Self {
        let distances = Distances::new(&spec.latency, seed);
        Self {
            random: Random::new(seed, Stream::Network),
            uplinks: spec.rate.map(|rate| Pipes::new(rate, nodes)),
            downlinks: spec.downlink.map(|rate| Pipes::new(rate, nodes)),
            thin: spec.thin.as_ref().map(ThinLink::new),
            sites: spec.site_rate.map(|rate| Sites::new(rate, &distances, nodes)),
            bursts: spec.bursts.as_ref().map(|bursts| Bursts::new(bursts, seed)),
            jitter: Random::new(seed, Stream::Jitter),
            last: HashMap::new(),
            partitions: Vec::new(),
            united: None,
            links: Links::new(nodes, seed),
            round: None,
            contacts: Random::new(seed, Stream::Contacts).number(),
            spec: spec.clone(),
            reaches: None,
            obstacles: Obstacles::default(),
            distances,
        }
    }

    /// Sends a packet of `len` bytes, of which no copy, one or two arrive.
    pub(super) fn send(&mut self, now: Instant, from: usize, to: usize, len: usize) -> [Option<Delivery>; 2] {
        let departs = self.uplinks.as_mut().map_or(Some(now), |uplinks| uplinks.carry(now, from, len, Lane::Datagram));
        let Some(departs) = departs else { return [None; 2] };
        let Some(crossed) = self.cross_thin_link(now, (from, to), len, Lane::Datagram) else { return [None; 2] };
        let departs = departs.max(crossed);
        // Draw random numbers even for packets that a partition blocks, so that partitions do not affect other packets.
        let lost = match self.round {
            Some(round) => self.loses_contact(round, from, to),
            None => self.random.chance(self.spec.loss),
        };
        let twice = self.random.chance(self.spec.duplicate);
        let first = self.travel(departs, from, to, len);
        let second = twice.then(|| self.travel(departs, from, to, len));
        let lost = lost | self.links.loses(from, to) | self.bursts.as_mut().is_some_and(|all| all.loses(now, from, to));
        if lost || !self.connects(from, to) || self.is_cut(from, to) { [None; 2] } else { [Some(first), second] }
    }

    /// Moves a packet to its next position. Returns when it gets there, or `None` if a queue was full.
    pub(super) fn forward(
        &mut self,
        now: Instant,
        (from, to): (usize, usize),
        (len, lane): (usize, Lane),
        leg: Leg,
    ) -> Option<(Instant, Leg)> {
        match (leg, &mut self.sites, &mut self.downlinks) {
            (Leg::Leaves(latency), Some(sites), _) if sites.of[from] != sites.of[to] => {
                Some((sites.outward.carry(now, sites.of[from], len, lane)? + latency, Leg::Enters))
            }
            (Leg::Leaves(latency), ..) => Some((now + latency, Leg::Reaches)),
            (Leg::Enters, Some(sites), _) => Some((sites.inward.carry(now, sites.of[to], len, lane)?, Leg::Reaches)),
            (Leg::Reaches, _, Some(downlinks)) => Some((downlinks.carry(now, to, len, lane)?, Leg::Arrived)),
            (Leg::Enters | Leg::Reaches | Leg::Arrived, ..) => Some((now, Leg::Arrived)),
        }
    }

    /// Begins a round. Two nodes lose either all packets between them in a round, or none (the random phone call model,
    /// Karp et al., FOCS 2000).
    pub(super) fn begin_round(&mut self, number: u64) {
        self.round = Some(number);
    }

    fn loses_contact(&self, round: u64, from: usize, to: usize) -> bool {
        let pair = (from.min(to) as u64) << 32 | from.max(to) as u64;
        let drawn = mix(self.contacts ^ mix(pair ^ mix(round)));
        ((drawn >> 11) as f64) < self.spec.loss * (1_u64 << 53) as f64
    }

    /// Sets the share of packets that are lost from now on.
    pub(super) fn lose(&mut self, share: f64) {
        self.spec.loss = share;
    }

    /// Separates nodes on different sides until [`Network::unite`] is called with the same number.
    pub(super) fn separate(&mut self, number: usize, sides: Vec<usize>) {
        self.partitions.push((number, sides));
    }

    pub(super) fn unite(&mut self, number: usize) {
        if let Some(at) = self.partitions.iter().position(|(other, _)| *other == number) {
            self.united = Some(self.partitions.remove(at).1);
        }
    }

    /// Whether an arriving packet is the first to cross the border of the partition that ended last.
    pub(super) fn reunites(&mut self, from: usize, to: usize) -> bool {
        self.united.take_if(|sides| sides[from] != sides[to]).is_some()
    }

    /// Makes the nodes' own links lose these shares of sent and received packets, until [`Network::repair`] is called
    /// with the same number.
    pub(super) fn impair(&mut self, number: usize, nodes: Vec<usize>, egress: f64, ingress: f64) {
        self.links.impair(number, nodes, egress, ingress);
    }

    pub(super) fn repair(&mut self, number: usize) {
        self.links.repair(number);
    }

    /// Fill levels of the uplink queues, if uplinks have a rate.
    pub(super) fn uplinks(&self) -> Option<Uplinks> {
        self.uplinks.as_ref().map(Pipes::queues)
    }

    /// Whether no partition separates two nodes.
    pub(super) fn connects(&self, from: usize, to: usize) -> bool {
        self.partitions.iter().all(|(_, sides)| sides[from] == sides[to])
    }

    /// Whether a stream can be opened, which takes both directions.
    pub(super) fn can_dial(&self, from: usize, to: usize) -> bool {
        self.connects(from, to) && !self.is_cut(from, to) && !self.is_cut(to, from)
    }

    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.obstacles.is_cut(from, to) || self.reaches.as_ref().is_some_and(|reaches| !reaches.0(from, to))
    }

    /// Replaces the model of latency by one that gives each pair its own.
    pub(crate) fn set_distances(&mut self, latency: Latency, seed: u64) {
        self.distances = Distances::new(&latency, seed);
        self.spec.latency = latency;
    }

    /// Latency between two nodes, if the model assigns one to each pair.
    pub(crate) fn between(&self, from: usize, to: usize) -> Option<Duration> {
        self.distances.between(from, to)
    }

    /// A number that identifies the innermost site of a node.
    pub(super) fn site(&self, node: usize) -> u64 {
        self.distances.site(node)
    }

    /// The zone of a node, if sites are zones.
    pub(super) fn zone(&self, node: usize) -> Option<String> {
        self.spec.has_zones.then(|| format!("{:x}", self.site(node)))
    }

    /// Typical latency of a packet: the mean, if it is drawn for each packet.
    pub(super) fn sample_latency(&mut self, from: usize, to: usize) -> Duration {
        match self.spec.latency {
            Latency::Fixed(latency) => latency,
            Latency::Uniform(least, most) => least + (most - least) / 2,
            _ => self.between(from, to).unwrap_or_default(),
        }
    }

    /// Returns how many tries of a stream's segment are lost in a row. The first is made now, and the others at the times
    /// of `repeats`. A burst may have ended by then.
    pub(super) fn segment_losses(
        &mut self,
        now: Instant,
        repeats: impl Iterator<Item = Instant>,
        (from, to): (usize, usize),
        random: &mut Random,
    ) -> u32 {
        let mut is_lost_at_random = || random.chance(self.spec.loss) | self.links.loses(from, to);
        if !(is_lost_at_random() | self.bursts.as_mut().is_some_and(|all| all.loses(now, from, to))) {
            return 0;
        }
        let mut state = self.bursts.as_ref().and_then(|all| all.state(from, to));
        let is_lost =
            |at: &Instant| is_lost_at_random() | self.bursts.as_mut().is_some_and(|all| all.will_lose(*at, &mut state));
        1 + repeats.take_while(is_lost).count() as u32
    }

    /// Time until fewer than `bytes` bytes are queued in front of an uplink. `None` if that is so now.
    pub(super) fn uplink_wait(&self, now: Instant, from: usize, bytes: u64) -> Option<Duration> {
        self.uplinks.as_ref()?.wait(now, from, bytes)
    }

    /// Time at which a piece of a stream has left the uplink.
    pub(super) fn stream_out(&mut self, now: Instant, (from, to): (usize, usize), len: usize) -> Instant {
        let departs = self.uplinks.as_mut().and_then(|uplinks| uplinks.carry(now, from, len, Lane::Stream));
        departs.max(self.cross_thin_link(now, (from, to), len, Lane::Stream)).unwrap_or(now)
    }

    fn cross_thin_link(&mut self, now: Instant, path: (usize, usize), len: usize, lane: Lane) -> Option<Instant> {
        self.thin.as_mut().map_or(Some(now), |thin| thin.carry(now, path, len, lane))
    }

    fn travel(&mut self, departs: Instant, from: usize, to: usize, len: usize) -> Delivery {
        let flipped = (self.random.chance(self.spec.corrupt) && len > 0).then(|| self.random.below(len * 8));
        let latency = match self.spec.latency {
            Latency::Fixed(latency) => latency,
            Latency::Uniform(least, most) => self.random.between(least, most),
            _ => self.between(from, to).unwrap_or_default(),
        };
        let extra = if self.spec.reorder.is_zero() {
            Duration::ZERO
        } else {
            self.random.between(Duration::ZERO, self.spec.reorder)
        };
        let arrives = self.in_order(departs + latency + extra, from, to);
        let is_far = self.sites.as_ref().is_some_and(|sites| sites.of[from] != sites.of[to]);
        let (at, leg) = match (is_far, &self.downlinks) {
            (true, _) => (departs, Leg::Leaves(arrives.since(departs))),
            (false, Some(_)) => (arrives, Leg::Reaches),
            (false, None) => (arrives, Leg::Arrived),
        };
        Delivery { at, leg, flipped }
    }

    /// Adds jitter to an arrival time, without letting packets of one path overtake each other.
    fn in_order(&mut self, arrives: Instant, from: usize, to: usize) -> Instant {
        if self.spec.jitter.is_zero() {
            return arrives;
        }
        let late = arrives + self.jitter.between(Duration::ZERO, self.spec.jitter);
        let last = self.last.entry((from, to)).or_insert(Instant::ZERO);
        // Packets that arrive at the same moment are read in any order.
        *last = late.max(*last + Duration::from_micros(1));
        *last
    }
}

impl Sites {
    fn new(rate: u64, distances: &Distances, nodes: usize) -> Self {
        let mut names = HashMap::new();
        let mut number = |node| {
            let next = names.len();
            *names.entry(distances.site(node)).or_insert(next)
        };
        let of = (0..nodes).map(&mut number).collect::<Vec<_>>();
        let count = names.len();
        Self { of, outward: Pipes::new(rate, count), inward: Pipes::new(rate, count) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKETS: usize = 10_000;

    fn spec() -> Spec {
        Spec {
            latency: Latency::Fixed(Duration::from_millis(10)),
            loss: 0.0,
            duplicate: 0.0,
            corrupt: 0.0,
            reorder: Duration::ZERO,
            jitter: Duration::ZERO,
            bursts: None,
            rate: None,
            downlink: None,
            site_rate: None,
            has_zones: false,
            thin: None,
        }
    }

    /// Fates of packets that n0 sends to n1, one each second.
    fn fates(spec: &Spec) -> Vec<[Option<Delivery>; 2]> {
        let mut network = Network::new(spec, 4, 1);
        (0..PACKETS).map(|second| network.send(Instant::from_micros(second as u64 * 1_000_000), 0, 1, 100)).collect()
    }

    fn delays(spec: &Spec) -> Vec<u64> {
        let sent = |second: usize| Instant::from_micros(second as u64 * 1_000_000);
        let delay = |(second, fate): (usize, [Option<Delivery>; 2])| fate[0].unwrap().at.since(sent(second));
        fates(spec).into_iter().enumerate().map(delay).map(|delay| delay.as_micros() as u64).collect()
    }

    fn is_about(count: usize, share: f64) -> bool {
        (count as f64 / PACKETS as f64 - share).abs() < 0.01
    }

    #[test]
    fn a_perfect_network_delivers_each_packet_once_and_intact() {
        for fate in fates(&spec()) {
            assert!(matches!(fate, [Some(Delivery { flipped: None, .. }), None]), "{fate:?}");
        }
    }

    #[test]
    fn a_fixed_latency_is_that_of_every_packet() {
        assert!(delays(&spec()).iter().all(|delay| *delay == 10_000));
    }

    #[test]
    fn a_uniform_latency_fills_its_range() {
        let latency = Latency::Uniform(Duration::from_millis(5), Duration::from_millis(50));
        let delays = delays(&Spec { latency, ..spec() });
        assert!(delays.iter().all(|delay| (5_000..=50_000).contains(delay)));
        let mean = delays.iter().sum::<u64>() / delays.len() as u64;
        assert!((27_000..28_000).contains(&mean), "{mean}");
        assert!(*delays.iter().min().unwrap() < 5_100 && *delays.iter().max().unwrap() > 49_900);
    }

    #[test]
    fn a_latency_per_pair_stays_is_symmetric_and_differs_between_pairs() {
        let latency = Latency::PerPair(Duration::from_millis(5), Duration::from_millis(50));
        let mut network = Network::new(&Spec { latency, ..spec() }, 4, 1);
        let mut delay = |from, to| network.send(Instant::ZERO, from, to, 100)[0].unwrap().at.as_micros();
        assert_eq!(delay(0, 1), delay(0, 1));
        assert_eq!(delay(0, 1), delay(1, 0));
        assert_ne!(delay(0, 1), delay(0, 2));
    }

    #[test]
    fn latencies_of_a_plane_are_symmetric_within_their_range_and_keep_the_triangle_inequality() {
        let (least, most) = (Duration::from_millis(5), Duration::from_millis(50));
        let network = Network::new(&Spec { latency: Latency::Plane(least, most), ..spec() }, 64, 1);
        let far = |a, b| network.between(a, b).unwrap() - least;
        for (a, b, c) in (0..64).map(|node| (node, (node + 7) % 64, (node + 29) % 64)) {
            assert!(far(a, b) == far(b, a) && far(a, b) <= most - least);
            assert!(far(a, b) <= far(a, c) + far(c, b) + Duration::from_micros(1));
        }
        let all = (0..64).flat_map(|a| (0..a).map(move |b| far(a, b)));
        assert!(all.clone().min() < Some(least) && all.max() > Some(most / 2), "they fill the square");
    }

    #[test]
    fn losses_are_as_frequent_as_said() {
        let lost = fates(&Spec { loss: 0.1, ..spec() }).iter().filter(|fate| fate[0].is_none()).count();
        assert!(is_about(lost, 0.1), "{lost}");
    }

    #[test]
    fn in_rounds_two_nodes_lose_all_they_say_in_one_or_nothing_and_not_in_every_one() {
        let mut network = Network::new(&Spec { loss: 0.2, ..spec() }, 4, 1);
        let mut lost = 0;
        for round in 0..PACKETS as u64 {
            network.begin_round(round);
            let arrived =
                [(0, 1), (1, 0), (0, 1)].map(|(from, to)| network.send(Instant::ZERO, from, to, 9)[0].is_some());
            assert!(arrived == [arrived[0]; 3], "{arrived:?}");
            lost += usize::from(!arrived[0]);
        }
        assert!(is_about(lost, 0.2), "{lost}");
    }

    #[test]
    fn duplicates_are_as_frequent_as_said_and_travel_alone() {
        let latency = Latency::Uniform(Duration::from_millis(5), Duration::from_millis(50));
        let fates = fates(&Spec { duplicate: 0.2, latency, ..spec() });
        let twice = fates.iter().filter_map(|fate| fate[1].map(|second| (fate[0].unwrap(), second)));
        let twice = twice.collect::<Vec<_>>();
        assert!(is_about(twice.len(), 0.2), "{}", twice.len());
        assert!(twice.iter().filter(|(first, second)| first.at != second.at).count() > twice.len() / 2);
    }

    #[test]
    fn corruption_is_as_frequent_as_said_and_hits_every_bit() {
        let fates = fates(&Spec { corrupt: 0.3, ..spec() });
        let flipped = fates.iter().filter_map(|fate| fate[0].unwrap().flipped).collect::<Vec<_>>();
        assert!(is_about(flipped.len(), 0.3), "{}", flipped.len());
        let bits = flipped.iter().collect::<std::collections::BTreeSet<_>>();
        assert!(bits.len() > 750 && flipped.iter().all(|bit| *bit < 800), "{}", bits.len());
    }

    #[test]
    fn reordering_delays_up_to_its_bound() {
        let delays = delays(&Spec { reorder: Duration::from_millis(100), ..spec() });
        assert!(delays.iter().all(|delay| (10_000..=110_000).contains(delay)));
        assert!(*delays.iter().max().unwrap() > 105_000);
    }

    #[test]
    fn jitter_delays_up_to_its_bound_and_keeps_the_order_of_a_path() {
        let jitter = Duration::from_millis(100);
        let spec = Spec { jitter, latency: Latency::Fixed(Duration::from_millis(10)), ..spec() };
        let delays = delays(&spec);
        assert!(delays.iter().all(|delay| (10_000..=110_000).contains(delay)));
        assert!(*delays.iter().max().unwrap() > 105_000 && *delays.iter().min().unwrap() < 15_000);
        let mut network = Network::new(&spec, 4, 1);
        let mut arrival = |at, to| network.send(Instant::from_micros(at), 0, to, 9)[0].unwrap().at;
        let arrivals = (0..1000).map(|at| (arrival(at * 1000, 1), arrival(at * 1000, 2))).collect::<Vec<_>>();
        assert!(arrivals.is_sorted_by_key(|(to_1, _)| *to_1) && arrivals.is_sorted_by_key(|(_, to_2)| *to_2));
        assert!(arrivals.iter().any(|(to_1, to_2)| to_1 < to_2) && arrivals.iter().any(|(to_1, to_2)| to_1 > to_2));
    }

    #[test]
    fn a_packet_to_another_site_shares_its_sites_links_and_one_within_does_not() {
        let between = vec![(Duration::from_millis(50), Duration::from_millis(50)), (Duration::ZERO, Duration::ZERO)];
        let latency = Latency::Sites { counts: vec![2], between };
        let spec = Spec { latency, site_rate: Some(8_000_000), downlink: Some(80_000_000), ..spec() };
        let mut network = Network::new(&spec, 16, 1);
        let sites = network.sites.as_ref().unwrap().of.clone();
        let members = |site| (0..16).filter(|node| sites[*node] == site).collect::<Vec<_>>();
        let (here, there) = (members(0), members(1));
        // 1 000 bytes take 1 ms on a site's link and 0.1 ms on a downlink.
        let mut journey = |from, to| {
            let Delivery { mut at, mut leg, .. } = network.send(Instant::ZERO, from, to, 1000)[0].unwrap();
            while leg != Leg::Arrived {
                (at, leg) = network.forward(at, (from, to), (1000, Lane::Datagram), leg).unwrap();
            }
            at.as_micros()
        };
        assert_eq!(journey(here[0], here[1]), 100);
        assert_eq!(journey(here[0], there[0]), 52_100);
        assert_eq!(journey(here[1], there[1]), 53_100, "the one before it is in its way");
        assert_eq!(journey(there[0], here[0]), 52_100, "each direction has its own link");
    }

    #[test]
    fn a_partition_separates_its_sides_only_and_only_while_it_lasts() {
        let mut network = Network::new(&spec(), 4, 1);
        let arrives = |network: &mut Network, from, to| network.send(Instant::ZERO, from, to, 100)[0].is_some();
        network.separate(7, vec![0, 0, 1, 1]);
        assert!(arrives(&mut network, 0, 1) && arrives(&mut network, 3, 2));
        assert!(!arrives(&mut network, 0, 2) && !arrives(&mut network, 2, 0));
        network.separate(8, vec![0, 1, 0, 1]);
        assert!(!arrives(&mut network, 0, 1), "two partitions add up");
        network.unite(7);
        assert!(arrives(&mut network, 0, 2) && !arrives(&mut network, 0, 1));
    }

    #[test]
    fn the_first_packet_over_a_border_that_is_gone_is_told_once() {
        let mut network = Network::new(&spec(), 4, 1);
        network.separate(7, vec![0, 0, 1, 1]);
        assert!(!network.reunites(0, 2), "it is there");
        network.unite(7);
        assert!(!network.reunites(0, 1) && !network.reunites(3, 2), "that is no border");
        assert!(network.reunites(2, 1) && !network.reunites(0, 2));
    }

    #[test]
    fn the_share_of_lost_packets_can_change() {
        let mut network = Network::new(&spec(), 4, 1);
        let lost = |network: &mut Network| {
            (0..PACKETS).filter(|_| network.send(Instant::ZERO, 0, 1, 100)[0].is_none()).count()
        };
        assert_eq!(lost(&mut network), 0);
        network.lose(0.2);
        assert!(is_about(lost(&mut network), 0.2));
    }

    #[test]
    fn an_uplink_sends_one_packet_after_the_other() {
        // 1 000 bytes at 8 Mbit/s take 1 ms.
        let mut network = Network::new(&Spec { rate: Some(8_000_000), ..spec() }, 4, 1);
        let mut arrival =
            |at, from| network.send(Instant::from_micros(at), from, 3, 1000)[0].map(|copy| copy.at.as_micros());
        assert_eq!(arrival(0, 0), Some(11_000));
        assert_eq!(arrival(0, 0), Some(12_000));
        assert_eq!(arrival(0, 1), Some(11_000), "each node has its own");
        assert_eq!(arrival(5_000, 0), Some(16_000), "an idle uplink saves nothing up");
    }

    #[test]
    fn a_full_uplink_drops_from_the_tail() {
        let mut network = Network::new(&Spec { rate: Some(8_000_000), ..spec() }, 4, 1);
        let arrived = (0..300).filter(|_| network.send(Instant::ZERO, 0, 1, 1000)[0].is_some()).count();
        assert_eq!(arrived, 256);
        let full = Uplinks { peak_bytes: 256_000, limit_bytes: 256_000, dropped: 44 };
        assert_eq!(network.uplinks(), Some(full));
    }

    #[test]
    fn the_same_seed_draws_the_same_fates_and_another_one_others() {
        let spec = Spec { loss: 0.5, ..spec() };
        let fates = |seed| {
            let mut network = Network::new(&spec, 4, seed);
            (0..64).map(|_| network.send(Instant::ZERO, 0, 1, 100)).collect::<Vec<_>>()
        };
        assert_eq!(fates(1), fates(1));
        assert_ne!(fates(1), fates(2));
    }
}
