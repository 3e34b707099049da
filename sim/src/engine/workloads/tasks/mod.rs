//! Task workload, with a worker on every member. Checks that each task:
//!
//! - has the number of replicas reported to its submitter;
//! - ends with one result, and does not start again afterwards;
//! - starts only once if it has `once` set;
//! - is never silently lost in a graceful shutdown;
//! - fails or is lost only for a cause that actually affected it.

mod attempts;
mod forgetting;
mod history;
mod job;
mod records;
mod starts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::{Instant, Status};
use gossip_member::Output;
use gossip_tasks::{Extras, News, Outcome, Skill, State, Task, TaskId};

use self::attempts::RunEnd;
use self::job::{Job, Settings, is_forgotten};
use super::{Alarm, Check, Cx, Reached, Workload};
use crate::scenario::spec::{Action, Kind, Work};

/// Number of tasks that a member runs at a time.
const SLOTS: u16 = 2;
/// Time in which members that have met again agree on a result.
const AGREEMENT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Jobs {
    jobs: BTreeMap<TaskId, Job>,
    /// The runs in flight, by number: member and task.
    runs: BTreeMap<u64, (usize, TaskId)>,
    /// The tasks that will be cancelled, by the number of their alarm.
    cancels: BTreeMap<u64, TaskId>,
    /// The members that work on the tasks that had to wait, with their lives.
    late_workers: BTreeSet<(usize, usize)>,
    /// By member: how often its records have been read.
    readings: BTreeMap<usize, u64>,
    /// The members that have had no other one in reach since their start, with its time.
    alone_since: BTreeMap<usize, Instant>,
    /// A broken promise in the last records of a killed member. The next regular check reports it.
    broken_at_kill: Option<String>,
}

/// Tasks that have to wait need a skill of their own.
fn skill(is_late: bool) -> Skill {
    if is_late { "late" } else { "any" }.parse().expect("it is a word")
}

fn extras(key: Option<u64>) -> Extras {
    let mut extras = Extras::default();
    key.into_iter().for_each(|key| extras.set_idempotency_key(&key.to_be_bytes()));
    extras
}

fn draw_settings(cx: &mut Cx<'_>, work: &Work) -> Settings {
    let Work { once, lasts, fails, delay, needs_network, .. } = *work;
    let retries = if once { 0 } else { work.retries };
    let mut settings = Settings { once, retries, delay, lasts, fails, needs_network, ..Settings::default() };
    if work.varies {
        let random = &mut cx.facts.random;
        settings.retries = if random.chance(0.7) { retries } else { 0 };
        settings.expires = random.chance(0.3).then(|| random.between(Duration::ZERO, 2 * work.waits.max(lasts)));
        settings.key = random.chance(0.3).then(|| cx.serial());
    }
    settings
}

/// The state of a task at a member, and its age.
fn state(cx: &mut Cx<'_>, node: usize, id: TaskId) -> Option<(State, Duration)> {
    cx.with(node, |services, _, now| services.tasks().get(id).map(|it| (it.state.clone(), now.since(it.since))))?
}

