//! Writes and deletes of own and shared keys. An answered write is there after any restart, an answered delete stays, and
//! all members end with the same values. Each key has one writer: scenarios of plain nodes check races.

use std::collections::BTreeMap;

use gossip_core::Event;
use gossip_core::kv::{KvError, Scope};
use gossip_member::Output;

use super::{Check, Cx, Workload, serial_of};
use crate::scenario::spec::Work;

/// The writer of a key, whether the key is its own, and its number.
type Key = (usize, bool, usize);

#[derive(Default)]
pub(super) struct Keys {
    /// By key: the writes that may be its last one.
    keys: BTreeMap<Key, Vec<Write>>,
    /// By member and life: the last ticket with an outcome.
    told: BTreeMap<(usize, usize), u64>,
}

#[derive(Debug)]
struct Write {
    /// The number of the value, or `None` for a delete.
    value: Option<u64>,
    life: usize,
    ticket: u64,
    /// Whether the writer's disk has it. A write that it may lack can come back from others at any time.
    is_saved: bool,
}

fn name(cx: &Cx<'_>, (node, is_own, number): Key) -> (Scope, String) {
    (if is_own { Scope::Own(cx.facts.ids[node]) } else { Scope::Shared }, format!("n{node}.k{number}"))
}

/// The value of a key at a member. A value that nobody wrote has the number 0.
fn read(cx: &mut Cx<'_>, node: usize, key: Key) -> Option<u64> {
    let (scope, name) = name(cx, key);
    cx.with(node, |_, core, _| core.kv().get(scope, name.as_bytes()).map(|it| serial_of(it.value).unwrap_or(0)))?
}

impl Keys {
    /// Describes a key whose value at its writer is not allowed. A lost disk ends the promise.
    fn wrong(&self, cx: &mut Cx<'_>, node: usize) -> Option<String> {
        if cx.facts.wiped[node] > 0 {
            return None;
        }
        self.keys.range((node, false, 0)..(node + 1, false, 0)).find_map(|(key, writes)| {
            let value = read(cx, node, *key);
            let is_allowed = writes.iter().any(|write| write.value == value);
            (!is_allowed).then(|| format!("n{node} has {value:?} in {:?}, after {writes:?}", name(cx, *key)))
        })
    }
}

impl Workload for Keys {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let key = (node, cx.facts.random.chance(0.5), cx.facts.random.below(work.names));
        let (scope, name) = name(cx, key);
        let value = (read(cx, node, key).is_none() || cx.facts.random.chance(0.5)).then(|| cx.value(work.bytes));
        let ticket = cx.with(node, |services, core, now| {
            if services.disk_refusal().is_some() {
                return None;
            }
            let written: Result<_, KvError> = match &value {
                Some((_, bytes)) => core.kv_mut(now).set(scope, name.as_bytes(), bytes),
                None => core.kv_mut(now).delete(scope, name.as_bytes()),
            };
            written.ok().and_then(|_| services.save())
        });
        let Some(ticket) = ticket.flatten() else { return false };
        let writes =
            self.keys.entry(key).or_insert_with(|| vec![Write { value: None, life: 0, ticket: 0, is_saved: true }]);
        writes.push(Write { value: value.map(|(serial, _)| serial), life: cx.life(node), ticket, is_saved: false });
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
            writes.retain(|it| if it.life == life { it.ticket >= ticket } else { !it.is_saved });
        }
        Ok(())
    }

    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        self.wrong(cx, node).map_or(Ok(()), |why| Err(format!("keys: after its restart {why}")))
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let live = cx.live();
        let differs = self.keys.iter().find_map(|(key @ (writer, ..), writes)| {
            let told = |life| self.told.get(&(*writer, life)).copied().unwrap_or(0);
            if writes.iter().any(|write| cx.runs(*writer, write.life) && write.ticket > told(write.life)) {
                return Some(format!("n{writer} has no answer to a write"));
            }
            let values = live.iter().map(|node| read(cx, *node, *key)).collect::<Vec<_>>();
            values.iter().any(|value| *value != values[0]).then(|| format!("{:?} is {values:?}", name(cx, *key)))
        });
        differs.or_else(|| live.iter().find_map(|node| self.wrong(cx, *node)))
    }
}
