//! The inbox and its persistence.

use std::time::Duration;

use gossip_core::reserved::port::MESSAGES;
use gossip_member::{InboxMessage, Kind, Member, Output, Stored};

use crate::support::{Alone, settings};

const SECOND: Duration = Duration::from_secs(1);

fn with_inbox(unread: Vec<InboxMessage>) -> Alone {
    let mut settings = settings("a", 1, 1);
    settings.inbox = Some(unread);
    Alone::open(settings, Stored::default())
}

/// Sends a message from the member to itself. Returns whether it is in the inbox.
fn send(alone: &mut Alone, text: &str) -> bool {
    let before = alone.member.services.inbox().unwrap().waiting();
    let me = alone.member.node.identity().id;
    alone.member.node.send_to(alone.now, me, MESSAGES, text.as_bytes()).unwrap();
    alone.poll();
    alone.member.services.inbox().unwrap().waiting() > before
}

fn remove(alone: &mut Alone, through: u64) -> usize {
    let Member { node, services } = &mut alone.member;
    let removed = services.inbox().unwrap().remove(node, through);
    alone.poll();
    removed
}

/// Takes the texts of the write that has begun since the last call.
fn begun_write(alone: &mut Alone) -> Option<Vec<String>> {
    let mut writes = alone.news.drain(..).filter_map(|news| match news {
        Output::WriteInbox(letters) => {
            Some(letters.iter().map(|it| String::from_utf8_lossy(&it.data).into()).collect())
        }
        _ => None,
    });
    let write = writes.next();
    assert_eq!(writes.next(), None);
    write
}

fn answer(alone: &mut Alone, result: Result<(), String>) {
    alone.member.services.handle_inbox_written(alone.now, result);
    alone.poll();
}

#[test]
fn changes_during_a_write_and_its_pause_share_the_next_one() {
    let mut alone = with_inbox(Vec::new());
    assert!(send(&mut alone, "one"));
    assert_eq!(begun_write(&mut alone).unwrap(), ["one"]);
    assert!(send(&mut alone, "two"));
    alone.pass(SECOND);
    answer(&mut alone, Ok(()));
    assert_eq!(remove(&mut alone, 1), 1);
    alone.pass(3 * SECOND);
    assert_eq!(begun_write(&mut alone), None);
    alone.pass(SECOND);
    assert_eq!(begun_write(&mut alone).unwrap(), ["two"]);
    answer(&mut alone, Ok(()));
    alone.pass(60 * SECOND);
    assert_eq!(begun_write(&mut alone), None);
}

#[test]
fn stored_messages_count_against_the_capacity() {
    let letter = InboxMessage { from: gossip_core::NodeId::from_name("b"), data: [].into() };
    let mut alone = with_inbox(vec![letter; 1023]);
    assert_eq!([send(&mut alone, "last"), send(&mut alone, "too many")], [true, false]);
    assert_eq!(remove(&mut alone, 1), 1);
    assert!(send(&mut alone, "fits again"));
}

#[test]
fn messages_are_refused_until_a_failed_write_has_been_repeated() {
    let mut alone = with_inbox(Vec::new());
    assert!(send(&mut alone, "one"));
    begun_write(&mut alone).unwrap();
    answer(&mut alone, Err("no room".into()));
    assert!(!send(&mut alone, "two"));
    assert_eq!(alone.problems(), [Kind::Disk]);
    alone.pass(SECOND);
    assert_eq!(begun_write(&mut alone).unwrap(), ["one"]);
    answer(&mut alone, Ok(()));
    assert!(send(&mut alone, "three"));
    assert_eq!(alone.problems(), []);
}

#[test]
fn messages_are_refused_while_the_disk_is_nearly_full() {
    let mut alone = with_inbox(Vec::new());
    alone.member.services.handle_room(alone.now, Err("nearly full".into()));
    alone.poll();
    assert!(!send(&mut alone, "one"));
    alone.member.services.handle_room(alone.now, Ok(()));
    alone.poll();
    assert!(send(&mut alone, "two"));
}

#[test]
fn a_closed_member_writes_its_inbox_once_more_and_hands_out_nothing() {
    for result in [Ok(()), Err("no room".to_string())] {
        let mut alone = with_inbox(Vec::new());
        assert!(send(&mut alone, "one") && send(&mut alone, "two"));
        assert_eq!(begun_write(&mut alone).unwrap(), ["one"]);
        alone.member.services.close();
        assert_eq!(remove(&mut alone, 2), 0);
        assert_eq!(alone.member.services.inbox().unwrap().after(0), None);
        answer(&mut alone, Ok(()));
        assert_eq!(begun_write(&mut alone).unwrap(), ["one", "two"]);
        answer(&mut alone, result);
        assert_eq!(begun_write(&mut alone), None);
    }
}
