//! Tracks the task records on all members. Each outcome is checked where it first appears, even if it is replaced
//! later.

use gossip_tasks::{Outcome, State, TaskId};

use super::attempts::Assignment;
use super::forgetting::may_forget;
use super::history::View;
use super::job::{Job, is_forgotten, outcome_of};
use super::{Check, Cx, Jobs, Reached};

impl Jobs {
    pub(super) fn read_all_records(&mut self, cx: &mut Cx<'_>) -> Check {
        (0..cx.hosts.len()).try_for_each(|node| self.read_records(cx, node))
    }

    /// Reads all records of a member, and judges their changes.
    pub(super) fn read_records(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        self.find_drained_runs(cx);
        let reading = self.readings.entry(node).or_default();
        *reading += 1;
        let reading = *reading;
        let life = cx.life(node);
        let is_in_reach = |other: usize| cx.hosts[other].node().is_some() && cx.stage.network.connects(node, other);
        if (0..cx.hosts.len()).any(|other| other != node && is_in_reach(other)) {
            self.alone_since.remove(&node);
        }

        let mut records = Vec::new();
        cx.with(node, |services, _, _| {
            for (id, record) in services.tasks().iter() {
                let view = self.jobs.get_mut(&id).and_then(|job| job.views.get_mut(&node));
                match view.filter(|view| view.life == life && record.has_ended() && view.state == record.state) {
                    Some(view) => view.reading = reading,
                    None => records.push((id, record.state.clone(), record.starts)),
                }
            }
        });
        for (id, state, starts) in records {
            let Some(job) = self.jobs.get_mut(&id) else { continue };
            let owner = if outcome_of(&state).is_none() { owner_at(cx, node, id) } else { None };
            let view = View { state, starts, owner, has_claim: false, life, reading, since: cx.stage.now };
            job.update(cx, id, node, view).map_err(|why| job.report(cx, id, node, &why))?;
        }
        Ok(())
    }
}

/// The owner of a task in the view of a member.
pub(super) fn owner_at(cx: &mut Cx<'_>, node: usize, id: TaskId) -> Option<usize> {
    let keepers = cx.with(node, |services, _, _| services.tasks().keepers(id.origin.id))?;
    cx.facts.number(keepers.first()?.id)
}

fn describe(cx: &Cx<'_>, view: &View) -> String {
    let name = |node: Option<usize>| node.map_or("nobody".to_owned(), |node| format!("n{node}"));
    let owner = name(view.owner);
    let state = match &view.state {
        State::Waiting if view.has_claim => "waiting, and claims its start".to_owned(),
        State::Waiting => format!("waiting, with the owner {owner}"),
        State::Running(worker) => format!("running at {}, with the owner {owner}", name(cx.facts.number(worker.id))),
        State::Ended { outcome: Outcome::Done, by, .. } => format!("Done by {}", name(cx.facts.number(*by))),
        State::Ended { outcome, by, result } => {
            format!("{outcome:?} by {}: \"{}\"", name(cx.facts.number(*by)), result.escape_ascii())
        }
    };
    format!("has it as {state} (starts {}, life {})", view.starts, view.life)
}

impl Job {
    fn update(&mut self, cx: &mut Cx<'_>, id: TaskId, node: usize, mut view: View) -> Check {
        let last = self.views.get_mut(&node).filter(|it| it.life == view.life && it.reading + 1 == view.reading);
        // A member may assign a task, and learn of another owner before it is read again.
        let has_just_acted = last.as_ref().is_some_and(|last| last.owner == Some(node) && last.state != view.state);
        if view.owner == Some(node) || (has_just_acted && !self.attempts.has_start(&view.state, view.starts)) {
            let claim = cx.with(node, |services, _, _| services.tasks().claim(id)).flatten();
            view.has_claim = view.state == State::Waiting && claim.is_some();
            let assignment = match view.state {
                State::Running(worker) => {
                    cx.facts.number(worker.id).map(|node| Assignment { node, worker, start: view.starts })
                }
                _ => None,
            };
            if let Some(assignment) = assignment.filter(|_| has_just_acted) {
                self.attempts.note_assignment(view.since, node, assignment);
            }
            if view.has_claim || assignment.is_some() {
                let is_cut_off = node != self.origin && cx.facts.troubles.is_cut_off(node, view.since);
                self.attempts.note_owner(view.since, node, assignment, is_cut_off);
            }
        }

        let was_done = last.as_ref().is_some_and(|last| outcome_of(&last.state) == Some(Outcome::Done));
        let details = |view: &View| (view.starts, view.owner, view.has_claim);
        if let Some(last) = last.filter(|last| last.state == view.state && details(last) == details(&view)) {
            last.reading = view.reading;
            return Ok(());
        }
        self.history.note(view.since, node, &describe(cx, &view));
        self.views.insert(node, view.clone());

        let has_saved_result = node == self.origin && self.is_told_done && keeps_all_writes(cx, node);
        match outcome_of(&view.state) {
            Some(Outcome::Done) => Ok(()),
            _ if is_forgotten(&view.state) && self.is_over => Ok(()),
            Some(outcome) if was_done || has_saved_result => Err(format!("changes from Done to {outcome:?}")),
            None if was_done || has_saved_result => Err("was done, and is open again".to_owned()),
            Some(outcome @ (Outcome::Failed | Outcome::Lost)) => self.check_cause(cx, id, node, outcome),
            Some(Outcome::Expired) => self.check_expiry(cx),
            Some(Outcome::Cancelled) | None => Ok(()),
        }
    }

    fn check_cause(&mut self, cx: &mut Cx<'_>, id: TaskId, node: usize, outcome: Outcome) -> Check {
        if self.explained.contains(&outcome) {
            return Ok(());
        }
        let now = cx.stage.now;
        let cause = self.attempts.explain(outcome, self.settings.retries, &cx.facts.troubles, now);
        let cause = cause.map_err(|why| format!("is {outcome:?} {why}"))?;
        self.explained.push(outcome);
        self.history.note(now, node, &format!("has a cause: {cause}"));
        cx.facts.trace.push(format!("n{node}: {id} is {outcome:?}: {cause}"));
        cx.facts.count(if outcome == Outcome::Lost { Reached::Lost } else { Reached::Failed });
        Ok(())
    }
}

fn keeps_all_writes(cx: &Cx<'_>, node: usize) -> bool {
    cx.facts.presence[node].has_disk && cx.facts.wiped[node] == 0 && !cx.has_disk_faults() && !may_forget(cx)
}
