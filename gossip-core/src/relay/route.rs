//! The way to each member that is not simply reached at its address, and what arriving packets say about that way.

use alloc::boxed::Box;
use core::time::Duration;

use super::advert::Advert;
use super::echo::echo_delay;
use super::frames::StreamTests;
use super::queue::Bucket;
use super::retry::Retry;
use super::search::Search;
use super::{Relay, SWEEP, put_first};
use crate::identity::Identity;
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Status, Table};
use crate::path::connectivity::Observation;
use crate::path::route::Route;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// How long relayed packets that were on their way do not undo the return to the direct path.
const HOLD: Duration = Duration::from_secs(2);
/// Time after which the state for a member is dropped if it holds nothing that is needed.
const IDLE: Duration = Duration::from_secs(30);
/// Number of relays remembered that worked.
const FAVOURITES: usize = 3;

/// The way that a packet takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Way<P> {
    /// Straight to an address.
    At(P, Lane),
    /// Inside a packet to a relay. If that is the receiver itself, a frame goes in pieces as datagrams.
    Via(MemberIndex),
}

/// A packet that a live member is known to have made.
#[derive(Debug)]
pub(crate) struct Arrival<'a, P> {
    pub(crate) row: MemberIndex,
    /// Its observed source, and its lane.
    pub(crate) from: &'a P,
    pub(crate) lane: Lane,
    pub(crate) relay: Option<MemberIndex>,
    /// Whether it only tests its way. The sender may find a better one, so the way back stays as it is.
    pub(crate) is_test: bool,
    /// The relay that the sender names, if it is behind NAT.
    pub(crate) told: Option<u32>,
    /// Its length, if it is not sealed. An answer to its source must not be longer.
    pub(crate) unsealed: Option<u32>,
}

/// All that is known about the ways to one generation of a member.
#[derive(Debug)]
pub(super) struct Ways<P> {
    member: Identity,
    pub(super) route: Route<P, MemberIndex>,
    /// When the direct path was given up.
    cut_at: Instant,
    /// The relay that the member named last. Only members behind NAT name one.
    pub(super) told: Option<u32>,
    /// Version of the profile when `via` and `told` were learnt.
    version: u64,
    /// Another address at which the member may be.
    pub(super) seen: Option<P>,
    /// The secret behind the tokens of tests.
    pub(super) nonce: u64,
    /// When a test was last sent, and when a direct one was last answered.
    pub(super) asked: Instant,
    pub(super) proved: Option<Instant>,
    /// When a test last arrived without a relay.
    pub(super) tested: Option<Instant>,
    pub(super) used: Instant,
    pub(super) search: Search,
    pub(super) retry: Retry,
    pub(super) stream_tests: StreamTests,
    /// Limits the packets that are relayed for this member.
    pub(super) bucket: Bucket,
}

impl<P: Peer> Ways<P> {
    /// Whether the member is known to put pieces together. Those of 0.1 do not.
    fn takes_pieces(&self) -> bool {
        self.tested.is_some() || self.told.is_some()
    }

    /// Sends through a relay from now on.
    pub(super) fn choose(&mut self, now: Instant, relay: MemberIndex) {
        if self.route.use_relay(relay).is_none() && self.told.is_none() {
            (self.retry, self.cut_at) = (Retry::soon(now), now);
        }
    }
}

pub(super) fn advert<P: Peer>(table: &Table<P>, row: MemberIndex) -> Option<Advert<'_>> {
    Advert::split(table.hints(row).1).1
}

impl<P: Peer> Relay<P> {
    /// The state for a live member. It begins anew with each generation.
    pub(super) fn ways(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) -> &mut Ways<P> {
        self.wake(cx.now + SWEEP);
        let (member, version) = (cx.table.row(row).member, cx.table.hints(row).0);
        if self.routes.get(&row).is_some_and(|ways| ways.member != member) {
            self.routes.remove(&row);
        }
        let seen =
            || cx.table.signals.contact_address(member.id).filter(|addr| **addr != cx.table.row(row).addr).cloned();
        let ways = self.routes.entry(row).or_insert_with(|| {
            Box::new(Ways {
                member,
                route: Route::unknown(),
                cut_at: Instant::ZERO,
                told: None,
                version,
                seen: seen(),
                nonce: cx.rng.u64(),
                asked: Instant::ZERO,
                proved: None,
                tested: None,
                used: cx.now,
                search: Search::default(),
                retry: Retry::default(),
                stream_tests: StreamTests::default(),
                bucket: Bucket::default(),
            })
        });
        if core::mem::replace(&mut ways.version, version) != version && is_about_relays(cx.table, row, ways) {
            (ways.route.via, ways.told, ways.retry) = (None, None, Retry::default());
        }
        ways.used = cx.now;
        ways
    }

