//! Fuzz target for full members: any sequence of calls, corrupted or lost packets, delays, disk failures and kills.

pub(crate) mod calls;
pub(crate) mod machine;

use std::time::Duration;

use gossip_member::Member;

use self::machine::{Disk, NAMES};
use crate::input::Input;
use crate::network::DELAY;

const STEPS: usize = 48;

/// Takes the input as events in the lives of three members.
///
/// # Panics
/// If a member panics, cannot start from its own disk, has two writes of a file in flight, has indexes that differ from
/// its tasks, or never comes to rest.
pub fn member(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut network = machine::cluster([None, Some(1), Some(3)][input.below(3)]);
    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        let at = input.below(NAMES.len());
        match input.below(16) {
            0..3 => network.disturb(&mut input),
            3 => network.change_packet(&mut input),
            4 => match input.below(8) {
                0 => network.now += Duration::from_millis(input.number().min(1 << 32)),
                1..4 => network.hosts[at].restart(at, network.now),
                other => network.hosts[at].disk = [Disk::Sound, Disk::Sound, Disk::Full, Disk::Hung][other - 4],
            },
            _ => calls::call(&mut network.hosts[at], network.now, &mut input),
        }
        network.run(DELAY * 2);
        let Member { node, services } = &mut network.hosts[at].member;
        assert!(services.tasks().indexes_agree(), "the indexes differ from the tasks");
        _ = (services.problems(node, network.now), services.awaited(node), services.owed(node));
    }
}
