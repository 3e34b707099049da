//! The process on a simulated machine. It reports its node's events and state to the trace.

use std::collections::BTreeSet;

use gossip_core::kv::{Entry, Kv, StoredKey};
use gossip_core::{Event, Instant, Layer, MemberChange, MemberEvent, Node, Status};

use super::stage::{Stage, Trace};
use crate::trace::{Held, Observation};

/// A running process.
pub(super) struct Process<L> {
    pub(super) node: Node<u64>,
    pub(super) layer: L,
    pub(super) generation: u64,
    pub(super) leaving: bool,
    pub(super) left: bool,
    /// The node was asked to leave while it was suspended.
    pub(super) leaves_later: bool,
    /// Revision of the member table that the trace reflects.
    pub(super) revision: u64,
    /// Events were lost since the trace was last compared with the node.
    pub(super) lagged: bool,
    /// Neighbours in the broadcast overlay, as last reported to the trace.
    pub(super) neighbours: Vec<usize>,
    /// Members reported as flapping. Nodes report no suspicions of them.
    pub(super) flapping: BTreeSet<usize>,
    /// The valid wake-up in the queue. A later deadline is scheduled only after it.
    pub(super) wake: Option<Instant>,
    pub(super) spins: (Instant, u32),
}

impl<L: Layer<u64>> Process<L> {
    pub(super) fn new(node: Node<u64>, layer: L, generation: u64) -> Self {
        Self {
            node,
            layer,
            generation,
            leaving: false,
            left: false,
            leaves_later: false,
            revision: 0,
            lagged: false,
            neighbours: Vec::new(),
            flapping: BTreeSet::new(),
            wake: None,
            spins: (Instant::FAR_FUTURE, 0),
        }
    }

