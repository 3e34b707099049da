//! Searches for a working path to an unresponsive member. Each round probes more paths, within a budget shared by all
//! searches.

use core::time::Duration;

use gossip_collections::{SmallVec, sort};

use super::Relay;
use super::probe::echo_delay;
use super::retry::BackupSearch;
use super::route::NextHop;
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, Throttle, earliest};
use crate::wire::relay::flag;

/// The delay after each round of a search, as a multiple of the member's response timeout. `run_searches` applies lower
/// bounds to that timeout.
const ROUNDS: [u32; 6] = [1, 1, 2, 4, 4, 8];
/// The backoff between searches, in units of `probe_timeout`. It advances one step for each consecutive failed search,
/// or for every second one if relays have been needed before.
const PAUSES: [u32; 4] = [1, 8, 32, 64];
/// Number of members that one round of a path search probes as new relays. Only two rounds of each search do so.
pub(super) const UNTESTED_PER_ROUND: usize = 32;
/// Refill interval of the token bucket that limits probes through untested relays: one probe per interval. The bucket
/// holds enough for two rounds of a search.
pub(super) const UNTESTED_COST: Duration = Duration::from_millis(250);
/// Number of initial rounds that probe only the direct path when the network appears to be lossy.
const LOSSY_ROUNDS: usize = 3;
/// How long the outcome of a path search counts as evidence. A search in which the original path turned out to work
/// suggests packet loss, and a failed search suggests a broken link.
const EVIDENCE_TTL: Duration = Duration::from_secs(60);

/// The state of the path search for one member.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The next round and when it is due, while a search is running.
    pub(super) next: Option<(usize, Instant)>,
    /// Whether this node started the search itself, as opposed to reacting to the member's search.
    is_own: bool,
    ended: Option<Instant>,
    /// Number of consecutive failed searches.
    failures: u8,
    /// Whether several relays are being probed concurrently to find the fastest. The relay that delivers the next echo
    /// is selected.
    pub(super) is_race: bool,
}

impl Search {
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.next.is_some() || self.failures > 0 && self.ended.is_some_and(|at| now.since(at) < EVIDENCE_TTL)
    }

    pub(super) fn has_failed_repeatedly(&self, now: Instant) -> bool {
        self.failures > 1 && self.is_recent(now)
    }

    /// Ends the search because the member has responded. Returns whether one was running.
    pub(super) fn end(&mut self, now: Instant) -> bool {
        self.failures = 0;
        let was_open = self.next.take().is_some();
        if was_open {
            self.ended = Some(now);
        }
        was_open
    }
}

/// The rate limits shared by all searches, and the state of the search for a second relay.
#[derive(Debug, Default)]
pub(super) struct Budget {
    /// The rate limit for probes through untested relays.
    pub(super) untested: Throttle,
    /// The index of the next untested relay in the list of live members.
    cursor: usize,
    /// The end times of the last two unnecessary searches, in which the original path turned out to work.
    pub(super) unnecessary_searches: [Option<Instant>; 2],
    /// When this node last sent a member its observed address.
    pub(super) address_sent_at: Instant,
    /// When this node last requested its own observed address.
    pub(super) asked_for_address: Instant,
    pub(super) backup_search: Option<BackupSearch>,
}

impl<P: Peer> Relay<P> {
    /// Starts a path search for a member, unless one is running or has just ended.
    pub(super) fn search(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, is_own: bool) {
        if row == ME || cx.table.live_row(row).is_none() {
            return;
        }
        let (now, pause, nonce) = (cx.now, cx.config.membership.probe_timeout, cx.rng.u64());
        // Back off more slowly if relays have helped before, because the next search is then more likely to succeed.
        let failures_per_step = 1 + u8::from(cx.table.paths.connectivity.uses_relays());
        let routes = self.routes_mut(cx, row);
        let pause = pause * PAUSES[usize::from(routes.search.failures / failures_per_step).min(PAUSES.len() - 1)];
        if routes.search.next.is_none() && routes.search.ended.is_none_or(|at| now.since(at) >= pause) {
            (routes.search.next, routes.search.is_own) = (Some((0, now)), is_own);
            // Change the nonce, so that replies to probes from before the outage are rejected. This is unnecessary if
            // the member is one of this node's relays, because keepalives probe that path continually.
            if !self.nat.has(row) {
                self.routes_mut(cx, row).nonce = nonce;
            }
            if !self.searched.contains(&row) {
                self.searched.push(row);
            }
            cx.stats.relay_searches += 1;
            self.wake(now);
        }
        // Also check this node's own relays, because they may be losing the member's responses.
        self.check_relays(now);
    }

