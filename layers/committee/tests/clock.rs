//! Clocks that start at an arbitrary value.

use std::time::Duration;

use gossip_committee::Faults;
use gossip_committee::registry::{Command, Kind, LEASE_MS, Name};
use gossip_core::Instant;

use crate::solo::{Solo, key};

#[test]
fn a_restart_with_any_clock_ends_no_lease_early() {
    for (faults, origin) in [(Faults::Crashes, 0), (Faults::Crashes, 6554), (Faults::Lies, 1 << 32)] {
        let mut solo = Solo::found(faults);
        let name = Name { kind: Kind::Lock, text: "door".into() };
        solo.ask(&Command::Claim { life: 1, number: 1, name: name.clone(), note: String::new() });
        solo.restart(Instant::ZERO + Duration::from_secs(origin));
        solo.committee.set_key_pair(key());
        solo.run(Duration::from_millis(LEASE_MS - 1));
        solo.ask(&Command::Read { key: "k".into() });
        assert!(solo.committee.machine().unwrap().locks.get(&name).is_some(), "origin {origin}");
        solo.run(Duration::from_millis(1));
        assert!(solo.committee.machine().unwrap().locks.get(&name).is_none(), "origin {origin}");
    }
}
