//! How a member schedules disk writes and handles their results.

use std::time::Duration;

use gossip_core::kv::Scope;
use gossip_member::{CancelError, File, Kind, Member, OpenError, Output, Stored, Write};
use gossip_tasks::{News, Task, TaskId};

use crate::support::{Alone, settings};

const SECOND: Duration = Duration::from_secs(1);

/// Takes the outcomes of writes: the last ticket of each, and whether it is on disk.
fn saved(alone: &mut Alone) -> Vec<(u64, bool)> {
    let outcome =
        |news| if let Output::Saved { through, result } = news { Some((through, result.is_ok())) } else { None };
    alone.news.drain(..).filter_map(outcome).collect()
}

fn submit(alone: &mut Alone, input: &[u8]) -> TaskId {
    let Member { node, services } = &mut alone.member;
    let id = services.tasks().submit(node, alone.now, Task::new("wait".parse().unwrap(), input)).unwrap();
    alone.poll();
    id
}

fn is_kept(alone: &Alone, id: TaskId) -> bool {
    alone.news.iter().any(|news| matches!(news, Output::Task(News::Kept(kept)) if *kept == id))
}

#[test]
fn a_write_is_answered_when_it_is_on_disk_and_not_before() {
    let mut alone = Alone::new();
    let ticket = alone.set("a");
    alone.pass(5 * SECOND);
    assert_eq!(saved(&mut alone), []);
    alone.finish(File::Keys);
    assert_eq!(saved(&mut alone), [(ticket, true)]);
    assert_eq!(alone.restarted().member.node.kv().len(), 1);
}

#[test]
fn writes_that_meet_a_busy_disk_share_the_next_append() {
    let mut alone = Alone::new();
    let tickets = ["a", "b", "c", "d"].map(|key| alone.set(key));
    alone.finish(File::Keys);
    assert_eq!(saved(&mut alone), [(tickets[0], true)]);
    alone.finish(File::Keys);
    assert_eq!(saved(&mut alone), [(tickets[3], true)]);
    assert_eq!((alone.disk.keys.len(), alone.restarted().member.node.kv().len()), (2, 4));
}

#[test]
fn full_disk_rejects_new_writes_and_preserves_earlier_ones() {
    let mut alone = Alone::new();
    let ticket = alone.set("a");
    for _ in 0..3 {
        alone.fail(File::Keys);
        assert_eq!(saved(&mut alone), [(ticket, false)]);
        assert_eq!((alone.member.services.disk_refusal(), alone.problems()), (Some("no room"), vec![Kind::Disk]));
        assert!(!alone.in_flight.contains_key(&File::Keys), "there is a pause");
        alone.pass(SECOND);
    }
    alone.finish(File::Keys);
    assert_eq!((alone.member.services.disk_refusal(), alone.problems()), (None, vec![]));
    assert_eq!(alone.restarted().member.node.kv().len(), 1);
}

/// Sets keys of about 50 kB, one in each append.
fn fill(alone: &mut Alone, keys: std::ops::Range<u8>) {
    for key in keys {
        alone.member.node.kv_mut(alone.now).set(Scope::Shared, [b'k', key], &[7; 50_000]).unwrap();
        alone.member.services.save();
        alone.poll();
        alone.finish(File::Keys);
    }
}

#[test]
fn the_journal_may_forget_only_the_batches_before_a_good_snapshot() {
    let mut alone = Alone::new();
    let covered = |alone: &mut Alone| {
        let Write::Keys { covered, .. } = alone.in_flight[&File::Keys] else { unreachable!() };
        alone.finish(File::Keys);
        covered
    };
    fill(&mut alone, 0..30);
    alone.finish(File::Node);
    alone.set("a");
    assert_eq!(covered(&mut alone), 0, "that snapshot began before the first batch");
    alone.pass(SECOND);
    alone.fail(File::Node);
    alone.set("b");
    assert_eq!((covered(&mut alone), alone.problems()), (0, vec![Kind::Snapshot]));
    alone.pass(SECOND);
    alone.finish(File::Node);
    assert_eq!((covered(&mut alone), alone.problems()), (32, vec![]));
}

#[test]
fn a_snapshot_follows_only_when_the_journal_is_as_long_as_the_last_one() {
    let mut alone = Alone::new();
    alone.finish(File::Node);
    fill(&mut alone, 0..40);
    alone.pass(SECOND);
    [File::Node, File::Keys].into_iter().for_each(|file| alone.finish(file));
    fill(&mut alone, 0..38);
    let mut alone = alone.restarted();
    alone.set("small");
    assert!(matches!(&alone.in_flight[&File::Keys], Write::Keys { batches, .. } if batches[0].bytes.len() < 300));
    alone.finish(File::Keys);
    alone.pass(60 * SECOND);
    assert!(alone.in_flight.is_empty());
    fill(&mut alone, 0..3);
    alone.pass(SECOND);
    assert!(alone.in_flight.contains_key(&File::Node));
}

