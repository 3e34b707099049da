//! The application's calls for the key-value store and for aggregates.

use std::time::Duration;

use gossip_core::aggregate::Contribution;
use gossip_core::internal::NodeKeysExt as _;
use gossip_core::kv::{Expect, KvError, KvMut, Quorum, Scope, Version, WriteOptions};
use gossip_core::{Bytes, Status};

use super::messages::burst;
use super::network::Cluster;
use super::oracle::{Attempt, Change, Write, contracts};
use super::payload::Payload;
use super::trace::trace;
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

/// The second key of a transaction.
const OTHER_KEY: &[u8] = b"b\0";
/// Honest members count by less than this, so that their totals do not reach the limit.
const MAX_AMOUNT: i64 = 1 << 40;

/// The method that makes a write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    Usual,
    /// Hands the value's buffer to the store.
    Owned,
    /// Skips the write if it would change nothing.
    IfChanged,
    Transaction,
}

/// Returns the change of this kind. `number` also chooses between adding and removing one of a few elements.
fn change(kind: usize, value: Payload, number: i64, element: i64) -> Change {
    let is_removal = number.rem_euclid(3) == 2;
    match kind {
        0..5 | 8 => Change::Set(value),
        5..8 => Change::Delete,
        9..12 => Change::Count(number),
        12 if is_removal => Change::Remove(element),
        12 => Change::Add(element),
        13 if is_removal => Change::RemoveField(element),
        13 => Change::CountField(element),
        14 => Change::Sample(number),
        _ => Change::Max(number),
    }
}

impl Cluster {
    pub(super) fn write(&mut self, at: usize, input: &mut Input<'_>) {
        let (count, len) = burst(input);
        let kind = input.below(16);
        let mut key = input.name();
        let expires = TTLS[input.below(TTLS.len())];
        let flags = input.byte();
        let expect = match flags >> 2 & 15 {
            14 => Some(Expect::Absent),
            15 => self.members[at].seen.written.map(Expect::Version),
            _ => None,
        };
        let number = input.number() as i64;
        let number = if self.is_honest() { number % MAX_AMOUNT } else { number };
        let own = Scope::Own(self.members[at].node().identity().id);
        let options = WriteOptions { expires, expect };
        let (call, scope, options) = match (kind, flags & 3) {
            (8, _) => (Call::Transaction, own, WriteOptions::default()),
            (4, 2) => (Call::Usual, Scope::Own(self.choose_id(input)), options),
            (_, 3) => (Call::Usual, own, options),
            (3, _) => (Call::Owned, Scope::Shared, options),
            _ => (Call::Usual, Scope::Shared, options),
        };

        let call = if kind == 2 { Call::IfChanged } else { call };

        let is_awaited = input.escape();
        key.push(0);
        for place in 0..count {
            // Some bursts write one key, with a different element each time.
            let is_one_key = flags >> 6 == 3;
            *key.last_mut().expect("it was just added") = if is_one_key { 0 } else { place as u8 };
            let element =
                if self.is_honest() { number % 2 + if is_one_key { place as i64 } else { 0 } } else { number };
            let change = change(kind, Payload::new(self.next_serial(), len), number, element);
            let mut writes = vec![Write { scope, key: key.clone(), change, options }];
            if call == Call::Transaction && key != OTHER_KEY {
                let change =
                    if number % 2 == 0 { Change::Set(Payload::new(self.next_serial(), len)) } else { Change::Delete };
                writes.push(Write { scope, key: OTHER_KEY.to_vec(), change, options });
            }
            self.charge(at, key.len() + len);
            if let Some(version) = self.call_store(at, call, &writes).filter(|_| is_awaited) {
                self.await_acks(at, version, Quorum::All);
                self.settle(at);
            }
        }
    }

    /// Makes one call. Only a transaction has several writes. Returns `None` if the node rejects or skips it.
    pub(super) fn call_store(&mut self, at: usize, call: Call, writes: &[Write]) -> Option<Version> {
        let now = self.now;
        let mut attempts = Vec::new();
        if self.is_honest() {
            // Opening the store expires the keys that are due.
            self.members[at].subject.run(|node| _ = node.kv_mut(now));
        }
        self.tell(at, |_, scene, _| attempts.extend(writes.iter().map(|write| Attempt::new(scene, write.clone()))));

        let value = |write: &Write| if let Change::Set(value) = write.change { Some(value.to_vec()) } else { None };
        let values: Vec<Option<Vec<u8>>> = writes.iter().map(value).collect();
        let member = &mut self.members[at];
        let result = member.subject.run(|node| apply(&mut node.kv_mut(now), call, writes, &values));
        trace!(now, "  m{at} {result:?} {writes:?}");
        let Some(result) = result.transpose() else {
            self.tell(at, |_, scene, _| attempts[0].check_skip(scene));
            return None;
        };
        member.seen.written = result.ok().or(member.seen.written);

        for attempt in &attempts {
            self.tell(at, |oracle, scene, _| oracle.keys.handle_write(scene, attempt, result));
        }
        result.ok()
    }

