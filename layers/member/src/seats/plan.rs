//! Computes the committee's next membership from the desired one and the state of each member.

use std::collections::BTreeMap;

use gossip_committee::registry::Registry;
use gossip_committee::{Committee, Faults, Presence};
use gossip_core::internal::MembersExt as _;
use gossip_core::{Members, NodeId, Peer, Status};

use super::Cx;
use super::choice::{Candidate, choose, has_tags};
use super::desired::Desired;
use crate::placement::Placement;

/// The purpose of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// Fills vacant seats, and returns seats to named members.
    Fill,
    /// Also replaces seats whose grace period has expired, and moves seats to members with disks.
    Replace,
    /// Applies a size requested by the operator. This is the only goal that removes surplus running seats.
    Resize,
    /// Hands this member's seat to a successor.
    HandOver,
    /// Gives up this member's seat, because no successor has taken over.
    Resign,
}

/// A member's eligibility for the next list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Eligibility {
    /// It is voting, or is about to.
    Healthy,
    /// It is not voting at the moment, but keeps its seat.
    Unavailable,
    /// It keeps its seat until there is a successor.
    Replaceable,
    /// It has no seat to keep, or will never vote again. Such a seat only makes a majority harder to reach.
    Ineligible,
}

pub(super) struct Plan<'a, P: Peer> {
    committee: &'a Committee<Registry>,
    members: Members<'a, P>,
    me: NodeId,
    /// Whether this member has a disk. That may not fit in its metadata.
    has_own_disk: bool,
    desired: Desired,
    goal: Goal,
    /// The members that reported in roll calls that they are stopping. `None` before a roll call.
    retiring: Option<&'a [NodeId]>,
    /// The seats that have been unable to vote for the whole grace period.
    dead: &'a [NodeId],
}

impl<'a, P: Peer> Plan<'a, P> {
    /// Creates a plan from the member table alone, which shows whether a roll call is worthwhile.
    pub(super) fn new(cx: &'a Cx<'_, P>, goal: Goal) -> Self {
        let committee = cx.committee();
        let desired = Desired::of(committee);
        Self {
            committee,
            members: cx.node.members(),
            me: cx.me(),
            has_own_disk: cx.has_disk,
            desired,
            goal,
            retiring: None,
            dead: &[],
        }
    }

    pub(super) fn replacing(self, dead: &'a [NodeId]) -> Self {
        Self { dead, ..self }
    }

    pub(super) fn after_roll_call(self, retiring: &'a [NodeId]) -> Self {
        Self { retiring: Some(retiring), ..self }
    }

    /// Returns the next list of members, or `None` if the current one cannot be improved.
    pub(super) fn change(&self) -> Option<Vec<NodeId>> {
        // Keep a list that the operator named, even while some of its members cannot take their seats.
        if super::are_same(self.desired.named(), self.committee.wanted()) {
            return None;
        }
        self.list().filter(|list| !super::are_same(list, self.committee.wanted()))
    }

    /// Returns the best list of members, or `None` if too few remain for a committee.
    pub(super) fn list(&self) -> Option<Vec<NodeId>> {
        let present = self.committee.wanted().len();
        let limit = if self.goal == Goal::Resize { self.desired.size() } else { self.desired.size().max(present) };
        let is_leaving = matches!(self.goal, Goal::HandOver | Goal::Resign);
        // A member that is not named only gets a seat through a handoff.
        let size = if is_leaving || self.desired.named().is_empty() { limit } else { present };

        let mut list = self.kept(limit);
        if list.len() < size {
            self.fill(&mut list, size);
        }
        if self.goal == Goal::Replace && self.desired.named().is_empty() {
            self.move_to_disks(&mut list);
            self.move_to_older_disk(&mut list);
        }

        let healthy = list.iter().filter(|id| self.eligibility(**id) == Eligibility::Healthy).count();
        let faults = self.committee.faults();
        if healthy >= faults.quorum(list.len()).max(1) {
            return Some(list);
        }
        if !is_leaving || healthy == 0 || faults == Faults::Lies {
            return None;
        }
        // Seats without a log need a majority to vote again, and there would never be one.
        list.retain(|id| self.eligibility(*id) == Eligibility::Healthy || self.has_disk(*id) != Some(false));
        // Waiting for stopped seats only keeps the state durable if the seats with disks are a majority.
        if list.iter().filter(|id| self.has_disk(**id) != Some(false)).count() < faults.quorum(list.len()) {
            list.retain(|id| self.eligibility(*id) != Eligibility::Replaceable);
        }
        Some(list)
    }