    pub(super) fn known(&self, table: &Table<P>, row: MemberIndex) -> Option<&Ways<P>> {
        let ways = self.routes.get(&row)?;
        (table.live_row(row)?.member == ways.member).then_some(ways)
    }

    /// Whether a member says that it is reached through relays.
    pub(crate) fn is_hidden(&self, table: &Table<P>, row: MemberIndex) -> bool {
        advert(table, row).is_some() || self.known(table, row).is_some_and(|ways| ways.told.is_some())
    }

    /// The live relays that a member names, without this node.
    pub(super) fn named<'t>(
        &self,
        table: &'t Table<P>,
        row: MemberIndex,
    ) -> impl Iterator<Item = MemberIndex> + use<'t, P> {
        let told = self.known(table, row).and_then(|ways| ways.told);
        let names = told.into_iter().chain(advert(table, row).into_iter().flat_map(Advert::relays));
        names.filter_map(|name| table.find_live(name)).filter(move |relay| *relay != ME && *relay != row)
    }

    /// Whether a member is not behind NAT, or has proved an address.
    pub(super) fn reaches_directly(&self, table: &Table<P>, now: Instant, row: MemberIndex) -> bool {
        !self.is_hidden(table, row)
            || self.known(table, row).is_some_and(|ways| ways.route.needs_no_relay(now, Lane::Datagram))
    }

    /// Chooses the way for a packet that was made for a lane.
    pub(crate) fn way(&self, table: &Table<P>, now: Instant, row: MemberIndex, lane: Lane) -> Way<P> {
        let ways = self.known(table, row);
        let wanted = table.preferred_lane(row, now, lane);
        if !ways.is_some_and(|ways| ways.route.needs_no_relay(now, wanted)) {
            let own = self.nat.first().filter(|_| self.nat.is_stream_only() && !self.is_hidden(table, row));
            let relays = || ways.and_then(|ways| ways.route.via).into_iter().chain(self.named(table, row)).chain(own);
            let status = |relay: &MemberIndex| table.live_row(*relay).filter(|_| *relay != row).map(|row| row.status);
            let doubts = |relay: &MemberIndex| {
                (status(relay) != Some(Status::Alive), !self.reaches_directly(table, now, *relay))
            };
            if let Some(relay) = relays().filter(|relay| status(relay).is_some()).min_by_key(doubts) {
                return Way::Via(relay);
            }
        }
        if ways.is_none() && !self.nat.is_stream_only() {
            return Way::At(table.row(row).addr.clone(), lane);
        }
        // A node that has nothing to do with relays keeps to the stream lane, as those of 0.1 do.
        let has_pieces =
            (self.limit > 0 || table.paths.connectivity.uses_relays()) && ways.is_some_and(Ways::takes_pieces);
        match self.leg(table, now, row, wanted) {
            (_, Lane::Datagram) if lane == Lane::Stream && has_pieces => Way::Via(row),
            (_, Lane::Datagram) if lane == Lane::Stream => Way::At(table.row(row).addr.clone(), lane),
            (addr, lane) => Way::At(addr, lane),
        }
    }

    /// The address and lane by which a member is reached without a relay. `lane` is the preferred one.
    pub(crate) fn leg(&self, table: &Table<P>, now: Instant, row: MemberIndex, lane: Lane) -> (P, Lane) {
        let (ways, own) = (self.known(table, row), &table.row(row).addr);
        let wants_stream = lane == Lane::Stream || ways.is_some_and(|ways| ways.route.is_stream_only);
        let stream = ways.and_then(|ways| ways.route.leased(now, Lane::Stream));
        if self.nat.is_stream_only() || wants_stream && stream.is_some() {
            return (stream.unwrap_or(own).clone(), Lane::Stream);
        }
        match ways.filter(|ways| !ways.route.is_direct).and_then(|ways| ways.route.bound[0].as_ref()) {
            Some(binding) => (binding.addr.clone(), Lane::Datagram),
            // A member behind NAT may answer datagrams at its address, and still accept no connection.
            None if !table.may_take_frames(row, now) || self.is_hidden(table, row) => (own.clone(), Lane::Datagram),
            None => (own.clone(), lane),
        }
    }

    /// A member to ask in place of one whose profile is missing, because that profile may name the only way to it.
    pub(crate) fn informant(&self, cx: &mut Cx<'_, P>, row: MemberIndex) -> Option<MemberIndex> {
        let table = &*cx.table;
        let is_known = |row| table.hints(row).0 > 0 || self.known(table, row).is_some_and(|ways| ways.told.is_some());
        let is_bound = self.known(table, row).is_some_and(|ways| ways.route.needs_no_relay(cx.now, Lane::Datagram));
        if !self.knows_hidden || is_known(row) || is_bound || cx.rng.below(4) == 0 {
            return None;
        }
        let favourite = self.favourites.iter().copied().find(|relay| table.live_row(*relay).is_some());
        table.sample(cx.rng, 1, is_known).first().copied().filter(|_| cx.rng.below(2) == 0).or(favourite)
    }

    /// Notes a datagram from a member's own address that names no relay, though it would if the member had any.
    pub(crate) fn heard_openly(&mut self, row: MemberIndex) {
        if let Some(ways) = self.routes.get_mut(&row).filter(|ways| ways.told.is_some()) {
            (ways.told, ways.route.via) = (None, None);
        }
    }

    /// Whether a member has proved that it sends from this address.
    pub(crate) fn is_bound(&self, table: &Table<P>, row: MemberIndex, addr: &P, lane: Lane) -> bool {
        self.known(table, row).is_some_and(|ways| ways.route.is_bound(addr, lane))
    }

    /// Learns from a packet how its sender can be answered.
    pub(crate) fn arrived(&mut self, cx: &mut Cx<'_, P>, arrival: &Arrival<'_, P>) {
        let Arrival { row, from, lane, relay, told, .. } = *arrival;
        let is_elsewhere = cx.table.row(row).addr != *from;
        if lane == Lane::Stream && is_elsewhere {
            self.guest = Some(from.clone());
        }
        if relay.is_none() && told.is_none() && !self.routes.contains_key(&row) {
            return;
        }
        // Everybody reaches a member behind NAT through its relays. That says nothing about the way back.
        let detour = relay.filter(|relay| !arrival.is_test && *relay != row && !self.nat.has(*relay));
        let detour = detour.filter(|_| told.is_none() && !self.is_hidden(cx.table, row));
        let detour = detour.filter(|_| self.deaf_until <= cx.now);
        self.knows_hidden |= told.is_some();
        // If either end reads late, its packets take that long to follow a change of path, and as long again to arrive.
        let hold = HOLD + echo_delay(cx, row) * 3;
        let (now, ways) = (cx.now, self.ways(cx, row));
        if let Some(told) = told {
            if ways.told.replace(told).is_some_and(|before| before != told) {
                ways.route.via = None;
            }
        }
        if let Some(relay) = detour.filter(|_| ways.proved.is_none_or(|at| now.since(at) >= hold)) {
            ways.choose(now, relay);
            self.favour(cx, relay);
        } else if relay.is_none() {
            match ways.route.bound[lane as usize].as_mut().filter(|binding| binding.addr == *from) {
                Some(binding) => binding.heard = now,
                None if told.is_some() && lane == Lane::Datagram => self.seen_elsewhere(cx, arrival),
                None => (),
            }
        }
    }

    /// Returns to the direct paths that were given up at `since` or later.
    pub(super) fn forget_relays(&mut self, cx: &Cx<'_, P>, since: Instant) {
        self.routes.values_mut().filter(|ways| ways.cut_at >= since).for_each(|ways| ways.route.via = None);
        self.check_relays(cx.now);
    }

    /// Remembers a relay that worked.
    pub(super) fn favour(&mut self, cx: &mut Cx<'_, P>, relay: MemberIndex) {
        cx.table.paths.connectivity.observe(Observation::RelayNeeded);
        self.remember(relay);
    }

    pub(super) fn remember(&mut self, relay: MemberIndex) {
        put_first(&mut self.favourites, relay, FAVOURITES);
    }

    /// Forgets the connection with an address that the transport has lost.
    pub(crate) fn no_stream(&mut self, now: Instant, addr: &P) {
        for ways in self.routes.values_mut().filter(|ways| ways.route.is_bound(addr, Lane::Stream)) {
            ways.route.bound[1] = None;
        }
        if self.nat.is_stream_only() && self.nat.has_address(addr) {
            self.check_relays(now);
        }
    }

    /// Drops state that is not needed any more, and tests some direct paths again.
    pub(super) fn sweep(&mut self, cx: &mut Cx<'_, P>, has_room: bool) {
        let (table, now) = (&*cx.table, cx.now);
        self.routes.retain(|row, ways| {
            let is_hidden = ways.told.is_some() || table.live_row(*row).is_some() && advert(table, *row).is_some();
            let is_needed = if is_hidden { ways.route.is_direct } else { ways.route.via.is_some() };
            let is_same = table.live_row(*row).is_some_and(|row| row.member == ways.member);
            is_same
                && (is_needed || ways.search.is_recent(now) || now.since(ways.used) < IDLE * (1 + u32::from(is_hidden)))
        });
        if has_room {
            self.retry_oldest(cx);
            self.survey(cx);
            self.test_streams(cx);
        }
    }
}

/// Whether a new profile replaces what was learnt about the relays of a member.
fn is_about_relays<P: Peer>(table: &Table<P>, row: MemberIndex, ways: &Ways<P>) -> bool {
    ways.told.is_some() || advert(table, row).is_some()
}
