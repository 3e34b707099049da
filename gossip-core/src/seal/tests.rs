//! Tests the state that a node keeps about the receivers of its encrypted packets.

use alloc::vec::Vec;

use super::pair::Rejected;
use super::*;
use crate::identity::NodeId;
use crate::lane::Lane;

fn name(generation: u64) -> Name {
    Name { identity: Identity::new(NodeId::from_name("a"), generation), short: generation as u32 }
}

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

#[test]
fn previous_generation_is_accepted_for_a_minute() {
    let own = LocalGenerations { current: name(2), number: 2, previous: Some((name(1), at(60))) };
    assert_eq!([at(0), at(59), at(60)].map(|now| own.epochs(now).previous), [Some(1), Some(1), None]);
}

#[test]
fn oldest_unknown_peer_is_evicted() {
    let (mut unknown_peers, count) =
        (UnknownPeers { list: Vec::new(), oldest: 0, max: MAX_UNKNOWN_PEERS }, 2 * MAX_UNKNOWN_PEERS as u64 + 1);
    for addr in 0..count {
        unknown_peers.record(UnknownPeer { addr, name: None, line: 0, fresh: true, heard: at(0) }, |_| false);
    }
    let first = count - MAX_UNKNOWN_PEERS as u64;
    assert_eq!(unknown_peers.list.len(), MAX_UNKNOWN_PEERS);
    assert!(
        (first..count).all(|addr| unknown_peers.find(&addr).is_some()) && unknown_peers.find(&(first - 1)).is_none()
    );
}

#[test]
fn replayed_request_does_not_displace_an_authenticated_peer() {
    for (known, later, is_member, replaces) in
        [(true, false, false, false), (true, true, false, true), (false, false, false, true), (true, false, true, true)]
    {
        let mut unknown_peers = UnknownPeers { list: Vec::new(), oldest: 0, max: MAX_UNKNOWN_PEERS };
        unknown_peers
            .record(UnknownPeer { addr: 1_u64, name: Some(name(1)), line: 1, fresh: known, heard: at(0) }, |_| false);
        unknown_peers.record(UnknownPeer { addr: 1, name: None, line: 2, fresh: later, heard: at(0) }, |_| is_member);
        assert_eq!(unknown_peers.find(&1).map(|peer| peer.line == 2), Some(replaces), "{known} {later}");
        unknown_peers.record(UnknownPeer { addr: 1, name: None, line: 3, fresh: false, heard: at(1) }, |_| false);
        assert_eq!(unknown_peers.find(&1).map(|peer| peer.line), Some(3), "the stranger has fallen silent");
    }
}

#[test]
fn requests_cycle_through_the_keyring() {
    let lines = [1, 2].map(|secret| Keyring::line(&[secret; 32]));
    let keyring = Keyring::parse(&lines.join("\n")).unwrap();
    let marks = [0, 1, 2, 3].map(|turn| keyring.turn(turn).mark());
    assert!(marks[0] != marks[1] && marks[..2] == marks[2..], "{marks:?}");
}

#[test]
fn stale_packet_is_decrypted_once_per_interval() {
    let mut pair = Pair::new(1, 7);
    assert_eq!([0, 9, 10, 11].map(|now| pair.is_due(at(now), Duration::from_secs(10))), [true, false, true, false]);
    assert_eq!((pair.sent(), pair.next(), pair.sent()), (7, 8, 8));
}

#[test]
fn a_state_that_begins_with_a_packet_takes_no_older_ones() {
    let (mut pair, far) = (Pair::new(1, 0), 1 << 32);
    pair.begin(2, far);
    let takes = [(2, far), (2, far - 1), (1, far + 9), (2, far + 1)];
    let taken = takes.map(|(epoch, number)| pair.accept_opened(Lane::Datagram, epoch, number));
    assert_eq!(taken, [Err(Rejected::Stale), Err(Rejected::Stale), Err(Rejected::Stale), Ok(())]);
    assert_eq!((pair.received(), pair.expand(5)), (far + 1, (2, far + 5)));
}

#[cfg(feature = "identities")]
#[test]
fn pings_go_by_the_key_of_two_members_until_two_were_not_answered() {
    let mut pair = Pair::new(1, 0);
    assert_eq!(
        [SealClass::NeedsTrustedSender, SealClass::ResponseOrVerifiable, SealClass::LivenessQuery]
            .map(|asks| pair.uses_pairwise_key(asks)),
        [true, false, false]
    );
    for _ in 0..2 {
        pair.confirm_pairwise_key();
        let asks = [
            SealClass::ResponseOrVerifiable,
            SealClass::LivenessQuery,
            SealClass::LivenessQuery,
            SealClass::LivenessQuery,
            SealClass::ResponseOrVerifiable,
            SealClass::NeedsTrustedSender,
        ];
        assert_eq!(asks.map(|asks| pair.uses_pairwise_key(asks)), [true, true, true, false, true, true]);
    }
}

#[cfg(feature = "identities")]
#[test]
fn a_packet_that_any_member_may_have_made_is_tried_for_both_lives() {
    let (mut pair, far, mut tried) = (Pair::new(1, 0), 1 << 32, Vec::new());
    pair.begin(1, far);
    let epochs = Epochs { current: 2, previous: Some(1) };
    assert!(!pair.try_uncounted(5, epochs, |epoch, number| {
        tried.push((epoch, number));
        false
    }));
    assert_eq!(tried, [(2, 5), (1, far + 5)]);
    assert!(pair.try_uncounted(5, epochs, |epoch, _| epoch == 1));
}

#[test]
fn a_new_pair_begins_at_a_number_that_its_receiver_can_tell_by_the_low_half() {
    let mut pairs = Pairs::default();
    pairs.begin_after(1000);
    assert_eq!(pairs.sent, 1000);
    pairs.begin_after(5 << 32);
    assert_eq!(Pair::default().expand(pairs.sent as u32).1, pairs.sent);
}
