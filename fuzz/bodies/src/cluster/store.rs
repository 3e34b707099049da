//! The application's calls for the key-value store and for aggregates.

use std::time::Duration;

use gossip_core::aggregate::Contribution;
use gossip_core::internal::NodeKeysExt as _;
use gossip_core::kv::{Blob, Content, Expect, KvError, KvMut, Quorum, Scope, Version, VersionAllocator, WriteOptions};

use super::messages::burst;
use super::network::Cluster;
use crate::input::Input;

const TTLS: [Option<Duration>; 8] = [
    None,
    None,
    None,
    Some(Duration::from_millis(5)),
    Some(Duration::from_millis(200)),
    Some(Duration::from_secs(3)),
    Some(Duration::from_secs(100)),
    Some(WriteOptions::THIS_RUN),
];

/// One write, which a burst repeats for several keys.
struct Write {
    kind: usize,
    scope: Scope,
    options: WriteOptions,
    value: Vec<u8>,
    number: i64,
}

impl Cluster {
    pub(super) fn write(&mut self, at: usize, input: &mut Input<'_>) {
        let (count, len) = burst(input);
        let kind = input.below(16);
        let mut key = input.name();
        let expires = TTLS[input.below(TTLS.len())];
        let flags = input.byte();
        let member = &self.members[at];
        let scope = if flags & 3 == 3 { Scope::Own(member.node().identity().id) } else { Scope::Shared };
        let expect = match flags >> 2 & 15 {
            14 => Some(Expect::Absent),
            15 => member.seen.written.map(Expect::Version),
            _ => None,
        };
        let number = input.number() as i64;
        let write = Write { kind, scope, options: WriteOptions { expires, expect }, value: vec![flags; len], number };

        key.push(0);
        for number in 0..count {
            // Some bursts overwrite one key.
            *key.last_mut().expect("it was just added") = if flags >> 6 == 3 { 0 } else { number as u8 };
            self.charge(at, key.len() + len);
            let member = &mut self.members[at];
            let version = member.subject.run(|node| write.apply(&mut node.kv_mut(self.now), &key));
            member.seen.written = version.ok().or(member.seen.written);
        }
    }

    /// Asks how far replication has come, or contributes to an aggregate.
    pub(super) fn report(&mut self, at: usize, input: &mut Input<'_>) {
        let now = self.now;
        let kind = input.below(10);
        let other = self.choose_id(input);
        let name = ["a", "b"][input.below(2)];
        let member = &mut self.members[at];
        let written = member.seen.written;
        member.subject.run(|node| match (kind, written) {
            (0 | 1, Some(version)) => {
                let quorum = [Quorum::All, Quorum::Majority, Quorum::Count(1)][input.below(3)];
                _ = node.kv_mut(now).await_acks(version, quorum);
            }
            (2, Some(version)) => node.kv_mut(now).forget_acks(version),
            (3, _) => _ = node.catch_up(now, other),
            (4, _) => _ = node.aggregates_mut(now).withdraw(name),
            (5, _) => _ = node.aggregates_mut(now).contribute(name, &Contribution::Text(input.text(8))),
            (6, _) => _ = node.aggregates_mut(now).contribute(name, &Contribution::Number(input.float())),
            (7, _) => node.kv_mut(now).merge_with(b"a", |_, values| values.concat().into_iter().take(64).collect()),
            _ => _ = node.kv_mut(now).diff(other, Duration::from_secs(3)),
        });
    }
}

impl Write {
    fn apply(&self, kv: &mut KvMut<'_, u64>, key: &[u8]) -> Result<Version, KvError> {
        let Self { scope, options, value, .. } = self;
        match self.kind {
            0..5 => kv.set_with(*scope, key, value, options),
            5..8 => kv.delete_with(*scope, key, options),
            8 => kv.transact(&[(key, Some(value)), (b"b\0", (self.number % 2 == 0).then_some(value))]),
            _ => {
                let options = WriteOptions { expires: options.expires.or(Some(WriteOptions::NEVER)), ..*options };
                kv.update_with(*scope, key, &options, |content, pen| self.update(content, pen)).map(|(it, ())| it)
            }
        }
    }

    fn update(&self, content: &mut Content, pen: &mut VersionAllocator<'_>) {
        let element = Blob::from(&self.number.to_be_bytes()[..]);
        match self.kind {
            9..12 => content.counter().add(pen, self.number),
            12 if self.number % 3 == 2 => _ = content.set().remove(&element),
            12 => content.set().add(pen, element),
            13 => content.map().update(pen, element, |inner, pen| inner.counter().add(pen, 1)),
            14 => content.sketch().record(pen, self.number as u64, 1),
            _ => _ = content.max().set(pen, self.number),
        }
    }
}
