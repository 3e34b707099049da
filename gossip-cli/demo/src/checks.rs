//! Convergence checks that the demo's phases wait for, with progress counts per member.

use gossip_core::broadcast::MessageId;
use gossip_core::kv::Scope;
use gossip_core::{NodeId, Status};

use crate::fleet::Fleet;
use gossip_cli_common::catalogue::Entry;

/// Number of conditions that hold, out of `total`. `missing` describes the others in words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) done: usize,
    pub(crate) total: usize,
    pub(crate) missing: Vec<String>,
}

impl Progress {
    pub(crate) fn complete(&self) -> bool {
        self.done == self.total
    }

    /// Adds the progress of one member.
    fn add(&mut self, name: &str, done: usize, total: usize, what: &str) {
        self.done += done;
        self.total += total;
        if done < total {
            self.missing.push(format!("{name} has {done} of {total} {what}"));
        }
    }

    pub(crate) fn and(mut self, other: Self) -> Self {
        self.done += other.done;
        self.total += other.total;
        self.missing.extend(other.missing);
        self
    }
}

/// Checks that every running member sees every running member alive, in its current generation.
pub(crate) fn all_alive(fleet: &Fleet) -> Progress {
    let identities: Vec<_> = fleet.running().map(|(_, member, _)| member.identity).collect();
    let mut progress = Progress::default();
    for (_, member, handle) in fleet.running() {
        let seen = handle.with(|node, _| {
            let members = node.members();
            let alive = |id: NodeId, generation| {
                let found = members.get(id);
                found.is_some_and(|found| found.status == Status::Alive && found.generation == generation)
            };
            identities.iter().filter(|identity| alive(identity.id, identity.generation)).count()
        });
        progress.add(&member.name, seen, identities.len(), "members alive");
    }
    progress
}

/// Checks that every running member sees the killed members down.
pub(crate) fn all_down(fleet: &Fleet, victims: &[usize]) -> Progress {
    let mut progress = Progress::default();
    for (_, member, handle) in fleet.running() {
        let seen = handle.with(|node, _| {
            let members = node.members();
            let down = |victim: &&usize| {
                let found = members.get(fleet.members[**victim].identity.id);
                found.is_some_and(|found| found.status == Status::Down)
            };
            victims.iter().filter(down).count()
        });
        progress.add(&member.name, seen, victims.len(), "killed members down");
    }
    progress
}

/// Checks that every running member except the sender has delivered the message.
pub(crate) fn all_delivered(fleet: &Fleet, sender: usize, message: MessageId) -> Progress {
    let mut progress = Progress::default();
    for (index, member, _) in fleet.running().filter(|(index, ..)| *index != sender) {
        progress.add(&member.name, usize::from(fleet.has_delivered(index, message)), 1, "messages");
    }
    progress
}

/// Checks that no running member holds any of these keys.
pub(crate) fn all_gone(fleet: &Fleet, entries: &[Entry]) -> Progress {
    let mut progress = Progress::default();
    for (_, member, handle) in fleet.running() {
        let gone = handle.with(|node, _| {
            let kv = node.kv();
            entries.iter().filter(|(key, _)| kv.get(Scope::Shared, key.as_bytes()).is_none()).count()
        });
        progress.add(&member.name, gone, entries.len(), "deleted keys gone");
    }
    progress
}

/// Counts the entries that each member holds, and counts again only after the member's map has changed.
#[derive(Default)]
pub(crate) struct Holdings {
    counted: Vec<Option<Count>>,
}

#[derive(Clone, Copy)]
struct Count {
    generation: u64,
    revision: u64,
    held: usize,
}

impl Holdings {
    /// Checks that every running member holds all of these entries.
    pub(crate) fn all_held(&mut self, fleet: &Fleet, entries: &[Entry]) -> Progress {
        self.counted.resize(fleet.members.len(), None);
        let mut progress = Progress::default();
        for (index, member, handle) in fleet.running() {
            let generation = member.identity.generation;
            let revision = handle.with(|node, _| node.kv().revision());
            let known = self.counted[index]
                .filter(|count| (count.generation, count.revision) == (generation, revision))
                .map(|count| count.held);
            let held = known.unwrap_or_else(|| held(handle, entries));
            self.counted[index] = Some(Count { generation, revision, held });
            progress.add(&member.name, held, entries.len(), "entries");
        }
        progress
    }
}

fn held(handle: &gossip_handle::Handle<std::net::SocketAddr>, entries: &[Entry]) -> usize {
    handle.with(|node, _| {
        let kv = node.kv();
        let equal = |(key, value): &&Entry| {
            kv.get(Scope::Shared, key.as_bytes()).is_some_and(|entry| entry.value == value.as_bytes())
        };
        entries.iter().filter(equal).count()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_names_who_misses_what() {
        let mut progress = Progress::default();
        progress.add("node-1", 3, 3, "entries");
        progress.add("node-2", 1, 3, "entries");
        assert!(!progress.complete());
        assert_eq!((progress.done, progress.total), (4, 6));
        assert_eq!(progress.missing, ["node-2 has 1 of 3 entries"]);
    }
}
