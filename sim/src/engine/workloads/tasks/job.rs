//! The checker's model of one task, and the guarantees that the task must satisfy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Instant;
use gossip_tasks::{LARGE, Outcome, State, TaskId};

use super::attempts::{Attempts, SPREAD};
use super::history::{History, View};
use super::{Check, Cx, state};
use crate::engine::members::Phase;

/// Number of other members that keep a task.
const COPIES: usize = 2;

#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Job {
    pub(super) at: Instant,
    pub(super) settings: Settings,
    pub(super) input: Arc<[u8]>,
    pub(super) origin: usize,
    /// The life of each member at the submission, if it ran.
    pub(super) lives: Vec<Option<usize>>,
    /// The first life of each member in which it may have got a copy.
    pub(super) first_lives: Vec<usize>,
    /// The number of other members that the origin had met, and that had not left.
    pub(super) peers: usize,
    /// The number of copies that the submitter was told.
    pub(super) kept: Option<usize>,
    /// The numbers of its runs. The result of a run repeats its number.
    pub(super) runs: Vec<u64>,
    /// The result that the submitter was told.
    pub(super) told: Option<Arc<[u8]>>,
    /// The number of its replicas that were discarded in graceful shutdowns.
    pub(super) dropped: usize,
    /// Whether one of those had the result, or its member reported an incomplete task handoff.
    pub(super) may_vanish: bool,
    /// Whether a member has stopped with the result on its disk.
    pub(super) is_result_saved: bool,
    /// Whether a member stopped with the result and reported an incomplete task handoff.
    pub(super) is_result_owed: bool,
    /// When the submitter was first told of an end other than `lost`, and its life then.
    pub(super) ended: Option<(Instant, usize)>,
    /// Whether the submitter's member decided that end itself, and has it on its disk.
    pub(super) is_final: bool,
    /// Whether any member may have seen an end, and so may forget the task.
    pub(super) is_over: bool,
    /// Whether the submitter's member has forgotten it.
    pub(super) is_forgotten: bool,
    pub(super) is_cancelled: bool,
    /// Since when members have different results, without a fault.
    pub(super) differs_since: Option<Instant>,
    /// Whether the submitter was told that it is done.
    pub(super) is_told_done: bool,
    /// The members that had it when the submission was answered.
    pub(super) first_keepers: Vec<usize>,
    pub(super) attempts: Attempts,
    /// The outcomes whose cause has been found.
    pub(super) explained: Vec<Outcome>,
    /// Its last record, by member.
    pub(super) views: BTreeMap<usize, View>,
    pub(super) history: History,
}

/// The options of a submission.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Settings {
    pub(super) once: bool,
    pub(super) retries: u8,
    pub(super) delay: Duration,
    pub(super) expires: Option<Duration>,
    pub(super) key: Option<u64>,
    /// The longest time of a run, and the share of runs that fail.
    pub(super) lasts: Duration,
    pub(super) fails: f64,
    pub(super) needs_network: bool,
}

/// Whether a state only says that the task has ended long ago.
pub(super) fn is_forgotten(state: &State) -> bool {
    matches!(state, State::Ended { outcome: Outcome::Lost, result, .. } if result.ends_with(b"is forgotten"))
}

pub(super) fn outcome_of(state: &State) -> Option<Outcome> {
    if let State::Ended { outcome, .. } = state { Some(*outcome) } else { None }
}

impl Job {
    /// Describes a promise that a member has broken, with the history of the task.
    pub(super) fn report(&self, cx: &Cx<'_>, id: TaskId, node: usize, why: &str) -> String {
        format!("tasks: {id} of n{} {why} (at n{node}){}", self.origin, self.history.describe(&cx.facts.troubles))
    }

    /// A task with a large input has a large result.
    pub(super) fn result_of(&self, run: u64) -> Vec<u8> {
        run.to_be_bytes().repeat(if self.input.len() > LARGE { self.input.len() / 8 } else { 1 })
    }

