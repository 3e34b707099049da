//! Members reach each other around cut links, behind NAT and with outgoing TCP only.

mod cluster;
mod moving;
mod random;

use std::time::Duration;

use cluster::{CLOUD, Cluster, FIREWALL, FRIENDLY, Keys, PORT, STRICT, TCP_ONLY, behind, kinds, secs};
use gossip_core::config::TransportConfig;
use gossip_sim::internal::world::Application;
use gossip_sim::lab::Filter;

use crate::seeds::seeds;
use crate::size;

#[test]
fn a_cut_is_bypassed_within_2_s_and_the_direct_path_is_back_within_30_s() {
    for (seed, keys) in (1..).zip(kinds(Keys::None)) {
        for is_one_way in [false, true] {
            let mut cluster = Cluster::new(seed, 6, keys, |_| ());
            cluster.world.network.reaches = Box::new(move |a, b| (a, b) != (4, 5) && (is_one_way || (a, b) != (5, 4)));
            let took = cluster.send(4, 5, 10);
            assert!(took < secs(2) && cluster.via(4, 5).is_some(), "{took:?}");
            let frames = cluster.sum(|stats| stats.frames_sent);
            cluster.exchange(4, 5);
            assert!(cluster.sum(|stats| stats.frames_sent) >= frames + 4, "frames take streams on both legs");
            cluster.run(secs(60));
            assert!(cluster.route(4, 5).is_some_and(|route| !route.is_only_way));
            cluster.world.heal();
            cluster.until(30, "direct again", |cluster| cluster.route(4, 5).or(cluster.route(5, 4)).is_none());
            assert_eq!(cluster.sum(|stats| stats.suspicions), 0);
        }
    }
}

#[test]
fn two_sites_joined_by_one_member_suspect_nobody_and_a_crash_is_not_hidden() {
    for seed in 1..=size(1, 10) {
        let count = size(15, 41);
        let mut cluster = Cluster::new(seed, count, Keys::None, |_| ());
        cluster.world.network.reaches = Box::new(|a, b| a == 3 || b == 3 || a % 2 == b % 2);
        cluster.run(secs(size(120, 600)));
        assert_eq!(cluster.sum(|stats| stats.suspicions), 0, "seed {seed}");
        cluster.exchange(1, 2);
        assert_eq!(cluster.via(1, 2), Some(3));
        assert!(cluster.route(1, 2).unwrap().is_only_way);
        cluster.crash(2);
        assert_eq!(cluster.false_verdicts(), 0);
    }
}

#[test]
fn a_star_works_through_its_centre_unless_that_relays_nothing() {
    let mut cluster = Cluster::new(1, 8, Keys::Ring, |world| world.network.reaches = Box::new(|a, b| a == 0 || b == 0));
    cluster.exchange(6, 7);
    cluster.world.with(0, |_, node, _| node.set_relay_limit(0));
    let forwarded = cluster.sum(|stats| stats.relay_forwarded);
    assert_eq!([cluster.try_send(6, 7, 10), cluster.try_send(6, 7, 10)], [None; 2]);
    assert_eq!(cluster.sum(|stats| stats.relay_forwarded), forwarded);
    cluster.until(10, "two searches fail", |cluster| cluster.route(6, 7).is_some_and(|route| route.is_unreachable));
}

#[test]
fn a_relay_keeps_its_limit_and_probes_still_pass() {
    let mut cluster = Cluster::new(1, 3, Keys::None, |world| world.network.reaches = Box::new(|a, b| a == 0 || b == 0));
    cluster.send(1, 2, 10);
    cluster.world.with(0, |_, node, _| node.set_relay_limit(40_000));
    let to = cluster.world.id(2);
    let before = cluster.sum(|stats| stats.relay_forwarded_bytes);
    let suspicions = cluster.sum(|stats| stats.suspicions);
    for _ in 0..1000 {
        cluster.world.with(1, |_, node, now| _ = node.send_to(now, to, PORT, &[0; 1000]));
        cluster.run(Duration::from_millis(10));
    }
    let relayed = cluster.sum(|stats| stats.relay_forwarded_bytes) - before;
    assert!((150_000..240_000).contains(&relayed), "{relayed} bytes in 10 s, at 20 000 a second for one member");
    assert_eq!(cluster.sum(|stats| stats.suspicions), suspicions);
}

#[test]
fn members_behind_nat_are_reached_also_after_a_pause_a_move_and_a_restart() {
    for (seed, keys) in (1..).zip(kinds(Keys::Pairs)) {
        let mut cluster = Cluster::new(seed, 7, keys, behind(3..7, STRICT));
        cluster.exchange(5, 6);
        cluster.exchange(1, 6);
        cluster.run(secs(90));
        assert_eq!(cluster.relays(6).len(), 2);
        cluster.exchange(4, 6);
        cluster.world.set_nat(&[6], Some(STRICT));
        cluster.send(5, 6, 10);
        cluster.world.crash(5);
        cluster.start(5, Some(0));
        cluster.run(secs(3));
        cluster.exchange(5, 6);
        assert_eq!(cluster.false_verdicts(), 0, "{keys:?}");
        cluster.crash(6);
    }
}

