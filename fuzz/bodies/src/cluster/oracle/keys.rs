//! The guarantees of the store: every write that nothing has replaced reaches all members, and no other does.
//!
//! The log records which earlier writes each write has replaced, so the correct content of a key is the merge of the
//! others. Once a TTL of a key has ended, only agreement is checked here. The target `histories` checks those keys.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::kv::{Diff, KvError, Scope, StoredKey, Version, WriteOptions};
use gossip_core::{Instant, Node, NodeId};

use super::attempt::{Attempt, Write};
use super::reading::{Change, Reading};
use super::{Conditions, MemberSet, Progress, Scene, require};
use crate::cluster::member::Member;
use crate::cluster::payload::Payload;

/// A copy may expire this much before its write's deadline, because each hop rounds the TTL down.
const MAX_EARLY: Duration = Duration::from_millis(100);

pub(super) type Name = (Scope, Vec<u8>);

#[derive(Debug)]
struct Logged {
    change: Change,
    version: Version,
    time: Instant,
    ttl: Option<Duration>,
    /// The writer, until its run ends.
    writer: Option<usize>,
    /// The members that certainly have the write. If there are none, it may be lost.
    holders: MemberSet,
    /// Whether the write has had an effect. A lower maximum has none.
    is_effective: bool,
    /// The indexes of the writes that have replaced it.
    replaced_by: Vec<usize>,
}

#[derive(Debug, Default)]
pub(super) struct KeyLog {
    writes: Vec<Logged>,
    /// Everything that has been written.
    pub(super) union: Reading,
    /// Whether the log may be wrong about the writes that were replaced.
    is_ambiguous: bool,
    /// If the key's owner has lost its disk, the number of writes before that.
    owner_lost_disk_after: Option<usize>,
}

#[derive(Default)]
pub(in crate::cluster) struct Keys {
    logs: BTreeMap<Name, KeyLog>,
    /// The key and the index of each write.
    places: BTreeMap<Version, (Name, usize)>,
    bytes: usize,
    runs: usize,
}

impl Keys {
    pub(in crate::cluster) fn handle_write(
        &mut self,
        scene: Scene<'_>,
        attempt: &Attempt,
        result: Result<Version, KvError>,
    ) {
        let returned = match result {
            Ok(version) => version,
            Err(error) => return attempt.check_rejection(scene, error, self.may_fill(scene.node)),
        };
        attempt.check_result(scene);

        let Write { scope, ref key, change, options } = attempt.write;
        // A transaction returns only the version of its last write.
        let version = scene.node.kv().versions(scope, key).pop().unwrap_or(returned);
        let name = (scope, key.clone());
        let log = self.logs.entry(name.clone()).or_default();
        let index = log.writes.len();
        let mut after = attempt.reading.clone();
        after.apply(change);
        let is_effective = !matches!(change, Change::Max(_)) || after != attempt.reading;
        for earlier in &mut log.writes {
            if is_effective && change.replaces(earlier.change) && attempt.has_seen(earlier.version) {
                earlier.replaced_by.push(index);
            }
        }

        // A ledger does not show which writes it includes.
        log.is_ambiguous |= scene.node.writers().ledger_bytes > 0 || scene.node.writers().retired > 0;
        log.union.add(change);
        log.writes.push(Logged {
            change,
            version,
            time: scene.now,
            ttl: options.expires.filter(|_| change != Change::Delete),
            writer: Some(scene.at),
            holders: MemberSet::of(scene.at),
            is_effective,
            replaced_by: Vec::new(),
        });
        self.places.entry(version).or_insert((name, index));
        self.bytes += if let Change::Set(payload) = change { payload.len } else { size_of::<Version>() };
    }

    pub(super) fn handle_restart(&mut self, at: usize, keeps_data: bool, members: &[Member]) {
        self.runs += 1;
        self.handle_end_of_run(at);
        if keeps_data {
            return;
        }

        let kv = members[at].node().kv();
        let owner = Scope::Own(members[at].node().identity().id);
        let mut twins = MemberSet::default();
        for (other, member) in members.iter().enumerate() {
            if member.node().kv().fingerprint() == kv.fingerprint() {
                twins.insert(other);
            }
        }
        for ((scope, _), log) in &mut self.logs {
            if *scope == owner {
                log.owner_lost_disk_after = Some(log.writes.len());
            }
            for write in log.writes.iter_mut().filter(|write| write.holders.contains(at)) {
                write.holders = write.holders.union(twins);
                write.holders.remove(at);
            }
        }
    }

    pub(in crate::cluster) fn handle_end_of_run(&mut self, at: usize) {
        for write in self.logs.values_mut().flat_map(|log| &mut log.writes) {
            write.writer.take_if(|writer| *writer == at);
        }
    }

    pub(super) fn log(&self, scope: Scope, key: &[u8]) -> Option<&KeyLog> {
        self.logs.get(&(scope, key.to_vec()))
    }

