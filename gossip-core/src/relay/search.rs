//! The search for a way to a member that does not answer. Each round tests more paths, within a budget for all searches.

use core::time::Duration;

use gossip_collections::{SmallVec, sort};

use super::Relay;
use super::echo::echo_delay;
use super::retry::Survey;
use super::route::Way;
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, Throttle, earliest};
use crate::wire::relay::flag;

/// Waits after the rounds of a search, in timeouts of a probe.
const ROUNDS: [u32; 6] = [1, 1, 2, 4, 4, 8];
/// Time between two searches by the number of failed ones, in units of `probe_timeout`.
const PAUSES: [u32; 4] = [1, 8, 32, 64];
/// Number of unproved relays in one round. Two rounds have them.
pub(super) const WIDE: usize = 32;
/// Time in which the budget gains one test through an unproved relay. It holds those of two rounds.
pub(super) const WIDE_COST: Duration = Duration::from_millis(250);
/// Number of rounds for which only the direct path is tested while packets are simply lost.
const LOSSY_ROUNDS: usize = 3;
/// How long a needless search counts as a sign of loss, and a failed one as a sign of a cut.
const MEMORY: Duration = Duration::from_secs(60);

/// The search for a way to one member.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The next round and its time, while a search is open.
    pub(super) next: Option<(usize, Instant)>,
    /// Whether this node misses answers itself, and does not only follow the member's search.
    is_own: bool,
    ended: Option<Instant>,
    /// Number of searches in a row that found nothing.
    failures: u8,
    /// Whether the next echo through a relay chooses that relay.
    pub(super) is_race: bool,
}

impl Search {
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.next.is_some() || self.failures > 0 && self.ended.is_some_and(|at| now.since(at) < MEMORY)
    }

    pub(super) fn is_hopeless(&self, now: Instant) -> bool {
        self.failures > 1 && self.is_recent(now)
    }

    /// Notes that the member has answered. Returns whether a search was open.
    pub(super) fn end(&mut self, now: Instant) -> bool {
        self.failures = 0;
        let was_open = self.next.take().is_some();
        if was_open {
            self.ended = Some(now);
        }
        was_open
    }
}

/// Limits on all searches together, and the survey of other relays.
#[derive(Debug, Default)]
pub(super) struct Budget {
    /// Limits the tests through unproved relays.
    pub(super) unproved: Throttle,
    /// Place in the list of live members at which the next unproved relay is taken.
    cursor: usize,
    /// When the last two searches ended with the path that they began with.
    pub(super) needless: [Option<Instant>; 2],
    /// When this node last told a member where it is seen.
    pub(super) noticed: Instant,
    /// When this node last asked where it is seen.
    pub(super) asked_for_address: Instant,
    pub(super) survey: Option<Survey>,
}

impl<P: Peer> Relay<P> {
    /// Begins to look for a way to a member, unless a search has just ended.
    pub(super) fn search(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, is_own: bool) {
        if row == ME || cx.table.live_row(row).is_none() {
            return;
        }
        let (now, pause, nonce) = (cx.now, cx.config.membership.probe_timeout, cx.rng.u64());
        // Where relays have helped before, a failed search says less about the next one.
        let patience = 1 + u8::from(cx.table.paths.connectivity.uses_relays());
        let ways = self.ways(cx, row);
        let pause = pause * PAUSES[usize::from(ways.search.failures / patience).min(PAUSES.len() - 1)];
        if ways.search.next.is_none() && ways.search.ended.is_none_or(|at| now.since(at) >= pause) {
            (ways.search.next, ways.search.is_own) = (Some((0, now)), is_own);
            // An echo must not be older than the silence. Tests that keep a relay need no such care.
            if !self.nat.has(row) {
                self.ways(cx, row).nonce = nonce;
            }
            if !self.searched.contains(&row) {
                self.searched.push(row);
            }
            cx.stats.relay_searches += 1;
            self.wake(now);
        }
        // The answers may be lost on this side.
        self.check_relays(now);
    }

    /// Runs the rounds that are due, and returns the time of the next one.
    pub(super) fn run_searches(&mut self, cx: &mut Cx<'_, P>, has_room: bool) -> Option<Instant> {
        let (mut searched, mut timer) = (core::mem::take(&mut self.searched), None);
        searched.retain(|row| {
            let Some((round, mut at)) = self.known(cx.table, *row).and_then(|ways| ways.search.next) else {
                return false;
            };
            if at <= cx.now {
                let now = cx.now;
                let timeout = cx.table.response_timeout(*row).max(echo_delay(cx, *row));
                let wait = timeout.max(cx.config.membership.probe_timeout / 4);
                let search = &mut self.ways(cx, *row).search;
                let Some(waits) = ROUNDS.get(round) else {
                    (search.next, search.ended, search.failures) = (None, Some(now), search.failures.saturating_add(1));
                    return false;
                };
                at = now + wait * *waits;
                search.next = Some((round + 1, at));
                self.run_round(cx, *row, round, has_room);
            }
            timer = earliest([timer, Some(at)]);
            true
        });
        self.searched = searched;
        timer
    }