    /// Tries to delete a key whose owner is another member that has not left. The node must reject that.
    pub(super) fn delete_foreign_key(&mut self, at: usize) {
        let node = self.members[at].node();
        let is_present = |id| node.members().get(id).is_some_and(|row| row.status != Status::Left);
        let is_foreign = |scope| matches!(scope, Scope::Own(id) if id != node.identity().id && is_present(id));
        let kv = node.kv();
        let Some(stored) = kv.keys(None, b"").find(|stored| is_foreign(stored.scope())) else { return };

        let (scope, key) = (stored.scope(), stored.key().to_vec());
        let result = self.members[at].subject.run(|node| node.kv_mut(self.now).delete(scope, &key));
        assert!(result.is_err(), "m{at} deletes a key of {scope:?}");
        self.settle(at);
    }

    /// Asks how far replication has come, or contributes to an aggregate.
    pub(super) fn report(&mut self, at: usize, input: &mut Input<'_>) {
        let now = self.now;
        let kind = input.below(10);
        let other = self.choose_id(input);
        let name = ["a", "b"][input.below(2)];
        let member = &mut self.members[at];
        match (kind, member.seen.written) {
            (0 | 1, Some(version)) => {
                self.await_acks(at, version, [Quorum::All, Quorum::Majority, Quorum::Count(1)][input.below(3)]);
            }
            (2, Some(version)) => {
                member.subject.run(|node| node.kv_mut(now).forget_acks(version));
                self.tell(at, |oracle, _, _| oracle.replication.handle_forget(at, version));
            }
            (3, _) => member.subject.run(|node| _ = node.catch_up(now, other)),
            (4, _) => self.contribute(at, name, None),
            (5, _) => self.contribute(at, name, Some(Contribution::Text(input.text(8)))),
            (6, _) => self.contribute(at, name, Some(Contribution::Number(input.float()))),
            (7, _) => {
                member.subject.run(|node| node.kv_mut(now).merge_with(contracts::MERGED_PREFIX, contracts::merge));
                member.seen.has_merge_function = true;
            }
            _ => member.subject.run(|node| _ = node.kv_mut(now).diff(other, Duration::from_secs(3))),
        }
    }

    pub(super) fn await_acks(&mut self, at: usize, version: Version, quorum: Quorum) {
        if self.members[at].subject.run(|node| node.kv_mut(self.now).await_acks(version, quorum).is_ok()) {
            self.tell(at, |oracle, scene, members| {
                oracle.replication.handle_await(scene, version, quorum, members, &oracle.conditions);
            });
        }
    }

    /// Contributes to an aggregate, or withdraws from it.
    fn contribute(&mut self, at: usize, name: &'static str, contribution: Option<Contribution>) {
        let is_accepted = self.members[at].subject.run(|node| match &contribution {
            Some(contribution) => node.aggregates_mut(self.now).contribute(name, contribution).is_ok(),
            None => node.aggregates_mut(self.now).withdraw(name).is_ok(),
        });
        if is_accepted {
            self.tell(at, |oracle, _, _| oracle.aggregates.handle_change(at, name, contribution));
        }
    }
}

/// `values` has the bytes of each write that sets a value. Returns `None` if the write was skipped.
fn apply(
    kv: &mut KvMut<'_, u64>,
    call: Call,
    writes: &[Write],
    values: &[Option<Vec<u8>>],
) -> Result<Option<Version>, KvError> {
    let Write { scope, ref key, change, options } = writes[0];
    let version = match (call, &values[0]) {
        (Call::IfChanged, Some(value)) => return kv.set_if_changed(scope, key, value, &options),
        (Call::Transaction, _) => {
            let pairs: Vec<_> =
                writes.iter().zip(values).map(|(write, value)| (&write.key[..], value.as_deref())).collect();
            kv.transact(&pairs)
        }
        (Call::Owned, Some(value)) => kv.set_bytes(scope, key, Bytes::copy_from_slice(value), &options),
        (_, Some(value)) => kv.set_with(scope, key, value, &options),
        _ if change == Change::Delete => kv.delete_with(scope, key, &options),
        _ => {
            let options = WriteOptions { expires: options.expires.or(Some(WriteOptions::NEVER)), ..options };
            kv.update_with(scope, key, &options, |content, pen| change.update(content, pen))
                .map(|(version, ())| version)
        }
    };
    version.map(Some)
}
