//! Fuzz targets for the data directory and backups. They mutate data that a real member has written.

mod backup;
#[cfg(unix)]
mod files;
mod stored;

use std::sync::LazyLock;
use std::time::Duration;

use gossip_committee::Faults;
use gossip_committee::registry::{Command, Condition, Kind, Name};
use gossip_core::Instant;
use gossip_core::internal::NodeJournalExt as _;
use gossip_core::kv::{Scope, WriteOptions};
use gossip_member::snapshot::Snapshot;
use gossip_member::{Member, Stored};
use gossip_tasks::Task;

pub use self::backup::backup;
#[cfg(unix)]
pub use self::files::files;
pub use self::stored::stored;
use crate::member::machine::{self, Machine, id};
use crate::network::Network;
use crate::tasks::skill;

/// The data of a member that was the only seat of its committee.
struct Sample {
    stored: Stored,
    backup: Vec<u8>,
    /// A record for the journal of keys, with the other members and the heads of their broadcasts.
    member_record: Vec<u8>,
    /// When it was taken.
    at: Instant,
}

static SAMPLE: LazyLock<Sample> = LazyLock::new(|| {
    let mut network = machine::cluster(None);
    network.run(Duration::from_secs(3));
    let Member { node, services } = &mut network.hosts[0].member;
    services.committee().set_members(node, network.now, &[id(0)], Faults::Crashes).expect("there is none yet");
    network.run(Duration::from_secs(3));
    // The restart writes the snapshots, and the second round is in the journals.
    write_everything(&mut network);
    network.hosts[0].restart(0, network.now);
    network.run(Duration::from_secs(3));
    write_everything(&mut network);

    let Machine { member: Member { node, services }, stored, .. } = &mut network.hosts[0];
    let mut snapshot = Snapshot::begin(services, node, network.now, true).expect("it has the committee's state");
    while snapshot.add_shared(node, network.now) {}
    let mut stored = stored.clone();
    stored.node.get_or_insert_with(|| node.snapshot().to_vec());
    stored.task_snapshot.get_or_insert_with(|| services.tasks().save(network.now));
    let at = network.now;
    Sample { stored, backup: snapshot.to_bytes(), member_record: member_record(&mut network), at }
});

fn member_record(network: &mut Network<Machine>) -> Vec<u8> {
    network.hosts[1].member.node.broadcasts_mut(network.now).send(b"topic", b"message").expect("room");
    network.run(Duration::from_millis(100));
    network.hosts[0].member.node.member_record(network.now)
}

/// Lets the first member write each kind of record.
fn write_everything(network: &mut Network<Machine>) {
    let now = network.now;
    let Member { node, services } = &mut network.hosts[0].member;
    let expiring = WriteOptions { expires: Some(Duration::from_secs(1000)), expect: None };
    let mut store = node.kv_mut(now);
    store.set_with(Scope::Shared, b"plain", b"value", &expiring).expect("room");
    store.update(Scope::Shared, b"count", |content, pen| content.counter().add(pen, 1)).expect("room");
    services.save();

    services.tasks().work(node, now, &[skill("s")], 2).expect("room");
    let done = Task { needs_permit: true, ..Task::new(skill("s"), b"done") };
    let running = Task { priority: 1, ..Task::new(skill("s"), b"running") };
    for task in [done, running, Task::new(skill("u"), b"waiting")] {
        services.tasks().submit(node, now, task).expect("room");
    }

    let client = services.committee();
    let write = Command::Write { key: "k".into(), value: Some(b"v".into()), condition: Condition::Always };
    let poll = Command::Propose { text: "p".into(), percent: 50, time: 100_000, voters: vec![id(0), id(1)] };
    client.ask(node, now, &write).expect("a committee");
    client.ask(node, now, &poll).expect("a committee");
    client.claim(node, now, Name { kind: Kind::Lock, text: "l".into() }, String::new()).expect("a committee");
    network.run(Duration::from_millis(500));
}
