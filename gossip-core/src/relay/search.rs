//! Tests of paths. A test has a token that depends on its path, and only the member itself can echo it. The first echo
//! of a search decides, and a direct one replaces a relay at any time (as in ICE, RFC 8445).
//!
//! ```text
//! A                                    B
//! | PATH token a --------------------> |   by each path that may work
//! | <------------ PATH echo a, token b |   with a token only if B does not use this path yet
//! | PATH echo b ---------------------> |
//! ```

use core::time::Duration;

use gossip_collections::SmallVec;

use super::route::{Arrival, Binding, Way, advert};
use super::{Relay, Test};
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, earliest};
use crate::wire::relay::{Path, flag};

const LANES: [Lane; 2] = [Lane::Datagram, Lane::Stream];
/// Waits after the rounds of a search, in timeouts of a probe.
const ROUNDS: [u32; 6] = [1, 1, 2, 4, 4, 8];
/// Time between two searches by the number of failed ones, in units of `probe_timeout`.
const PAUSES: [u32; 4] = [1, 8, 32, 64];
/// Number of unproved relays in one round. Two rounds have them.
const WIDE: usize = 32;
/// Time in which the budget gains one test through an unproved relay. It holds those of two rounds.
const WIDE_COST: Duration = Duration::from_millis(250);
/// Number of rounds for which only the direct path is tested while packets are simply lost.
const LOSSY_ROUNDS: usize = 3;
/// How long a needless search counts as a sign of loss, and a failed one as a sign of a cut.
const MEMORY: Duration = Duration::from_secs(60);
/// Shortest time between two tests of the direct path, and the longest for a cut link and for a member behind NAT.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_CUT: Duration = Duration::from_secs(12);
const RETRY_HIDDEN: Duration = Duration::from_secs(600);
/// Number of packets to a member behind NAT that make a test of other paths worth its bytes.
const USES: u8 = 4;
/// Shortest time between two tests of an address that only a packet has suggested.
const PAUSE: Duration = Duration::from_millis(200);

/// The search for a way to one member.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The next round and its time, while a search is open.
    next: Option<(usize, Instant)>,
    /// Whether this node misses answers itself, and does not only follow the member's search.
    is_own: bool,
    ended: Option<Instant>,
    /// Number of searches in a row that found nothing.
    failures: u8,
    /// Whether the next echo through a relay chooses that relay.
    is_race: bool,
}

impl Search {
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.next.is_some() || self.failures > 0 && self.ended.is_some_and(|at| now.since(at) < MEMORY)
    }

    pub(super) fn is_hopeless(&self, now: Instant) -> bool {
        self.failures > 1 && self.is_recent(now)
    }
}

/// The schedule of the tests of the direct path.
#[derive(Debug, Default)]
pub(super) struct Retry {
    at: Instant,
    pause: Duration,
    uses: u8,
}

impl Retry {
    pub(super) fn soon(now: Instant) -> Self {
        Self { at: now + RETRY, pause: RETRY, uses: 0 }
    }
}

/// Limits on all searches together, and the survey of other relays.
#[derive(Debug, Default)]
pub(super) struct Budget {
    /// The budget for unproved relays is full from this time on.
    full_at: Instant,
    /// Place in the list of live members at which the next unproved relay is taken.
    cursor: usize,
    /// When the last two searches ended with the path that they began with.
    needless: [Option<Instant>; 2],
    /// When this node last told a member where it is seen.
    noticed: Instant,
    pub(super) survey: Option<Survey>,
}

/// A look for a second relay to a member behind a cut.
#[derive(Debug)]
pub(super) struct Survey {
    row: MemberIndex,
    pub(super) relay: MemberIndex,
    at: Instant,
    pause: Duration,
    /// Number of looks since one found another relay.
    pub(super) misses: u8,
}