    /// The named and wanted members that stay in the list, up to a limit.
    fn kept(&self, limit: usize) -> Vec<NodeId> {
        let mut list = self.desired.named().to_vec();
        list.retain(|id| matches!(self.eligibility(*id), Eligibility::Healthy | Eligibility::Unavailable));
        let wanted = |eligibility| {
            self.committee.wanted().iter().copied().filter(move |id| self.eligibility(*id) == eligibility)
        };
        for tags in [self.tags(), &BTreeMap::new()] {
            let healthy = wanted(Eligibility::Healthy).filter_map(|id| self.members.get(id));
            let matching: Vec<_> = healthy.filter(|it| has_tags(it, tags)).map(|it| Candidate::of(&it)).collect();
            choose(&self.members, &mut list, &matching, limit);
        }
        append(&mut list, wanted(Eligibility::Unavailable), limit);
        list
    }

    /// Adds successors. Seats without a successor are kept.
    fn fill(&self, list: &mut Vec<NodeId>, size: usize) {
        let mut former = self.committee.seats();
        former.retain(|id| !list.contains(id) && self.eligibility(*id) != Eligibility::Ineligible);
        append(list, former.iter().copied().filter(|id| self.eligibility(*id) == Eligibility::Healthy), size);
        former.retain(|id| !list.contains(id));

        let mut candidates = Candidate::all(&self.members, self.tags());
        candidates.retain(|candidate| self.eligibility(candidate.id) == Eligibility::Healthy);
        // Seats must not drift to diskless members, where a full cluster shutdown would lose the state.
        let disks = former.iter().filter(|id| self.goal != Goal::Resize && self.is_persistent(**id)).count();
        let persistent: Vec<_> = candidates.iter().filter(|it| it.placement.has_disk != Some(false)).cloned().collect();
        let before = list.len();
        choose(&self.members, list, &persistent, size);
        let reserved = disks.saturating_sub(list.len() - before);
        choose(&self.members, list, &candidates, size.saturating_sub(reserved));

        former.sort_by_key(|id| !self.is_persistent(*id));
        append(list, former.into_iter(), size);
    }

    /// Replaces the diskless members if there is a candidate with a disk for each of them.
    fn move_to_disks(&self, list: &mut Vec<NodeId>) {
        let mut persistent = list.clone();
        persistent.retain(|id| self.has_disk(*id) != Some(false));
        if persistent.len() == list.len() || list.iter().any(|id| self.eligibility(*id) != Eligibility::Healthy) {
            return;
        }
        let mut candidates = Candidate::all(&self.members, self.tags());
        candidates.retain(|it| it.placement.has_disk == Some(true) && self.eligibility(it.id) == Eligibility::Healthy);
        choose(&self.members, &mut persistent, &candidates, list.len());
        if persistent.len() == list.len() {
            *list = persistent;
        }
    }

    /// Moves the seat with the newest disk to a better-ranked member with an older one, such as a member that is back
    /// from a long reboot.
    fn move_to_older_disk(&self, list: &mut Vec<NodeId>) {
        let is_steady =
            super::are_same(list, &self.committee.seats()) && super::are_same(list, self.committee.wanted());
        if !is_steady || list.iter().any(|id| self.eligibility(*id) != Eligibility::Healthy) {
            return;
        }
        let with_age = |id: &NodeId| Some((self.disk_created(*id)?, *id));
        let Some((newest, seat)) = list.iter().filter_map(with_age).max() else { return };

        let mut candidates = Candidate::all(&self.members, self.tags());
        candidates.retain(|it| {
            let is_older = it.placement.first_generation.is_some_and(|first| first < newest);
            it.id == seat || is_older && self.eligibility(it.id) == Eligibility::Healthy
        });
        let mut moved: Vec<NodeId> = list.iter().copied().filter(|id| *id != seat).collect();
        choose(&self.members, &mut moved, &candidates, list.len());
        if moved.len() == list.len() {
            *list = moved;
        }
    }

