use libp2p_identity::PeerId;
use libp2p_swarm::dial_opts::DialOpts;

use super::*;
use crate::limits::Limit;

mod outsiders;
mod recovery;
mod relays;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const DIRECT_DIAL: Opening = Opening { endpoint: Endpoint::Dialer, is_relayed: false, is_member: true };

fn peer(number: u8) -> Libp2pPeer {
    PeerId::from_bytes(&[0, 1, number]).unwrap().try_into().unwrap()
}

/// Returns an id that is not used by any dial.
fn id(number: u8) -> ConnectionId {
    ConnectionId::new_unchecked(usize::MAX - usize::from(number))
}

#[derive(Debug, PartialEq)]
enum Step {
    Dial(ConnectionId),
    Send(ConnectionId),
    Evict(ConnectionId),
    Close(ConnectionId),
    Check(ConnectionId),
}

struct Bench {
    links: Links,
    now: Instant,
}

impl Bench {
    fn new(budget: Option<usize>) -> Self {
        let mut config = Config::new(gossip_core::Config::lan(), Admission::anyone());
        config.max_connections = budget;
        config.max_queued_datagrams = 2;
        config.max_queued_frames = 1;
        Self { links: Links::new(&config, &config.node.membership, Arc::default()), now: Instant::now() }
    }

    /// Connects one peer after the other, and lets ten seconds pass.
    fn with_peers(budget: Option<usize>, count: u8) -> Self {
        let mut bench = Self::new(budget);
        for number in 0..count {
            bench.connect(number, id(number));
            bench.links.handle_received(bench.now, id(number));
            bench.now += MS;
        }
        bench.steps();
        bench.now += 10 * SECOND;
        bench
    }

    fn connect(&mut self, to: u8, id: ConnectionId) {
        self.links.handle_connected(self.now, peer(to), id, DIRECT_DIAL);
    }

    fn send(&mut self, to: u8) {
        self.links.send(self.now, peer(to), Lane::Datagram, b"a");
    }

    fn steps(&mut self) -> Vec<Step> {
        let step = |action| match action {
            Action::Dial { opts } => Step::Dial(opts.connection_id()),
            Action::NotifyHandler { handler: NotifyHandler::One(id), event: Command::Send(_), .. } => Step::Send(id),
            Action::NotifyHandler { handler: NotifyHandler::One(id), event: Command::Close, .. } => Step::Evict(id),
            Action::NotifyHandler { handler: NotifyHandler::One(id), event: Command::Check, .. } => Step::Check(id),
            Action::CloseConnection { connection: CloseConnection::One(id), .. } => Step::Close(id),
            other => panic!("{other:?}"),
        };
        std::iter::from_fn(|| self.links.poll_action(self.now)).map(step).collect()
    }

    /// Queues the dial of a lookup.
    fn look_up(&mut self) -> ConnectionId {
        let opts = DialOpts::unknown_peer_id().address(Multiaddr::empty()).build();
        let id = opts.connection_id();
        self.links.dial(opts);
        id
    }

    fn dial(&mut self) -> Option<ConnectionId> {
        self.steps().into_iter().find_map(|step| if let Step::Dial(id) = step { Some(id) } else { None })
    }
}

#[test]
fn a_peer_is_dialled_once_and_its_oldest_packets_are_dropped() {
    let mut bench = Bench::new(None);
    bench.send(0);
    let dial = bench.dial().unwrap();
    for (lane, packet) in [(Lane::Datagram, b"b"), (Lane::Datagram, b"c"), (Lane::Stream, b"d"), (Lane::Stream, b"e")] {
        bench.links.send(bench.now, peer(0), lane, packet);
    }
    bench.connect(0, dial);
    assert_eq!(bench.steps(), [Step::Send(dial)]);
    let outbox = &bench.links.links[&peer(0)].outbox;
    assert_eq!([Lane::Datagram, Lane::Datagram, Lane::Stream].map(|lane| outbox.pop(lane).unwrap()), ["b", "c", "e"]);
    let counted = bench.links.counters.read();
    assert_eq!((counted.datagrams_unqueued, counted.frames_unqueued), (1, 1));
}

