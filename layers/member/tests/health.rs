//! Health problems are reported when a component fails, and cleared when it recovers.

use std::time::Duration;

use gossip_core::kv::Scope;
use gossip_core::{Event, Identity, Layer as _, NodeId};
use gossip_member::{Kind, Member, Output, Phase, Stored};

use crate::support::{Alone, settings};

#[test]
fn a_member_that_was_never_in_a_cluster_is_all_right() {
    let mut alone = Alone::new();
    alone.pass(Duration::from_secs(120));
    assert_eq!(alone.problems(), []);
}

#[test]
fn a_contact_that_never_answers_is_a_problem_until_it_is_removed() {
    let mut settings = settings("a", 1, 1);
    settings.contacts = vec!["seed".into()];
    let mut alone = Alone::open(settings, Stored::default());
    assert!(matches!(&alone.news[..], [Output::Lookup(name)] if name == "seed"));
    let Member { node, services } = &mut alone.member;
    services.handle_resolved(node, alone.now, "seed", Ok(vec![2]));
    alone.pass(Duration::from_secs(30));
    assert_eq!(alone.problems(), [Kind::Contact]);
    alone.member.services.set_contacts(alone.now, Vec::new());
    assert_eq!(alone.problems(), []);
}

#[test]
fn lost_messages_are_a_problem_for_five_minutes() {
    let mut alone = Alone::new();
    let gap = Event::Gap { origin: Identity::new(NodeId::from_name("b"), 1), first: 3, last: 4 };
    let Member { node, services } = &mut alone.member;
    assert!(!services.handle_event(node, alone.now, &gap), "subscribers get the event, too");
    alone.pass(Duration::from_secs(299));
    assert_eq!(alone.problems(), [Kind::MessagesLost]);
    alone.pass(Duration::from_secs(2));
    assert_eq!(alone.problems(), []);
}

#[test]
fn a_disk_without_room_is_a_failure_with_its_beginning() {
    let mut alone = Alone::new();
    let began = alone.now;
    for _ in 0..2 {
        alone.member.services.handle_room(alone.now, Err("10 KiB are free".into()));
        alone.pass(Duration::from_secs(1));
    }
    let problems = alone.member.services.problems(&alone.member.node, alone.now);
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert_eq!((problem.kind, problem.is_failure, problem.since), (Kind::Disk, true, Some(began)));
    assert!(problem.message.contains("10 KiB are free"), "{problem:?}");
    alone.member.services.handle_room(alone.now, Ok(()));
    assert_eq!(alone.problems(), []);
}

#[test]
fn a_member_at_a_fixed_address_waits_a_moment_to_be_found_and_has_no_problem() {
    let mut settings = settings("a", 1, 1);
    settings.has_fixed_address = true;
    let retry = settings.config.membership.join_retry;
    let mut alone = Alone::open(settings, Stored::default());
    assert_eq!(alone.member.services.phase(), Phase::Joining);
    assert_eq!(alone.problems(), []);
    alone.pass(retry);
    assert_eq!(alone.member.services.phase(), Phase::Ready);
}

#[test]
fn a_deletion_ends_the_failure_of_a_full_store() {
    let mut settings = settings("a", 1, 1);
    settings.config.kv.max_entries = 16;
    let mut alone = Alone::open(settings, Stored::default());
    for key in b'a'..=b'p' {
        alone.member.node.kv_mut(alone.now).set(Scope::Shared, [key], b"v").unwrap();
    }
    assert_eq!(alone.problems(), [Kind::KeysFull]);
    for key in b'a'..=b'h' {
        alone.member.node.kv_mut(alone.now).delete(Scope::Shared, [key]).unwrap();
    }
    assert_eq!(alone.problems(), []);
}

#[test]
fn the_limit_of_keys_names_the_setting_that_is_lower() {
    let limit_with = |max_entries| {
        let mut settings = settings("a", 1, 1);
        settings.config.kv.max_entries = max_entries;
        settings.config.memory = Some(4_000_000);
        let Alone { member, now, .. } = Alone::open(settings, Stored::default());
        member.services.limits(&member.node, now).into_iter().find(|limit| limit.name == "keys").unwrap()
    };
    let of_budget = limit_with(1 << 20);
    assert!(of_budget.way_back.contains("extra.memory"), "{of_budget:?}");
    let of_config = limit_with(usize::try_from(of_budget.max).unwrap() - 1);
    assert!(of_config.way_back.contains("kv.max_entries"), "{of_config:?}");
}
