//! Tests each of the access protocol's checks in isolation, using a packet or list that passes all the others.

mod refusals;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::crypto::{Purpose, Secret, open_packet};
use super::exchange::MAX_VERIFICATIONS;
use super::list::MAX_HISTORY;
use super::message::{Answer, Ask, Message};
use super::*;
use crate::{Instant, KeyPair, Lane, NodeId};

type Member = Access<u64>;

const TODAY: u64 = 1_800_000_000_000;
const DAY: u64 = 86_400_000;
const NOW: Instant = Instant::ZERO;

fn admin() -> Admin {
    Admin::new(KeyPair::new(&[1; 32]), "test")
}

fn random(number: usize) -> [u8; 32] {
    crypto::hash(&[&(number as u64).to_be_bytes()])
}

fn founding() -> Invite {
    admin().found(&[2; 32], &[3; 32], TODAY)
}

fn member(name: &str, invite: &Invite) -> Member {
    Access::new(NOW, NodeId::from_name(name), invite, Some(&[]), crypto::hash(&[name.as_bytes()]), false).unwrap()
}

fn view(at: &Member, others: &[&Member]) -> View {
    at.view(others.iter().map(|other| other.card.clone()).collect(), Vec::new(), 50).unwrap()
}

fn invite(at: &Member, number: usize, expires_ms: Option<u64>) -> Invite {
    admin().invite(&view(at, &[]), expires_ms, &random(number)).unwrap()
}

fn change(at: &mut Member, others: &[&Member], change: Change) -> Grant {
    let grant = admin().change(&view(at, others), change, &crypto::random_secret(&mut at.rng), TODAY).unwrap();
    at.install(grant.clone()).unwrap();
    grant
}

fn expel(name: &str, all: bool) -> Change {
    Change::Expel { member: NodeId::from_name(name), all }
}

fn receive(at: &mut Member, unix_ms: u64, mut packet: Vec<u8>) -> Option<Effect> {
    let effect = at.handle_packet(&PacketContext { now: NOW, unix_ms, from: &0, lane: Lane::Datagram }, &mut packet);
    at.advance(NOW);
    effect
}

fn sent(by: &mut Member) -> Vec<Vec<u8>> {
    core::iter::from_fn(|| by.poll_transmit(Lane::Datagram)).map(|(_, packet)| packet).collect()
}

/// Returns a member's response to a key request.
fn answer(responder: &mut Member, ask: Ask, unix_ms: u64) -> Option<Answer> {
    receive(responder, unix_ms, responder.forge(false, &Message::Ask(ask).encode()));
    let mut packet = sent(responder).pop()?;
    let Message::Answer(_, answer) = Message::decode(open_packet(&responder.handshake_key, &mut packet)?)? else {
        return None;
    };
    Some(answer)
}

fn refusal(responder: &mut Member, requester: &Member, unix_ms: u64) -> Option<Refusal> {
    if let Answer::Refuse(_, refusal) = answer(responder, requester.build_ask(), unix_ms).unwrap() {
        Some(refusal)
    } else {
        None
    }
}

/// Runs a complete exchange between two members, and returns all its packets.
fn talk(requester: &mut Member, responder: &mut Member) -> Vec<Vec<u8>> {
    let mut requests = Vec::from([requester.forge(false, &Message::Ask(requester.build_ask()).encode())]);
    let mut all = Vec::new();
    while let Some(request) = requests.pop() {
        all.push(request.clone());
        receive(responder, TODAY, request);
        for response in sent(responder) {
            assert!(response.len() <= 508);
            all.push(response.clone());
            receive(requester, TODAY, response);
        }
        requests.extend(sent(requester));
    }
    all
}

fn share_key(a: &Member, b: &Member) -> bool {
    a.list().map(|list| list.head.key) == b.list().map(|list| list.head.key)
}

