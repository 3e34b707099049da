//! Before a task without retries starts, persists the owner's [claim](crate::rules::claims) on it locally and on the
//! replicas, so that no other owner starts it again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::rules::claims::{Claim, Claims};
use crate::rules::holders::Holders;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Claimed, Message};

/// Time after which a start stops waiting for a live replica, provided that another one has confirmed the claim.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a task in [`Message::Claims`], excluding its claims but including a share of the message header.
const ITEM_OVERHEAD: usize = 44;

/// Hooks for `gossip-member`.
impl Tasks {
    /// Enables claims. The caller must report each save with [`Tasks::handle_saved`], and grant a permit again if its
    /// claim [is withdrawn](Tasks::is_withdrawn). Call this before restoring tasks.
    pub fn support_claims(&mut self) {
        self.owner.starts.has_driver_support = true;
    }

    /// Reports that no save is in flight, and whether all changes from [`Tasks::save_changes`] are on disk.
    pub fn handle_saved<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, is_stored: bool) {
        let starts = &mut self.owner.starts;
        let saves = &mut starts.saves;
        let reported = if is_stored { core::mem::replace(&mut saves.stored, saves.begun) } else { saves.finished };
        saves.finished = saves.begun;

        let mut awaited = starts.by_task.values().map(|start| start.save).chain(starts.responses.values().copied());
        if awaited.any(|save| save > reported && save <= saves.finished) {
            self.run_command(node, now, |_| ());
        }
    }

    /// The claim under which this member asks for a task's permit.
    pub fn claim(&self, id: TaskId) -> Option<Claim> {
        self.store.get(id)?.open_own_claim()
    }

    /// Returns whether the permit granted under this claim is unused and will never be used.
    pub fn is_withdrawn(&self, id: TaskId, claim: Claim) -> bool {
        self.store.get(id).and_then(|record| record.claims.as_ref()).is_some_and(|claims| claims.is_withdrawn(claim))
    }
}

impl Tasks {
    /// Returns the number of the save that will contain all changes so far, or 0 if nothing waits for a disk.
    pub(super) fn next_save(&self) -> u64 {
        let starts = &self.owner.starts;
        match &self.store.unsaved_ids {
            Some(unsaved) if starts.has_driver_support => starts.saves.begun + u64::from(!unsaved.is_empty()),
            _ => 0,
        }
    }

    /// Sends the claims and responses that are due, and permits the starts whose claims are recorded.
    pub(super) fn exchange_claims(&mut self) {
        let mut outgoing: BTreeMap<(NodeId, bool), Vec<TaskId>> = BTreeMap::new();
        let finished = self.owner.starts.saves.finished;
        self.owner.starts.responses.retain(|(owner, id), save| {
            if *save <= finished {
                outgoing.entry((*owner, true)).or_default().push(*id);
            }
            *save > finished
        });

        let awaited = self.owner.starts.by_task.iter().filter(|(_, start)| !start.is_granted).map(|(id, _)| *id);
        let claimed = awaited.filter(|id| self.store.get(*id).is_some_and(Record::records_its_start));
        for id in claimed.collect::<Vec<_>>() {
            if let Some(number) =
                self.advance_claim(id, |replica| outgoing.entry((replica, false)).or_default().push(id))
            {
                self.handle_permit(id, number, true);
            }
        }
        for ((to, is_response), ids) in outgoing {
            self.send_claims(to, is_response, ids);
        }
    }

