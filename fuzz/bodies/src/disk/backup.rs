//! Fuzz target for the files of `gossip snapshot save`.

use std::time::Duration;

use gossip_committee::Answer;
use gossip_committee::registry::{Command, Condition, Reply};
use gossip_member::snapshot::Snapshot;
use gossip_member::{Member, Phase};
use sha2::{Digest as _, Sha256};

use super::SAMPLE;
use crate::input::Input;
use crate::member::machine::{self, Machine, id};
use crate::network::Network;
use crate::snapshot::damage;

/// The place of the file's length in its header.
const LENGTH: std::ops::Range<usize> = 16..24;
/// Time in which a restore must end, and a write after it.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Changes a snapshot, mostly with a valid length and checksum, and restores it in a new cluster.
///
/// # Panics
/// If a changed file is accepted with its old checksum, or a snapshot differs after it is written and read again. Also if
/// the restored committee decides no write, or gives it a version that the snapshot has used.
pub fn backup(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut file = SAMPLE.backup.clone();
    let is_sealed = input.byte() < 240;
    (0..input.below(4)).for_each(|_| damage(&mut file, &mut input));
    if is_sealed {
        seal(&mut file);
    }
    let snapshot = match Snapshot::from_bytes(&file) {
        Ok(snapshot) => snapshot,
        Err(error) => return assert!(!error.to_string().is_empty()),
    };
    assert!(is_sealed || file == SAMPLE.backup, "a damaged file is accepted");
    assert_eq!(Snapshot::from_bytes(&snapshot.to_bytes()).as_ref(), Ok(&snapshot));
    restore(snapshot);
}

fn seal(file: &mut [u8]) {
    let len = file.len() as u64;
    let Some((content, checksum)) = file.split_last_chunk_mut::<32>() else { return };
    content.get_mut(LENGTH).into_iter().for_each(|place| place.copy_from_slice(&len.to_be_bytes()));
    checksum.copy_from_slice(&Sha256::digest(content));
}

fn restore(snapshot: Snapshot) {
    let mut network = machine::cluster(None);
    let is_ready = |machines: &[Machine]| machines.iter().all(|it| it.member.services.phase() == Phase::Ready);
    assert!(network.run_until(TIMEOUT, is_ready), "the members do not start");
    let now = network.now;
    let Member { node, services } = &mut network.hosts[0].member;
    for key in &snapshot.shared {
        if key.check(&mut node.kv_mut(now), 0).is_ok() {
            _ = key.write(node, now);
        }
    }

    let Some(committee) = snapshot.committee else { return };
    let highest = committee.highest_token;
    if committee.restore(services, node, now, Some(&[id(0), id(1)])).is_err() {
        return;
    }
    await_answer(&mut network);
    let Member { node, services } = &mut network.hosts[0].member;
    let write = Command::Write { key: "new".into(), value: Some(vec![1]), condition: Condition::Always };
    services.committee().ask(node, network.now, &write).expect("the restored committee takes a write");
    let answer = await_answer(&mut network);
    assert!(matches!(answer, Answer::Machine(Reply::Done(version)) if version > highest), "{answer:?} after {highest}");
}

fn await_answer(network: &mut Network<Machine>) -> Answer<Reply> {
    network.run_until(TIMEOUT, |machines| machines[0].seen.answer.is_some());
    network.hosts[0].seen.answer.take().expect("the restored committee answers")
}