    /// The next deadline of the node or its layer.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.node.poll_timeout().into_iter().chain(self.layer.poll_timeout()).min()
    }

    /// Hands all events of the node to the trace and to the layer. Returns whether there were any.
    pub(super) fn take_events(&mut self, number: usize, stage: &mut Stage, now: Instant) -> Result<bool, String> {
        let (is_traced, mut any) = (stage.trace == Trace::All, false);
        while let Some(event) = self.node.poll_event() {
            any = true;
            if is_traced {
                self.take_event(number, stage, &event)?;
            }
            self.layer.handle_event(&mut self.node, now, &event);
        }
        if is_traced {
            self.keep_up(number, stage)?;
        }
        Ok(any)
    }

    fn take_event(&mut self, number: usize, stage: &mut Stage, event: &Event<u64>) -> Result<(), String> {
        match event {
            Event::Members(batch) => batch.iter().for_each(|change| self.take_change(number, stage, change)),
            Event::Left => self.left = true,
            Event::Broadcast(message) => {
                if self.node.broadcasts().topics().is_some_and(|mut topics| !topics.any(|of| of == message.topic())) {
                    return Err(format!(
                        "delivered the message {:?}, to whose topic it does not subscribe",
                        message.id
                    ));
                }
                let age = self.node.broadcasts().age(message.id);
                let (message, hops) = (stage.ledger.check_message(message)?, message.hops);
                if let Some(age) = age {
                    stage.check_age(message, age)?;
                }
                stage.observe(&Observation::Delivered { message, node: number, hops });
            }
            Event::Kv(change) => {
                let write = stage.ledger.write_of(change.scope, &change.key, change.version)?;
                // The event names only one of several concurrent writes.
                let versions = self.node.kv().versions(change.scope, &change.key);
                if versions.is_empty() {
                    stage.observe(&Observation::Gone { write, node: number });
                }
                for version in versions {
                    let write = stage.ledger.write_of(change.scope, &change.key, version)?;
                    stage.observe(&Observation::Applied { write, node: number });
                }
            }
            Event::Lagged(_) => self.lagged = true,
            _ => {}
        }
        Ok(())
    }

    fn take_change(&mut self, number: usize, stage: &mut Stage, event: &MemberEvent<u64>) {
        let Some(subject) = stage.number(event.id) else { return };
        if subject == number {
            return;
        }
        let MemberEvent { generation, incarnation, change, .. } = *event;
        if change == MemberChange::Flapping {
            self.flapping.insert(subject);
        }
        // A changed address or metadata says nothing about liveness.
        if change != MemberChange::Updated {
            stage.observe(&Observation::Reported { observer: number, subject, generation, incarnation, change });
        }
        let held = self.held(stage, subject);
        stage.observe(&Observation::Row { observer: number, subject, held });
    }

    /// Reports changes of the member table and of the node's identity for which there are no events.
    fn keep_up(&mut self, number: usize, stage: &mut Stage) -> Result<(), String> {
        let generation = self.node.identity().generation;
        if generation != self.generation {
            self.generation = generation;
            stage.observe(&Observation::GenerationRaised { node: number, generation });
        }
        if stage.watches_neighbours()
            && !self.node.neighbours().map(|peer| *peer as usize).eq(self.neighbours.iter().copied())
        {
            self.neighbours = self.node.neighbours().map(|peer| *peer as usize).collect();
            stage.observe(&Observation::Neighbours { node: number, of: &self.neighbours });
        }
        let (revision, others) = (self.node.members().revision(), self.node.members().len() - 1);
        // Events report each change of a member's state, but not that it was forgotten. Then the table shrinks.
        let forgot = revision != self.revision && others != stage.metrics().cluster().size(number);
        self.revision = revision;
        if forgot || self.lagged {
            self.rescan(number, stage);
        }
        if std::mem::take(&mut self.lagged) {
            self.reread(number, stage)?;
        }
        Ok(())
    }

    /// Reads the whole map, like an application that has missed events.
    fn reread(&self, number: usize, stage: &mut Stage) -> Result<(), String> {
        for (scope, key, write) in stage.ledger.keys() {
            let versions = self.node.kv().versions(scope, &key);
            if versions.is_empty() {
                stage.observe(&Observation::Gone { write, node: number });
            }
            for version in versions {
                let write = stage.ledger.write_of(scope, &key, version)?;
                stage.observe(&Observation::Applied { write, node: number });
            }
        }
        Ok(())
    }

    /// Reports each row that differs from the trace. Returns how many of them events should have reported.
    pub(super) fn rescan(&self, number: usize, stage: &mut Stage) -> usize {
        let mut changed = 0;
        for subject in (0..stage.nodes()).filter(|subject| *subject != number) {
            let held = self.held(stage, subject);
            let known = stage.metrics().cluster().row(number, subject);
            if known != held.map(|held: Held| (held.status, held.generation)) {
                let is_doubt = held.is_some_and(|held| {
                    held.status == Status::Suspect && known == Some((Status::Alive, held.generation))
                });
                changed += usize::from(!is_doubt || !self.flapping.contains(&subject));
                stage.observe(&Observation::Row { observer: number, subject, held });
            }
        }
        changed
    }

    fn held(&self, stage: &Stage, subject: usize) -> Option<Held> {
        let member = self.node.members().get(stage.id(subject))?;
        Some(Held { status: member.status, generation: member.generation, incarnation: member.incarnation })
    }
}

/// Returns the writes that make up a node's map. Concurrent writes of a key are all included.
pub(super) fn live_writes(kv: Kv<'_>, stage: &Stage) -> Result<Vec<usize>, String> {
    let mut writes = Vec::new();
    for entry in kv.iter() {
        for (version, value) in kv.siblings(entry.scope, entry.key) {
            writes.push(stage.ledger.check_entry(&Entry { version, value: &value, ..entry })?);
        }
    }
    for held in changed(kv) {
        writes.extend(stage.ledger.check_content(held.scope(), held.key(), &held.content())?);
    }
    Ok(writes)
}

/// Returns the last changes of all counters and sets.
pub(super) fn last_changes(kv: Kv<'_>, stage: &Stage) -> Result<Vec<usize>, String> {
    let versions = changed(kv).flat_map(|held| held.versions().into_iter().map(move |version| (held, version)));
    versions.map(|(held, version)| stage.ledger.write_of(held.scope(), held.key(), version)).collect()
}

/// The keys that hold a counter or a set.
fn changed(kv: Kv<'_>) -> impl Iterator<Item = StoredKey<'_>> {
    kv.keys(None, b"").filter(|held| held.entry().is_none())
}