#[test]
fn packets_move_to_another_connection_and_after_an_idle_one_to_a_new_one() {
    for (ending, is_lost) in [(Ending::Idle, false), (Ending::Local, true), (Ending::Remote, true)] {
        let mut bench = Bench::with_peers(None, 1);
        bench.connect(0, id(1));
        bench.send(0);
        bench.links.handle_closed(bench.now, id(0), ending);
        assert_eq!(bench.steps(), [Step::Send(id(1))]);
        bench.links.handle_received(bench.now, id(1));
        bench.links.handle_closed(bench.now, id(1), ending);
        assert_eq!(bench.dial().is_none(), is_lost);
        assert_eq!(bench.links.counters.read().datagrams_unsent, u64::from(is_lost));
        assert_eq!(bench.links.links.is_empty(), is_lost);
    }
}

#[test]
fn the_connection_that_receives_sends_and_two_working_ones_do_not_alternate() {
    let mut bench = Bench::with_peers(None, 1);
    bench.connect(0, id(1));
    for number in [0, 1, 0, 1, 0] {
        bench.links.handle_received(bench.now, id(number));
    }
    assert_eq!(bench.steps(), [Step::Send(id(1))]);
    bench.now += SECOND;
    bench.links.handle_received(bench.now, id(0));
    assert_eq!(bench.steps(), [Step::Send(id(0))]);
}

#[test]
fn pauses_between_failed_dials_grow_with_the_outage_and_end_with_news_of_the_peer() {
    let mut bench = Bench::new(None);
    let began = bench.now;
    let mut last_dial = began;
    while bench.now < began + 60 * SECOND {
        bench.send(0);
        if let Some(dial) = bench.dial() {
            bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Unreachable);
            assert!(!bench.links.awaits(peer(0)));
            last_dial = bench.now;
        }
        assert!(bench.now - last_dial <= ((bench.now - began) / 4).clamp(50 * MS, 4 * SECOND));
        bench.now += 10 * MS;
    }
    assert!(bench.links.counters.read().dial_failed <= 36);

    bench.links.retry(bench.now, peer(0));
    let dial = bench.dial().unwrap();
    bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Unreachable);
    bench.now += 200 * SECOND;
    assert!(bench.steps().is_empty() && bench.links.links.is_empty());
}

#[test]
fn packets_wait_a_few_seconds_for_a_peer_without_room() {
    let mut bench = Bench::new(None);
    let began = bench.now;
    bench.send(0);
    while bench.links.unreached.is_empty() {
        assert!(bench.links.awaits(peer(0)));
        bench.now = bench.links.poll_timeout().unwrap();
        if let Some(dial) = bench.dial() {
            bench.connect(0, dial);
            bench.links.handle_closed(bench.now, dial, Ending::Remote);
        }
    }
    assert_eq!((bench.now - began).as_secs(), 3);
    assert_eq!(bench.links.counters.read().datagrams_unsent, 1);

    // A later denial starts a new backoff.
    bench.now += 20 * SECOND;
    bench.send(0);
    let dial = bench.dial().unwrap();
    bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Busy);
    bench.now += 50 * MS;
    assert!(bench.dial().is_some());
}

#[test]
fn the_least_recently_used_connection_makes_room_unless_it_is_shared() {
    let mut bench = Bench::with_peers(Some(4), 4);
    assert!(!bench.links.admits(bench.now, id(9)));
    bench.send(0);
    assert_eq!(bench.steps(), [Step::Evict(id(1))]);
    bench.links.handle_verdict(bench.now, id(1), Verdict::Shared);
    assert_eq!(bench.steps(), [Step::Evict(id(2))]);
    bench.links.handle_verdict(bench.now, id(2), Verdict::Close);
    assert_eq!(bench.steps(), [Step::Close(id(2))]);

    bench.send(2);
    bench.links.handle_closed(bench.now, id(2), Ending::Local);
    assert!(bench.dial().is_some() && bench.links.unreached.is_empty());
}

#[test]
fn the_oldest_connections_with_regular_traffic_stay() {
    let mut bench = Bench::with_peers(Some(4), 4);
    for number in 0..4 {
        bench.now += 2 * SECOND;
        bench.links.handle_received(bench.now, id(number));
    }
    assert_eq!(bench.steps(), [Step::Evict(id(2))]);
}

#[test]
fn dials_that_hang_do_not_block_others() {
    let mut bench = Bench::new(Some(4));
    (0..3).for_each(|number| bench.send(number));
    assert_eq!(bench.steps().len(), 2);
    bench.now += SECOND / 2;
    assert!(bench.dial().is_some());
}