#[test]
fn a_member_that_moves_behind_nat_and_back_does_not_fail() {
    for keys in size(vec![Keys::Ring], vec![Keys::Ring, Keys::Pairs]) {
        let mut cluster = Cluster::new(1, 6, keys, |_| ());
        cluster.world.set_nat(&[5], Some(STRICT));
        cluster.send(4, 5, 10);
        cluster.run(secs(10));
        assert_eq!(cluster.relays(5).len(), 2);
        cluster.world.set_nat(&[5], None);
        cluster.send(3, 5, 10);
        cluster.until(40, "no relays", |cluster| cluster.route(5, 5).or(cluster.route(2, 5)).is_none());
        assert_eq!(cluster.false_verdicts(), 0);
    }
}

#[test]
fn a_member_that_wakes_up_in_another_network_comes_back() {
    let networks =
        [(Some(STRICT), None), (Some(FRIENDLY), None), (None, Some(TCP_ONLY)), (Some(STRICT), Some(TCP_ONLY))];
    for (seed, keys) in (1..).zip([Keys::Ring, Keys::Pairs]) {
        for ((nat, filter), pause) in networks.into_iter().flat_map(|network| [(network, 8), (network, 60)]) {
            let mut cluster = Cluster::new(seed, 5, keys, |_| ());
            cluster.world.split_off([4]);
            cluster.run(secs(pause));
            cluster.world.set_nat(&[4], nat);
            cluster.world.set_filter(4, filter);
            cluster.world.heal();
            cluster.until(20, &format!("back after {pause} s: {nat:?} {filter:?}"), Cluster::all_alive);
            cluster.run(secs(3));
            cluster.exchange(3, 4);
        }
    }
}

#[test]
fn long_messages_arrive_where_connections_fail_or_have_died() {
    for (seed, keys) in (1..).zip(kinds(Keys::Ring)) {
        let mut cluster = Cluster::new(seed, 6, keys, |world| {
            world.set_filter(2, Some(Filter::UdpOnly));
            world.set_nat(&[3], Some(FIREWALL));
            world.set_nat(&[4], Some(CLOUD));
            world.set_nat(&[5], Some(STRICT));
        });
        (2..6).for_each(|member| cluster.exchange(0, member));
        cluster.exchange(2, 5);
        cluster.world.set_nat(&[5], Some(STRICT));
        (0..5).for_each(|member| cluster.exchange(member, 5));
    }
}

#[test]
fn pieces_that_wait_for_the_uplink_are_not_taken_for_replays() {
    let mut cluster = Cluster::new(1, 2, Keys::Ring, |world| world.set_filter(1, Some(Filter::UdpOnly)));
    cluster.exchange(0, 1);
    let to = cluster.world.id(1);
    let repeated = cluster.sum(|stats| stats.direct_repeated);
    for len in [TransportConfig::FRAME - 100; 30].into_iter().chain([10; 10]) {
        cluster.world.with(0, |_, node, now| node.send_to(now, to, PORT, &vec![0; len]).unwrap());
    }
    cluster.run(secs(5));
    assert_eq!(cluster.sum(|stats| stats.dropped_replayed), 0);
    assert_eq!(cluster.sum(|stats| stats.direct_repeated), repeated);
}

#[test]
fn members_talk_directly_where_the_observed_or_the_private_address_works() {
    let mut cluster = Cluster::new(1, 6, Keys::Ring, |world| {
        behind(2..4, FRIENDLY)(world);
        world.set_nat(&[4, 5], Some(STRICT));
    });
    for (a, b) in [(2, 3), (4, 5)] {
        cluster.until(40, "a direct path", |cluster| {
            cluster.send(a, b, 10);
            cluster.via(a, b).is_none()
        });
        assert_eq!(cluster.route(a, b).map(|route| (route.via, route.addr.is_some())), Some((None, a == 2)));
        cluster.exchange(a, b);
    }
}

#[test]
fn members_behind_nat_return_after_an_outage_and_after_a_restart_of_their_only_relay() {
    for keys in kinds(Keys::Ring) {
        let mut cluster = Cluster::new(1, 5, keys, behind(1..5, STRICT));
        assert!(cluster.route(4, 4).unwrap().is_only_way);
        cluster.world.split_off([4]);
        cluster.run(secs(45));
        cluster.world.heal();
        cluster.until(20, "back after the outage", Cluster::all_alive);
        cluster.world.crash(0);
        cluster.run(secs(20));
        cluster.start(0, None);
        cluster.until(30, "back after the restart", Cluster::all_alive);
        cluster.run(secs(3));
        cluster.exchange(3, 4);
    }
}

