//! Workload that writes and deletes member-owned and shared keys.
//!
//! Checks that acknowledged writes and deletes survive any restart, and that all members converge. Each key has a
//! single writer; scenarios with plain nodes cover concurrent writers.
//!
//! Once a member is ready, it must have every write that all members had when it started. A write must survive a
//! graceful shutdown, unless the shutdown reports an incomplete handoff.

use std::collections::BTreeMap;

use gossip_core::kv::{KvError, Scope, Version};
use gossip_core::{Event, Status};
use gossip_member::Output;

use super::{Check, Cx, Phase, Reached, Workload, serial_of};
use crate::scenario::spec::Work;

/// The writer of a key, whether the key is its own, and its number.
type Key = (usize, bool, usize);

#[derive(Default)]
pub(super) struct Keys {
    /// By key: the writes that may be its last one.
    keys: BTreeMap<Key, Vec<Write>>,
    /// By member and life: the last ticket with an outcome.
    told: BTreeMap<(usize, usize), u64>,
    /// By joining member: the keys that it must have when it is ready.
    joins: BTreeMap<usize, Join>,
    /// The last values of writers that shut down gracefully.
    handed_over: BTreeMap<Key, Option<u64>>,
    /// By member and the number of disks that it has lost: the number of the first value that this disk can have.
    first_values: BTreeMap<(usize, usize), u64>,
}

struct Join {
    /// The members that were ready at its start, with their lives.
    witnesses: Vec<(usize, usize)>,
    /// By key: the value that all of them had, and those that may replace it.
    values: BTreeMap<Key, Vec<Option<u64>>>,
}

impl Join {
    /// A member that has just returned with its disk may have missed writes. Then not all had them.
    fn allow_for_return(&mut self, cx: &mut Cx<'_>, other: usize) {
        if cx.hosts[other].is_live() && cx.facts.presence[other].has_disk && cx.life(other) > 1 {
            self.values.retain(|key, allowed| allowed.contains(&read(cx, other, *key)));
        }
    }

    /// Whether a member could have copied from a witness.
    ///
    /// With a service name each member is a contact. So members that start together behind a partition meet a contact,
    /// and cannot tell their group from a new cluster. Nor can contacts that all restart together without disks.
    fn has_witness(&self, cx: &mut Cx<'_>, node: usize) -> bool {
        let mut witnesses = self.witnesses.clone();
        witnesses.retain(|(other, life)| cx.runs(*other, *life) && cx.hosts[*other].is_live());
        let mut known = cx.live();
        known.retain(|other| *other != node && cx.status(node, *other).is_some());
        let remembers = |via: &usize| cx.facts.presence[*via].has_disk || witnesses.iter().any(|(it, _)| it == via);
        let may_seem_new =
            if cx.has_service() { !cx.is_quiet(cx.stage.now, false) } else { !cx.spec.join.via.iter().any(remembers) };
        if may_seem_new && !known.is_empty() {
            witnesses.retain(|(other, _)| known.contains(other));
        }
        !witnesses.is_empty()
    }
}

#[derive(Debug)]
struct Write {
    /// The number of the value, or `None` for a delete.
    value: Option<u64>,
    /// `None` for the state before the first write.
    version: Option<Version>,
    life: usize,
    ticket: u64,
    /// Whether the write is on the writer's disk. If it may not be, other members can bring it back at any time.
    is_saved: bool,
    /// The number of disks that the writer had lost before.
    disk: usize,
}

fn name(cx: &Cx<'_>, (node, is_own, number): Key) -> (Scope, String) {
    (if is_own { Scope::Own(cx.facts.ids[node]) } else { Scope::Shared }, format!("n{node}.k{number}"))
}

/// The value of a key at a member. A value that nobody wrote has the number 0.
fn read(cx: &mut Cx<'_>, node: usize, key: Key) -> Option<u64> {
    let (scope, name) = name(cx, key);
    cx.with(node, |_, core, _| core.kv().get(scope, name.as_bytes()).map(|it| serial_of(it.value).unwrap_or(0)))?
}

/// The concurrent writes of a key at a member.
fn versions(cx: &mut Cx<'_>, node: usize, key: Key) -> Vec<Version> {
    let (scope, name) = name(cx, key);
    cx.with(node, |_, core, _| core.kv().versions(scope, name.as_bytes())).unwrap_or_default()
}

/// Whether a member has a write. A missing value does not show that it has a delete: it may never have had the key.
fn holds(cx: &mut Cx<'_>, node: usize, key: Key, write: &Write) -> bool {
    let versions = versions(cx, node, key);
    let has_version = write.version.is_some_and(|version| versions.contains(&version));
    read(cx, node, key) == write.value && (write.value.is_some() || has_version)
}