#[test]
fn invites_packets_and_saved_state_keep_their_bytes() {
    let mut a = member("a", &founding());
    let dated = invite(&a, 1, Some(TODAY + DAY));
    let mut b = member("b", &dated);
    let mut x = member("x", &founding());
    change(&mut a, &[&b, &x], expel("x", false));
    let packets = [talk(&mut b, &mut a), talk(&mut b, &mut a), talk(&mut x, &mut a)].concat();
    assert!(share_key(&a, &b) && packets.chunks(2).all(|pair| pair[1].len() <= pair[0].len()));

    let mut listing = format!("{}\n{}\n", *founding().expose().unwrap(), *dated.expose().unwrap());
    for bytes in packets.iter().chain([&*b.save().unwrap()]) {
        listing.extend(bytes.iter().map(|byte| format!("{byte:02x}")).chain([String::from("\n")]));
    }
    assert_eq!(listing, include_str!("golden.txt"));
}

#[test]
fn tampered_request_gets_no_key() {
    let mut a = member("a", &founding());
    let b = member("b", &invite(&a, 1, Some(TODAY + DAY)));
    let re_signed =
        |ask: Ask| Ask { signature: b.realm.sign(&KeyPair::new(&b.secret), Purpose::Ask, &ask.signed_part()), ..ask };

    let other_receiver = Ask { ephemeral: a.build_ask().ephemeral, ..b.build_ask() };
    let mut other_member = b.build_ask();
    other_member.card.entry.member = NodeId::from_name("c");
    let mut without_date = b.build_ask();
    without_date.card.entry.invite.expires = 0;
    without_date.card.by_invite =
        b.realm.sign(&KeyPair::new(&random(1)), Purpose::Card, &without_date.card.entry.encode());
    let mut other_purpose = b.build_ask();
    other_purpose.signature = b.realm.sign(&KeyPair::new(&b.secret), Purpose::Card, &other_purpose.signed_part());
    let other_cluster =
        member("b", &Admin::new(KeyPair::new(&[1; 32]), "other").found(&[4; 32], &[5; 32], TODAY)).build_ask();

    for ask in [other_receiver, re_signed(other_member), re_signed(without_date), other_purpose, other_cluster] {
        assert!(answer(&mut a, ask, TODAY).is_none());
    }
    assert!(matches!(answer(&mut a, b.build_ask(), TODAY), Some(Answer::Give(..))));
}

#[test]
fn outsiders_get_no_response_and_others_cause_bounded_work() {
    let mut a = member("a", &founding());
    let mut stranger = member("s", &Admin::new(KeyPair::new(&[9; 32]), "test").found(&[4; 32], &[5; 32], TODAY));
    assert_eq!(talk(&mut stranger, &mut a).len(), 1);
    for (is_for_list, len) in [(false, 453), (true, 5)] {
        let packet = a.forge(is_for_list, &Message::Fetch(0).encode()[..len]);
        assert!(receive(&mut a, TODAY, packet).is_none() && sent(&mut a).is_empty());
    }

    let ask = member("b", &invite(&a, 1, None)).build_ask();
    let answered = (0..MAX_VERIFICATIONS + 9).filter_map(|_| answer(&mut a, ask.clone(), TODAY));
    assert_eq!(answered.count(), MAX_VERIFICATIONS as usize);
}

#[test]
fn responders_clock_expires_invites_but_not_members() {
    let mut a = member("a", &founding());
    let dated = invite(&a, 1, Some(TODAY + DAY));
    let [b, late] = ["b", "late"].map(|name| member(name, &dated));
    change(&mut a, &[&b], Change::Rotate);
    let dates = [TODAY, TODAY + DAY, 0, TODAY - DAY];
    let refusals = [None, Some(Refusal::Expired), Some(Refusal::NoDate), Some(Refusal::NoDate)];
    assert_eq!(dates.map(|date| refusal(&mut a, &late, date)), refusals);
    assert_eq!(dates.map(|date| refusal(&mut a, &b, date)), [None; 4]);
}

