//! Tasks, with a worker on every member. A task has the copies that its submitter is told, it ends with one result, it
//! does not start again after that, and with `once` it starts once. No orderly stop loses it in silence.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::{Instant, Status};
use gossip_member::Output;
use gossip_tasks::{LARGE, News, Outcome, Skill, State, Task, TaskId};

use super::{Alarm, Check, Cx, Reached, Workload};
use crate::scenario::spec::{Kind, Work};

/// Number of tasks that a member runs at a time.
const SLOTS: u16 = 2;
/// Number of other members that keep a task.
const COPIES: usize = 2;
/// Time in which a result reaches the other members that have the task.
const SPREAD: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Jobs {
    jobs: BTreeMap<TaskId, Job>,
    /// The runs in flight, by number: member and task.
    runs: BTreeMap<u64, (usize, TaskId)>,
}

struct Job {
    at: Instant,
    work: Work,
    input: Arc<[u8]>,
    origin: usize,
    /// The life of each member at the submission, if it ran.
    lives: Vec<Option<usize>>,
    /// The first life of each member in which it may have got a copy.
    first_lives: Vec<usize>,
    /// The number of other members that the origin had met, and that had not left.
    peers: usize,
    /// The number of copies that the submitter was told.
    kept: Option<usize>,
    /// The numbers of its runs. The result of a run repeats its number.
    runs: Vec<u64>,
    /// The result that the submitter was told.
    told: Option<Arc<[u8]>>,
    /// The number of its copies that have ended in an orderly stop.
    dropped: usize,
    /// Whether one of those had the result, or its member has reported tasks.
    may_vanish: bool,
    /// Whether a member has stopped with the result on its disk.
    is_result_saved: bool,
    /// Whether a member has stopped with the result, and has reported tasks.
    is_result_owed: bool,
}