#[test]
fn members_with_outgoing_tcp_only_join_and_outlive_a_relay() {
    for (seed, keys) in (1..).zip(kinds(Keys::None)) {
        let mut cluster = Cluster::new(seed, 7, keys, |world| {
            behind(4..6, STRICT)(world);
            [5, 6].into_iter().for_each(|member| world.set_filter(member, Some(TCP_ONLY)));
        });
        cluster.run(secs(90));
        assert!(cluster.route(6, 6).unwrap().is_stream_only);
        [1, 2, 4, 5].into_iter().for_each(|other| cluster.exchange(6, other));
        let relay = cluster.relays(6)[0];
        cluster.world.crash(relay);
        cluster.send(5, 6, 10);
        cluster.run(secs(20));
        cluster.world.set_filter(6, None);
        cluster.until(30, "datagrams again", |cluster| cluster.route(6, 6).is_none());
        assert_eq!(cluster.false_verdicts(), 0, "{keys:?}");
        cluster.crash(5);
    }
}

#[test]
fn a_member_without_udp_that_moves_connects_to_the_outer_address_of_its_relay() {
    for seed in size(7..=8, 1..=20) {
        let mut cluster = Cluster::new(seed, 4, Keys::Ring, |world| {
            world.set_nat(&[0], Some(CLOUD));
            world.set_nat(&[1], Some(FIREWALL));
            world.set_filter(2, Some(Filter::UdpOnly));
            world.set_nat(&[3], Some(STRICT));
            world.set_filter(3, Some(TCP_ONLY));
        });
        cluster.run(secs(30));
        cluster.world.set_nat(&[3], Some(STRICT));
        assert!(cluster.send(0, 3, 10) <= secs(3), "seed {seed}");
        cluster.run(secs(10));
        assert_eq!(cluster.false_verdicts(), 0, "seed {seed}");
    }
}

#[test]
fn an_open_network_searches_and_relays_nothing() {
    let mut cluster = Cluster::new(1, 10, Keys::Ring, |_| ());
    cluster.exchange(3, 4);
    cluster.run(secs(60));
    assert_eq!(cluster.sum(|stats| stats.relay_searches + stats.relay_sent + stats.relay_forwarded), 0);
}

#[test]
#[ignore = "long: 200 members"]
fn members_that_join_at_once_behind_nat_soon_know_all_and_are_hardly_suspected() {
    let suspicions = [2, 8].map(|seed| {
        let mut cluster = Cluster::new(seed, 200, Keys::Ring, behind(40..200, STRICT));
        assert_eq!(cluster.false_verdicts(), 0, "seed {seed}");
        cluster.sum(|stats| stats.suspicions)
    });
    assert!(suspicions.iter().sum::<u64>() <= 4, "{suspicions:?}");
}

/// Prints the figures with `--nocapture`. The long form has 200 members and ten seeds.
#[test]
fn a_cluster_with_four_fifths_behind_strict_nats_keeps_its_goals() {
    let (count, open) = size((15, 3), (200, 40));
    for seed in seeds(1..=size(1, 10)) {
        let keys = size(Keys::None, Keys::Ring);
        let mut cluster = Cluster::new(seed, count, keys, behind(open..count, STRICT));
        cluster.run(secs(size(30, 1680)));
        let mut plain = Cluster::new(seed, count, keys, |_| ());
        plain.run(secs(size(30, 120)));
        let bytes = cluster.idle_bytes(open..count) as f64 / plain.idle_bytes(open..count) as f64;

        let mut pair = |cluster: &mut Cluster| {
            let from = plain.world.below(count - open);
            let to = (from + 1 + cluster.world.below(count - open - 1)) % (count - open);
            (open + from, open + to)
        };
        let stretch = |_| {
            let (from, to) = pair(&mut cluster);
            let relays = cluster.relays(to);
            let legs = |relay| cluster.world.latency(from, relay).unwrap() + cluster.world.latency(relay, to).unwrap();
            let best = relays.into_iter().map(legs).min().unwrap();
            cluster.send(from, to, 100).as_secs_f64() / best.as_secs_f64()
        };
        let mut stretches: Vec<f64> = (0..100).map(stretch).collect();
        stretches.sort_by(f64::total_cmp);
        let (mean, worst) = (stretches.iter().sum::<f64>() / 100.0, stretches[99]);

        let (from, to) = pair(&mut cluster);
        let relay = cluster.via(from, to).unwrap();
        cluster.world.crash(relay);
        let failover = cluster.send(from, to, 100);
        cluster.run(secs(30));
        cluster.world.set_nat(&[to], Some(STRICT));
        let moved = cluster.send(from, to, 100);
        cluster.run(secs(30));
        let crash = cluster.crash(to);
        let verdicts = cluster.false_verdicts();
        println!(
            "seed {seed}: false verdicts {verdicts}; stretch mean {mean:.2}, 95 % {:.2}, worst {worst:.2}; relay crash \
             {failover:.1?}; new address {moved:.1?}; crash known {crash:.1?}; idle bytes {bytes:.2} times",
            stretches[94]
        );
        assert!(verdicts == 0 && mean <= 1.3 && bytes <= 2.0 && failover.max(moved) <= secs(6));
    }
}