#[test]
fn an_expelled_member_returns_under_no_name_and_by_no_card() {
    for (expelled, all, is_b_out) in [("x", false, false), ("x", true, true), ("unknown", false, false)] {
        let mut a = member("a", &founding());
        let shared = invite(&a, 1, None);
        let [b, x, mut new] = ["b", "x", "new"].map(|name| member(name, &shared));
        let known: &[&Member] = if expelled == "x" { &[&b, &x] } else { &[&b] };
        change(&mut a, known, expel(expelled, all));
        let real_card = new.card.clone();
        new.card.entry.invite = invite(&a, 2, None).ticket.unwrap().claims;
        change(&mut a, &[&x, &new], Change::Rotate);
        new.card = real_card;
        assert_eq!([&b, &x, &new].map(|requester| refusal(&mut a, requester, TODAY).is_some()), [is_b_out, true, true]);
    }
}

#[test]
fn a_kept_member_gains_no_place_under_a_closed_invite() {
    let mut a = member("a", &founding());
    let mut b = member("b", &founding());
    let leaked = invite(&a, 1, None);
    let id = leaked.ticket.as_ref().unwrap().id();
    change(&mut a, &[&b], Change::Revoke { invite: id, all: false });
    b.renew_invite(&leaked).unwrap();
    change(&mut a, &[&b], Change::Rotate);
    assert_eq!(view(&a, &[]).invites()[&id].members, []);
}

#[test]
fn tampered_response_is_rejected() {
    let mut a = member("a", &founding());
    let mut b = member("b", &founding());
    let grant = change(&mut a, &[&b], Change::Rotate);
    let head = grant.list.head.clone();
    let own_key = Secret::new([7; 32]);
    let mut own_head = head.clone();
    own_head.key = crypto::key_hash(&own_key);

    let public = b.build_ask().ephemeral;
    let mut give = |head, key| Answer::Give(head, a.realm.wrap(key, &public, &mut a.rng).unwrap());
    let recorded = ([0; 32], Answer::Refuse(head.clone(), Refusal::Closed));
    for (to, answer) in [(public, give(own_head, &own_key)), (public, give(head.clone(), &own_key)), recorded] {
        let packet = b.forge(false, &Message::Answer(to, answer).encode());
        receive(&mut b, TODAY, packet);
        assert!(b.exchange.fetch.is_none() && b.refusal.is_none());
    }

    let gift = b.forge(false, &Message::Answer(public, give(head, &grant.key)).encode());
    assert_eq!(receive(&mut b, TODAY, gift), Some(Effect::Progress));
    let mut body = grant.list.bytes.clone();
    body[3] ^= 1;
    receive(&mut b, TODAY, a.forge(true, &Message::Piece(0, &body).encode()));
    assert!(!share_key(&a, &b));
}

#[test]
fn concurrent_changes_split_and_a_merge_keeps_both_expulsions() {
    let [mut a, mut b] = ["a", "b"].map(|name| member(name, &founding()));
    let x = member("x", &invite(&a, 1, None));
    let y = member("y", &invite(&a, 2, None));
    let first = change(&mut a, &[&b, &x, &y], expel("x", false));
    change(&mut b, &[&a, &x, &y], expel("y", false));
    let higher = change(&mut b, &[], Change::Rotate);
    assert_eq!(a.install(higher), Err(AccessError::Outdated));
    talk(&mut a, &mut b);
    assert!(a.status(TODAY).has_rival && !share_key(&a, &b));

    change(&mut a, &[&x, &y], Change::Rotate);
    talk(&mut b, &mut a);
    assert!(share_key(&a, &b) && !b.accept(first) && !b.status(TODAY).has_rival);
    assert_eq!([&x, &y].map(|requester| refusal(&mut b, requester, TODAY)), [Some(Refusal::Closed); 2]);
}

