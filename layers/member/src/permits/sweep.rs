//! Garbage-collects old start permits from the committee's store, leaving watermarks that prevent a second start.
//!
//! A permit is deleted only after its origin's watermark (*mark*) has passed its task number, and a mark only after the
//! global *floor* has passed its generation. A task below a mark can only get a permit through a
//! [reservation](super::reservations). Clocks therefore affect when memory is freed, but not safety.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

use gossip_committee::registry::{Command, Condition, Keys, Reply};
use gossip_committee::{Answer, Ticket};
use gossip_core::reserved::agreed::PERMITS;
use gossip_core::{Instant, Peer};
use gossip_tasks::TaskId;

use super::stored::{
    Permit, Time, Timestamped, Watermark, floor_key, is_idempotency_key, is_reservation, watermark_key,
};
use super::{Cx, reservations};
use crate::internal_keys::is_permit;

/// Minimum lifetime of a permit.
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Number of lifetimes after which a permit is deleted without its owner's confirmation. Watermarks and reservations
/// expire then too.
const MAX_LIFETIMES: u32 = 7;
/// Number of lifetimes after which a waiting task gets a reservation, and between renewals of it.
const RENEWAL_LIFETIMES: u32 = 2;
/// Number of sweeps in a lifetime.
const SWEEPS_PER_LIFETIME: u32 = 24;
/// Delay from startup to the first sweep, by which time this member has recovered its tasks.
const FIRST_SWEEP_DELAY: Duration = Duration::from_secs(60);
/// Maximum number of keys read, and of commands submitted, in one step.
const PAGE_SIZE: usize = 256;
const MAX_COMMANDS_PER_STEP: usize = 64;

#[derive(Debug)]
pub(super) struct Sweep {
    lifetime: Duration,
    step_at: Option<Instant>,
    /// The first key of the current page.
    page: String,
    next_page: Option<String>,
    in_flight: BTreeSet<Ticket>,
    /// Whether any submitted command has changed the page.
    has_changed: bool,
    /// The tasks that may still need a reservation before the first page. `None` between two sweeps.
    to_reserve: Option<Vec<(TaskId, String)>>,
    /// See [`reservations::first_unreserved`]. It is read once in a sweep.
    first_unreserved: Option<BTreeMap<String, u64>>,
}

/// An expired key, and the watermark that must cover it before it is deleted.
struct ExpiredKey {
    key: String,
    version: u64,
    /// The key of that watermark, and the number that it must reach.
    cover: Option<(String, u64)>,
}

fn watermark(keys: &Keys, key: &str) -> Option<Watermark> {
    Watermark::read(&keys.get(key)?.value)
}

/// Returns whether `time` has elapsed on both the committee's clock and the wall clock. A wall-clock timestamp in the
/// future is ignored.
fn has_passed(time: Duration, since: Time, now: Time) -> bool {
    let by_wall_clock = now.unix_s.checked_sub(since.unix_s).is_none_or(|seconds| seconds > time.as_secs());
    by_wall_clock && Duration::from_millis(now.decided_ms.saturating_sub(since.decided_ms)) > time
}

impl Sweep {
    pub(super) fn new(now: Instant, horizons: NonZeroU32) -> Self {
        Self {
            lifetime: LIFETIME / horizons.get(),
            step_at: Some(now + FIRST_SWEEP_DELAY),
            page: PERMITS.into(),
            next_page: None,
            in_flight: BTreeSet::new(),
            has_changed: false,
            to_reserve: None,
            first_unreserved: None,
        }
    }

    /// Returns whether the task may have had a permit that has since been deleted.
    pub(super) fn may_have_deleted<P: Peer>(&self, cx: &Cx<'_, P>, id: TaskId) -> bool {
        let Some(registry) = cx.committee.committee().machine() else { return true };
        let covers =
            |key: String, number| watermark(&registry.keys, &key).is_some_and(|watermark| watermark.through >= number);
        let is_old = cx.tasks.age(cx.now, id).is_some_and(|age| age > MAX_LIFETIMES * self.lifetime);
        covers(watermark_key(id), id.number) || is_old && covers(floor_key(), id.origin.generation)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.step_at
    }

    /// Runs the next step if it is due. `uses_permits` means that this member uses permits. A member that neither uses
    /// them nor votes has no current state.
    pub(super) fn handle_timeout<P: Peer>(&mut self, cx: &mut Cx<'_, P>, uses_permits: bool) {
        if self.step_at.take_if(|at| *at <= cx.now).is_none() {
            return;
        }
        self.next_page = None;
        let mut commands = self.plan_reservations(cx);
        if !commands.is_empty() {
            self.next_page = Some(PERMITS.into());
        } else if uses_permits || cx.committee.committee().has_vote() {
            commands = self.plan(cx);
        }
        for command in commands.iter().take(MAX_COMMANDS_PER_STEP) {
            self.in_flight.extend(cx.committee.ask(cx.node, cx.now, command));
        }
        self.plan_next_step(cx.now);
    }