impl Keys {
    /// Notes the writes that all ready and all stopping members have.
    fn begin_join(&mut self, cx: &mut Cx<'_>, node: usize) {
        let ready = cx.ready();
        let stopping = (0..cx.hosts.len()).filter(|other| cx.facts.presence[*other].phase == Phase::Stopping);
        let holders = stopping.chain(ready.iter().copied()).collect::<Vec<_>>();
        let mut values = BTreeMap::new();
        for (key, writes) in &self.keys {
            let Some(last) = writes.last() else { continue };
            if holders.iter().all(|other| holds(cx, *other, *key, last)) {
                // A write of an earlier life may be concurrent with the last one.
                let rivals = writes.iter().filter(|it| it.life != last.life && it.value.is_some());
                let mut allowed: Vec<_> = rivals.chain([last]).map(|it| it.value).collect();
                // A restarted member rewrites its own keys from disk, which overwrites any unacknowledged write.
                let (writer, is_own, _) = *key;
                if writer == node && is_own && !last.is_saved && cx.facts.presence[node].has_disk {
                    allowed.push(read(cx, node, *key));
                }
                values.insert(*key, allowed);
            }
        }
        let witnesses = ready.into_iter().map(|other| (other, cx.life(other))).collect();
        let mut join = Join { witnesses, values };
        // Across a partition, the only members to copy from may be those that have missed the same writes.
        if !cx.is_quiet(cx.stage.now, false) {
            for (other, theirs) in self.joins.iter_mut().filter(|(other, _)| **other != node) {
                join.allow_for_return(cx, *other);
                theirs.allow_for_return(cx, node);
            }
        }
        self.joins.insert(node, join);
    }

    /// Whether a value was written before its writer lost a disk. It is concurrent with the later writes, and may win.
    /// That holds for a replaced value too: the write that replaced it may be gone with the disk.
    fn is_of_lost_disk(&self, cx: &Cx<'_>, writer: usize, value: u64) -> bool {
        let disk = cx.facts.wiped[writer];
        disk > 0 && self.first_values.get(&(writer, disk)).is_some_and(|first| value < *first)
    }

    /// Describes a key whose value at its writer is not allowed.
    fn wrong(&self, cx: &mut Cx<'_>, node: usize) -> Option<String> {
        if !cx.facts.presence[node].has_disk {
            return None;
        }
        let disk = cx.facts.wiped[node];
        self.keys.range((node, false, 0)..(node + 1, false, 0)).find_map(|(key, writes)| {
            let value = read(cx, node, *key);
            // A delete has no number.
            let is_of_lost_disk = value.map_or(disk > 0, |value| self.is_of_lost_disk(cx, node, value));
            cx.facts.count_if(disk > 0 && !is_of_lost_disk, Reached::KeyAfterLostDisk);
            let is_allowed = is_of_lost_disk || writes.iter().any(|write| write.value == value);
            (!is_allowed).then(|| format!("n{node} has {value:?} in {:?}, after {writes:?}", name(cx, *key)))
        })
    }
}