fn skill() -> Skill {
    "any".parse().expect("it is a word")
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

impl Workload for Jobs {
    fn opened(&mut self, cx: &mut Cx<'_>, node: usize) -> Check {
        if cx.facts.presence[node].is_script {
            return Ok(());
        }
        let seat = cx.with(node, |services, core, now| services.tasks().work(core, now, &[skill()], SLOTS));
        seat.transpose().map(drop).map_err(|error| format!("tasks: n{node} cannot work: {error}"))
    }

    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let mut task = Task::new(skill(), &cx.value(work.bytes).1);
        let input = Arc::clone(&task.payload);
        if work.once {
            (task.needs_permit, task.retries) = (true, 0);
        }
        let submitted = cx.with(node, |services, core, now| {
            services
                .tasks()
                .submit(core, now, task)
                .map(|id| (id, core.members().iter().filter(|it| it.status != Status::Left).count() - 1))
        });
        let Some(Ok((id, peers))) = submitted else { return false };
        let lives: Vec<_> = (0..cx.hosts.len()).map(|node| cx.hosts[node].identity().map(|_| cx.life(node))).collect();
        let first_lives = lives.iter().enumerate().map(|(node, life)| life.unwrap_or(cx.life(node) + 1)).collect();
        let (at, work) = (cx.stage.now, work.clone());
        self.jobs.insert(
            id,
            Job {
                at,
                work,
                input,
                origin: node,
                lives,
                first_lives,
                peers,
                kept: None,
                runs: Vec::new(),
                told: None,
                dropped: 0,
                may_vanish: false,
                is_result_saved: false,
                is_result_owed: false,
            },
        );
        true
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        if matches!(output, Output::WorkStopped) {
            self.runs.retain(|_, (worker, _)| *worker != node);
        }
        let Output::Task(news @ (News::Run { id, .. } | News::Stop { id, .. } | News::Kept(id) | News::Ended(id))) =
            output
        else {
            return Ok(());
        };
        let job = self.jobs.get_mut(id).ok_or_else(|| format!("tasks: n{node} has {id}, which nobody submitted"))?;
        let checked = match news {
            News::Run { task, .. } if task.payload != job.input => Err("starts with another input".to_owned()),
            News::Run { .. } => {
                let (run, time) = (cx.serial(), cx.work_time(job.work.lasts));
                job.runs.push(run);
                self.runs.insert(run, (node, *id));
                cx.after(time, node, Alarm::Workload(Kind::Task, run));
                job.check_start(cx, *id)
            }
            News::Kept(_) => job.check_copies(cx, *id),
            News::Ended(_) => state(cx, node, *id).map_or(Ok(()), |(state, _)| job.check_result(cx, &state)),
            _ => {
                self.runs.retain(|_, run| *run != (node, *id));
                Ok(())
            }
        };
        checked.map_err(|why| format!("tasks: {id} of n{} {why} (at n{node})", job.origin))
    }

    fn alarm(&mut self, cx: &mut Cx<'_>, node: usize, run: u64) {
        let Some((_, id)) = self.runs.remove(&run) else { return };
        let output = self.jobs[&id].result_of(run);
        let result = if cx.facts.random.chance(0.05) { Err(&b"failed"[..]) } else { Ok(&output[..]) };
        cx.with(node, |services, core, now| services.tasks().end(core, now, id, result));
    }

    fn stopping(&mut self, cx: &mut Cx<'_>, node: usize) {
        for id in self.jobs.keys() {
            let is_open = state(cx, node, *id).is_some_and(|(state, _)| !matches!(state, State::Ended { .. }));
            cx.facts.count_if(is_open, Reached::TaskAtStop);
        }
    }

    fn stopped(&mut self, cx: &mut Cx<'_>, node: usize) {
        let presence = cx.facts.presence[node];
        let saves = !presence.forgets() && !presence.reported.disk;
        for (id, job) in &mut self.jobs {
            let Some((state, _)) = state(cx, node, *id) else { continue };
            let has_ended = matches!(state, State::Ended { .. });
            if presence.forgets() {
                job.dropped += 1;
                job.may_vanish |= presence.reported.tasks || has_ended;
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
        let (live, can_decide) = (cx.live(), cx.can_decide());
        let lost_disks = cx.lost_disks();
        self.jobs.iter_mut().find_map(|(id, job)| {
            let known = live.iter().filter_map(|node| Some((*node, state(cx, *node, *id)?.0))).collect::<Vec<_>>();
            let owner = cx.with(*live.first()?, |services, _, _| services.tasks().keepers(id.origin.id))?.first()?.id;
            let why = match known.iter().find(|(node, _)| cx.facts.ids[*node] == owner) {
                Some((_, end @ State::Ended { .. })) => {
                    let differs = |(_, other): &&(usize, State)| matches!(other, State::Ended { .. }) && other != end;
                    let other =
                        known.iter().find(differs).map(|_| format!("has different results: {}", describe(&known)));
                    other.or_else(|| job.check_result(cx, end).err())
                }
                Some(_) if job.work.once && !can_decide => None,
                None if job.kept.is_none_or(|copies| copies.saturating_sub(job.dropped) < lost_disks) => None,
                None if job.may_vanish && known.iter().all(|(_, state)| matches!(state, State::Ended { .. })) => None,
                None if known.is_empty() => Some("was accepted, and no member has it".to_owned()),
                _ => Some(format!("has not ended at its owner: {}", describe(&known))),
            };
            why.map(|why| format!("{id} of n{} {why}", job.origin))
        })
    }
}

impl Job {
    /// A task with a large input has a large result.
    fn result_of(&self, run: u64) -> Vec<u8> {
        run.to_be_bytes().repeat(if self.input.len() > LARGE { self.input.len() / 8 } else { 1 })
    }

    fn check_start(&self, cx: &mut Cx<'_>, id: TaskId) -> Check {
        if self.work.once && self.runs.len() > 1 {
            return Err("starts twice".to_owned());
        }
        // Members that cannot reach each other may both start a task.
        for node in cx.live() {
            if let Some((State::Ended { outcome: Outcome::Done, .. }, age)) = state(cx, node, id)
                && age > SPREAD
                && self.lives[node].is_some_and(|life| cx.runs(node, life))
                && cx.is_quiet(cx.stage.now, false)
            {
                return Err(format!("starts again, and n{node} has had its result for {age:?}"));
            }
        }
        Ok(())
    }

    fn check_copies(&mut self, cx: &mut Cx<'_>, id: TaskId) -> Check {
        let copies = cx.with(self.origin, |services, core, _| services.tasks().copies(core, id)).flatten();
        let Some(copies) = copies else { return Ok(()) };
        self.kept = Some(copies.held);
        // A member that was killed meanwhile may have had a copy.
        let may_have = |node: &usize| {
            let life = self.first_lives[*node];
            let was_killed = cx.life(*node) >= life && !cx.runs(*node, life);
            *node != self.origin && (was_killed || state(cx, *node, id).is_some())
        };
        let real = (0..self.lives.len()).filter(may_have).count();
        if real < copies.held || (!copies.is_short() && real < self.peers.min(COPIES)) {
            return Err(format!("has {real} copies among {} other members, and reports {copies:?}", self.peers));
        }
        Ok(())
    }

    fn check_result(&mut self, cx: &Cx<'_>, state: &State) -> Check {
        let State::Ended { outcome, result, .. } = state else { return Ok(()) };
        let is_quiet = cx.is_quiet(self.at, true);
        match outcome {
            Outcome::Done if !self.runs.iter().any(|run| self.result_of(*run) == **result) => {
                Err("has a result that no run gave".to_owned())
            }
            Outcome::Done if self.told.get_or_insert_with(|| Arc::clone(result)) != result && is_quiet => {
                Err("changes its result without a fault".to_owned())
            }
            // A hand-over between the permit and the start ends such a task.
            Outcome::Lost if self.work.once && !cx.is_steady(self.at) => Ok(()),
            Outcome::Lost if is_quiet => Err("is lost without a fault".to_owned()),
            _ => Ok(()),
        }
    }
}
