//! Circuits through a relay.

use super::*;

const CIRCUIT: u8 = 0;
const DIRECT: u8 = 1;
const RELAYED_DIAL: Opening = Opening { is_relayed: true, ..DIRECT_DIAL };

/// Returns a peer whose circuit has been joined by a direct connection.
fn upgraded() -> Bench {
    let mut bench = Bench::new(None);
    bench.links.handle_connected(bench.now, peer(0), id(CIRCUIT), RELAYED_DIAL);
    bench.links.handle_received(bench.now, id(CIRCUIT));
    bench.connect(0, id(DIRECT));
    assert_eq!(bench.steps(), [Step::Send(id(CIRCUIT)), Step::Send(id(DIRECT))]);
    bench
}

#[test]
fn packets_stay_on_a_direct_connection_that_works() {
    let mut bench = upgraded();
    bench.links.handle_received(bench.now, id(CIRCUIT));
    bench.links.handle_alive(id(DIRECT));
    bench.links.handle_alive(id(CIRCUIT));
    assert_eq!(bench.steps(), [DIRECT, CIRCUIT].map(|number| Step::Check(id(number))));
}

#[test]
fn a_circuit_takes_over_only_while_the_direct_connection_is_silent() {
    let mut bench = upgraded();
    bench.send_unanswered(0);
    bench.links.handle_alive(id(CIRCUIT));
    assert_eq!(bench.steps(), [Step::Send(id(CIRCUIT))]);
    bench.links.handle_alive(id(DIRECT));
    assert_eq!(bench.steps(), [Step::Send(id(DIRECT))]);
}

#[test]
fn a_peer_that_restarts_behind_a_circuit_gets_its_reply_after_one_check() {
    let mut bench = upgraded();
    bench.links.handle_connected(bench.now, peer(0), id(2), RELAYED_DIAL);
    bench.links.handle_received(bench.now, id(2));
    assert!(bench.steps().contains(&Step::Check(id(2))));
    bench.links.handle_alive(id(2));
    assert_eq!(bench.steps(), [Step::Send(id(2))]);
}

#[test]
fn a_direct_lookup_is_not_closed_in_favour_of_a_circuit() {
    let mut bench = upgraded();
    bench.links.close_if_spare(peer(0), id(DIRECT));
    assert_eq!(bench.steps(), []);
}

#[test]
fn only_a_new_generation_or_address_clears_the_backoff() {
    let mut bench = Bench::new(None);
    let mut is_dialled_after = |generation, address: &str| {
        bench.send(0);
        bench.links.handle_announcement(bench.now, peer(0), generation, &[address.parse().unwrap()]);
        let dial = bench.dial();
        dial.inspect(|dial| bench.links.handle_dial_failure(bench.now, Some(peer(0)), *dial, DialFault::Unreachable))
            .is_some()
    };
    assert!(is_dialled_after(1, "/memory/1"));
    assert!(!is_dialled_after(1, "/memory/1"));
    assert!(is_dialled_after(2, "/memory/1"));
    assert!(is_dialled_after(2, "/memory/2"));
    assert!(!is_dialled_after(2, "/memory/2"));
}
