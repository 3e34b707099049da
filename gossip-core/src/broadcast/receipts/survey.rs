//! Runs *surveys*, which poll a random sample of members until enough of them have a message.
//!
//! A receipt for a message that is sent in parts proves only that its manifest has arrived. The member is then asked
//! whether it still needs the payload. The order matters, because a member may not know that it needs a payload before
//! it has the manifest.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{SmallVec, backoff};

use super::coverage::{Coverage, Survey};
use super::to_row;
use crate::broadcast::{Broadcast, BroadcastError, Intent, MessageId, timing};
use crate::event::Event;
use crate::identity::Identity;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;

/// Maximum number of surveys that are kept, whether running or finished.
const MAX_SURVEYS: usize = 64;
/// Maximum sum of the sample sizes of all surveys.
const MAX_ASKED: usize = 4096;
/// Maximum number of members that a survey queries in one batch.
const QUERY_BATCH: usize = 64;
/// Interval between a survey's batches of queries.
const REQUEST_INTERVAL: Duration = Duration::from_millis(5);
/// How many times the interval between the queries to a member doubles.
const MAX_DOUBLINGS: u8 = 2;
/// Minimum interval between the queries to a member whose download takes longer than the first few queries.
const DOWNLOAD_QUERY_INTERVAL: Duration = Duration::from_millis(250);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// How much of a message a member has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Confirmed {
    Nothing,
    Manifest,
    All,
}

/// A member of a survey's sample.
#[derive(Debug)]
struct SampledMember {
    row: MemberIndex,
    member: Identity,
    due: Instant,
    times: u8,
    confirmed: Confirmed,
}

impl SampledMember {
    fn has_all(&self) -> bool {
        self.confirmed == Confirmed::All
    }

    fn schedule_retry<P: Peer>(&mut self, cx: &Cx<'_, P>) {
        let delay = backoff(cx.table.response_timeout(self.row) * 2, self.times, MAX_DOUBLINGS);
        let is_downloading = self.confirmed == Confirmed::Manifest && self.times > MAX_DOUBLINGS;
        self.due = cx.now + if is_downloading { delay.max(DOWNLOAD_QUERY_INTERVAL) } else { delay };
        self.times = self.times.saturating_add(1);
    }
}

#[derive(Debug)]
struct ActiveSurvey {
    id: MessageId,
    short: ShortId,
    is_in_parts: bool,
    token: u16,
    share_ppm: u32,
    ends: Instant,
    /// The deadline that applies instead of `ends` while a sampled member is downloading the payload.
    download_ends: Instant,
    next: Instant,
    asked: Vec<SampledMember>,
    /// Number of members that the sample was drawn from, less those that were dropped from it since.
    population: usize,
    /// Number of live members that do not take part in broadcasts.
    excluded: usize,
    /// Number of members that counted towards the cluster's size when the survey started, but were not live.
    unreachable_at_start: usize,
    /// Number of members that the table listed as down when the survey started.
    down_at_start: usize,
    done: bool,
    coverage: Coverage,
}

/// The running and finished surveys, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Surveys(Vec<ActiveSurvey>);

impl Surveys {
    #[cfg_attr(feature = "fast", inline)]
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.iter().filter(|survey| !survey.done).map(|survey| survey.next).min()
    }

    /// Returns the result of the newest survey of a message.
    pub(crate) fn coverage(&self, id: MessageId) -> Option<Coverage> {
        self.0.iter().rev().find(|survey| survey.id == id).map(|survey| survey.coverage)
    }

    /// Whether a survey of the message with this id is running.
    pub(crate) fn is_running(&self, short: ShortId) -> bool {
        self.0.iter().any(|survey| survey.short == short && !survey.done)
    }

    /// Handles a receipt that confirms the message of the query with this token.
    pub(super) fn handle_receipt(&mut self, now: Instant, from: Identity, token: u16) {
        for survey in self.0.iter_mut().filter(|survey| survey.token == token) {
            let confirmed = if survey.is_in_parts { Confirmed::Manifest } else { Confirmed::All };
            survey.record(now, from, Confirmed::Nothing, confirmed);
        }
    }

    /// Handles a member's report that it has a large payload, or does not need it.
    pub(crate) fn handle_payload_receipt(&mut self, now: Instant, from: Identity, short: ShortId) {
        for survey in self.0.iter_mut().filter(|survey| survey.short == short) {
            survey.record(now, from, Confirmed::Manifest, Confirmed::All);
        }
    }

    /// Evicts finished surveys, oldest first, until a sample of `count` members fits. Returns whether it succeeded.
    fn make_room(&mut self, count: usize) -> bool {
        let asked = |surveys: &[ActiveSurvey]| surveys.iter().map(|survey| survey.asked.len()).sum::<usize>();
        while self.0.len() >= MAX_SURVEYS || asked(&self.0) + count > MAX_ASKED {
            let Some(oldest) = self.0.iter().position(|survey| survey.done) else { return false };
            self.0.remove(oldest);
        }
        true
    }
}

