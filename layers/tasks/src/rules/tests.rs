//! Property tests for merging random copies of one task.

use alloc::vec;
use alloc::vec::Vec;

use gossip_core::{Config, Identity, Instant, Node, NodeId};
use proptest::prelude::*;

use super::claims::{Claim, Claims};
use crate::{Outcome, Record, State, Task, TaskId, Tasks, TasksConfig};

const OUTCOMES: [Outcome; 5] = [Outcome::Done, Outcome::Cancelled, Outcome::Failed, Outcome::Expired, Outcome::Lost];

fn member(number: u8) -> Identity {
    Identity::new(NodeId::from_bytes([number; 16]), 1)
}

fn id() -> TaskId {
    TaskId { origin: member(2), number: 1 }
}

/// A replica of the task, whose origin has this version of the protocol.
fn replica(version: u8) -> Tasks {
    let node = Node::new(member(1), 1_u64, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    let mut tasks = Tasks::new(&node, TasksConfig::default());
    tasks.cluster.up(member(2));
    tasks.handle_version(member(2), version);
    tasks
}

/// Delivers a copy. Returns whether the replica responds with its own.
fn receive(tasks: &mut Tasks, copy: &Record) -> bool {
    tasks.outbox.forget(member(2).id);
    tasks.handle_copies(member(2).id, vec![(id(), copy.clone())]);
    tasks.outbox.is_copying(id())
}

fn blank() -> Record {
    Record::new(Task::new("ocr".parse().unwrap(), b""), Instant::ZERO)
}

fn ended() -> impl Strategy<Value = Record> {
    (0..5_usize, 3..5_u8, 0..2_u8, any::<bool>()).prop_map(|(outcome, by, result, is_decided_by_origin)| {
        let state = State::Ended { outcome: OUTCOMES[outcome], by: member(by).id, result: [result].into() };
        Record { state, is_decided_by_origin, ..blank() }
    })
}

fn unfinished() -> impl Strategy<Value = Record> {
    let claims = prop::option::of((0..3_u64, 1..5_u32).prop_map(|(claimant, count)| {
        let mut claims = Claims::default();
        claims.insert(Claim { claimant, count });
        claims
    }));
    let state = prop_oneof![Just(State::Waiting), (3..5_u8).prop_map(|worker| State::Running(member(worker)))];
    (state, 0..3_u32, 0..3_u32, claims, any::<bool>()).prop_map(
        |(state, starts, returned_starts, claims, is_unconfirmed)| Record {
            state,
            starts,
            returned_starts,
            claims,
            is_unconfirmed,
            ..blank()
        },
    )
}

fn two_orders() -> impl Strategy<Value = [Vec<Record>; 2]> {
    let copies = prop::collection::vec(prop_oneof![2 => unfinished(), 1 => ended()], 1..7);
    copies.prop_flat_map(|copies| [copies.clone(), [&copies[..]; 2].concat()].map(|it| Just(it).prop_shuffle()))
}

proptest! {
    #[test]
    fn copies_merge_alike_in_any_order_and_facts_win(orders in two_orders()) {
        let best = OUTCOMES.into_iter().find(|outcome| orders[0].iter().any(|copy| copy.outcome() == Some(*outcome)));
        let [a, b] = orders.map(|copies| {
            let mut tasks = replica(4);
            copies.iter().for_each(|copy| _ = receive(&mut tasks, copy));
            tasks.get(id()).unwrap().clone()
        });
        prop_assert_eq!((&a.state, a.outcome()), (&b.state, best));
        if best.is_none() {
            prop_assert_eq!((a.starts, a.claims, a.is_unconfirmed), (b.starts, b.claims, b.is_unconfirmed));
        }
    }

    /// An outdated member ranks outcomes differently, and would respond to each correction with its own.
    #[test]
    fn only_a_current_member_gets_a_correction(own in ended(), theirs in ended()) {
        prop_assume!(own.end_rank() > theirs.end_rank());
        for (version, is_corrected) in [(3, false), (4, true)] {
            let mut tasks = replica(version);
            receive(&mut tasks, &own);
            prop_assert_eq!(receive(&mut tasks, &theirs), is_corrected);
        }
    }

    /// An outdated member would take a receipt for an empty result.
    #[test]
    fn only_a_current_member_gets_a_receipt(receipt in ended()) {
        for (version, is_sent) in [(3, false), (4, true)] {
            let mut tasks = replica(version);
            tasks.store.keep_receipt(id(), receipt.clone());
            prop_assert_eq!(tasks.copy_for(member(2).id, id()).is_some(), is_sent);
        }
    }
}