#[test]
fn changes_that_nobody_waits_for_reach_the_journal_within_a_second() {
    let mut alone = Alone::new();
    alone.finish(File::Node);
    let mut other = Alone::open(settings("b", 2, 1), Stored::default());
    other.set("theirs");
    alone.member.node.restore(alone.now, &other.member.node.snapshot().to_vec()).unwrap();
    alone.pass(SECOND);
    alone.finish(File::Keys);
    assert!(alone.in_flight.is_empty());
    assert_eq!(alone.restarted().member.node.kv().fingerprint(), other.member.node.kv().fingerprint());
}

#[test]
fn an_idle_member_writes_nothing_and_a_closing_one_writes_its_last_changes() {
    let mut alone = Alone::new();
    alone.finish(File::Node);
    alone.pass(60 * SECOND);
    assert!(alone.in_flight.is_empty());
    alone.set("a");
    alone.pass(SECOND);
    alone.fail(File::Keys);
    alone.set("b");
    alone.fail(File::Keys);
    alone.member.services.close();
    alone.poll();
    alone.finish(File::Keys);
    assert!(alone.in_flight.is_empty());
    assert_eq!(alone.restarted().member.node.kv().len(), 2);
}

#[test]
fn a_task_counts_as_kept_only_once_it_is_on_disk() {
    let mut alone = Alone::new();
    let [first, second] = [b"1", b"2"].map(|input| submit(&mut alone, input));
    assert!(!is_kept(&alone, first));
    alone.finish(File::Tasks);
    assert_eq!([first, second].map(|id| is_kept(&alone, id)), [true, false]);
    alone.fail(File::Tasks);
    assert!(!is_kept(&alone, second));
    assert!(alone.news.iter().any(|news| matches!(news, Output::TaskNotSaved { id, .. } if *id == second)));
    assert!(alone.restarted().member.services.tasks().get(first).is_some());
}

#[test]
fn refused_tasks_take_bounded_memory_and_reach_the_disk_in_a_snapshot() {
    let mut alone = Alone::new();
    for _ in 0..60 {
        submit(&mut alone, &[7; 50_000]);
        let Write::Tasks { batches } = &alone.in_flight[&File::Tasks] else { unreachable!() };
        assert!(batches.iter().map(|batch| batch.bytes.len()).sum::<usize>() < 1_200_000);
        alone.fail(File::Tasks);
    }
    alone.pass(SECOND);
    alone.finish(File::Tasks);
    assert_eq!(alone.problems(), [Kind::Disk], "the journal lacks tasks");
    alone.finish(File::TaskSnapshot);
    assert_eq!(alone.problems(), []);
    assert_eq!(alone.restarted().member.services.tasks().iter().count(), 60);
}

#[test]
fn damage_is_named_by_its_file() {
    let mut alone = Alone::new();
    alone.set("a");
    submit(&mut alone, b"1");
    [File::Keys, File::Node, File::Tasks].into_iter().for_each(|file| alone.finish(file));
    let open = |damage: fn(&mut Stored)| {
        let mut disk = alone.disk.clone();
        damage(&mut disk);
        Member::open(settings("a", 1, 2), Some(disk), [1; 32], alone.now).err()
    };
    assert_eq!(open(|_| ()), None);
    assert!(matches!(open(|disk| disk.node.as_mut().unwrap()[20] ^= 1), Some(OpenError::Snapshot(_))));
    assert!(matches!(open(|disk| disk.keys[0].bytes[20] ^= 1), Some(OpenError::Journal(_))));
    assert_eq!(open(|disk| disk.tasks[0].bytes.truncate(5)), Some(OpenError::Tasks));
}

#[test]
fn a_cancellation_is_answered_when_it_is_on_disk_or_the_disk_has_refused_it() {
    let outcomes = |alone: &mut Alone| {
        let outcome = |news| if let Output::Cancelled { result, .. } = news { Some(result) } else { None };
        alone.news.drain(..).filter_map(outcome).collect::<Vec<_>>()
    };
    for expected in [Ok(()), Err(CancelError::NotSaved("no room".into()))] {
        let mut alone = Alone::new();
        let id = submit(&mut alone, b"input");
        alone.finish(File::Tasks);
        alone.member.services.cancel_task(&mut alone.member.node, alone.now, id);
        alone.pass(5 * SECOND);
        assert_eq!(outcomes(&mut alone), []);
        if expected.is_ok() {
            alone.finish(File::Tasks);
            assert!(alone.restarted().member.services.tasks().get(id).unwrap().has_ended());
        } else {
            alone.fail(File::Tasks);
        }
        assert_eq!(outcomes(&mut alone), [expected]);
    }
}