    /// Returns the last write of each key. A key that the node has dropped is left out, because its delete then
    /// spreads only with a later comparison.
    pub(super) fn last_writes(&self, node: &Node<u64>) -> impl Iterator<Item = Version> {
        let kept = self.logs.iter().filter(|((scope, key), _)| !node.kv().versions(*scope, key).is_empty());
        kept.filter_map(|(_, log)| Some(log.writes.last()?.version))
    }

    /// Whether a node still has the key of a write, or its tombstone.
    pub(super) fn is_kept(&self, node: &Node<u64>, version: Version) -> bool {
        self.places.get(&version).is_some_and(|((scope, key), _)| !node.kv().versions(*scope, key).is_empty())
    }

    /// Whether a write is a removal whose tombstone a node may have evicted to make room.
    pub(super) fn may_have_evicted(&self, node: &Node<u64>, version: Version) -> bool {
        let is_removal = |(name, index): &(Name, usize)| self.logs[name].writes[*index].change.is_removal();
        self.places.get(&version).is_some_and(is_removal) && self.may_fill(node) && !self.is_kept(node, version)
    }

    /// Returns false only if a node has certainly not seen a write. One that was overwritten may leave no trace.
    pub(super) fn may_have_seen(&self, node: &Node<u64>, version: Version) -> bool {
        let Some((name @ (scope, key), index)) = self.places.get(&version) else { return true };
        let log = &self.logs[name];
        let heads = node.kv().versions(*scope, key);
        let is_earlier = |head: &Version| self.places.get(head).is_some_and(|(_, other)| other < index);
        // A stable removal leaves no head, even if a concurrent write keeps the key.
        let is_concurrent = |head: &Version| {
            self.places.get(head).is_some_and(|(_, other)| !log.writes[*other].replaced_by.contains(index))
        };
        let may_be_gone = log.writes[*index].change.is_removal() && heads.iter().all(is_concurrent);
        *index + 1 < log.writes.len() || log.has_ttl() || may_be_gone || !heads.iter().all(is_earlier)
    }

    /// Whether the writes so far could reach one of a node's limits.
    pub(in crate::cluster) fn may_fill(&self, node: &Node<u64>) -> bool {
        let config = node.config();
        config.memory.is_some()
            || self.logs.len() >= config.kv.max_entries / 4
            || self.bytes >= config.kv.max_value
            || self.runs >= config.kv.max_writers / 2
    }

    /// Checks that a comparison lists each key once, in order, and only with versions that were written to that key.
    pub(super) fn check_diff(&self, at: usize, diff: &Diff) {
        let differences = &diff.differences;
        let is_sorted = differences.is_sorted_by(|a, b| (a.scope, &a.key) < (b.scope, &b.key));
        assert!(is_sorted, "m{at} lists differences out of order: {diff:?}");
        for difference in differences.iter().filter(|it| it.scope == Scope::Shared) {
            let places = difference.here.iter().chain(&difference.there).filter_map(|version| self.places.get(version));
            let is_right = places.into_iter().all(|((_, key), _)| *key == difference.key);
            assert!(is_right, "m{at} lists versions of another key in {difference:?}");
        }
    }

    /// Checks that a plain value which has replaced all other writes has its own TTL.
    pub(super) fn check_ttl(&self, Scene { now, at, .. }: Scene<'_>, stored: &StoredKey<'_>, conditions: &Conditions) {
        let [version] = stored.versions()[..] else { return };
        let Some((name, index)) = self.places.get(&version) else { return };
        let writes = &self.logs[name].writes;
        let write = &writes[*index];
        let earlier = &writes[..writes.len() - 1];
        let is_plain = |write: &Logged| matches!(write.change, Change::Set(_) | Change::Delete);
        let is_alone = writes.iter().all(is_plain) && earlier.iter().all(|write| !write.replaced_by.is_empty());
        let is_last = name.1 == stored.key() && *index == earlier.len();
        // A write that overtakes the previous one looks concurrent with those before it, and may take their TTL. Only a
        // member on which the key has not expired can correct that.
        let may_inherit = earlier.len() > 1 && writes.iter().any(|write| write.may_have_ended(now, conditions));
        if !is_alone || !is_last || may_inherit || write.is_ephemeral() || conditions.has_skew {
            return;
        }
        let is_right = match (write.ttl, stored.expires_in()) {
            (Some(ttl), Some(left)) => {
                let deadline = write.time + ttl;
                deadline <= now + left + MAX_EARLY && now + left <= conditions.last_expiry(deadline)
            }
            (ttl, left) => ttl == left,
        };
        assert!(is_right, "m{at} has the TTL {:?} after {write:?}", stored.expires_in());
    }

    pub(super) fn check_capacity(&self, Scene { at, node, .. }: Scene<'_>, conditions: &Conditions) {
        // The disk of another member also records that it has refused keys.
        let may_inherit = conditions.has_lost_disk && conditions.full.len() > 1;
        assert!(
            !node.has_refused_keys() || self.may_fill(node) || may_inherit,
            "m{at} refuses keys far below its limits"
        );
    }

