//! Hides the ephemeral keys of a member's earlier runs, and drops those of members that have stopped.
//!
//! The news of a restart usually arrives before the new run's deletions. A key is therefore hidden from readers as soon
//! as the member table has a higher generation than the key's writer. The key stays in the store and is replicated as
//! usual, so that the new run finds and deletes it.
//!
//! A running member that raises its generation writes its keys again (see `ephemeral`). A member on 0.1.8 does not, so
//! hidden keys are shown again if the owner's fingerprint proves that it has them and does not delete them.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeMap, BTreeSet, SmallVec};

use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::join::Visibility;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::ends_with_run;
use crate::kv::version::{MAX_WRITER_GENERATION, generation_of};
use crate::kv::{KvState, Scope, Version};
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// How long this node keeps another member's ephemeral keys after that member is declared down or becomes unknown.
const GRACE: Duration = Duration::from_secs(60);
/// Stands for the generation of a run that the member table does not list yet.
const NEXT_GENERATION: u64 = u64::MAX;

/// Tracks which ephemeral keys belong to the current run of their owner.
#[derive(Debug, Default)]
pub(in crate::kv) struct Runs {
    /// The other members that may have ephemeral keys.
    owners: BTreeMap<NodeId, Owner>,
    /// The stored keys that readers must not see.
    pub(in crate::kv) hidden: BTreeSet<Key>,
    /// How often a key was hidden or shown without a change to the store.
    pub(in crate::kv) revision: u64,
    /// The revision of the member table that `owners` reflects.
    table_revision: u64,
}

impl Runs {
    pub(super) fn has_owners(&self) -> bool {
        !self.owners.is_empty()
    }
}

#[derive(Debug, Default)]
struct Owner {
    /// When the member was last known to be alive.
    alive_at: Instant,
    /// The member's generation in the member table, or 0 if it has never been listed.
    generation: u64,
    /// The last generation in which a writer is known to have run, if its versions do not show that generation.
    writers: BTreeMap<Identity, u64>,
    /// When the member's fingerprint first showed that it has all of its hidden keys.
    matched_at: Option<Instant>,
}

impl Owner {
    fn last_generation_of(&self, writer: Identity) -> u64 {
        self.writers.get(&writer).copied().unwrap_or(generation_of(writer.generation))
    }

    fn has_ended(&self, writer: Identity) -> bool {
        self.last_generation_of(writer) < self.generation
    }

    /// Infers the generation of a writer whose versions are capped at [`MAX_WRITER_GENERATION`]. The first such writer
    /// of a live member belongs to its current generation, and any other to its next one.
    fn infer_generation(&mut self, writer: Identity, is_alive: bool) {
        if generation_of(writer.generation) < MAX_WRITER_GENERATION || self.writers.contains_key(&writer) {
            return;
        }
        let is_first = !self.writers.values().any(|generation| *generation == self.generation);
        let is_current = is_first && is_alive && self.generation >= MAX_WRITER_GENERATION;
        self.writers.insert(writer, if is_current { self.generation } else { NEXT_GENERATION });
    }
}

fn is_alive<P: Peer>(cx: &Cx<'_, P>, member: NodeId) -> bool {
    cx.table.find(member).is_some_and(|index| cx.table.row(index).status.is_live())
}

/// Returns the writers of a key's plain values, or of the latest writes to a typed key.
fn writers_of(item: &Item) -> SmallVec<Identity, 2> {
    match item.content().as_register() {
        Some(register) => register.values().map(|(dot, ..)| dot.writer).collect(),
        None => item.heads().iter().map(|head| head.writer).collect(),
    }
}

impl<P: Peer> KvState<P> {
    /// Whether `item` is an ephemeral key that this node dropped because its owner was not alive, and the owner has not
    /// returned.
    pub(in crate::kv) fn is_of_ended_run(&self, cx: &Cx<'_, P>, key: &Key, item: &Item) -> bool {
        ends_with_run(item, cx.now)
            && key.owner().is_some_and(|owner| !is_alive(cx, owner))
            && item.heads().iter().all(|head| self.context.contains(head) && !self.is_resolved(head))
    }

    /// Records that another member's ephemeral key is about to be stored, and returns whether it must be hidden.
    pub(super) fn track_remote_key(&mut self, cx: &mut Cx<'_, P>, id: NodeId, item: &Item) -> bool {
        self.runs.owners.entry(id).or_insert_with(|| Owner { alive_at: cx.now, ..Owner::default() });
        self.follow_generation(cx, id);
        let Some(owner) = self.runs.owners.get_mut(&id) else { return false };

        let writers = writers_of(item);
        writers.iter().for_each(|writer| owner.infer_generation(*writer, is_alive(cx, id)));
        let has_ended = writers.iter().any(|writer| owner.has_ended(*writer));
        if has_ended {
            owner.matched_at = None;
        }
        has_ended
    }

