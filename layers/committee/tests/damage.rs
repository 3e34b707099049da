//! Torn writes and corruption in the log.

use gossip_committee::registry::{Command, Condition, Registry};
use gossip_committee::{Committee, Faults, Refused};

use crate::solo::Solo;

/// A member with three decisions, and the length of its log before the last write.
fn written() -> (Solo, usize) {
    let mut solo = Solo::found(Faults::Crashes);
    let mut before = 0;
    for key in ["a", "b"] {
        before = solo.log.len();
        solo.ask(&Command::Write { key: key.into(), value: Some(vec![1]), condition: Condition::Always });
    }
    (solo, before)
}

#[test]
fn a_flipped_bit_before_the_last_write_is_damage() {
    let (solo, before) = written();
    for bit in 0..8 * before {
        let mut log = solo.log.clone();
        log[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(Committee::<Registry>::open(&solo.node, &log).err(), Some(Refused::BadLog), "bit {bit}");
    }
}

#[test]
fn a_torn_last_write_is_dropped() {
    let (solo, before) = written();
    for len in before..solo.log.len() {
        for zeros in [0, solo.log.len() - len] {
            let log = [&solo.log[..len], &vec![0; zeros]].concat();
            let committee = Committee::<Registry>::open(&solo.node, &log).unwrap();
            assert!(committee.has_vote() && committee.machine().unwrap().keys.get("a").is_some());
        }
    }
}
