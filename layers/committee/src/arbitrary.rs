//! Property test: no sequence of arbitrary messages and restarts may crash a member or corrupt its log.

use std::time::Duration;

use gossip_core::direct::Direct;
use gossip_core::{Config, Event, Identity, Instant, KeyPair, Layer, Node, NodeId};
use proptest::prelude::*;

use crate::committee::{Committee, PORT};
use crate::registry::{Command, Registry};
use crate::signing::Faults;
use crate::wire::bytes::Put;
use crate::wire::message::Message;
use crate::wire::message::tests::message;

#[derive(Clone, Debug)]
enum Step {
    Wait(u64),
    Restart,
    Hear(u8, Message),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (0..5000_u64).prop_map(Step::Wait),
        1 => Just(Step::Restart),
        12 => (0..4_u8, message()).prop_map(|(from, message)| Step::Hear(from, message)),
    ]
}

/// Applies all pending writes to the in-memory log.
fn sync(committee: &mut Committee<Registry>, node: &mut Node<u64>, now: Instant, log: &mut Vec<u8>) {
    while let Some(write) = committee.take_write() {
        if write.replace {
            log.clear();
        }
        log.extend(write.bytes);
        committee.written(node, now, write.number);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::sized(40, 200)))]

    #[test]
    fn no_messages_break_a_member(lies: bool, steps in prop::collection::vec(step(), 0..60)) {
        let key = KeyPair::new(&[1; 32]);
        let (mut now, mut log) = (Instant::ZERO, Vec::new());
        let mut node = Node::<u64>::new(Identity::new(key.id(), 1), 1, Config::lan(), [0; 32], now).unwrap();
        let ids = [key.id(), NodeId::from_name("b"), NodeId::from_name("c"), NodeId::from_name("d")];
        let mut committee = Committee::<Registry>::new(&node);
        committee.set_key_pair(key.clone());
        let faults = if lies { Faults::Lies } else { Faults::Crashes };
        committee.found(&mut node, now, &ids, faults).unwrap();
        sync(&mut committee, &mut node, now, &mut log);
        let name = committee.signing().committee;
        for step in steps {
            match step {
                Step::Wait(millis) => now += Duration::from_millis(millis),
                Step::Restart => {
                    committee = Committee::open(&node, &log).expect("a member can read its own log");
                    committee.set_key_pair(key.clone());
                }
                Step::Hear(from, message) => {
                    let mut data = Vec::new();
                    data.put_fixed(name);
                    message.write(&mut data);
                    let from = Identity::new(ids[usize::from(from)], 1);
                    let direct = Direct { from, port: PORT, data: data.into() };
                    committee.handle_event(&mut node, now, &Event::Direct(direct));
                }
            }
            if Layer::<u64>::poll_timeout(&committee).is_some_and(|due| due <= now) {
                committee.handle_timeout(&mut node, now);
            }
            sync(&mut committee, &mut node, now, &mut log);
            while committee.take_news().is_some() {}
        }
        // The member must still accept commands.
        let command = Command::Read { key: "k".into() };
        prop_assert!(committee.ask_for(&mut node, now, &command.to_bytes()).is_ok());
    }
}