impl Workload for Keys {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let key = (node, cx.facts.random.chance(0.5), cx.facts.random.below(work.names));
        let (scope, name) = name(cx, key);
        let value = (read(cx, node, key).is_none() || cx.facts.random.chance(0.5)).then(|| cx.value(work.bytes));
        let accepted = cx.with(node, |services, core, now| {
            if services.disk_refusal().is_some() {
                return None;
            }
            let written: Result<_, KvError> = match &value {
                Some((_, bytes)) => core.kv_mut(now).set(scope, name.as_bytes(), bytes),
                None => core.kv_mut(now).delete(scope, name.as_bytes()),
            };
            written.ok().map(|version| (version, services.save().unwrap_or(0)))
        });
        let Some((version, ticket)) = accepted.flatten() else { return false };
        let disk = cx.facts.wiped[node];
        let writes = self
            .keys
            .entry(key)
            .or_insert_with(|| vec![Write { value: None, version: None, life: 0, ticket: 0, is_saved: true, disk }]);
        let value = value.map(|(serial, _)| serial);
        self.joins.values_mut().filter_map(|join| join.values.get_mut(&key)).for_each(|values| values.push(value));
        self.handed_over.remove(&key);
        writes.push(Write { value, version: Some(version), life: cx.life(node), ticket, is_saved: false, disk });
        true
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        if let Output::Event(Event::Kv(_)) = output {
            return self.wrong(cx, node).map_or(Ok(()), |why| Err(format!("keys: {why}")));
        }
        let Output::Saved { through, result } = output else { return Ok(()) };
        let life = cx.life(node);
        self.told.insert((node, life), *through);
        for (_, writes) in self.keys.range_mut((node, false, 0)..(node + 1, false, 0)).filter(|_| result.is_ok()) {
            let Some(last) = writes.iter_mut().rfind(|it| it.life == life && it.ticket <= *through) else { continue };
            last.is_saved = true;
            let ticket = last.ticket;
            // This write replaces only those that its writer knew. Those on a lost disk can come back from others.
            let disk = last.disk;
            writes.retain(|it| if it.life == life { it.ticket >= ticket } else { !it.is_saved || it.disk != disk });
        }
        Ok(())
    }

    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        self.first_values.entry((node, cx.facts.wiped[node])).or_insert(cx.facts.serial + 1);
        self.begin_join(cx, node);
        self.wrong(cx, node).map_or(Ok(()), |why| Err(format!("keys: after its restart {why}")))
    }

    fn ready(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        let Some(mut join) = self.joins.remove(&node) else { return Ok(()) };
        // The first host cannot tell a restart from a new cluster until the others find it. Nor can a member that
        // joins through it meanwhile.
        if let Some(first) =
            cx.live().into_iter().find(|other| cx.is_own_contact(*other) && self.joins.contains_key(other))
        {
            join.values.retain(|key, allowed| allowed.contains(&read(cx, first, *key)));
        }
        for other in cx.live().into_iter().filter(|other| self.joins.contains_key(other)) {
            join.allow_for_return(cx, other);
        }
        if join.has_witness(cx, node) && !cx.is_own_contact(node) {
            let ready = cx.ready();
            let is_quiet = cx.is_quiet(cx.stage.now, false);
            for (key, allowed) in join.values {
                cx.facts.count(Reached::KeyAtReady);
                let value = read(cx, node, key);
                let may_win = value.is_some_and(|value| self.is_of_lost_disk(cx, key.0, value));
                if may_win && versions(cx, node, key).len() > 1 {
                    continue;
                }
                // After a partition, the source may itself hold a replaced value until it has compared with a third member.
                let is_copied = |other: usize| other != node && value.is_some() && read(cx, other, key) == value;
                if !allowed.contains(&value) && (is_quiet || !ready.iter().copied().any(is_copied)) {
                    let (_, name) = name(cx, key);
                    return Err(format!("ready: n{node} is ready with {value:?} in {name}, not one of {allowed:?}"));
                }
            }
        }
        // Others may join through this member now, and get only what it has.
        for other in self.joins.values_mut() {
            other.values.retain(|key, allowed| allowed.contains(&read(cx, node, *key)));
        }
        Ok(())
    }

    fn stopped(&mut self, cx: &mut Cx<'_>, node: usize) {
        for (key, writes) in self.keys.range((node, false, 0)..(node + 1, false, 0)) {
            if let Some(last) = writes.last().filter(|last| last.life == cx.life(node)) {
                cx.facts.count(Reached::KeyAtStop);
                self.handed_over.insert(*key, last.value);
            }
        }
        let presence = cx.facts.presence[node];
        // A member that has restarted meanwhile is not a handoff target until the two have met.
        let mut staying = cx.ready();
        staying.retain(|other| cx.status(node, *other).is_some_and(Status::is_live));
        if presence.forgets() && !presence.must_hand_off && (presence.reported.keys || staying.is_empty()) {
            self.handed_over.retain(|key, value| staying.iter().any(|other| read(cx, *other, *key) == *value));
        }
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let live = cx.live();
        let differs = self.keys.iter().find_map(|(key @ (writer, ..), writes)| {
            let told = |life| self.told.get(&(*writer, life)).copied().unwrap_or(0);
            if writes.iter().any(|write| cx.runs(*writer, write.life) && write.ticket > told(write.life)) {
                return Some(format!("n{writer} has received no response to a write"));
            }
            let values = live.iter().map(|node| read(cx, *node, *key)).collect::<Vec<_>>();
            if let Some(last) = self.handed_over.get(key)
                && cx.lost_disks() == 0
                && values.iter().any(|value| value != last)
            {
                return Some(format!("{:?} is {values:?}, but was {last:?} when its writer stopped", name(cx, *key)));
            }
            values.iter().any(|value| *value != values[0]).then(|| format!("{:?} is {values:?}", name(cx, *key)))
        });
        differs.or_else(|| live.iter().find_map(|node| self.wrong(cx, *node)))
    }
}