    fn run_round(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, round: usize, has_room: bool) {
        let flags = if self.ways(cx, row).search.is_own { flag::SEARCH } else { 0 };
        self.test_addresses(cx, row, 0, round > 0);
        let Some(round) = round.checked_sub(self.lossy_rounds(cx)) else { return };
        let mut relays: SmallVec<[MemberIndex; 8]> = self.named(cx.table, row).collect();
        let is_named = !relays.is_empty();
        relays.extend(self.ways(cx, row).route.via);
        if (!is_named || round > 0) && (round < 2 || cx.table.paths.connectivity.uses_relays()) {
            relays.extend(self.favourites.iter().copied().chain(self.nat.first()));
        }
        sort(&mut relays);
        relays.dedup();
        relays.iter().for_each(|relay| self.test_relay(cx, row, *relay, flags));
        if round == 2 {
            // Relays refuse a member that they hold down, and only the direct path tells it so.
            self.ways(cx, row).route.via = None;
        }
        if has_room && !is_named && matches!(round, 1 | 2) {
            self.test_unproved(cx, row, &relays, flags);
        }
        if round == 2 && cx.config.transport.stream.is_some() && cx.table.takes_frames(row, cx.now) {
            let addr = Self::outer_address(cx, row);
            self.test(cx, row, Way::At(addr, Lane::Stream), flag::STREAM_ONLY);
        }
    }

    /// Where many packets are lost, a relay would often win by chance, and then lose twice as many.
    pub(super) fn lossy_rounds(&self, cx: &Cx<'_, P>) -> usize {
        let is_lossy = self.budget.needless[0].is_some_and(|at| cx.now.since(at) < MEMORY);
        if is_lossy && !self.knows_hidden { LOSSY_ROUNDS } else { 0 }
    }

    /// Tests a helper of failure detection that has reached the member.
    pub(super) fn try_helper(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, helper: MemberIndex) {
        let next = self.known(cx.table, row).and_then(|ways| ways.search.next);
        if next.is_some_and(|(round, _)| round >= self.lossy_rounds(cx)) {
            self.test_relay(cx, row, helper, flag::SEARCH);
        }
    }

    /// Tests the next members in turn as relays, as far as the budget allows. Returns whether it allowed any.
    pub(super) fn test_unproved(
        &mut self,
        cx: &mut Cx<'_, P>,
        row: MemberIndex,
        tested: &[MemberIndex],
        flags: u8,
    ) -> bool {
        let (live, mut left) = (cx.table.live().len(), WIDE);
        if self.budget.unproved.debt(cx.now).is_zero() {
            self.budget.cursor = cx.rng.below(live);
        }
        for _ in 0..live.min(8 * WIDE) {
            if left == 0 || self.budget.unproved.debt(cx.now) >= WIDE_COST * 2 * WIDE as u32 {
                return left < WIDE;
            }
            self.budget.cursor = (self.budget.cursor + 1) % live;
            let relay = cx.table.live_at(self.budget.cursor);
            let is_cut = self.known(cx.table, relay).is_some_and(|ways| ways.route.via.is_some());
            let fits = cx.table.row(relay).status == Status::Alive && !is_cut && !self.is_hidden(cx.table, relay);
            if fits && relay != ME && relay != row && !tested.contains(&relay) {
                self.budget.unproved.spend(cx.now, WIDE_COST);
                left -= 1;
                self.test_relay(cx, row, relay, flags);
            }
        }
        true
    }

    /// Notes an answer to a ping or a message. The present way works, so its search ends.
    pub(crate) fn answered(&mut self, now: Instant, row: MemberIndex, is_relayed: bool) {
        if self.routes.get_mut(&row).is_some_and(|ways| ways.search.end(now)) && !is_relayed {
            self.budget.needless = [self.budget.needless[1], Some(now)];
        }
    }

    pub(crate) fn awaits_answer(&self, row: MemberIndex) -> bool {
        self.routes.get(&row).is_some_and(|ways| ways.search.next.is_some() || ways.search.failures > 0)
    }
}