    /// Whether `writer` belongs to a generation of its member that the member table does not list yet.
    pub(super) fn is_ahead_of_table(&self, writer: Identity) -> bool {
        self.runs.owners.get(&writer.id).is_some_and(|owner| owner.last_generation_of(writer) > owner.generation)
    }

    /// Whether the member table has changed since the last call to [`Self::follow_generations`].
    pub(crate) fn is_behind_table(&self, table_revision: u64) -> bool {
        self.runs.table_revision != table_revision
    }

    /// Hides the ephemeral keys of the members whose generation has changed in the member table.
    pub(crate) fn follow_generations(&mut self, cx: &mut Cx<'_, P>) {
        let since = core::mem::replace(&mut self.runs.table_revision, cx.table.revision());
        if !self.runs.has_owners() {
            return;
        }
        let changed: SmallVec<NodeId, 4> = match cx.table.changed_since(since) {
            Some(rows) => rows.map(|index| cx.table.row(index).member.id).collect(),
            None => self.runs.owners.keys().copied().collect(),
        };
        changed.iter().for_each(|id| self.follow_generation(cx, *id));
    }

    fn follow_generation(&mut self, cx: &mut Cx<'_, P>, id: NodeId) {
        let Some((owner, index)) = self.runs.owners.get_mut(&id).zip(cx.table.find(id)) else { return };
        let generation = cx.table.row(index).member.generation;
        if generation == owner.generation {
            return;
        }
        owner.generation = generation;
        owner.matched_at = None;
        owner.writers.values_mut().filter(|known| **known == NEXT_GENERATION).for_each(|known| *known = generation);
        self.update_hidden_keys(cx, id);
    }

    /// Handles a fingerprint of `sender` that matches this node's, and so proves that the sender has all hidden keys.
    ///
    /// A member deletes the keys of its earlier runs at its next timer, so one match may predate that. If a later
    /// fingerprint matches too, the keys belong to the running process.
    pub(in crate::kv) fn confirm_hidden_keys(&mut self, cx: &mut Cx<'_, P>, sender: Identity) {
        let range = || Key::new(Scope::Own(sender.id), b"")..;
        let is_senders = |key: &&Key| key.owner() == Some(sender.id);
        if self.runs.hidden.is_empty() || self.runs.hidden.range(range()).next().filter(is_senders).is_none() {
            return;
        }
        let Some(owner) = self.runs.owners.get_mut(&sender.id) else { return };
        if owner.generation != sender.generation
            || cx.now < *owner.matched_at.get_or_insert(cx.now) + cx.config.membership.probe_timeout
        {
            return;
        }

        for item in self.runs.hidden.range(range()).take_while(is_senders).filter_map(|key| self.store.view(key)) {
            owner.writers.extend(writers_of(&item).iter().map(|writer| (*writer, sender.generation)));
        }
        self.update_hidden_keys(cx, sender.id);
    }

    /// Hides or shows each ephemeral key of a member, and reports the changes like deletions and writes.
    fn update_hidden_keys(&mut self, cx: &mut Cx<'_, P>, id: NodeId) {
        for key in self.keys_of_run(id, cx.now) {
            let Some((owner, item)) = self.runs.owners.get(&id).zip(self.store.view(&key)) else { continue };
            let has_ended = writers_of(&item).iter().any(|writer| owner.has_ended(*writer));
            if has_ended == self.runs.hidden.contains(&key) {
                continue;
            }
            let Some(version) = item.heads().last().map(Version::from) else { continue };

            self.runs.revision += 1;
            self.emit_key_event(cx, &key, version, Visibility { before: has_ended, after: !has_ended });
            if has_ended {
                self.runs.hidden.insert(key);
            } else {
                self.runs.hidden.remove(&key);
            }
        }
    }

    /// Drops the ephemeral keys of the members that have left, or have not been alive for [`GRACE`].
    pub(super) fn drop_ended_runs(&mut self, cx: &mut Cx<'_, P>) {
        let mut ended = Vec::new();
        self.runs.owners.retain(|id, owner| {
            if is_alive(cx, *id) {
                owner.alive_at = cx.now;
            }
            owner.writers.retain(|writer, known| *known == owner.generation || self.store.references_writer(*writer));

            let has_left = cx.table.find(*id).is_some_and(|index| cx.table.row(index).status == Status::Left);
            let has_ended = has_left || cx.now >= owner.alive_at + GRACE;
            if has_ended {
                ended.push(*id);
            }
            !has_ended
        });

        for id in ended {
            for key in self.keys_of_run(id, cx.now) {
                self.emit_removal(cx, &key, &self.store.open(&key).unwrap_or_default());
                self.drop_and_doubt(cx, &key);
            }
        }
    }
}