impl<P: Peer> Broadcast<P> {
    /// Starts a survey. `unreachable` is the number of members that count towards the cluster's size but are not live.
    pub(in crate::broadcast) fn survey(
        &mut self,
        cx: &mut Cx<'_, P>,
        id: MessageId,
        survey: Survey,
        unreachable: usize,
    ) -> Result<(), BroadcastError> {
        let index = self.log.history.find(id).ok_or(BroadcastError::Gone)?;
        let short = self.log.history.short(index).ok_or(BroadcastError::Gone)?;
        let excluded = cx.table.rows().filter(|row| row.status.is_live() && !row.has_broadcast()).count();
        let others = cx.table.live().len().saturating_sub(1 + excluded);
        if !self.receipts.surveys.make_room(survey.sample.min(others)) {
            return Err(BroadcastError::Busy { retry_after: timing::propagation_time(cx.table) });
        }

        let next = cx.now + cx.table.typical_round_trip() * 2;
        let sample = cx.table.sample(cx.rng, survey.sample, |row| cx.table.row(row).has_broadcast()).into_iter();
        let asked = sample.map(|row| {
            let member = cx.table.row(row).member;
            SampledMember { row, member, due: next, times: 0, confirmed: Confirmed::Nothing }
        });
        let asked: Vec<SampledMember> = asked.collect();

        let running = ActiveSurvey {
            id,
            short,
            is_in_parts: self.is_manifest(index),
            token: self.tokens.take(),
            share_ppm: survey.share_ppm,
            ends: cx.now + survey.within.unwrap_or(DEFAULT_TIMEOUT),
            download_ends: cx.now + survey.within.unwrap_or(cx.config.broadcast.history.max(DEFAULT_TIMEOUT)),
            next: if asked.is_empty() { cx.now } else { next },
            coverage: Coverage::of_sample(0, asked.len(), others, unreachable),
            asked,
            population: others,
            excluded,
            unreachable_at_start: unreachable,
            down_at_start: cx.table.down().len(),
            done: false,
        };
        self.receipts.surveys.0.push(running);
        Ok(())
    }

    /// Sends the queries that are due, and reports the surveys that have ended.
    pub(super) fn advance_surveys(&mut self, cx: &mut Cx<'_, P>) {
        let now = cx.now;
        for survey in self.receipts.surveys.0.iter_mut().filter(|survey| !survey.done && survey.next <= now) {
            // A withdrawn message spreads without its content, so later receipts would confirm only its id.
            if self.log.history.is_withdrawn(survey.id) {
                survey.done = true;
            } else {
                survey.evaluate(cx);
            }
            if survey.done {
                cx.events.push(Event::Coverage(survey.id, survey.coverage));
                continue;
            }
            for (row, confirmed) in survey.next_batch(cx) {
                let ids = SmallVec::from([survey.short]);
                let query = match confirmed {
                    Confirmed::Nothing => Intent::ReceiptQuery(survey.token, ids),
                    Confirmed::Manifest | Confirmed::All => Intent::PayloadQuery(ids),
                };
                self.intents.push(cx.stats, to_row(cx, row), query);
            }
        }
    }
}

impl ActiveSurvey {
    /// Advances a member that is at the step `before`.
    fn record(&mut self, now: Instant, member: Identity, before: Confirmed, after: Confirmed) {
        if let Some(asked) = self.asked.iter_mut().find(|asked| asked.member == member && asked.confirmed == before) {
            asked.confirmed = after;
            asked.due = now;
            asked.times = 0;
            // The target coverage may have been reached, so evaluate the survey immediately.
            self.next = now;
        }
    }

    /// Updates the coverage, and ends the survey if it has its result.
    fn evaluate<P: Peer>(&mut self, cx: &Cx<'_, P>) {
        let before = self.asked.len();
        self.asked.retain(|asked| asked.has_all() || cx.table.is_member(asked.row, asked.member));
        let sampled = self.asked.len();
        self.asked.retain(|asked| asked.has_all() || cx.table.row(asked.row).has_broadcast());
        self.excluded += sampled - self.asked.len();
        self.population = self.population.saturating_sub(before - self.asked.len());

        let have = self.asked.iter().filter(|asked| asked.has_all()).count();
        // Members that have joined since the survey started do not count.
        let live = cx.table.live().len().saturating_sub(1 + self.excluded).min(self.population);
        let unreachable = (self.unreachable_at_start + cx.table.down().len()).saturating_sub(self.down_at_start);
        self.coverage = Coverage::of_sample(have, self.asked.len(), live, unreachable);
        let is_late = cx.now >= self.deadline();
        self.done = have == self.asked.len() || is_late || self.coverage.at_least_ppm() >= self.share_ppm;
    }

    fn deadline(&self) -> Instant {
        let is_downloading = self.asked.iter().any(|asked| asked.confirmed == Confirmed::Manifest);
        if is_downloading { self.download_ends } else { self.ends }
    }

    /// Returns the members to query now, and schedules the next step.
    fn next_batch<P: Peer>(&mut self, cx: &Cx<'_, P>) -> SmallVec<(MemberIndex, Confirmed), QUERY_BATCH> {
        let mut batch = SmallVec::new();
        self.next = self.deadline();
        for asked in self.asked.iter_mut().filter(|asked| !asked.has_all()) {
            if asked.due <= cx.now {
                if batch.len() == QUERY_BATCH {
                    self.next = cx.now + REQUEST_INTERVAL;
                    break;
                }
                batch.push((asked.row, asked.confirmed));
                asked.schedule_retry(cx);
            }
            self.next = self.next.min(asked.due);
        }
        batch
    }
}