impl<P: Peer> Relay<P> {
    /// Begins to look for a way to a member, unless a search has just ended.
    pub(super) fn search(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, is_own: bool) {
        if row == ME || cx.table.live_row(row).is_none() {
            return;
        }
        let (now, pause, nonce) = (cx.now, cx.config.membership.probe_timeout, cx.rng.u64());
        // Where relays have helped before, a failed search says less about the next one.
        let (patience, ways) = (1 + u8::from(cx.table.signals.uses_relays), self.ways(cx, row));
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
                let (now, wait) = (cx.now, cx.table.patience(*row).max(cx.config.membership.probe_timeout / 4));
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
        relays.extend(self.ways(cx, row).via);
        if (!is_named || round > 0) && (round < 2 || cx.table.signals.uses_relays) {
            relays.extend(self.favourites.iter().copied().chain(self.nat.first()));
        }
        relays.sort_unstable();
        relays.dedup();
        relays.iter().for_each(|relay| self.test_relay(cx, row, *relay, flags));
        if round == 2 {
            // Relays refuse a member that they hold down, and only the direct path tells it so.
            self.ways(cx, row).via = None;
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
    fn lossy_rounds(&self, cx: &Cx<'_, P>) -> usize {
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
    fn test_unproved(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, tested: &[MemberIndex], flags: u8) -> bool {
        let (live, mut left) = (cx.table.live().len(), WIDE);
        if self.budget.full_at <= cx.now {
            self.budget.cursor = cx.rng.below(live);
        }
        for _ in 0..live.min(8 * WIDE) {
            if left == 0 || self.budget.full_at.since(cx.now) >= WIDE_COST * 2 * WIDE as u32 {
                return left < WIDE;
            }
            self.budget.cursor = (self.budget.cursor + 1) % live;
            let relay = cx.table.live_at(self.budget.cursor);
            let is_cut = self.known(cx.table, relay).is_some_and(|ways| ways.via.is_some());
            let fits = cx.table.row(relay).status == Status::Alive && !is_cut && !self.is_hidden(cx.table, relay);
            if fits && relay != ME && relay != row && !tested.contains(&relay) {
                self.budget.full_at = self.budget.full_at.max(cx.now) + WIDE_COST;
                left -= 1;
                self.test_relay(cx, row, relay, flags);
            }
        }
        true
    }

    fn test_relay(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, relay: MemberIndex, flags: u8) {
        if relay != row && relay != ME && cx.table.live_row(relay).is_some() {
            self.test(cx, row, Way::Via(relay), flags);
            self.look_for_relay(cx, relay);
        }
    }

    /// Tests the outer address of a relay that is behind NAT itself. The next packet through it gains by that.
    pub(super) fn look_for_relay(&mut self, cx: &mut Cx<'_, P>, relay: MemberIndex) {
        let is_recent = self.known(cx.table, relay).is_some_and(|ways| cx.now < ways.asked + RETRY);
        if is_recent || self.reaches_directly(cx.table, cx.now, relay) {
            return;
        }
        if self.nat.is_stream_only() {
            self.test(cx, relay, Way::At(Self::outer_address(cx, relay), Lane::Stream), flag::STREAM_ONLY);
        } else {
            self.test_addresses(cx, relay, 0, true);
        }
    }

    /// The address at which a member is most likely to accept a connection.
    pub(super) fn outer_address(cx: &Cx<'_, P>, row: MemberIndex) -> P {
        let contact = cx.table.signals.contact_address(cx.table.row(row).member.id).cloned();
        let observed = || advert(cx.table, row).and_then(|advert| advert.observed());
        contact.or_else(observed).unwrap_or_else(|| cx.table.row(row).addr.clone())
    }

    /// Tests the addresses of a member by datagrams: its own, the proved one, and with `all` the suggested ones.
    pub(crate) fn test_addresses(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, flags: u8, all: bool) {
        let (own, observed) = (cx.table.row(row).addr.clone(), advert(cx.table, row).and_then(|it| it.observed()));
        let ways = self.ways(cx, row);
        let suggested = ways.seen.clone().or(observed).filter(|addr| all && *addr != own);
        let bound = ways.bound[0].as_ref().map(|binding| binding.addr.clone());
        let bound = bound.filter(|addr| Some(addr) != suggested.as_ref());
        for addr in [Some(own), bound, suggested].into_iter().flatten() {
            self.test(cx, row, Way::At(addr, Lane::Datagram), flags);
        }
    }

    pub(super) fn test(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, way: Way<P>, flags: u8) {
        let (addr, lane) = match &way {
            Way::At(addr, lane) => (addr.clone(), Some(*lane)),
            Way::Via(relay) => (cx.table.row(*relay).addr.clone(), None),
        };
        self.ways(cx, row).asked = cx.now;
        let path = Path { flags, token: self.token(cx, row, &addr, lane), echo: 0, addr };
        self.send_test(cx, Test { row, way, path, max_len: None });
    }

    /// The token for a path: an address and its lane, or the address of a relay.
    fn token(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, addr: &P, lane: Option<Lane>) -> u32 {
        let mut bytes = [0; 9 + 255];
        bytes[..8].copy_from_slice(&self.ways(cx, row).nonce.to_be_bytes());
        bytes[8] = lane.map_or(2, |lane| lane as u8);
        let len = addr.encode(&mut bytes[9..]);
        (cx.hashes.body(&bytes[..9 + len]) as u32).max(1)
    }

    /// Handles a PATH section. Returns whether it has ended a search with another way.
    pub(crate) fn handle_path(
        &mut self,
        cx: &mut Cx<'_, P>,
        membership: &mut Membership<P>,
        arrival: &Arrival<'_, P>,
        path: &Path<P>,
    ) -> bool {
        let row = arrival.row;
        let was_open = self.ways(cx, row).search.next.is_some();
        let ways = |relay: &Self, cx: &Cx<'_, P>| LANES.map(|lane| relay.way(cx.table, cx.now, row, lane));
        let before = was_open.then(|| ways(self, cx));
        match arrival.relay {
            Some(relay) => self.handle_relayed(cx, row, relay, path),
            None => self.handle_direct(cx, arrival, path),
        }
        let is_found = was_open && self.ways(cx, row).search.next.is_none();
        if is_found {
            membership.reached(cx, row);
        }
        is_found && before != Some(ways(self, cx))
    }

    fn handle_relayed(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, relay: MemberIndex, path: &Path<P>) {
        if path.echo == 0 {
            // A member behind NAT gets the echo through its own relay.
            let is_hidden = self.is_hidden(cx.table, row);
            let way = if is_hidden { self.way(cx.table, cx.now, row, Lane::Datagram) } else { Way::Via(relay) };
            let way = if matches!(way, Way::Via(_)) {
                way
            } else {
                Way::Via(self.named(cx.table, row).next().unwrap_or(relay))
            };
            if let Way::Via(relay) = way {
                self.look_for_relay(cx, relay);
            }
            let echo = Path { flags: 0, token: 0, echo: path.token, addr: path.addr.clone() };
            self.send_test(cx, Test { row, way, path: echo, max_len: None });
            // Elsewhere the way back is the way that the test has come.
            if path.has(flag::SEARCH) && (is_hidden || self.nat.has(relay)) {
                self.search(cx, row, false);
            }
            return;
        }
        let is_right = path.echo == self.token(cx, row, &path.addr, None);
        let Some(relay) = cx.table.find_addr(&path.addr).filter(|_| is_right) else { return };
        if let Some(survey) = self.budget.survey.as_mut().filter(|it| it.row == row && it.relay != relay) {
            survey.misses = 0;
        }
        let (now, ways) = (cx.now, self.ways(cx, row));
        if core::mem::take(&mut ways.search.is_race) && ways.search.next.is_none() {
            ways.via = Some(relay);
        } else if ways.search.next.is_some() {
            ways.choose(now, relay);
            (ways.bound[0], ways.is_stream_only, ways.proved) = (None, false, None);
            ways.search.end(now);
            self.favour(cx, relay);
        }
    }

    fn handle_direct(&mut self, cx: &mut Cx<'_, P>, arrival: &Arrival<'_, P>, path: &Path<P>) {
        let Arrival { row, from, lane, .. } = *arrival;
        let is_only = lane == Lane::Stream && path.has(flag::STREAM_ONLY);
        let is_own = lane == Lane::Datagram && cx.table.row(row).addr == *from;
        if lane == Lane::Datagram && path.addr != cx.table.row(ME).addr {
            self.doubt_address(cx.now, row);
        }
        let token = self.token(cx, row, from, Some(lane));
        self.ways(cx, row).tested = Some(cx.now);
        if path.echo != 0 {
            // A connection is the last resort of a search, so a late echo changes nothing.
            let is_late =
                is_only && path.token != 0 && !path.has(flag::KEEP) && self.ways(cx, row).search.next.is_none();
            if path.echo != token || is_late && !self.nat.is_stream_only() {
                return;
            }
            if is_only && self.ways(cx, row).search.next.is_some() {
                self.doubt_address(cx.now, row);
            }
            self.prove(cx, row, from, lane, is_only);
            if path.has(flag::KEEP) {
                self.relay_answered(cx, arrival, path);
            }
        }
        if path.token == 0 {
            return;
        }
        let (is_hidden, now) = (self.is_hidden(cx.table, row) || path.has(flag::KEEP), cx.now);
        let ways = self.ways(cx, row);
        let is_used = match is_own {
            true => ways.is_direct || !is_hidden && ways.via.is_none() && !ways.is_stream_only,
            false => ways.is_bound(from, lane) && ways.leased(now, lane).is_some() && (!is_only || ways.is_stream_only),
        };
        let is_first = path.echo == 0;
        let repeated = if is_first { flag::KEEP | flag::STREAM_ONLY } else { flag::STREAM_ONLY };
        let flags = path.flags & repeated | if self.limit > 0 { flag::SERVES } else { 0 };
        // A second node with this id would be at another address, too, but would not say that it is behind NAT.
        let may_move = is_own || is_hidden || lane == Lane::Stream;
        let token = if is_first && !is_used && may_move { token } else { 0 };
        let path = Path { flags, token, echo: path.token, addr: from.clone() };
        self.send_test(cx, Test { row, way: Way::At(from.clone(), lane), path, max_len: arrival.unsealed });
    }

    /// Uses an address from which the member has echoed a test.
    fn prove(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, addr: &P, lane: Lane, is_only: bool) {
        let is_own = cx.table.row(row).addr == *addr;
        let was_direct = matches!(self.way(cx.table, cx.now, row, lane), Way::At(..));
        let (now, ways) = (cx.now, self.ways(cx, row));
        let binding = Binding { addr: addr.clone(), heard: now };
        if lane == Lane::Stream {
            ways.bound[1] = Some(binding);
            ways.frames.trust();
            if !is_only {
                return;
            }
            (ways.is_direct, ways.bound[0]) = (false, None);
        } else if is_own || !ways.is_direct || ways.search.next.is_some() {
            // A connection does not outlive a move.
            if ways.bound[0].as_ref().is_some_and(|old| old.addr != *addr) {
                ways.bound[1] = None;
            }
            (ways.is_direct, ways.bound[0]) = (is_own, (!is_own).then_some(binding));
        }
        (ways.is_stream_only, ways.via, ways.proved, ways.retry) = (is_only, None, Some(now), Retry::soon(now));
        if ways.search.end(now) && was_direct && !is_only {
            self.budget.needless = [self.budget.needless[1], Some(now)];
        }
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

    /// Handles a datagram of a member behind NAT from an address that it has not proved.
    pub(super) fn seen_elsewhere(&mut self, cx: &mut Cx<'_, P>, arrival: &Arrival<'_, P>) {
        let Arrival { row, from, told, unsealed: None, .. } = *arrival else { return };
        // Its relay has to follow it at once, and so has everybody if it has none.
        let is_urgent = told.and_then(|told| cx.table.find_live(told)).is_none_or(|relay| relay == ME);
        let (now, ways) = (cx.now, self.ways(cx, row));
        ways.seen = Some(from.clone());
        let has_moved = ways.bound[0].take_if(|_| !is_urgent).is_some();
        if (is_urgent || has_moved) && !ways.is_direct && now.since(ways.asked) >= PAUSE {
            self.test(cx, row, Way::At(from.clone(), Lane::Datagram), 0);
        }
    }

    /// Tells a member that it is seen at another address than its own. Its packet must be sealed and fresh.
    pub(crate) fn tell_address(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, from: &P) {
        if cx.now.since(self.budget.noticed) >= PAUSE {
            self.budget.noticed = cx.now;
            let path = Path { flags: 0, token: 0, echo: 0, addr: from.clone() };
            self.send_test(cx, Test { row, way: Way::At(from.clone(), Lane::Datagram), path, max_len: None });
        }
    }

    /// Notes a packet that cannot go to a member as a plain datagram, and tests better paths if that is due.
    pub(crate) fn detoured(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, uses) = (cx.now, if self.is_hidden(cx.table, row) { USES } else { 0 });
        let retry = &mut self.ways(cx, row).retry;
        retry.uses = retry.uses.saturating_add(1);
        if retry.uses >= uses && retry.at <= now {
            self.retry(cx, row);
        }
    }

    /// Tests the direct path that has waited longest, so that a link that has healed is noticed without traffic.
    pub(super) fn retry_oldest(&mut self, cx: &mut Cx<'_, P>) {
        let due = self.routes.iter().filter(|(_, ways)| ways.via.is_some() && ways.retry.at <= cx.now);
        let cut = due.filter(|(row, _)| !self.is_hidden(cx.table, **row));
        if let Some((row, _)) = cut.min_by_key(|(_, ways)| ways.retry.at) {
            self.retry(cx, *row);
        }
    }

    fn retry(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, is_hidden) = (cx.now, self.is_hidden(cx.table, row));
        let named: SmallVec<[MemberIndex; 4]> = self.named(cx.table, row).collect();
        let ways = self.ways(cx, row);
        let (factor, longest) = if is_hidden { (4, RETRY_HIDDEN) } else { (2, RETRY_CUT) };
        let pause = (ways.retry.pause * factor).clamp(RETRY, longest);
        ways.retry = Retry { at: now + pause, pause, uses: 0 };
        // The relay that is nearest to the member need not be the best one from here.
        if ways.via.is_none() && named.iter().any(|relay| *relay != named[0]) {
            ways.search.is_race = true;
            let others = named.iter().filter(|relay| **relay != named[0]).take(1);
            others.chain(&named[..1]).for_each(|relay| self.test_relay(cx, row, *relay, 0));
        }
        if !self.nat.is_stream_only() {
            self.test_addresses(cx, row, 0, true);
        }
    }

    /// Looks for a second relay across a cut, at growing intervals.
    pub(super) fn survey(&mut self, cx: &mut Cx<'_, P>) {
        let cut = |row: MemberIndex| self.known(cx.table, row)?.via.filter(|_| !self.is_hidden(cx.table, row));
        let holds = self.budget.survey.as_ref().is_some_and(|survey| cut(survey.row) == Some(survey.relay));
        if !holds {
            let first = self.routes.keys().find_map(|row| Some((*row, cut(*row)?)));
            let (at, pause) = (cx.now + RETRY * 2, RETRY / 2);
            self.budget.survey = first.map(|(row, relay)| Survey { row, relay, at, pause, misses: 0 });
        }
        let Some(survey) = self.budget.survey.as_ref().filter(|survey| survey.at <= cx.now) else { return };
        // Searches need the budget more.
        if self.budget.full_at <= cx.now + WIDE_COST * WIDE as u32
            && self.test_unproved(cx, survey.row, &[survey.relay], 0)
        {
            if let Some(survey) = &mut self.budget.survey {
                survey.pause = (survey.pause * 2).min(RETRY_HIDDEN / 4);
                (survey.at, survey.misses) = (cx.now + survey.pause, survey.misses.saturating_add(1));
            }
        }
    }
}

impl Search {
    /// Notes that the member has answered. Returns whether a search was open.
    fn end(&mut self, now: Instant) -> bool {
        self.failures = 0;
        let was_open = self.next.take().is_some();
        if was_open {
            self.ended = Some(now);
        }
        was_open
    }
}