    pub(super) fn check_settled(&self, replicas: &[Scene<'_>], conditions: &Conditions) -> Progress {
        let Some((&first, others)) = replicas.split_first() else { return Ok(()) };
        for ((scope, key), log) in &self.logs {
            let read = |scene: &Scene<'_>| {
                let kv = scene.node.kv();
                (Reading::read(&kv, *scope, key), kv.get(*scope, key).map(|entry| Payload::identify(entry.value)))
            };
            let shown = read(&first);
            let name = || format!("{scope:?} {}", key.escape_ascii());
            for other in others {
                let theirs = read(other);
                require!(theirs == shown, "{}: m{} has {shown:?}, but m{} has {theirs:?}", name(), first.at, other.at);
            }

            let owner = if let Scope::Own(owner) = scope { Some(*owner) } else { None };
            let result = log.check_content(first, owner, &shown.0, shown.1, conditions);
            result.map_err(|problem| format!("{}: {problem}: all have {shown:?} after {:?}", name(), log.writes))?;
        }
        Ok(())
    }
}

impl Logged {
    fn is_ephemeral(&self) -> bool {
        self.ttl == Some(WriteOptions::THIS_RUN)
    }

    fn is_certain(&self) -> bool {
        !self.holders.is_empty()
    }

    fn may_have_ended(&self, now: Instant, conditions: &Conditions) -> bool {
        match self.ttl {
            None => false,
            Some(_) if self.is_ephemeral() => self.writer.is_none(),
            Some(ttl) => conditions.has_skew || self.time + ttl <= now + MAX_EARLY,
        }
    }
}

impl KeyLog {
    pub(super) fn has_ttl(&self) -> bool {
        self.writes.iter().any(|write| write.ttl.is_some())
    }

    /// Returns the latest deadline of the key, or `None` if it may be permanent. Reclaiming a count can lose a TTL.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let mut latest = Instant::ZERO;
        for write in self.writes.iter().filter(|write| write.change != Change::Delete) {
            let ttl = write.ttl.filter(|_| !write.is_ephemeral() && !write.change.is_count())?;
            latest = latest.max(write.time + ttl);
        }
        Some(latest)
    }

    fn check_content(
        &self,
        scene: Scene<'_>,
        owner: Option<NodeId>,
        shown: &Reading,
        winner: Option<Payload>,
        conditions: &Conditions,
    ) -> Progress {
        if conditions.has_renewal_without_room && self.writes.iter().any(Logged::is_ephemeral) {
            return Ok(());
        }
        let last = self.writes.last().expect("a logged key has a write");
        let has_ended = |write: &Logged| write.may_have_ended(scene.now, conditions);
        let is_last_certain =
            last.is_certain() && self.owner_lost_disk_after.is_none_or(|lost| lost < self.writes.len());
        if let (Some(_), Change::Set(value), true) = (owner, last.change, is_last_certain) {
            require!(has_ended(last) || winner == Some(value), "the owner's last value is missing");
            require!(!has_ended(last) || !last.is_ephemeral() || winner != Some(value), "it outlives its run");
        }
        if self.is_ambiguous || self.owner_lost_disk_after.is_some() || self.writes.iter().any(has_ended) {
            return Ok(());
        }

        let effective = || self.writes.iter().filter(|write| write.is_effective);
        let kept = || effective().filter(|write| write.is_certain() && write.replaced_by.is_empty());
        // A full member may have evicted its tombstone, and reports nothing about a key that it rejects.
        let may_be_unreported =
            |write: &Logged| write.change.is_removal() && write.holders.union(conditions.full) == conditions.full;
        let takes_effect = |write: &Logged| write.is_certain() && !may_be_unreported(write);
        let is_replaced = |write: &Logged| write.replaced_by.iter().any(|later| takes_effect(&self.writes[*later]));
        let required = Reading::merge(kept().map(|write| write.change));
        let permitted = Reading::merge(effective().filter(|write| !is_replaced(write)).map(|write| write.change));
        require!(required.is_within(shown), "a write is lost");
        require!(shown.is_within(&permitted), "a replaced write has returned");

        let has_only_values = self.writes.iter().all(|write| matches!(write.change, Change::Set(_)));
        let needs_value = has_only_values && self.writes.iter().any(Logged::is_certain);
        require!(!needs_value || winner.is_some(), "a lost write has taken an earlier one with it");
        if !self.writes.iter().all(takes_effect) {
            return Ok(());
        }

        let has_deleted_count = self.writes.iter().any(|write| write.change.is_count() && is_replaced(write));
        let may_return = has_deleted_count && (conditions.may_have_forgotten(scene) || conditions.has_lost_disk);
        require!(may_return || shown.counts == required.counts, "the counts must be {:?}", required.counts);

        let values = || kept().filter(|write| matches!(write.change, Change::Set(_)));
        let latest = values().map(|write| write.time.as_micros() / 1000).max();
        let mut newest = values().filter(|write| Some(write.time.as_micros() / 1000) == latest);
        let is_newest = newest.any(|write| Some(write.change) == winner.map(Change::Set));
        require!(latest.is_none() || conditions.has_skew || is_newest, "an older sibling wins");
        Ok(())
    }
}
