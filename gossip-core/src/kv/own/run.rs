//! Ties own keys to the runs of their owner.
//!
//! The plain value of a later run replaces those of earlier runs. A key with the lifetime [`THIS_RUN`] ends with its run:
//! its owner deletes it when it leaves, or in its next run. Other members drop and doubt it while the owner is not alive.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::BTreeMap;
use gossip_crdt::{Context, Dot};

use crate::identity::{Identity, NodeId};
use crate::kv::data::content::winner;
use crate::kv::data::item::{Held, Item};
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::{THIS_RUN, ends_with_run};
use crate::kv::version::generation_of;
use crate::kv::{KvMut, KvState, Scope, WriteOptions};
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Time for which the keys of a run outlast an owner that is down or unknown.
const GRACE: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(in crate::kv) struct RunKeys {
    /// The writers under which this process has written such keys. Its generation may rise meanwhile.
    writers: Vec<Identity>,
    /// The own keys to write: with the state that this run gave them, or with none if they are to be deleted.
    pending: BTreeMap<Key, Option<Item>>,
    /// The other members that may have such keys, each with the last time at which it was alive.
    owners: BTreeMap<NodeId, Instant>,
    check_at: Instant,
}

impl RunKeys {
    pub(in crate::kv) fn is_due(&self, now: Instant) -> bool {
        !self.pending.is_empty() || !self.owners.is_empty() && now >= self.check_at
    }

    pub(in crate::kv) fn poll_timeout(&self) -> Option<Instant> {
        (!self.pending.is_empty()).then_some(self.check_at)
    }

    fn is_of_this_run(&self, item: &Item) -> bool {
        item.heads().iter().any(|head| self.writers.contains(&head.writer))
    }
}

fn is_alive<P: Peer>(cx: &Cx<'_, P>, member: NodeId) -> bool {
    cx.table.find(member).is_some_and(|index| cx.table.row(index).status.is_live())
}

/// Removes the plain values of earlier runs from `merged`, the join of two states of an own key.
pub(in crate::kv) fn keep_last_run(merged: &mut Item, sides: [&Item; 2]) {
    let Some((&last, _)) = merged.content().as_register().and_then(|register| winner(register, true)) else { return };
    let is_earlier =
        |dot: &&Dot<Identity>| generation_of(dot.writer.generation) < generation_of(last.writer.generation);
    for dot in merged.dots().iter().filter(is_earlier) {
        merged.join(&Context::new(), &Item::gone(dot));
        merged.expires = sides[usize::from(!sides[0].covers(&last))].expires;
    }
}

impl<P: Peer> KvState<P> {
    /// Whether this node has dropped a key because of its owner, which is still not alive.
    pub(in crate::kv) fn is_of_ended_run(&self, cx: &Cx<'_, P>, key: &Key, item: &Item) -> bool {
        ends_with_run(item, cx.now)
            && key.owner().is_some_and(|owner| !is_alive(cx, owner))
            && item.heads().iter().all(|head| self.context.contains(head) && !self.is_sure(head))
    }

    /// Notes that this process has written a key of its run.
    pub(in crate::kv) fn note_run_writer(&mut self, writer: Identity) {
        self.run_keys.writers.retain(|known| *known != writer && self.store.shows(*known));
        self.run_keys.writers.push(writer);
    }

    /// Notes a change that has come from another member, or from the disk.
    pub(in crate::kv) fn watch_run(&mut self, cx: &Cx<'_, P>, key: &Key, before: &Item, after: &Item) {
        let Some(owner) = key.owner() else { return };
        let run = &mut self.run_keys;
        if owner != cx.me.id {
            if ends_with_run(after, cx.now) {
                run.owners.entry(owner).or_insert(cx.now);
            }
        } else if ends_with_run(before, cx.now) && run.is_of_this_run(before) && before.heads() != after.heads() {
            run.pending.entry(key.clone()).or_insert(Some(before.clone()));
            run.check_at = cx.now;
        } else if ends_with_run(after, cx.now) && !run.is_of_this_run(after) {
            // A run with a clock that is behind must not lose its value to an earlier one.
            let is_local =
                before.is_visible() && before.heads().iter().all(|head| head.writer == self.last_write.writer);
            run.pending.entry(key.clone()).or_insert(is_local.then(|| before.clone()));
            run.check_at = cx.now;
        }
    }

    fn keys_of_run(&self, owner: NodeId, now: Instant) -> Vec<Key> {
        let keys = self.store.range(&Key::range(Scope::Own(owner), b""));
        let of_run = keys.filter(|(_, held)| matches!(held, Held::Rich(item) if ends_with_run(item, now)));
        of_run.map(|(key, _)| key.clone()).collect()
    }

    fn drop_ended_runs(&mut self, cx: &mut Cx<'_, P>) {
        let mut owners = core::mem::take(&mut self.run_keys.owners);
        owners.retain(|owner, alive_at| {
            if is_alive(cx, *owner) {
                *alive_at = cx.now;
            }
            let has_left = cx.table.find(*owner).is_some_and(|index| cx.table.row(index).status == Status::Left);
            if cx.now < *alive_at + GRACE && !has_left {
                return true;
            }
            for key in self.keys_of_run(*owner, cx.now) {
                self.emit_removal(cx, &key, &self.store.open(&key).unwrap_or_default());
                self.drop_and_doubt(cx, &key);
            }
            false
        });
        self.run_keys.owners = owners;
    }
}

impl<P: Peer> KvMut<'_, P> {
    /// Ends the keys of runs that are over, and restores those of this run. A write fails only if the node is leaving, or
    /// has no room for another writer. The keys then end with their owner.
    pub(in crate::kv) fn tend_run_keys(&mut self) {
        self.state.run_keys.check_at = self.cx.now + CHECK_INTERVAL;
        self.state.drop_ended_runs(&mut self.cx);
        for (key, former) in core::mem::take(&mut self.state.run_keys.pending) {
            if let Some(former) = former {
                self.write_again(&key, &former);
            } else if self.state.store.open(&key).is_some_and(|item| ends_with_run(&item, self.cx.now)) {
                _ = self.delete(key.scope(), key.name());
            }
        }
    }

    fn write_again(&mut self, key: &Key, former: &Item) {
        let lifetime = former.expires.map(|at| at.since(self.cx.now));
        let expires = if ends_with_run(former, self.cx.now) { Some(THIS_RUN) } else { lifetime };
        let options = WriteOptions { expires, expect: None };
        if let Some((_, value)) = former.content().as_register().and_then(|register| winner(register, true)) {
            _ = self.set_with(key.scope(), key.name(), super::seen(true, value), &options);
        } else {
            #[cfg(feature = "values")]
            let _ = self.update_with(key.scope(), key.name(), &options, |it, pen| it.rewrite(pen, former.content()));
        }
    }

    /// Deletes the keys of this run, before the node leaves.
    pub(crate) fn end_run(&mut self) {
        for key in self.state.keys_of_run(self.cx.me.id, self.cx.now) {
            _ = self.delete(key.scope(), key.name());
        }
    }
}
