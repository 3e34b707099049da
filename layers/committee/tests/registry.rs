//! Property tests of the registry's invariants under arbitrary commands.

use std::collections::{BTreeMap, BTreeSet};

use gossip_committee::registry::{Change, ClaimId, Command, Condition, Kind, Name, Outcome, Registry, Reply};
use gossip_committee::{Machine, Moment, Reader};
use gossip_core::NodeId;
use proptest::prelude::*;

fn member(number: u8) -> NodeId {
    NodeId::from_bytes([number; 16])
}

fn name() -> impl Strategy<Value = Name> {
    (any::<bool>(), "[ab]").prop_map(|(role, text)| Name { kind: if role { Kind::Role } else { Kind::Lock }, text })
}

fn command() -> impl Strategy<Value = Command> {
    let (life, number) = (1..3_u64, 0..4_u64);
    prop_oneof![
        1 => "[xy]".prop_map(|key| Command::Read { key }),
        2 => life.clone().prop_map(|life| Command::Renew { life }),
        6 => (life.clone(), number.clone(), name())
            .prop_map(|(life, number, name)| Command::Claim { life, number, name, note: "note".into() }),
        4 => (life, number, name()).prop_map(|(life, number, name)| Command::Release { life, number, name }),
        1 => (1..=100_u8, 0..30_000_u64, prop::collection::vec((0..5_u8).prop_map(member), 0..5))
            .prop_map(|(percent, time, voters)| Command::Propose { text: "text".into(), percent, time, voters }),
        3 => (0..4_u64, any::<bool>()).prop_map(|(id, yes)| Command::Vote { id, yes, reason: "why".into() }),
        3 => ("[xy]", any::<Option<u8>>(), prop::option::of(0..20_u64)).prop_map(|(key, value, version)| {
            let condition = version.map_or(Condition::Always, Condition::Version);
            Command::Write { key, value: value.map(|value| vec![value]), condition }
        }),
    ]
}

/// Keeps the events that a member may rely on, and checks them.
#[derive(Default)]
struct Watcher {
    holders: BTreeMap<Name, ClaimId>,
    token: u64,
    closed: BTreeSet<u64>,
}

impl Watcher {
    fn see(&mut self, event: Change) {
        match event {
            Change::Granted { name, claim, token } => {
                assert!(token > self.token, "tokens rise");
                self.token = token;
                assert_eq!(self.holders.insert(name, claim), None, "one holder at a time");
            }
            Change::Ended { name, claim, .. } if self.holders.get(&name) == Some(&claim) => {
                self.holders.remove(&name);
            }
            Change::Poll { id, outcome } if outcome != Outcome::Open => assert!(self.closed.insert(id), "one outcome"),
            _ => {}
        }
    }
}

fn read(registry: &Registry) -> Option<Registry> {
    let mut bytes = Vec::new();
    registry.write(&mut bytes);
    Registry::read(&mut Reader::new(&bytes))
}

proptest! {
    #![proptest_config(crate::sized(ProptestConfig::with_cases(64), ProptestConfig::default()))]

    #[test]
    fn lock_table_grants_one_holder_at_a_time_in_fifo_order(
        steps in prop::collection::vec((0..5_u8, command(), 0..9000_u64), 1..80),
    ) {
        let mut registry = Registry::default();
        let mut watcher = Watcher::default();
        let mut now = Moment::default();
        for (from, command, elapsed) in steps {
            now = Moment { height: now.height + 1, clock: now.clock + elapsed };
            let mut events = Vec::new();
            registry.advance(now, &mut events);
            let before = registry.clone();
            let reply = registry.apply(now, member(from), &command.to_bytes(), &mut events);
            events.into_iter().for_each(|event| watcher.see(event));
            if let Reply::Conflict(_) | Reply::Full | Reply::Invalid = reply {
                prop_assert!(before == registry || matches!(command, Command::Claim { .. }), "refused: {command:?}");
            }
            // The front of each queue is the holder that everybody was told about.
            let holders: BTreeMap<Name, ClaimId> =
                registry.locks.iter().map(|(name, lock)| (name.clone(), lock.claims[0].id)).collect();
            prop_assert_eq!(&holders, &watcher.holders);
            // Those that wait are in the order in which they came.
            for (_, lock) in registry.locks.iter() {
                prop_assert!(lock.claims.iter().is_sorted_by_key(|claim| claim.since));
            }
            // No deadline stays behind, so the committee is not woken for nothing.
            let is_late = registry.deadline().is_some_and(|deadline| deadline <= now.clock);
            let is_over_at_once = matches!(command, Command::Propose { time: 0, .. });
            prop_assert!(!is_late || is_over_at_once);
            prop_assert_eq!(read(&registry), Some(registry.clone()));
        }
        // Silence ends everything.
        let mut events = Vec::new();
        registry.advance(Moment { height: now.height + 1, clock: now.clock + 60_000 }, &mut events);
        prop_assert_eq!((registry.locks.iter().count(), registry.deadline()), (0, None));
    }

    #[test]
    fn arbitrary_commands_and_states_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        let mut registry = Registry::default();
        registry.apply(Moment::default(), member(0), &bytes, &mut Vec::new());
        _ = Registry::read(&mut Reader::new(&bytes));
    }
}

#[test]
fn a_proposal_is_decided_by_the_share_of_its_voters() {
    let voters: Vec<NodeId> = (0..4).map(member).collect();
    for (votes, outcome) in [
        (&[true, true][..], Outcome::Open),
        (&[true, true, true], Outcome::Accepted),
        (&[true, false, false], Outcome::Rejected),
    ] {
        let mut registry = Registry::default();
        let mut ask = |from, command: Command| {
            registry.apply(Moment { height: 1, clock: 0 }, member(from), &command.to_bytes(), &mut Vec::new())
        };
        let propose = Command::Propose { text: "move".into(), percent: 67, time: 1000, voters: voters.clone() };
        assert_eq!(ask(9, propose), Reply::Done(1));
        for (from, yes) in (0..).zip(votes) {
            assert_eq!(ask(from, Command::Vote { id: 1, yes: *yes, reason: String::new() }), Reply::Done(1));
        }
        assert_eq!(ask(9, Command::Vote { id: 1, yes: true, reason: String::new() }), Reply::Closed, "no voter");
        assert_eq!(registry.polls.get(1).unwrap().outcome, outcome);
    }
}

#[test]
fn a_key_is_written_only_at_the_version_that_was_seen() {
    let mut registry = Registry::default();
    let mut set = |height, value: u8, condition| {
        let command = Command::Write { key: "k".into(), value: Some(vec![value]), condition };
        registry.apply(Moment { height, clock: 0 }, member(1), &command.to_bytes(), &mut Vec::new())
    };
    assert_eq!(set(5, 1, Condition::Version(0)), Reply::Done(5));
    assert_eq!(set(5, 2, Condition::Version(0)), Reply::Conflict(5));
    assert_eq!(set(5, 2, Condition::Version(5)), Reply::Done(6), "also within one decision");
    assert_eq!(registry.keys.get("k").unwrap().value, [2]);
    let mut read = |key: &str| {
        let command = Command::Read { key: key.into() };
        registry.apply(Moment { height: 7, clock: 0 }, member(2), &command.to_bytes(), &mut Vec::new())
    };
    assert_eq!(read("other"), Reply::Unknown);
    assert!(matches!(read("k"), Reply::Value(found) if (&found.value[..], found.version) == (&[2], 6)));
}
