//! Extends the model of at-most-once starts with joins, restarts and write-offs (a majority ceasing to count missing
//! members), after which members disagree about the cluster's size.
//!
//! The parent model covers claims and the lists of holders. Here both sides of the partition have a holder, and any
//! running member may become the owner on its side. Sets of members are bit masks.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Ordering;

const ORIGIN: usize = 0;
const HOLDERS: u8 = 0b111;
const FOUNDERS: u8 = 0b1_1111;
/// The founders and two newcomers.
const MEMBERS: usize = 7;

#[derive(Clone, Copy)]
struct Rules {
    /// An owner that has not witnessed the partition needs the approval of the holders on its side.
    approval: bool,
    /// A majority must also exist without the members that have returned from a write-off. This rule is safe, but
    /// the product omits it: restarting such a member could then not restore a majority after another one has crashed.
    probation: bool,
}

/// The rules of the product.
const RULES: Rules = Rules { approval: true, probation: false };

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Join,
    /// A join that gives the losing side at least half of the members.
    DecisiveJoin,
    /// A restart with a disk, or the return of a member that was offline.
    Restart,
    /// A restart without a disk.
    Wipe,
    /// The same, for the last holder on its side that remembers the other side.
    WipeLastHolder,
    WriteOff,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    sides: [u8; 2],
    running: u8,
    /// The members that have been running since before the partition.
    witnesses: u8,
    wiped: u8,
    counted: [u8; MEMBERS],
    written_off: [u8; MEMBERS],
    has_started: [bool; 2],
}

fn members(set: u8) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |member| set & 1 << member != 0)
}

impl State {
    fn new(first_side: u8, offline: u8, written_off: u8) -> Self {
        let running = FOUNDERS & !offline;
        let sides = [first_side, FOUNDERS & !first_side];
        let mut state = Self { sides, running, witnesses: running, ..Self::default() };
        members(FOUNDERS).for_each(|member| state.counted[member] = FOUNDERS);
        members(running).for_each(|member| state.write_off(member, written_off));
        state
    }

    fn write_off(&mut self, member: usize, missing: u8) {
        self.written_off[member] = missing;
        self.counted[member] &= !missing;
    }

    /// Starts a member. It learns only of the members that are running on its side.
    fn boot(&mut self, side: usize, member: usize) {
        self.sides[side] |= 1 << member;
        self.running |= 1 << member;
        self.witnesses &= !(1 << member);
        let live = self.live(side);
        members(live).for_each(|peer| self.counted[peer] |= live);
    }

    fn live(&self, side: usize) -> u8 {
        self.sides[side] & self.running
    }

    fn compare_to_half(&self, side: usize, member: usize, rules: Rules) -> Ordering {
        let among = |set: u8| (2 * (set & self.live(side)).count_ones()).cmp(&set.count_ones());
        let excluded = if rules.probation { self.written_off[member] } else { 0 };
        among(self.counted[member]).min(among(self.counted[member] & !excluded))
    }

    fn may_start(&self, side: usize, rules: Rules) -> bool {
        members(self.live(side)).any(|owner| {
            let wins = |member| match self.compare_to_half(side, member, rules) {
                Ordering::Equal => owner == ORIGIN,
                share => share.is_gt(),
            };
            let needs_approval = rules.approval && self.witnesses & 1 << owner == 0;
            wins(owner) && (!needs_approval || members(self.live(side) & HOLDERS).all(wins))
        })
    }

    fn successors(&self, side: usize, rules: Rules) -> Vec<(Change, Self)> {
        let mut next = Vec::new();
        let informed_holders = self.live(side) & HOLDERS & !self.wiped;
        if let Some(newcomer) = members(!(self.sides[0] | self.sides[1])).next() {
            let mut state = self.clone();
            state.boot(side, newcomer);
            // Members that are still offline may add to the newcomers later.
            let mut complete = state.clone();
            members(self.sides[side]).for_each(|member| complete.boot(side, member));
            let has_half = members(informed_holders).any(|it| complete.compare_to_half(side, it, rules).is_ge());
            next.push((if has_half && !self.has_started[side] { Change::DecisiveJoin } else { Change::Join }, state));
        }
        for member in members(self.sides[side]) {
            let mut state = self.clone();
            state.boot(side, member);
            next.push((Change::Restart, state.clone()));

            state.wiped |= 1 << member;
            state.counted[member] = state.live(side);
            state.written_off[member] = 0;
            next.push((if informed_holders == 1 << member { Change::WipeLastHolder } else { Change::Wipe }, state));
        }
        for member in members(self.live(side)).filter(|it| self.compare_to_half(side, *it, rules).is_gt()) {
            let mut state = self.clone();
            state.write_off(member, (self.counted[member] | self.written_off[member]) & !self.live(side));
            next.push((Change::WriteOff, state));
        }
        next
    }
}

/// Whether some partition, followed by a few of these changes, starts the task on both sides.
fn starts_twice(rules: Rules, changes: &[Change]) -> bool {
    let mut states = BTreeSet::new();
    // The origin is on the first side. Holder 2 is on the second, and holder 1 is interchangeable with it.
    for first_side in (0..FOUNDERS).filter(|side| side & 0b101 == 0b1) {
        for offline in [0, 0b1_0000, 0b1_1000] {
            states.insert(State::new(first_side, offline, 0));
            states.extend(changes.contains(&Change::WriteOff).then(|| State::new(first_side, offline, offline)));
        }
    }
    for changes_left in (0..=crate::sized(2, 4)).rev() {
        for mut state in core::mem::take(&mut states) {
            state.has_started = [0, 1].map(|side| state.has_started[side] || state.may_start(side, rules));
            if state.has_started == [true; 2] {
                return true;
            }
            if changes_left > 0 {
                let next = (0..2).flat_map(|side| state.successors(side, rules));
                states.extend(next.filter(|(change, _)| changes.contains(change)).map(|(_, state)| state));
            }
        }
    }
    false
}

#[test]
fn joins_and_restarts_start_no_task_twice() {
    assert!(!starts_twice(RULES, &[Change::Join, Change::Restart, Change::Wipe]));
}

#[test]
fn a_new_member_cannot_rely_on_its_own_count() {
    let rules = Rules { approval: false, probation: false };
    assert!(starts_twice(rules, &[Change::Join]));
    assert!(starts_twice(rules, &[Change::Wipe]));
    assert!(!starts_twice(rules, &[Change::Restart]));
}

#[test]
fn a_written_off_member_that_returns_may_start_a_task_again() {
    let changes = [Change::Restart, Change::WriteOff];
    assert!(starts_twice(RULES, &changes));
    assert!(!starts_twice(Rules { probation: true, ..RULES }, &changes));
}

/// These histories are indistinguishable from the replacement of crashed machines, after which tasks must run.
#[test]
fn a_side_that_replaces_its_members_may_start_a_task_again() {
    assert!(starts_twice(RULES, &[Change::DecisiveJoin]));
    assert!(starts_twice(RULES, &[Change::WipeLastHolder]));
}
