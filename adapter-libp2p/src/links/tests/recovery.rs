//! Connections that die without a reset.

use super::*;

impl Bench {
    /// Sends packets that get no reply, until the peer's connections are checked.
    pub(super) fn send_unanswered(&mut self, to: u8) -> Vec<Step> {
        for _ in 0..3 {
            self.now += 200 * MS;
            self.send(to);
        }
        self.steps()
    }

    /// Lets the checks of a peer's connections fail, and returns the redial.
    fn redial(&mut self, to: u8) -> Option<ConnectionId> {
        self.send_unanswered(to);
        self.now += 400 * MS;
        let dial = self.dial();
        self.now += 10 * MS;
        dial
    }
}

#[test]
fn a_peer_is_redialled_only_if_none_of_its_connections_passes_the_check() {
    for (connections, responds) in [(1, false), (1, true), (2, false), (2, true)] {
        let mut bench = Bench::with_peers(None, 1);
        (1..connections).for_each(|number| bench.connect(0, id(number)));
        assert_eq!(bench.send_unanswered(0).len(), usize::from(connections));
        if responds {
            bench.links.handle_alive(id(connections - 1));
        }
        bench.now = bench.links.poll_timeout().unwrap();
        assert_eq!(bench.dial().is_none(), responds);
    }
}

#[test]
fn a_redial_takes_over_unless_the_old_connection_responds_first() {
    for responds in [false, true] {
        let mut bench = Bench::with_peers(None, 1);
        let dial = bench.redial(0).unwrap();
        if responds {
            bench.links.handle_alive(id(0));
        }
        bench.connect(0, dial);
        assert_eq!(bench.steps(), [if responds { Step::Close(dial) } else { Step::Send(dial) }]);
    }
}

#[test]
fn if_both_ends_redial_neither_closes_the_connection_that_the_other_has_chosen() {
    let mut bench = Bench::with_peers(None, 1);
    let dial = bench.redial(0).unwrap();
    bench.connect(0, id(1));
    bench.links.handle_received(bench.now, id(1));
    bench.connect(0, dial);
    assert_eq!(bench.steps(), [Step::Check(id(1)), Step::Send(id(1))]);
}

#[test]
fn under_a_limit_a_dead_connection_makes_way_instead_of_a_working_one() {
    for is_denied in [false, true] {
        let mut bench = Bench::with_peers(Some(4), 3);
        let dial = bench.redial(0).unwrap();
        if is_denied {
            bench.links.handle_denied(bench.now, peer(0), Collision::Redial);
            bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Busy);
            assert_eq!(bench.steps(), [Step::Close(id(0))]);
            bench.links.handle_closed(bench.now, id(0), Ending::Local);
            bench.now += 50 * MS;
            assert!(bench.dial().is_some());
        } else {
            bench.connect(0, dial);
            assert_eq!(bench.steps(), [Step::Send(dial), Step::Close(id(0))]);
        }
    }
}

#[test]
fn needless_redials_are_limited_but_necessary_ones_are_not() {
    for is_needless in [true, false] {
        let mut bench = Bench::with_peers(None, 40);
        let mut redials = 0;
        for number in 0..40 {
            let dial = bench.redial(number);
            if is_needless {
                bench.links.handle_alive(id(number));
            }
            if let Some(dial) = dial {
                bench.connect(number, dial);
                redials += 1;
            }
        }
        assert_eq!(redials, if is_needless { 16 } else { 40 });

        bench.now += 60 * SECOND;
        assert!(bench.redial(0).is_some());
    }
}

#[test]
fn redials_that_fail_or_are_rejected_back_off() {
    for is_rejected in [false, true] {
        let mut bench = Bench::with_peers(None, 1);
        bench.send_unanswered(0);
        let end = bench.now + 10 * SECOND;
        let mut redials = 0;
        while bench.now < end {
            bench.now = bench.links.poll_timeout().unwrap();
            let Some(dial) = bench.dial() else { continue };
            redials += 1;
            if is_rejected {
                bench.connect(0, dial);
                bench.links.handle_closed(bench.now, dial, Ending::Remote);
            } else {
                bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Unreachable);
            }
        }
        assert!((10..30).contains(&redials), "{redials}");
    }
}

#[test]
fn an_expired_address_checks_only_the_connections_of_gossip() {
    let mut bench = Bench::with_peers(None, 1);
    bench.connect(1, id(1));
    bench.steps();
    bench.links.check_all(bench.now);
    assert_eq!(bench.steps(), [Step::Check(id(0))]);
    bench.now += 400 * MS;
    assert!(bench.dial().is_some());
}
