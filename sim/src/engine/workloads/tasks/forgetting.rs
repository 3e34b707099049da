//! Checks garbage collection of tasks: the oldest results are evicted first, and the committee's start permits expire.

use std::time::Duration;

use gossip_core::reserved::agreed::PERMITS;
use gossip_tasks::State;

use super::job::is_forgotten;
use super::{Check, Cx, Jobs, Reached, state};

/// Time for which a member remembers a result, before `horizons` divides it.
const RESULTS: Duration = Duration::from_secs(3600);
/// Time after which the checks forget a task that has ended.
const HISTORY: Duration = Duration::from_secs(2 * 24 * 3600);

fn horizon(cx: &Cx<'_>) -> Duration {
    RESULTS / cx.spec.member.as_ref().map_or(1, |member| member.horizons.get())
}

/// Whether members may have forgotten a task that has ended.
pub(super) fn may_forget(cx: &Cx<'_>) -> bool {
    let has_little_memory = cx.spec.member.as_ref().is_some_and(|member| member.task_memory.is_some());
    has_little_memory || cx.stage.now.since(gossip_core::Instant::ZERO) > horizon(cx).mul_f64(0.98)
}

impl Jobs {
    pub(super) fn watch_forgetting(&mut self, cx: &mut Cx<'_>) -> Check {
        let now = cx.stage.now;
        self.jobs.retain(|_, job| !job.is_over || now < job.at + HISTORY);
        if !may_forget(cx) {
            return Ok(());
        }
        let mut pushed_out = Vec::new();
        for (id, job) in &mut self.jobs {
            for node in cx.live() {
                let Some((known, _)) = state(cx, node, *id) else { continue };
                job.is_over |= matches!(known, State::Ended { .. });
                cx.facts.count_if(is_forgotten(&known), Reached::StaleCopy);
                cx.facts.count_if(known == State::Waiting && now > job.at + horizon(cx), Reached::LongWait);
            }
            let Some((ended, life)) = job.ended.filter(|_| !job.is_forgotten) else { continue };
            if cx.runs(job.origin, life) && state(cx, job.origin, *id).is_none() {
                job.is_forgotten = true;
                let is_early = now.since(ended) < horizon(cx) / 2;
                cx.facts.count(if is_early { Reached::ResultPushedOut } else { Reached::ResultForgotten });
                pushed_out.extend((is_early && job.is_final).then_some((*id, job.origin, ended)));
            }
        }

        for (id, origin, ended) in pushed_out {
            let is_older = |at| at + Duration::from_secs(2) < ended;
            for (other, job) in self.jobs.iter().filter(|(_, job)| job.origin == origin && job.is_final) {
                if job.ended.is_some_and(|(at, _)| is_older(at)) && state(cx, origin, *other).is_some() {
                    return Err(format!("tasks: n{origin} evicts the result of {id}, but keeps the older {other}"));
                }
            }
        }
        self.count_deleted_permits(cx);
        Ok(())
    }

    fn count_deleted_permits(&self, cx: &mut Cx<'_>) {
        let is_used = |job: &&super::Job| job.settings.once && job.ended.is_some() && !job.runs.is_empty();
        let Some((id, job)) = self.jobs.iter().find(|(_, job)| is_used(job)) else { return };
        let key = format!("{PERMITS}{id}/1");
        let is_deleted = cx.committee(job.origin, |it| it.machine().is_some_and(|it| it.keys.get(&key).is_none()));
        cx.facts.count_if(is_deleted == Some(true), Reached::PermitDeleted);
    }
}