#[test]
fn nothing_is_closed_without_a_budget_until_the_swarm_denies_a_connection() {
    let mut bench = Bench::with_peers(None, 8);
    assert_eq!(bench.steps(), []);
    bench.links.handle_swarm_limit(bench.now, Limit { max: 8, direction: None }, peer(9), true);
    assert_eq!(bench.steps(), [Step::Evict(id(0)), Step::Evict(id(1))]);
}

#[test]
fn after_a_collision_only_one_end_redials_within_a_round_trip() {
    for (collision, is_early) in [(Collision::Redial, true), (Collision::Yield, false)] {
        let mut bench = Bench::new(None);
        bench.send(0);
        let dial = bench.dial().unwrap();
        bench.connect(0, id(0));
        bench.links.handle_denied(bench.now, peer(0), collision);
        bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Busy);
        bench.links.handle_closed(bench.now, id(0), Ending::Remote);

        bench.now += 400 * MS;
        assert_eq!(bench.dial().is_some(), is_early);
        bench.now += 50 * MS;
        assert_eq!(bench.dial().is_some(), !is_early);
    }
}

#[test]
fn a_denied_connection_makes_the_existing_one_prove_that_it_works() {
    let mut bench = Bench::with_peers(None, 1);
    bench.links.handle_denied(bench.now, peer(0), Collision::Redial);
    assert_eq!(bench.steps(), [Step::Check(id(0))]);
}

#[test]
fn without_replies_the_first_connection_to_pass_its_check_takes_over() {
    let mut bench = Bench::with_peers(None, 1);
    (1..3).for_each(|number| bench.connect(0, id(number)));
    for has_replies in [true, false] {
        for _ in 0..3 {
            assert_eq!(bench.steps(), []);
            bench.now += 400 * MS;
            bench.send(0);
            if has_replies {
                bench.links.handle_received(bench.now, id(0));
            }
        }
    }
    assert_eq!(bench.steps(), [0, 1, 2].map(|number| Step::Check(id(number))));

    bench.links.handle_alive(id(2));
    bench.links.handle_alive(id(1));
    assert_eq!(bench.steps(), [Step::Send(id(2))]);
}

#[test]
fn a_lookup_is_closed_only_if_another_connection_will_stay() {
    for is_in_use in [true, false] {
        let mut bench = Bench::new(None);
        bench.connect(0, id(0));
        if is_in_use {
            bench.links.handle_received(bench.now, id(0));
        }
        for is_spare in [is_in_use, true] {
            let lookup = bench.look_up();
            bench.steps();
            bench.connect(0, lookup);
            bench.links.close_if_spare(peer(0), lookup);
            assert_eq!(bench.steps() == [Step::Close(lookup)], is_spare);
        }
    }
}

#[test]
fn under_a_limit_of_pending_dials_lookups_take_turns_and_leave_a_slot_for_members() {
    let mut bench = Bench::new(None);
    bench.links.handle_pending_limit(bench.now, 2);
    let lookups = [(); 3].map(|()| bench.look_up());
    assert_eq!(bench.steps(), []);
    bench.now = bench.links.poll_timeout().unwrap();

    for (number, lookup) in (0..).zip(lookups) {
        assert_eq!(bench.steps(), [Step::Dial(lookup)]);
        bench.send(number);
        assert!(bench.dial().is_some());
        bench.links.handle_dial_failure(bench.now, None, lookup, DialFault::Unreachable);
    }
}

#[test]
fn packets_wait_for_the_next_dial_after_another_peer_has_responded() {
    let mut bench = Bench::new(None);
    bench.send(0);
    let dial = bench.dial().unwrap();
    bench.links.handle_dial_failure(bench.now, Some(peer(0)), dial, DialFault::Misdirected);
    bench.now += 50 * MS;
    assert!(bench.dial().is_some() && bench.links.awaits(peer(0)));
}

#[test]
fn a_peer_that_is_removed_while_its_packets_wait_is_not_dialled() {
    let mut bench = Bench::new(None);
    bench.send(0);
    bench.links.admission.deny(peer(0).into());
    bench.send(0);
    assert_eq!(bench.steps(), []);
    assert_eq!(bench.links.counters.read().datagrams_unsent, 2);
}