    /// Returns reservation commands for the next long-waiting tasks that this member owns.
    fn plan_reservations<P: Peer>(&mut self, cx: &Cx<'_, P>) -> Vec<Command> {
        let renewal = RENEWAL_LIFETIMES * self.lifetime;
        let mut tasks = self.to_reserve.take().unwrap_or_else(|| {
            let is_due = |id| cx.tasks.age(cx.now, id) > Some(renewal) && cx.tasks.copies(cx.node, id).is_some();
            reservations::waiting(cx).filter(|(id, _)| is_due(*id)).collect()
        });
        // A member without the committee's state learns the watermarks from its first response.
        let has_state = cx.committee.committee().machine().is_some();
        let mut commands = Vec::new();
        let mut unfinished = Vec::new();
        while commands.len() < MAX_COMMANDS_PER_STEP
            && let Some(task) = tasks.pop()
        {
            let is_below_watermark = has_state && self.may_have_deleted(cx, task.0);
            if let Some(command) = reservations::next_command(cx, &task, renewal, is_below_watermark) {
                commands.push(command);
                unfinished.push(task);
            }
        }
        tasks.append(&mut unfinished);
        self.to_reserve = Some(tasks);
        commands
    }

    /// Handles a command's result. Returns false if the sweep did not submit it.
    pub(super) fn handle_answer<P: Peer>(
        &mut self,
        cx: &Cx<'_, P>,
        ticket: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        let is_ours = self.in_flight.remove(&ticket);
        if is_ours {
            self.has_changed |= matches!(answer, Some(Answer::Machine(Reply::Done(_))));
            self.plan_next_step(cx.now);
        }
        is_ours
    }

    fn plan_next_step(&mut self, now: Instant) {
        if !self.in_flight.is_empty() {
            return;
        }
        self.step_at = Some(now + Duration::from_millis(10));
        if std::mem::take(&mut self.has_changed) {
            return;
        }
        // Reservations that the committee rejected wait for the next sweep.
        self.to_reserve = Some(Vec::new());
        self.page = self.next_page.take().unwrap_or_else(|| {
            self.to_reserve = None;
            self.first_unreserved = None;
            self.step_at = Some(now + self.lifetime / SWEEPS_PER_LIFETIME);
            PERMITS.into()
        });
    }

    /// Returns the commands for the current page: deletions of the keys that watermarks cover, and raised watermarks
    /// for the rest.
    fn plan<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> Vec<Command> {
        let expired = self.find_expired(cx);
        let Some(registry) = cx.committee.committee().machine() else { return Vec::new() };
        let mut raised: BTreeMap<String, u64> = BTreeMap::new();
        let mut commands = Vec::new();
        let is_missing =
            |(key, through): &(String, u64)| watermark(&registry.keys, key).is_none_or(|it| it.through < *through);
        for ExpiredKey { key, version, cover } in expired {
            if let Some((watermark_key, through)) = cover.filter(is_missing) {
                let highest = raised.entry(watermark_key).or_default();
                *highest = through.max(*highest);
            } else {
                commands.push(Command::Write { key, value: None, condition: Condition::Version(version) });
            }
        }
        for (key, through) in raised {
            let condition = Condition::Version(registry.keys.get(&key).map_or(0, |watermark| watermark.version));
            let value = Some(Watermark { through, decided_ms: cx.time().decided_ms }.value());
            commands.push(Command::Write { key, value, condition });
        }
        commands
    }

    fn find_expired<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> Vec<ExpiredKey> {
        let now = cx.time();
        let Some(registry) = cx.committee.committee().machine() else { return Vec::new() };
        let mut keys = registry.keys.iter_from(&self.page).take_while(|(key, _)| key.starts_with(PERMITS));
        let mut used_below: BTreeMap<String, Option<u64>> = BTreeMap::new();
        let mut expired = Vec::new();
        for (key, agreed) in keys.by_ref().take(PAGE_SIZE) {
            let mut add = |cover| expired.push(ExpiredKey { key: key.into(), version: agreed.version, cover });
            if is_idempotency_key(key) || is_permit(key) && is_reservation(&agreed.value) {
                let time = if is_idempotency_key(key) { self.lifetime } else { MAX_LIFETIMES * self.lifetime };
                let written =
                    Timestamped::read(&agreed.value).map(|it| Time { decided_ms: it.decided_ms, unix_s: u64::MAX });
                if written.is_some_and(|written| has_passed(time, written, now)) {
                    add(None);
                }
                continue;
            }
            if let Some((generation, watermark)) = Watermark::generation(key).zip(Watermark::read(&agreed.value)) {
                if has_passed(
                    MAX_LIFETIMES * self.lifetime,
                    Time { decided_ms: watermark.decided_ms, unix_s: u64::MAX },
                    now,
                ) {
                    add(Some((floor_key(), generation)));
                }
                continue;
            }
            let Some(Permit { task, given }) = Permit::read(key, &agreed.value) else { continue };
            if !has_passed(self.lifetime, given, now) {
                continue;
            }
            let unreserved = self.first_unreserved.get_or_insert_with(|| reservations::first_unreserved(cx));
            if unreserved.get(&watermark_key(task)).is_some_and(|first| *first <= task.number) {
                continue;
            }
            // Only the owner knows all unfinished tasks, so other members give it time to make reservations.
            let first_open = *used_below.entry(watermark_key(task)).or_insert_with(|| {
                cx.tasks.find(cx.node, &task.to_string()).and_then(|id| cx.tasks.permits_used_below(id.origin))
            });
            if first_open.is_some_and(|first| task.number < first)
                || has_passed(MAX_LIFETIMES * self.lifetime, given, now)
            {
                add(Some((watermark_key(task), task.number)));
            }
        }
        self.next_page = keys.next().map(|(key, _)| key.to_owned());
        expired
    }
}