    pub(super) fn check_start(&self, cx: &mut Cx<'_>, id: TaskId) -> Check {
        if self.settings.once && self.runs.len() > 1 {
            return Err("starts twice".to_owned());
        }
        let (now, is_undisturbed) = (cx.stage.now, cx.is_steady(self.at));
        if self.settings.retries == 0 && self.runs.len() > 1 && is_undisturbed {
            return Err("starts twice without retries".to_owned());
        }
        // The disk of the worker may hold a start back.
        let deadline = self.settings.expires.map(|time| self.at + self.settings.delay + time + SPREAD);
        if deadline.is_some_and(|at| at < now) && self.is_owner_current(cx) && !cx.has_disk_faults() {
            return Err("starts after it has expired".to_owned());
        }
        if self.ended.is_some_and(|(at, _)| at + SPREAD < now) && self.is_owner_current(cx) && !cx.has_disk_faults() {
            return Err("starts again after its submitter was notified that it had ended".to_owned());
        }
        // Members that cannot reach each other may both start a task.
        for node in cx.live() {
            if let Some((State::Ended { outcome: Outcome::Done, .. }, age)) = state(cx, node, id)
                && age > SPREAD
                && self.lives[node].is_some_and(|life| cx.runs(node, life))
                && cx.is_quiet(cx.stage.now, false)
            {
                return Err(format!("starts again, although n{node} has had its result for {age:?}"));
            }
        }
        Ok(())
    }

    /// Whether the submitting member has lost no state, and has been the only owner for a while.
    fn is_owner_current(&self, cx: &Cx<'_>) -> bool {
        let now = cx.stage.now;
        let has_kept_disk = cx.facts.presence[self.origin].has_disk && cx.facts.wiped[self.origin] == 0;
        let was_here = cx.facts.away.get(&self.origin).is_none_or(|at| *at + SPREAD < now);
        has_kept_disk && was_here && cx.hosts[self.origin].is_live() && cx.is_quiet(now, false)
    }

    /// Notes that the submitter is told of an end.
    pub(super) fn note_end(&mut self, cx: &Cx<'_>, state: &State) {
        self.is_over = true;
        self.is_told_done |= outcome_of(state) == Some(Outcome::Done);
        if self.ended.is_none() && !matches!(state, State::Ended { outcome: Outcome::Lost, .. }) {
            self.ended = Some((cx.stage.now, cx.life(self.origin)));
            let has_owned_it = self.lives[self.origin] == Some(cx.life(self.origin)) && cx.is_quiet(self.at, false);
            let is_staying = cx.facts.presence[self.origin].phase == Phase::Ready;
            self.is_final = has_owned_it && is_staying && !cx.has_disk_faults();
        }
    }

    pub(super) fn check_copies(&mut self, cx: &mut Cx<'_>, id: TaskId) -> Check {
        let copies = cx.with(self.origin, |services, core, _| services.tasks().copies(core, id)).flatten();
        let Some(copies) = copies else { return Ok(()) };
        self.kept = Some(copies.held);
        self.first_keepers = (0..self.lives.len()).filter(|node| state(cx, *node, id).is_some()).collect();
        // A member that was killed meanwhile may have had a copy.
        let may_have = |node: &usize| {
            let life = self.first_lives[*node];
            let was_killed = cx.life(*node) >= life && !cx.runs(*node, life);
            *node != self.origin && (was_killed || state(cx, *node, id).is_some())
        };
        let real = (0..self.lives.len()).filter(may_have).count();
        // A member that is down may have been forgotten since the submission.
        let remembered = cx.with(self.origin, |_, core, _| core.members().len() - 1).unwrap_or(self.peers);
        if real < copies.held || (!copies.is_short() && real < self.peers.min(remembered).min(COPIES)) {
            return Err(format!("has {real} copies among {} other members, but reports {copies:?}", self.peers));
        }
        Ok(())
    }

    pub(super) fn check_result(&mut self, cx: &Cx<'_>, state: &State) -> Check {
        let State::Ended { outcome, result, .. } = state else { return Ok(()) };
        let is_quiet = cx.is_quiet(self.at, true);
        // No fault changes an end that the origin has decided and saved, as long as it remembers that.
        let is_fixed = self.is_final && self.is_owner_current(cx);
        match outcome {
            Outcome::Done if !self.runs.iter().any(|run| self.result_of(*run) == **result) => {
                Err("has a result that no run produced".to_owned())
            }
            Outcome::Done
                if self.told.get_or_insert_with(|| Arc::clone(result)) != result && (is_quiet || is_fixed) =>
            {
                Err("changes its result".to_owned())
            }
            Outcome::Cancelled if !self.is_cancelled => Err("is cancelled, although nobody requested it".to_owned()),
            Outcome::Expired if self.settings.expires.is_none() => {
                Err("expires although it has no expiry time".to_owned())
            }
            _ => Ok(()),
        }
    }
}