/// Describes the states of a task at several members. Results are cut short.
fn describe(states: &[(usize, State)]) -> String {
    let one = |(node, state): &(usize, State)| match state {
        State::Ended { outcome, result, .. } => {
            format!("n{node} {outcome:?} \"{}\"", result[..result.len().min(16)].escape_ascii())
        }
        _ => format!("n{node} {state:?}"),
    };
    states.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn has_ended_elsewhere(cx: &mut Cx<'_>, node: usize, id: TaskId) -> bool {
    (0..cx.hosts.len()).any(|other| other != node && matches!(state(cx, other, id), Some((State::Ended { .. }, _))))
}

/// Whether an owner legitimately holds a task back, because it has no retries or its submitter is unreachable.
fn is_undecidable(cx: &mut Cx<'_>, node: usize, id: TaskId, job: &Job) -> bool {
    let has_reason = job.settings.retries == 0 || !cx.facts.is_healthy(job.origin);
    has_reason && cx.with(node, |services, _, _| services.tasks().is_held(id)) == Some(true)
}

/// Whether an owner holds back a task that was recovered only from disks. If the task has no retries, an absent member
/// may already have started it. An absent majority may have completed or cancelled any task, which no disk can rule
/// out.
fn awaits_missing_member(cx: &mut Cx<'_>, node: usize, id: TaskId, job: &Job) -> bool {
    let has_stayed_up =
        |keeper: &usize| cx.facts.is_healthy(*keeper) && job.lives[*keeper].is_some_and(|life| cx.runs(*keeper, life));
    let is_from_disks = !job.first_keepers.iter().any(has_stayed_up);
    let may_have_started = job.settings.retries == 0 && !job.settings.once;
    let may_have_ended = node != job.origin && cx.with(node, |_, core, _| core.has_majority()) == Some(false);
    let has_reason = is_from_disks && (may_have_started || may_have_ended);
    has_reason && cx.with(node, |services, core, _| !core.hears_all() && services.tasks().is_held(id)) == Some(true)
}

impl Workload for Jobs {
    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        self.alone_since.insert(node, cx.stage.now);
        self.note_for_open_tasks(cx, node, "starts");
        if cx.facts.presence[node].is_script {
            return Ok(());
        }
        let seat = cx.with(node, |services, core, now| services.tasks().work(core, now, &[skill(false)], SLOTS));
        seat.transpose().map(drop).map_err(|error| format!("tasks: n{node} cannot work: {error}"))
    }

    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let mut task = Task::new(skill(!work.waits.is_zero()), &cx.value(work.bytes).1);
        let input = Arc::clone(&task.payload);
        let settings = draw_settings(cx, work);
        task.needs_permit = settings.once;
        task.retries = settings.retries;
        task.expires = settings.expires;
        let mut extras = extras(settings.key);
        extras.set_delay(settings.delay);
        let submitted = cx.with(node, |services, core, now| {
            let peers = core.members().iter().filter(|it| it.status != Status::Left).count() - 1;
            services.tasks().submit_with(core, now, task, extras).map(|id| (id, peers))
        });
        let Some(Ok((id, peers))) = submitted else { return false };

        let lives: Vec<_> = (0..cx.hosts.len()).map(|node| cx.hosts[node].identity().map(|_| cx.life(node))).collect();
        let first_lives = lives.iter().enumerate().map(|(node, life)| life.unwrap_or(cx.life(node) + 1)).collect();
        let mut job =
            Job { at: cx.stage.now, settings, input, origin: node, lives, first_lives, peers, ..Job::default() };
        job.history.note(job.at, node, &format!("submits it with {settings:?}"));
        self.jobs.insert(id, job);
        let cancels = if work.varies { work.cancels.max(0.2) } else { work.cancels };
        if cancels > 0.0 && cx.facts.random.chance(cancels) {
            let alarm = cx.serial();
            let delay = cx.work_time(work.lasts.max(work.delay));
            self.cancels.insert(alarm, id);
            cx.after(delay, node, Alarm::Workload(Kind::Task, alarm));
        }
        true
    }

    fn inspect(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        self.read_records(cx, node)
    }

    fn killed(&mut self, cx: &mut Cx<'_>, node: usize) {
        let checked = self.read_records(cx, node);
        self.broken_at_kill = self.broken_at_kill.take().or(checked.err());
        self.abort_runs(cx, node, None, RunEnd::Killed);
    }

    fn watch(&mut self, cx: &mut Cx<'_>) -> Check {
        self.broken_at_kill.take().map_or(Ok(()), Err)?;
        self.read_all_records(cx)?;
        self.start_late_workers(cx);
        self.check_keys(cx)?;
        let is_late = |job: &Job| job.differs_since.is_some_and(|since| since + AGREEMENT < cx.stage.now);
        if let Some((id, job)) = self.jobs.iter().find(|(_, job)| is_late(job)) {
            let why = format!("has had conflicting results for {AGREEMENT:?} in a healthy cluster");
            return Err(job.report(cx, *id, job.origin, &why));
        }
        self.watch_forgetting(cx)
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        if matches!(output, Output::WorkStopped) {
            self.abort_runs(cx, node, None, RunEnd::Drained);
        }
        let Output::Task(news @ (News::Run { id, .. } | News::Stop { id, .. } | News::Kept(id) | News::Ended(id))) =
            output
        else {
            return Ok(());
        };
        if matches!(news, News::Run { .. }) {
            // The records show which member has given the task out.
            self.read_all_records(cx)?;
        }
        let job = self.jobs.get_mut(id).ok_or_else(|| format!("tasks: n{node} has {id}, which nobody submitted"))?;
        let checked = match news {
            News::Run { task, .. } if task.payload != job.input => Err("starts with the wrong input".to_owned()),
            News::Run { start, .. } => self.begin_run(cx, node, *id, *start),
            News::Kept(_) => job.check_copies(cx, *id),
            News::Ended(_) => state(cx, node, *id).map_or(Ok(()), |(state, _)| {
                let is = |wanted| matches!(state, State::Ended { outcome, .. } if outcome == wanted);
                cx.facts.count_if(is(Outcome::Cancelled), Reached::Cancelled);
                cx.facts.count_if(is(Outcome::Expired), Reached::Expired);
                job.note_end(cx, &state);
                job.check_result(cx, &state)
            }),
            _ => {
                self.abort_runs(cx, node, Some(*id), RunEnd::Stopped);
                Ok(())
            }
        };
        checked.map_err(|why| self.jobs[id].report(cx, *id, node, &why))
    }

    fn alarm(&mut self, cx: &mut Cx<'_>, node: usize, run: u64) {
        if let Some(id) = self.cancels.remove(&run) {
            self.jobs.entry(id).and_modify(|job| {
                job.is_cancelled = true;
                job.history.note(cx.stage.now, node, "cancels it");
            });
            cx.with(node, |services, core, now| services.cancel_task(core, now, id));
        }
        self.finish_run(cx, run);
    }

    fn stopping(&mut self, cx: &mut Cx<'_>, node: usize) {
        self.note_for_open_tasks(cx, node, "begins to drain");
        for id in self.jobs.keys() {
            let is_open = state(cx, node, *id).is_some_and(|(state, _)| !matches!(state, State::Ended { .. }));
            cx.facts.count_if(is_open, Reached::TaskAtStop);
        }
    }

    fn stopped(&mut self, cx: &mut Cx<'_>, node: usize) {
        self.note_for_open_tasks(cx, node, "has stopped");
        let presence = cx.facts.presence[node];
        let saves = !presence.forgets() && !presence.reported.disk;
        // A cluster of one leaves its tasks on its disk. It cannot know that the operator will discard that.
        let was_alone = cx.with(node, |_, core, _| core.members().since_start().len() == 1) == Some(true);
        let relies_on_disk = was_alone && presence.has_disk;
        for (id, job) in &mut self.jobs {
            let Some((state, _)) = state(cx, node, *id) else { continue };
            let has_ended = matches!(state, State::Ended { .. });
            if presence.forgets() {
                job.dropped += 1;
                job.may_vanish |= presence.reported.tasks || has_ended || relies_on_disk && job.kept == Some(0);
            }
            job.is_result_saved |= has_ended && saves;
            job.is_result_owed |= has_ended && presence.reported.tasks;

            // The last copy of the result is gone. An older copy on a disk may start the task again.
            if has_ended && job.is_result_owed && !job.is_result_saved && !has_ended_elsewhere(cx, node, *id) {
                job.told = None;
                cx.facts.count(Reached::OwedResult);
            }
        }
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        let live = cx.healthy();
        let can_decide = cx.can_decide();
        let has_majority = live.len() > cx.facts.outside.len();
        let lost_disks = cx.lost_disks();
        let may_forget = forgetting::may_forget(cx);
        let is_whole = live.iter().all(|a| live.iter().all(|b| cx.status(*a, *b) == Some(Status::Alive)));
        let reasons = self.jobs.iter_mut().map(|(id, job)| {
            let differed_since = job.differs_since.take();
            let known = live.iter().filter_map(|node| Some((*node, state(cx, *node, *id)?.0))).collect::<Vec<_>>();
            let keepers = cx.with(*live.first()?, |services, _, _| services.tasks().keepers(id.origin.id))?;
            let owner = keepers.first()?.id;
            // A member that is no keeper any more drops its copies by itself.
            let is_open_copy = |(node, state): &(usize, State)| {
                !matches!(state, State::Ended { .. }) && keepers.iter().any(|keeper| keeper.id == cx.facts.ids[*node])
            };
            let is_forgotten_by_all = may_forget && job.is_over && !known.iter().any(is_open_copy);
            let is_from_outside = !cx.facts.is_healthy(job.origin);
            let is_owned_outside = cx.facts.number(owner).is_some_and(|owner| !cx.facts.is_healthy(owner));
            let why = match known.iter().find(|(node, _)| cx.facts.ids[*node] == owner) {
                Some((_, end @ State::Ended { .. })) => {
                    let is_result = |state: &State| matches!(state, State::Ended { .. }) && !is_forgotten(state);
                    let differs = |(_, other): &&(usize, State)| is_result(other) && is_result(end) && other != end;
                    let other =
                        known.iter().find(differs).map(|_| format!("has different results: {}", describe(&known)));
                    job.differs_since = (other.is_some() && is_whole).then(|| differed_since.unwrap_or(cx.stage.now));
                    other.or_else(|| job.check_result(cx, end).err())
                }
                // An owner without a majority cannot tell whether the others are working on the task.
                Some((node, _)) if !has_majority && is_undecidable(cx, *node, *id, job) => None,
                Some((node, _)) if awaits_missing_member(cx, *node, *id, job) => None,
                None if is_from_outside
                    && (is_owned_outside || !job.first_keepers.iter().any(|it| live.contains(it))) =>
                {
                    None
                }
                Some(_) if job.settings.once && !can_decide => None,
                None if job.kept.is_none_or(|copies| copies.saturating_sub(job.dropped) < lost_disks) => None,
                None if is_forgotten_by_all => None,
                None if job.may_vanish && known.iter().all(|(_, state)| matches!(state, State::Ended { .. })) => None,
                None if known.is_empty() => Some("was accepted, but no member has it".to_owned()),
                _ => Some(format!("has not ended at its owner: {}", describe(&known))),
            };
            why.map(|why| (*id, why))
        });
        let (id, why) = reasons.fold(None, Option::or)?;
        let job = &self.jobs[&id];
        Some(format!("{id} of n{} {why}{}", job.origin, job.history.describe(&cx.facts.troubles)))
    }
}

