//! Fuzz target for the contents of a member's files. Checksums are recomputed, so that mutations reach the parsers.

use std::time::Duration;

use gossip_committee::registry::{Command, Condition};
use gossip_committee::{Put as _, Reader};
use gossip_member::{Batch, Member};
use gossip_tasks::Task;
use siphasher::sip::SipHasher13;

use super::SAMPLE;
use crate::input::Input;
use crate::member::machine::Machine;
use crate::network::Network;
use crate::snapshot::{damage, seal};
use crate::tasks::skill;

/// Changes the records on a member's disk, gives them valid checksums, and starts the member.
///
/// # Panics
/// If the member panics, never comes to rest, has indexes that differ from its tasks, or cannot start a second time.
pub fn stored(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut stored = SAMPLE.stored.clone();
    for _ in 0..4 {
        if input.is_empty() {
            break;
        }
        match input.below(5) {
            0 => stored.node.iter_mut().for_each(|snapshot| {
                damage(snapshot, &mut input);
                seal(snapshot);
            }),
            1 if input.escape() => change_sealed_batch(&mut stored.keys, &mut input),
            1 => change_batch(&mut stored.keys, &mut input),
            2 => stored.task_snapshot.iter_mut().for_each(|snapshot| damage(snapshot, &mut input)),
            3 => change_batch(&mut stored.tasks, &mut input),
            _ => {
                stored.committee = stored.committee.map(|log| change_log(&log, &mut input));
                stored.committee_synced = 0;
            }
        }
    }

    let start = SAMPLE.at + Duration::from_secs(1);
    let Ok(machine) = Machine::open(0, None, stored, start) else { return };
    let mut network = Network::new(vec![machine]);
    network.now = start;
    let Member { node, services } = &mut network.hosts[0].member;
    let write = Command::Write { key: "k".into(), value: None, condition: Condition::Always };
    _ = services.committee().ask(node, start, &write);
    _ = services.tasks().work(node, start, &[skill("s"), skill("u")], 1);
    _ = services.tasks().submit(node, start, Task::new(skill("s"), b""));
    network.run(Duration::from_secs(4));

    let Member { node, services } = &mut network.hosts[0].member;
    assert!(services.tasks().indexes_agree(), "the indexes differ from the tasks");
    services.problems(node, network.now);
    network.hosts[0].restart(0, network.now);
}

fn change_batch(batches: &mut Vec<Batch>, input: &mut Input<'_>) {
    let Some(at) = input.place(batches.len()) else { return };
    match input.below(8) {
        0 => _ = batches.remove(at),
        1 => batches.push(batches[at].clone()),
        2 => batches[at].stamp = input.number(),
        _ => damage(&mut batches[at].bytes, input),
    }
}

/// Appends the member record. Then changes it or an earlier batch of keys, and writes a valid checksum.
fn change_sealed_batch(batches: &mut Vec<Batch>, input: &mut Input<'_>) {
    let stamp = batches.last().map_or(0, |batch| batch.stamp);
    batches.push(Batch { stamp, bytes: SAMPLE.member_record.clone() });

    let at = batches.len() - 1 - input.below(batches.len());
    damage(&mut batches[at].bytes, input);
    seal(&mut batches[at].bytes);
}

/// Changes, removes or repeats one record of the committee's log.
fn change_log(log: &[u8], input: &mut Input<'_>) -> Vec<u8> {
    let mut reader = Reader::new(log);
    let read = || {
        let len = reader.count(1)?;
        reader.fixed()?;
        reader.bytes(len).map(|bytes| Batch { stamp: 0, bytes: bytes.to_vec() })
    };
    let mut records = std::iter::from_fn(read).collect();
    change_batch(&mut records, input);

    let mut log = Vec::new();
    for Batch { bytes, .. } in records {
        log.put_integer(bytes.len() as u64);
        log.put_fixed(SipHasher13::new().hash(&bytes));
        log.extend(bytes);
    }
    log
}
