//! Exhaustively checks a model of the guarantee that a task without retries starts at most once.
//!
//! Five members are partitioned in every possible way. Within each side they then copy, claim, confirm, start and leave
//! in all orders. A crash needs no step of its own, because the other side may simply never act.

mod membership;
mod restarts;

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use gossip_core::{Identity, NodeId};

use super::holders::Holders;

const MEMBERS: u8 = 5;

/// The condition under which a minority starts the task. A majority always does, so that two crashes stop no task.
#[derive(Clone, Copy, PartialEq)]
enum Rule {
    AllHolders,
    MostHolders,
    /// As `AllHolders`, but a confirmation names no further holders.
    OwnListOnly,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    /// Empty if the member has no copy.
    holders: Holders,
    /// One bit for each claimant.
    claims: u8,
    /// One bit for each member that has confirmed this one's claim.
    confirmed: u8,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    members: [Member; MEMBERS as usize],
    /// One bit for each member of the minority. It is 0 before the partition.
    minority: u8,
    left: u8,
    started: u8,
}

fn identity(member: u8) -> Identity {
    Identity::new(NodeId::from_bytes([member; 16]), 1)
}

impl State {
    fn at(&mut self, member: u8) -> &mut Member {
        &mut self.members[usize::from(member)]
    }

    fn side(&self, member: u8) -> u8 {
        if self.minority & 1 << member == 0 { !self.minority } else { self.minority }
    }

    fn copy(&mut self, from: u8, to: u8) {
        self.at(from).holders.add([identity(to)]);
        let sender = self.at(from).clone();
        self.at(to).holders.add(sender.holders.iter());
        self.at(to).claims |= sender.claims;
    }

    fn confirm(&mut self, owner: u8, holder: u8, rule: Rule) {
        self.at(owner).claims |= 1 << owner;
        self.copy(owner, holder);
        if rule == Rule::OwnListOnly {
            self.at(owner).claims = self.at(holder).claims;
        } else {
            self.copy(holder, owner);
        }
        self.at(owner).confirmed |= 1 << holder;
    }

    fn may_start(&self, owner: u8, rule: Rule) -> bool {
        let Member { holders, claims, confirmed } = &self.members[usize::from(owner)];
        let listed = holders.iter().fold(0_u8, |bits, holder| bits | 1 << holder.id.as_bytes()[0]);
        let needed = listed & !(self.left & self.side(owner));
        let missing = (needed & !confirmed).count_ones();
        let is_enough = if rule == Rule::MostHolders { 2 * missing < needed.count_ones() } else { missing == 0 };
        *claims == 1 << owner && is_enough
    }

    fn successors(&self, rule: Rule) -> Vec<Self> {
        let mut next = Vec::new();
        let mut step = |change: &dyn Fn(&mut Self)| {
            let mut state = self.clone();
            change(&mut state);
            next.push(state);
        };
        if self.minority == 0 {
            // All other partitions are symmetric to these.
            [0b1, 0b11, 0b10, 0b110].into_iter().for_each(|minority| step(&|state| state.minority = minority));
        }
        // The last member only exists to form the majority.
        let present = || (0..MEMBERS - 1).filter(|member| self.left & 1 << member == 0);
        for actor in present().filter(|member| !self.members[usize::from(*member)].holders.is_empty()) {
            if self.minority != 0 && self.minority & 1 << actor == 0 {
                if self.members[usize::from(actor)].claims == 0 {
                    step(&|state| state.started |= 1 << (MEMBERS - 1));
                }
                continue;
            }
            for peer in present().filter(|peer| self.side(actor) & 1 << peer != 0) {
                step(&|state| state.copy(actor, peer));
                if self.minority != 0 {
                    step(&|state| state.confirm(actor, peer, rule));
                }
                if self.minority != 0 && peer != actor {
                    step(&|state| {
                        state.copy(actor, peer);
                        state.left |= 1 << actor;
                    });
                }
            }
            if self.may_start(actor, rule) {
                step(&|state| state.started |= 1 << actor);
            }
        }
        next
    }
}

/// Lazily yields the reachable states.
fn explore(rule: Rule) -> impl Iterator<Item = State> {
    let mut first = State::default();
    first.copy(0, 0);
    let mut seen = BTreeSet::new();
    let mut open = vec![first];
    core::iter::from_fn(move || {
        let state = open.pop()?;
        open.extend(state.successors(rule).into_iter().filter(|next| seen.insert(next.clone())));
        Some(state)
    })
}

fn starts_twice(state: &State) -> bool {
    state.started.count_ones() > 1
}

#[test]
fn a_minority_with_all_holders_may_start() {
    let states: Vec<State> = explore(Rule::AllHolders).collect();
    assert!(!states.iter().any(starts_twice));
    assert!(states.iter().any(|state| state.left == 0b1 && state.started == 0b10), "no successor starts");
}

#[test]
fn most_of_the_holders_are_not_enough() {
    assert!(explore(Rule::MostHolders).any(|state| starts_twice(&state)));
}

#[test]
fn a_confirmation_has_to_name_further_holders() {
    assert!(explore(Rule::OwnListOnly).any(|state| starts_twice(&state)));
}