#[test]
fn a_start_uses_no_key_that_is_known_to_be_old() {
    let [mut a, mut x, mut alone] = ["a", "x", "alone"].map(|name| member(name, &founding()));
    change(&mut a, &[&x], expel("x", false));
    talk(&mut x, &mut a);
    assert!(!alone.is_running());
    [&mut x, &mut alone].into_iter().for_each(|member| member.advance(NOW + Duration::from_secs(2)));
    assert!(alone.is_running() && !x.is_running() && x.status(TODAY).is_shut_out);
}

#[test]
fn only_the_admin_changes_and_not_at_the_expelled_member() {
    let mut a = member("a", &founding());
    let other = Admin::new(KeyPair::new(&[9; 32]), "test");
    assert_eq!(other.change(&view(&a, &[]), Change::Rotate, &[4; 32], TODAY).err(), Some(AccessError::OtherAdmin));
    assert_eq!(admin().change(&view(&a, &[]), expel("a", false), &[4; 32], TODAY).err(), Some(AccessError::OwnMember));

    let usurper = member("u", &other.found(&[2; 32], &[5; 32], TODAY));
    let grant = other.change(&view(&usurper, &[]), Change::Rotate, &[4; 32], TODAY).unwrap();
    assert_eq!(a.install(grant), Err(AccessError::OtherAdmin));
}

#[test]
fn changed_invites_and_saved_bytes_are_refused() {
    let a = member("a", &founding());
    let mut prolonged = invite(&a, 1, Some(TODAY));
    prolonged.ticket.as_mut().unwrap().claims.expires = 0;
    assert_eq!(Invite::parse(&prolonged.expose().unwrap()).err(), Some(AccessError::DamagedInvite));

    let restore = |saved: &[u8]| Member::new(NOW, a.card.member(), &founding(), Some(saved), [0; 32], false);
    assert!(restore(&a.save().unwrap()).unwrap().card == a.card);
    for at in (0..a.save().unwrap().len()).step_by(13) {
        let mut saved = a.save().unwrap();
        saved[at] ^= 1;
        assert_eq!(restore(&saved).err(), Some(AccessError::Damaged));
    }
}

#[test]
fn a_start_with_the_invite_of_another_admin_keeps_the_saved_access() {
    let mut a = member("a", &founding());
    change(&mut a, &[], Change::Rotate);
    let restart = |before: &Member, invite: &Invite| {
        Member::new(NOW, a.card.member(), invite, Some(&before.save().unwrap()), [0; 32], true).unwrap()
    };
    let wrong = Admin::new(KeyPair::new(&[9; 32]), "test").found(&[4; 32], &[5; 32], TODAY);
    let mistaken = restart(&restart(&a, &wrong), &wrong);
    let mut corrected = restart(&mistaken, &founding());
    assert!(share_key(&a, &corrected) && corrected.card == a.card);

    change(&mut corrected, &[], Change::Rotate);
    assert_eq!(saved::decode(&corrected.save().unwrap()).unwrap().len(), 1);
}

#[test]
fn endless_churn_leaves_the_list_bounded_and_reopens_nothing() {
    let [mut a, mut away] = ["a", "away"].map(|name| member(name, &founding()));
    let first = invite(&a, 0, None);
    let mut lengths = Vec::new();
    for round in 0..MAX_HISTORY + 9 {
        let passing = member(&format!("m{round}"), &invite(&a, round, None));
        let revoke = Change::Revoke { invite: passing.card.entry.invite.id, all: false };
        let grant = admin().change(&view(&a, &[&away, &passing]), revoke, &random(round), TODAY + round as u64 * DAY);
        a.install(grant.unwrap()).unwrap();
        lengths.push(a.list().unwrap().bytes.len());
    }
    assert_eq!(lengths.last(), Some(&lengths[MAX_HISTORY]));
    assert_eq!(refusal(&mut a, &member("late", &first), TODAY), Some(Refusal::Closed));
    talk(&mut away, &mut a);
    assert!(share_key(&a, &away));
}
