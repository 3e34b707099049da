//! Foundings and changes of the committee. There is one committee, it makes one decision for each height, and no honest
//! seat is named a liar.

use std::collections::{BTreeMap, BTreeSet};

use gossip_committee::registry::{Change, ClientNews, Registry};
use gossip_committee::{Committee, Faults, Moment, Ticket};
use gossip_core::kv::Scope;
use gossip_core::reserved::key::COMMITTEE;
use gossip_core::{Instant, NodeId};
use gossip_member::Output;

use super::{Check, Cx, Workload};
use crate::scenario::spec::Work;

/// Number of heights whose decisions are remembered.
const REMEMBERED: usize = 1024;

#[derive(Default)]
pub(super) struct Seats {
    /// By height: the first member that reported it, its time and changes, and the state after it.
    decided: BTreeMap<u64, (usize, Moment, Vec<Change>, Option<Registry>)>,
    /// The calls without an answer: member, life and ticket.
    calls: BTreeSet<(usize, usize, Ticket)>,
    /// The time of the founding.
    began: Option<Instant>,
}

impl Workload for Seats {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let seats = work.seats.iter().map(|seat| cx.facts.ids[*seat]).collect::<Vec<_>>();
        let faults = if work.byzantine { Faults::Lies } else { Faults::Crashes };
        // A later call is meant as a change. At a member that knows no committee it would found a second one.
        if *self.began.get_or_insert(cx.stage.now) < cx.stage.now
            && cx.committee(node, Committee::id).flatten().is_none()
        {
            return false;
        }
        let asked = cx.with(node, |services, core, now| services.committee().set_members(core, now, &seats, faults));
        let Some(Ok(ticket)) = asked else { return false };
        self.calls.insert((node, cx.life(node), ticket))
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let Output::Committee(news) = output else { return Ok(()) };
        if let ClientNews::Answer { ticket, .. } | ClientNews::Refused { ticket, .. } = news {
            self.calls.remove(&(node, cx.life(node), *ticket));
        }
        let facts = cx.committee(node, |it| (it.id(), it.moment(), it.proofs().len()));
        let Some((Some(id), reached, proofs)) = facts else { return Ok(()) };
        if proofs > 0 {
            return Err(format!("committee: n{node} names an honest seat a liar"));
        }
        // A founder decides before its log is on disk. The notice and all other news wait for that.
        let has_notice = cx.with(node, |_, core, _| core.kv().get(Scope::Shared, COMMITTEE).is_some()) == Some(true);
        let is_stored = has_notice || !matches!(news, ClientNews::Changed);
        if reached.height > 0 && is_stored && *cx.facts.committee.get_or_insert(id) != id {
            return Err(format!("committee: n{node} has decisions of a second committee"));
        }
        let ClientNews::Decided(moment, changes) = news else { return Ok(()) };
        // The machine may be ahead of the news, and of the log.
        let state = cx.committee(node, |it| it.machine().filter(|_| reached == *moment).cloned()).flatten();
        let (first, then, made, after) =
            self.decided.entry(moment.height).or_insert_with(|| (node, *moment, changes.clone(), None));
        if then != moment || made != changes || state.is_some_and(|state| *after.get_or_insert(state.clone()) != state)
        {
            let height = moment.height;
            return Err(format!("committee: height {height} is {made:?} at n{first}, and {changes:?} at n{node}"));
        }
        if self.decided.len() > REMEMBERED {
            self.decided.pop_first();
        }
        Ok(())
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let can_found =
            cx.facts.committee.is_none() && cx.live().len() == cx.hosts.len() && !cx.facts.damaged.contains(&true);
        if let Some((node, ..)) = self.calls.iter().find(|(node, life, _)| cx.runs(*node, *life))
            && (can_found || cx.can_decide())
        {
            return Some(format!("n{node} has no answer to its list of seats"));
        }
        let (newest, seats, wanted) = cx.roster().filter(|_| cx.can_decide())?;
        if wanted.iter().any(|node| !cx.hosts[*node].is_live()) {
            return None;
        }
        if seats != wanted {
            return Some(format!(
                "n{newest} knows the seats {seats:?}, and the wanted ones are {wanted:?}{}",
                cx.views()
            ));
        }
        let voteless = seats.into_iter().find(|seat| cx.committee(*seat, Committee::has_vote) == Some(false));
        voteless.map(|seat| format!("n{seat} has a seat, and no vote"))
    }
}

impl Cx<'_> {
    pub(super) fn committee<T>(&mut self, node: usize, read: impl FnOnce(&Committee<Registry>) -> T) -> Option<T> {
        self.with(node, |services, _, _| read(services.committee().committee()))
    }

    /// The member with the newest decision, and the seats and the wanted members that it knows, ascending.
    fn roster(&mut self) -> Option<(usize, Vec<usize>, Vec<usize>)> {
        let newest = |it: &Committee<Registry>| (it.id().is_some(), it.moment().height);
        let node = self.live().into_iter().max_by_key(|node| self.committee(*node, newest))?;
        let (seats, wanted) = self.committee(node, |it| (it.seats(), it.wanted().to_vec()))?;
        let numbers =
            |ids: &[NodeId]| (0..self.hosts.len()).filter(|node| ids.contains(&self.facts.ids[*node])).collect();
        Some((node, numbers(&seats), numbers(&wanted)))
    }

    /// Describes what each member knows of the committee.
    pub(in crate::engine) fn views(&mut self) -> String {
        let view = |it: &Committee<Registry>| {
            let (height, seats) = (it.machine().map(|_| it.moment().height), it.seats().len());
            format!("height {height:?}, {seats} of {} seats, vote {}", it.wanted().len(), it.has_vote())
        };
        let live = self.live().into_iter();
        live.filter_map(|node| Some(format!("; n{node}: {}", self.committee(node, view)?))).collect()
    }

    /// Whether decisions are promised: there is a committee, and a quorum of it has neither crashed nor lost its log.
    pub(in crate::engine) fn can_decide(&mut self) -> bool {
        let Some((newest, seats, _)) = self.roster().filter(|_| self.facts.committee.is_some()) else { return false };
        let lies = self.committee(newest, Committee::faults) == Some(Faults::Lies);
        let is_sound = |seat: &&usize| {
            self.committee(**seat, Committee::has_vote).is_some_and(|has_vote| has_vote || !self.facts.damaged[**seat])
        };
        let sound = seats.iter().filter(is_sound).count();
        if lies { sound * 3 > seats.len() * 2 } else { sound * 2 > seats.len() }
    }
}