    /// Calls `ask` for each replica that should be sent the claim now. Returns the start number once the task may
    /// start.
    fn advance_claim(&mut self, id: TaskId, mut ask: impl FnMut(NodeId)) -> Option<u32> {
        let keepers = self.cluster.replica_set(id.origin.id);
        let replicas = || keepers.iter().skip(1).map(|keeper| keeper.id);
        replicas().for_each(|replica| _ = self.version(replica));
        let record = self.store.get(id)?;
        let needs_all_holders = !self.owner.authority.wins_partition(self.ownership(id), record);
        let starts = &mut self.owner.starts;
        let start = starts.by_task.get_mut(&id)?;

        // If the local write has failed, a replica's confirmation is sufficient.
        let has_witness = !start.confirmed.is_empty();
        let mut is_recorded = start.save <= if has_witness { starts.saves.finished } else { starts.saves.stored };
        for replica in replicas() {
            let missing = record.missing_copies.iter().find(|missing| missing.keeper == replica);
            // It may have an old copy, and would start the task again if it became the owner.
            is_recorded &= !self.handshakes.is_outdated(replica);
            // A member without a copy will not assume that the task has not started.
            let is_exempt = missing.is_some_and(|missing| missing.is_refused);
            if is_exempt || start.confirmed.contains(&replica) {
                continue;
            }
            let is_silent = start.since + CONFIRMATION_TIMEOUT <= self.now;
            if (missing.is_none() || is_silent) && !start.asked.contains(&replica) {
                start.asked.push(replica);
                ask(replica);
            }
            starts.silent.extend(is_silent.then_some(replica));
            is_recorded &= has_witness && starts.silent.contains(&replica) && !needs_all_holders;
        }

        let is_keeper = |holder: &NodeId| keepers.iter().any(|keeper| keeper.id == *holder);
        for holder in record.holders.iter().map(|it| it.id).filter(|it| needs_all_holders && !is_keeper(it)) {
            if start.confirmed.contains(&holder) || start.without_copy.contains(&holder) {
                continue;
            }
            if !start.asked.contains(&holder) {
                start.asked.push(holder);
                ask(holder);
            }
            is_recorded = false;
        }
        is_recorded.then_some(record.starts.saturating_add(1))
    }

    pub(super) fn send_claims(&mut self, to: NodeId, is_response: bool, ids: Vec<TaskId>) {
        let claimed = |id| {
            let record = self.store.get(id)?;
            Some(Claimed { id, claims: record.claims.clone()?, holders: record.holders.clone() })
        };
        let tasks: Vec<Claimed> = ids.into_iter().filter_map(claimed).collect();
        let longest = tasks.iter().map(|it| it.claims.encode().len() + it.holders.encode().len()).max().unwrap_or(0);
        for tasks in tasks.chunks((self.lanes.datagram / (ITEM_OVERHEAD + longest)).max(1)) {
            self.queue_message(to, &Message::Claims { is_response, tasks: tasks.into() }, Sent::FireAndForget);
        }
    }

    /// Merges a peer's claims. An owner that learns of a competing claim withdraws its own.
    pub(crate) fn handle_claims(&mut self, from: NodeId, is_response: bool, tasks: Vec<Claimed>) {
        self.owner.starts.silent.remove(&from);
        for Claimed { id, claims, holders } in tasks {
            let asks_for_approval = !is_response && claims.open().next().is_none();
            if asks_for_approval && !self.approves(from, id) {
                continue;
            }
            if is_response {
                self.handle_approval(from, id);
            }
            if is_response && claims == Claims::default() {
                self.handle_missing_copy(from, id);
                continue;
            }
            let record = match self.store.get(id) {
                Some(record) if !record.has_ended() => record.clone(),
                _ if is_response => continue,
                Some(_) => {
                    self.outbox.queue_copies(from, [id]);
                    continue;
                }
                None => {
                    self.report_missing_copy(from, id);
                    continue;
                }
            };
            let has_own_claim = claims.open().any(|claim| Some(claim) == record.own_claim);
            let is_new = self.merge_record(id, Record { claims: Some(claims), holders, ..record });

            if asks_for_approval {
                // An approval records nothing, so it does not wait for the disk.
                self.owner.starts.responses.entry((from, id)).or_insert(0);
            } else if !is_response {
                if is_new || !self.owner.starts.responses.contains_key(&(from, id)) {
                    self.owner.starts.responses.insert((from, id), self.next_save());
                }
            } else if let Some(start) = self.owner.starts.by_task.get_mut(&id).filter(|_| has_own_claim) {
                start.confirmed.retain(|replica| *replica != from);
                start.confirmed.push(from);
            }
        }
    }

    /// Responds to a claim on a task that this member does not have.
    fn report_missing_copy(&mut self, owner: NodeId, id: TaskId) {
        if let Some(tombstone) = self.tombstone_of(id) {
            return self.send_tombstones(owner, &[tombstone]);
        }
        let nothing = Claimed { id, claims: Claims::default(), holders: Holders::default() };
        let response = Message::Claims { is_response: true, tasks: [nothing].into() };
        self.queue_message(owner, &response, Sent::FireAndForget);
    }

    /// Handles a member's report that it has no copy. Only a current replica is sent one.
    fn handle_missing_copy(&mut self, member: NodeId, id: TaskId) {
        if self.cluster.replica_set(id.origin.id).iter().any(|keeper| keeper.id == member) {
            self.outbox.queue_copies(member, [id]);
        } else if let Some(start) = self.owner.starts.by_task.get_mut(&id) {
            start.without_copy.insert(member);
        }
    }
}
