//! Tests which refusals stop a node from using its key, and what clears them.

use super::super::exchange::MAX_PENDING;
use super::super::list::ListHead;
use super::*;

fn running(name: &str, invite: &Invite) -> Member {
    let mut member = member(name, invite);
    member.advance(NOW + Duration::from_secs(2));
    member
}

fn head(of: &Member) -> ListHead {
    of.list().unwrap().head.clone()
}

fn respond(to: &mut Member, from: u64, answer: Answer) -> Option<Effect> {
    let mut packet = to.forge(false, &Message::Answer(to.build_ask().ephemeral, answer).encode());
    to.handle_packet(&PacketContext { now: NOW, unix_ms: TODAY, from: &from, lane: Lane::Datagram }, &mut packet)
}

/// Returns a member with the latest access list, and an expelled member that is suspended because its key request was
/// refused.
fn cluster_and_suspended() -> (Member, Member) {
    let mut a = running("a", &founding());
    let mut x = running("x", &founding());
    change(&mut a, &[&x], expel("x", false));
    talk(&mut x, &mut a);
    assert!(x.is_suspended());
    (a, x)
}

#[test]
fn suspended_node_shares_neither_key_nor_list() {
    let (a, mut x) = cluster_and_suspended();
    let newcomer = member("p", &invite(&a, 1, None));
    assert!(answer(&mut x, newcomer.build_ask(), TODAY).is_none());

    let fetch = x.forge(true, &Message::Fetch(0).encode());
    receive(&mut x, TODAY, fetch);
    assert!(sent(&mut x).is_empty());
}

#[test]
fn only_the_newer_list_lifts_a_suspension() {
    let (mut a, mut x) = cluster_and_suspended();
    x.renew_invite(&invite(&a, 1, None)).unwrap();
    // This member has the address of `a`, as if `a` had lost its disk.
    talk(&mut x, &mut running("stale", &founding()));
    assert!(x.is_suspended());

    talk(&mut x, &mut a);
    assert!(x.is_running() && share_key(&a, &x));
}

#[test]
fn concurrent_list_lifts_a_suspension_but_the_refusal_is_still_reported() {
    let (_, mut x) = cluster_and_suspended();
    let mut d = running("d", &founding());
    change(&mut d, &[&x], Change::Rotate);

    talk(&mut x, &mut d);
    assert!(x.is_running() && share_key(&d, &x));
    assert_eq!(x.status(TODAY).refusal, Some(Refusal::Closed));
}

#[test]
fn older_list_does_not_undo_a_refusal_at_startup() {
    let mut a = running("a", &founding());
    let mut unaware = running("x", &founding());
    let fleet = invite(&a, 1, None);
    change(&mut a, &[], Change::RevokeAll);

    let mut p = member("p", &fleet);
    talk(&mut p, &mut a);
    talk(&mut p, &mut unaware);
    respond(&mut p, 7, Answer::Same);
    p.advance(NOW + Duration::from_secs(2));

    assert!(share_key(&p, &unaware) && !p.is_running() && p.status(TODAY).is_shut_out);
}

#[test]
fn startup_waits_for_contacts_that_are_being_resolved() {
    let mut p = member("p", &founding());
    p.is_resolving = true;
    p.ask(NOW, &0, Lane::Datagram);
    respond(&mut p, 0, Answer::Same);
    p.advance(NOW);
    assert!(!p.is_running());

    p.is_resolving = false;
    p.advance(NOW);
    assert!(p.is_running());
}

#[test]
fn refusal_needs_a_signed_header_with_a_higher_number() {
    let [mut a, mut b] = ["a", "b"].map(|name| running(name, &founding()));
    change(&mut a, &[], Change::RevokeAll);
    change(&mut b, &[], Change::Rotate);
    respond(&mut b, 0, Answer::Refuse(head(&a), Refusal::Closed));

    let mut forged = head(&a);
    forged.number += 1;
    assert_eq!(respond(&mut b, 0, Answer::Refuse(forged, Refusal::Closed)), None);
    assert!(b.is_running() && b.refusal.is_none());
}

#[test]
fn expiry_suspends_only_if_the_own_clock_agrees() {
    for (expires, suspends) in [(TODAY + DAY, false), (TODAY, true)] {
        let mut a = running("a", &founding());
        let mut b = running("b", &founding());
        b.renew_invite(&invite(&a, 1, Some(expires))).unwrap();
        let grant = admin().change(&view(&a, &[]), Change::Rotate, &random(2), TODAY - DAY).unwrap();
        a.install(grant).unwrap();

        respond(&mut b, 0, Answer::Refuse(head(&a), Refusal::Expired));
        assert_eq!((b.is_suspended(), b.refusal), (suspends, Some(Refusal::Expired)));
    }
}

#[test]
fn outbox_is_bounded_while_the_transport_is_blocked() {
    let mut a = running("a", &founding());
    let request = a.forge(true, &Message::Fetch(0).encode());
    for _ in 0..2 * MAX_PENDING {
        receive(&mut a, TODAY, request.clone());
    }
    assert_eq!(sent(&mut a).len(), MAX_PENDING);

    receive(&mut a, TODAY, request);
    assert_eq!(sent(&mut a).len(), 1);
}