    /// The generation that created a seat's data directory, if it is known.
    ///
    /// A directory from version 0.1.4 or earlier advertises its last start before the upgrade instead. A log that
    /// predates the advertised generation reveals this, and such a directory may be older than any other.
    fn disk_created(&self, seat: NodeId) -> Option<u64> {
        let advertised = Placement::of(&self.members.get(seat)?).first_generation?;
        (advertised <= self.committee.seat_generation(seat)?).then_some(advertised)
    }

    fn eligibility(&self, id: NodeId) -> Eligibility {
        let member = self.members.since_start().get(id);
        let is_live = member.as_ref().is_some_and(|member| member.status.is_live());
        let is_stopping = self.retiring.is_some_and(|retiring| retiring.contains(&id))
            || member.as_ref().is_some_and(|member| member.status == Status::Left || Placement::of(member).is_draining);
        if !self.committee.seats().contains(&id) {
            let can_take_seat =
                is_live && !is_stopping && !self.committee.has_failing_disk(id) && self.members.has_store(id);
            return if can_take_seat && self.goal != Goal::Resign {
                Eligibility::Healthy
            } else {
                Eligibility::Ineligible
            };
        }

        let is_named = self.desired.named().contains(&id);
        let is_overdue = self.dead.contains(&id);
        let is_awaited = self.awaits_stopped_seats() && !is_overdue;
        if is_stopping {
            return match self.has_disk(id) {
                // Fewer seats would tolerate fewer Byzantine faults.
                Some(false) if self.committee.faults() == Faults::Crashes => Eligibility::Ineligible,
                Some(true) if is_awaited => Eligibility::Unavailable,
                _ if is_named => Eligibility::Unavailable,
                _ => Eligibility::Replaceable,
            };
        }
        // A member never learns of members that left before it joined, and the other seats may not replace them in
        // time.
        if member.is_none() && !is_named && (!is_awaited || self.has_released_seat()) {
            return Eligibility::Replaceable;
        }
        if is_overdue && !is_named {
            return Eligibility::Replaceable;
        }
        let votes = self.retiring.is_none() || self.committee.presence(id) == Presence::Voting;
        if is_live && votes { Eligibility::Healthy } else { Eligibility::Unavailable }
    }

    /// Returns whether stopped seats are kept until their grace period ends.
    ///
    /// A member that starts with a new disk does not wait, because it may be the replacement for a stopped seat, as in
    /// a rollout with new names. If that member does return, its older disk wins the seat back.
    fn awaits_stopped_seats(&self) -> bool {
        let has_new_disk =
            self.members.get(self.me).is_some_and(|me| Placement::of(&me).first_generation == Some(me.generation));
        self.goal == Goal::Replace || self.goal == Goal::Fill && !has_new_disk
    }

    fn has_released_seat(&self) -> bool {
        let mut known = self.committee.seats().into_iter().filter_map(|id| self.members.get(id));
        known.any(|seat| seat.status.is_live() && self.has_disk(seat.id).is_none())
    }

    /// Returns whether a seat is believed to have a disk. If unknown, it is assumed to match this member.
    fn is_persistent(&self, id: NodeId) -> bool {
        self.has_disk(id).unwrap_or(self.has_own_disk)
    }

    fn has_disk(&self, id: NodeId) -> Option<bool> {
        if id == self.me { Some(self.has_own_disk) } else { Placement::of(&self.members.get(id)?).has_disk }
    }

    fn tags(&self) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        if let Desired::Size(growth) = &self.desired { &growth.tags } else { &NONE }
    }
}

/// Appends the members that are not yet in the list, up to `size` entries.
fn append(list: &mut Vec<NodeId>, ids: impl Iterator<Item = NodeId>, size: usize) {
    for id in ids {
        if list.len() < size && !list.contains(&id) {
            list.push(id);
        }
    }
}