impl Jobs {
    /// Adds a step of a member to the history of each task of which some member has an open record.
    fn note_for_open_tasks(&mut self, cx: &Cx<'_>, node: usize, step: &str) {
        for job in self.jobs.values_mut() {
            if job.views.values().any(|view| !matches!(view.state, State::Ended { .. })) {
                job.history.note(cx.stage.now, node, step);
            }
        }
    }

    /// Lets all members work on the tasks that had to wait, once their time has come.
    fn start_late_workers(&mut self, cx: &mut Cx<'_>) {
        let starts = cx.spec.events.iter().filter_map(|event| match &event.action {
            Action::Work(work) if !work.waits.is_zero() => Some(Instant::ZERO + event.at + work.waits),
            _ => None,
        });
        if starts.max().is_none_or(|at| at > cx.stage.now) {
            return;
        }
        for node in cx.ready() {
            if !cx.hosts[node].is_halted() && self.late_workers.insert((node, cx.life(node))) {
                cx.with(node, |services, core, now| services.tasks().work(core, now, &[skill(true)], SLOTS));
                cx.facts.called.push(node);
            }
        }
    }

    /// Checks that an idempotency key resolves to the same task for as long as the member retains that task.
    fn check_keys(&self, cx: &mut Cx<'_>) -> Check {
        for (id, job) in self.jobs.iter().filter(|(_, job)| job.settings.key.is_some()) {
            let found = cx.with(job.origin, |services, _, _| {
                let tasks = services.tasks();
                tasks.get(*id).map(|_| tasks.duplicate_of(&extras(job.settings.key)))
            });
            match found.flatten() {
                Some(found) if found != Some(*id) => return Err(format!("tasks: the key of {id} names {found:?}")),
                found => cx.facts.count_if(found.is_some(), Reached::SameKey),
            }
        }
        Ok(())
    }
}
