//! Peers outside the cluster that compete for connections.

use super::*;

const MEMBERS: u8 = 4;
const LIMIT: Limit = Limit { max: 12, direction: None };
/// A peer that has no connection.
const LATECOMER: u8 = 99;

impl Bench {
    /// Connects four members, and fills the limit with peers that send nothing.
    fn crowded(budget: Option<usize>, has_allow_list: bool) -> Self {
        let mut bench = Self::with_peers(budget, MEMBERS);
        bench.links.set_peers(MEMBERS.into());
        if has_allow_list {
            bench.links.admission.allow_only((0..MEMBERS).map(|number| peer(number).into()));
        }
        (MEMBERS..12).for_each(|number| bench.accept(number));
        bench
    }

    fn accept(&mut self, number: u8) {
        let opening = Opening { endpoint: Endpoint::Listener, is_relayed: false, is_member: false };
        self.links.handle_connected(self.now, peer(number), id(number), opening);
    }

    /// Lets a second pass in which all other peers reject the closing handshake. Returns the number of evicted members.
    fn evicted_members(&mut self) -> usize {
        let mut evicted = 0;
        for _ in 0..10 {
            for step in self.steps() {
                match step {
                    Step::Evict(at) if (0..MEMBERS).any(|number| id(number) == at) => evicted += 1,
                    Step::Evict(at) => self.links.handle_verdict(self.now, at, Verdict::Foreign),
                    Step::Close(at) => self.links.handle_closed(self.now, at, Ending::Local),
                    _ => {}
                }
            }
            self.now += 100 * MS;
        }
        evicted
    }

    fn deny(&mut self, number: u8) {
        self.links.handle_swarm_limit(self.now, LIMIT, peer(number), number < MEMBERS);
    }
}

#[test]
fn outsiders_do_not_count_against_the_budget() {
    for has_allow_list in [true, false] {
        let mut bench = Bench::crowded(Some(8), has_allow_list);
        assert_eq!(bench.evicted_members(), 0);
        assert_eq!(bench.links.pool.connections.len(), 12);
        assert!(bench.links.admits(bench.now, id(LATECOMER)));
    }
}

#[test]
fn peers_that_may_be_joining_count_against_the_budget() {
    let bench = Bench::crowded(Some(12), false);
    assert!(!bench.links.admits(bench.now, id(LATECOMER)));
}

#[test]
fn no_member_is_evicted_for_a_denied_outsider_or_a_second_connection() {
    for (has_allow_list, denied) in [(true, LATECOMER), (false, LATECOMER), (true, 0), (false, 0)] {
        let mut bench = Bench::crowded(None, has_allow_list);
        bench.deny(denied);
        assert_eq!(bench.evicted_members(), 0);
    }
}

#[test]
fn an_admitted_newcomer_gets_a_slot_that_outsiders_cannot_take() {
    let mut bench = Bench::crowded(None, true);
    bench.links.admission.allow(peer(LATECOMER).into());
    bench.deny(LATECOMER);
    assert_eq!(bench.steps().pop(), Some(Step::Evict(id(0))));
    bench.links.handle_closed(bench.now, id(0), Ending::Local);
    assert!(bench.links.displaces_members(bench.now, peer(50), false));
    assert!(!bench.links.displaces_members(bench.now, peer(LATECOMER), false));
}

#[test]
fn without_an_allow_list_a_newcomer_that_persists_gets_a_slot() {
    let mut bench = Bench::crowded(None, false);
    let seconds = (0..60).position(|_| {
        bench.deny(LATECOMER);
        bench.evicted_members() > 0
    });
    assert_eq!(seconds, Some(30));
}

#[test]
fn an_unknown_peer_keeps_a_reserved_slot_only_if_it_runs_gossip() {
    for runs_gossip in [true, false] {
        let mut bench = Bench::crowded(None, false);
        bench.deny(LATECOMER);
        bench.links.handle_closed(bench.now, id(0), Ending::Remote);
        assert!(!bench.links.displaces_members(bench.now, peer(LATECOMER), false));
        bench.accept(LATECOMER);
        if runs_gossip {
            bench.links.handle_received(bench.now, id(LATECOMER));
        }

        assert_eq!(bench.evicted_members(), 0);
        assert_eq!(bench.links.is_connected(peer(LATECOMER)), runs_gossip);
        assert_eq!(bench.links.displaces_members(bench.now, peer(LATECOMER), false), !runs_gossip);
        assert!(!bench.links.displaces_members(bench.now, peer(LATECOMER), true));
    }
}

#[test]
fn outsiders_keep_their_share_even_of_a_large_cluster_and_the_reservation_expires() {
    let mut bench = Bench::crowded(None, true);
    bench.links.set_peers(1000);
    bench.deny(LATECOMER);
    let is_denied = |bench: &Bench, after| bench.links.displaces_members(bench.now + after, peer(LATECOMER), false);
    assert!(!is_denied(&bench, Duration::ZERO), "a full swarm decides for itself");

    for number in MEMBERS..9 {
        bench.links.handle_closed(bench.now, id(number), Ending::Remote);
        assert!(is_denied(&bench, Duration::ZERO) && !is_denied(&bench, 700 * SECOND));
    }
    bench.links.handle_closed(bench.now, id(9), Ending::Remote);
    assert!(!is_denied(&bench, Duration::ZERO));
}

#[test]
fn a_limit_of_outgoing_connections_reserves_nothing() {
    let mut bench = Bench::crowded(None, true);
    let limit = Limit { max: 5, direction: Some(Endpoint::Dialer) };
    bench.links.handle_swarm_limit(bench.now, limit, peer(0), true);
    assert!(!bench.links.displaces_members(bench.now, peer(LATECOMER), false));
}

#[test]
fn no_member_is_evicted_to_retry_a_dead_one() {
    let mut bench = Bench::crowded(None, true);
    bench.links.admission.allow(peer(LATECOMER).into());
    bench.steps();
    for _ in 0..3 {
        bench.send(LATECOMER);
        let [Step::Dial(dial)] = bench.steps()[..] else { panic!("not just a dial") };
        bench.links.handle_dial_failure(bench.now, Some(peer(LATECOMER)), dial, DialFault::Unreachable);
        bench.links.handle_swarm_limit(bench.now, LIMIT, peer(0), true);
        bench.now += 4 * SECOND;
    }
}
