//! Deletes old permits, and leaves evidence of them.
//!
//! A permit goes only after the mark of its origin has passed its number, and a mark only after the floor has passed its
//! generation. A task below a mark never gets a permit again. So clocks only decide when memory is freed.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use gossip_committee::registry::{Command, Condition, Keys, Reply};
use gossip_committee::{Answer, Ticket};
use gossip_core::reserved::agreed::PERMITS;
use gossip_core::{Instant, Peer};
use gossip_tasks::TaskId;

use super::Cx;
use super::stored::{Mark, Permit, Time, floor_key, mark_key};

/// Time for which a permit stays at least. Versions up to 0.1.2 read no marks, and rely on that.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Number of lifetimes after which a permit goes although an earlier task of its origin waits, and a mark goes.
const LONG: u32 = 7;
/// Number of sweeps in a lifetime.
const SWEEPS: u32 = 24;
/// Time from the start to the first sweep. By then this member has its tasks back.
const FIRST_SWEEP: Duration = Duration::from_secs(60);
/// Number of keys that one step reads, and of the commands that it asks for.
const PAGE: usize = 256;
const COMMANDS: usize = 64;

#[derive(Debug)]
pub(super) struct Sweep {
    lifetime: Duration,
    step_at: Option<Instant>,
    /// The first key of the present page, and that of the next one.
    page: String,
    next_page: Option<String>,
    asked: BTreeSet<Ticket>,
    /// Whether one of those has changed the page.
    has_changed: bool,
}

/// A key that is old enough to go, and the mark that has to cover it first.
struct Old {
    key: String,
    version: u64,
    mark: String,
    through: u64,
}

fn mark(keys: &Keys, key: &str) -> Option<Mark> {
    Mark::read(&keys.get(key)?.value)
}

/// Whether a time has passed by the decided clock and by the date. A stamp from the future has no say.
fn has_passed(time: Duration, since: Time, now: Time) -> bool {
    let by_date = now.unix_s.checked_sub(since.unix_s).is_none_or(|seconds| seconds > time.as_secs());
    by_date && Duration::from_millis(now.decided_ms.saturating_sub(since.decided_ms)) > time
}

impl Sweep {
    pub(super) fn new(now: Instant, horizons: NonZeroU32) -> Self {
        Self {
            lifetime: LIFETIME / horizons.get(),
            step_at: Some(now + FIRST_SWEEP),
            page: PERMITS.into(),
            next_page: None,
            asked: BTreeSet::new(),
            has_changed: false,
        }
    }

    /// Whether a task may have had a permit that is deleted.
    pub(super) fn may_have_deleted<P: Peer>(&self, cx: &Cx<'_, P>, id: TaskId) -> bool {
        let Some(registry) = cx.committee.committee().machine() else { return true };
        let covers = |key: String, number| mark(&registry.keys, &key).is_some_and(|mark| mark.through >= number);
        let is_old = cx.tasks.age(cx.now, id).is_some_and(|age| age > LONG * self.lifetime);
        covers(mark_key(id), id.number) || is_old && covers(floor_key(), id.origin.generation)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.step_at
    }

    /// `has_asked` tells whether this member uses permits. One that neither does nor votes has no current state.
    pub(super) fn handle_timeout<P: Peer>(&mut self, cx: &mut Cx<'_, P>, has_asked: bool) {
        if self.step_at.take_if(|at| *at <= cx.now).is_none() {
            return;
        }
        self.next_page = None;
        if has_asked || cx.committee.committee().has_vote() {
            for command in self.plan(cx).iter().take(COMMANDS) {
                self.asked.extend(cx.committee.ask(cx.node, cx.now, command));
            }
        }
        self.plan_next_step(cx.now);
    }

    /// Handles the answer to a command. Returns false if it was not one of the sweep.
    pub(super) fn handle_answer<P: Peer>(
        &mut self,
        cx: &Cx<'_, P>,
        ticket: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        let is_ours = self.asked.remove(&ticket);
        if is_ours {
            self.has_changed |= matches!(answer, Some(Answer::Machine(Reply::Done(_))));
            self.plan_next_step(cx.now);
        }
        is_ours
    }

    fn plan_next_step(&mut self, now: Instant) {
        if !self.asked.is_empty() {
            return;
        }
        self.step_at = Some(now + Duration::from_millis(10));
        if std::mem::take(&mut self.has_changed) {
            return;
        }
        self.page = self.next_page.take().unwrap_or_else(|| {
            self.step_at = Some(now + self.lifetime / SWEEPS);
            PERMITS.into()
        });
    }

    /// The commands for the present page: deletions that their marks cover, and higher marks for the others.
    fn plan<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> Vec<Command> {
        let old = self.find_old(cx);
        let Some(registry) = cx.committee.committee().machine() else { return Vec::new() };
        let mut raised: BTreeMap<String, u64> = BTreeMap::new();
        let mut commands = Vec::new();
        for Old { key, version, mark: mark_key, through } in old {
            if mark(&registry.keys, &mark_key).is_some_and(|mark| mark.through >= through) {
                commands.push(Command::Write { key, value: None, condition: Condition::Version(version) });
            } else {
                let highest = raised.entry(mark_key).or_default();
                *highest = through.max(*highest);
            }
        }
        for (key, through) in raised {
            let condition = Condition::Version(registry.keys.get(&key).map_or(0, |mark| mark.version));
            let value = Some(Mark { through, decided_ms: cx.time().decided_ms }.value());
            commands.push(Command::Write { key, value, condition });
        }
        commands
    }

    fn find_old<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> Vec<Old> {
        let now = cx.time();
        let Some(registry) = cx.committee.committee().machine() else { return Vec::new() };
        let mut keys = registry.keys.iter_from(&self.page).take_while(|(key, _)| key.starts_with(PERMITS));
        let mut used_below: BTreeMap<String, Option<u64>> = BTreeMap::new();
        let mut old = Vec::new();
        for (key, agreed) in keys.by_ref().take(PAGE) {
            let mut add = |mark, through| old.push(Old { key: key.into(), version: agreed.version, mark, through });
            if let Some((generation, mark)) = Mark::generation(key).zip(Mark::read(&agreed.value)) {
                if has_passed(LONG * self.lifetime, Time { decided_ms: mark.decided_ms, unix_s: u64::MAX }, now) {
                    add(floor_key(), generation);
                }
                continue;
            }
            let Some(Permit { task, given }) = Permit::read(key, &agreed.value) else { continue };
            if !has_passed(self.lifetime, given, now) {
                continue;
            }
            // Only the owner knows whether a mark would pass a task that still waits.
            let first_open = *used_below.entry(mark_key(task)).or_insert_with(|| {
                cx.tasks.find(cx.node, &task.to_string()).and_then(|id| cx.tasks.permits_used_below(id.origin))
            });
            if first_open.is_some_and(|first| task.number < first) || has_passed(LONG * self.lifetime, given, now) {
                add(mark_key(task), task.number);
            }
        }
        self.next_page = keys.next().map(|(key, _)| key.to_owned());
        old
    }
}