    /// Runs the rounds that are due, and returns the time of the next one.
    pub(super) fn run_searches(&mut self, cx: &mut Cx<'_, P>, has_capacity: bool) -> Option<Instant> {
        let (mut searched, mut timer) = (core::mem::take(&mut self.searched), None);
        searched.retain(|row| {
            let Some((round, mut at)) = self.routes_of(cx.table, *row).and_then(|routes| routes.search.next) else {
                return false;
            };
            if at <= cx.now {
                let now = cx.now;
                let timeout = cx.table.response_timeout(*row).max(echo_delay(cx, *row));
                let wait = timeout.max(cx.config.membership.probe_timeout / 4);
                let search = &mut self.routes_mut(cx, *row).search;
                let Some(waits) = ROUNDS.get(round) else {
                    (search.next, search.ended, search.failures) = (None, Some(now), search.failures.saturating_add(1));
                    return false;
                };
                at = now + wait * *waits;
                search.next = Some((round + 1, at));
                self.run_round(cx, *row, round, has_capacity);
            }
            timer = earliest([timer, Some(at)]);
            true
        });
        self.searched = searched;
        timer
    }

    fn run_round(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, round: usize, has_capacity: bool) {
        let flags = if self.routes_mut(cx, row).search.is_own { flag::SEARCH } else { 0 };
        self.test_addresses(cx, row, 0, round > 0);
        let Some(round) = round.checked_sub(self.lossy_rounds(cx)) else { return };
        let mut relays: SmallVec<MemberIndex, 8> = self.advertised_relays(cx.table, row).collect();
        let is_named = !relays.is_empty();
        relays.extend(self.routes_mut(cx, row).route.via);
        if (!is_named || round > 0) && (round < 2 || cx.table.paths.connectivity.uses_relays()) {
            relays.extend(self.recent_relays.iter().copied().chain(self.nat.first()));
        }
        sort(&mut relays);
        relays.dedup();
        relays.iter().for_each(|relay| self.probe_relay(cx, row, *relay, flags));
        if round == 2 {
            // Stop using the current relay, in case the member has been declared down. Relays do not forward packets to
            // a member that they consider down, so the member could learn of that only over the direct path.
            self.routes_mut(cx, row).route.via = None;
        }
        if has_capacity && !is_named && matches!(round, 1 | 2) {
            self.probe_untested(cx, row, &relays, flags);
        }
        if round == 2 && cx.config.transport.stream.is_some() && cx.table.takes_frames(row, cx.now) {
            let addr = Self::external_address(cx, row);
            self.probe(cx, row, NextHop::Direct(addr, Lane::Stream), flag::STREAM_ONLY);
        }
    }

    /// Returns the number of rounds to wait before probing relays. On a lossy network, a relayed probe would often
    /// succeed before a direct one by chance. The node would then switch to a two-hop path, which loses twice as many
    /// packets.
    pub(super) fn lossy_rounds(&self, cx: &Cx<'_, P>) -> usize {
        let is_lossy = self.budget.unnecessary_searches[0].is_some_and(|at| cx.now.since(at) < EVIDENCE_TTL);
        if is_lossy && !self.has_seen_nat { LOSSY_ROUNDS } else { 0 }
    }

    /// Tests whether `helper` can relay packets to an unresponsive member that it has reached with an indirect ping.
    pub(super) fn try_helper(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, helper: MemberIndex) {
        let next = self.routes_of(cx.table, row).and_then(|routes| routes.search.next);
        if next.is_some_and(|(round, _)| round >= self.lossy_rounds(cx)) {
            self.probe_relay(cx, row, helper, flag::SEARCH);
        }
    }

    /// Probes the next live members as possible relays, as far as the rate limit allows. Returns false if the rate
    /// limit prevented every probe.
    pub(super) fn probe_untested(
        &mut self,
        cx: &mut Cx<'_, P>,
        row: MemberIndex,
        tested: &[MemberIndex],
        flags: u8,
    ) -> bool {
        let (live, mut left) = (cx.table.live().len(), UNTESTED_PER_ROUND);
        if self.budget.untested.debt(cx.now).is_zero() {
            self.budget.cursor = cx.rng.below(live);
        }
        for _ in 0..live.min(8 * UNTESTED_PER_ROUND) {
            if left == 0 || self.budget.untested.debt(cx.now) >= UNTESTED_COST * 2 * UNTESTED_PER_ROUND as u32 {
                return left < UNTESTED_PER_ROUND;
            }
            self.budget.cursor = (self.budget.cursor + 1) % live;
            let relay = cx.table.live_at(self.budget.cursor);
            let is_cut = self.routes_of(cx.table, relay).is_some_and(|routes| routes.route.via.is_some());
            let fits = cx.table.row(relay).status == Status::Alive && !is_cut && !self.is_behind_nat(cx.table, relay);
            if fits && relay != ME && relay != row && !tested.contains(&relay) {
                self.budget.untested.spend(cx.now, UNTESTED_COST);
                left -= 1;
                self.probe_relay(cx, row, relay, flags);
            }
        }
        true
    }

    /// Records a response to a ping or message, which ends the search because the current path works.
    pub(crate) fn answered(&mut self, now: Instant, row: MemberIndex, is_relayed: bool) {
        if self.routes.get_mut(&row).is_some_and(|routes| routes.search.end(now)) && !is_relayed {
            self.budget.unnecessary_searches = [self.budget.unnecessary_searches[1], Some(now)];
        }
    }

    pub(crate) fn awaits_answer(&self, row: MemberIndex) -> bool {
        self.routes.get(&row).is_some_and(|routes| routes.search.next.is_some() || routes.search.failures > 0)
    }
}
