//! Workload that saves a committee snapshot and restores it later. All members, including former seats, must then
//! follow the new committee.
//!
//! The other workloads keep running, so they check that locks stay exclusive, fencing tokens increase, and a task with
//! `once` starts only once across the restore.

use std::collections::BTreeMap;

use gossip_committee::Committee;
use gossip_core::NodeId;
use gossip_member::Output;
use gossip_member::snapshot::Snapshot;

use super::{Alarm, Check, Cx, Reached, Workload};
use crate::scenario::spec::{Kind, Work};

#[derive(Default)]
pub(super) struct Restores {
    /// The files that wait for their restore, by the numbers of their alarms.
    files: BTreeMap<u64, Vec<u8>>,
    /// The version of each agreed key in the last restored snapshot.
    versions: BTreeMap<String, u64>,
    failure: Option<String>,
}

impl Workload for Restores {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let saved = cx.with(node, |services, core, now| Snapshot::begin(services, core, now, false));
        let Some(snapshot) = saved.flatten() else { return false };
        let number = cx.serial();
        self.files.insert(number, snapshot.to_bytes());
        cx.after(work.lasts, node, Alarm::Workload(Kind::Restore, number));
        true
    }

    fn alarm(&mut self, cx: &mut Cx<'_>, node: usize, number: u64) {
        let Some(file) = self.files.remove(&number) else { return };
        if let Err(why) = self.restore(cx, node, &file) {
            self.failure = Some(format!("committee: n{node} cannot restore its snapshot: {why}"));
        }
    }

    fn hear(&mut self, _: &mut Cx<'_>, _: usize, _: &Output<u64>) -> Check {
        Ok(())
    }

    fn watch(&mut self, _: &mut Cx<'_>) -> Check {
        self.failure.take().map_or(Ok(()), Err)
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        for node in cx.live() {
            if cx.follows_replaced_committee(node) {
                return Some(format!("n{node} follows a committee that a restore has replaced"));
            }
            let lacking = cx.committee(node, |committee| {
                let keys = &committee.machine()?.keys;
                let is_lacking = |name: &str, saved: u64| keys.get(name).is_none_or(|key| key.version < saved);
                self.versions.iter().find(|(name, saved)| is_lacking(name, **saved))
            });
            if let Some((name, _)) = lacking.flatten() {
                return Some(format!("n{node} is missing the restored key {name}"));
            }
        }
        None
    }
}

impl Restores {
    /// Restores a file. The first three live members get the seats.
    fn restore(&mut self, cx: &mut Cx<'_>, node: usize, file: &[u8]) -> Result<(), String> {
        let Some(saved) = Snapshot::from_bytes(file).map_err(|error| error.to_string())?.committee else {
            return Ok(());
        };
        let written = saved.keys.iter().filter(|(name, _)| !name.starts_with('_'));
        self.versions = written.map(|(name, key)| (name.clone(), key.version)).collect();
        let has_majority = cx.can_decide();
        cx.facts.count(if has_majority { Reached::Restore } else { Reached::RestoreWithoutMajority });

        let seats: Vec<NodeId> = cx.live().into_iter().take(3).map(|seat| cx.facts.ids[seat]).collect();
        let restored = cx.with(node, |services, core, now| saved.restore(services, core, now, Some(&seats)));
        restored.transpose().map_err(|error| error.to_string())?;
        let new = cx.committee(node, Committee::id).flatten();
        let former = std::mem::replace(&mut cx.facts.committee, new);
        cx.facts.replaced.extend(former);
        Ok(())
    }
}

impl Cx<'_> {
    pub(super) fn follows_replaced_committee(&mut self, node: usize) -> bool {
        self.committee(node, Committee::id).flatten().is_some_and(|id| self.facts.replaced.contains(&id))
    }
}
