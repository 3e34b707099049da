//! Maintains relays for a node that is unreachable at its advertised address because it is behind NAT, has moved, or
//! can make only outgoing connections. The node uses the two best candidates that it has found as its relays, and sends
//! them keepalives to hold its NAT mappings open.

mod discovery;

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::sort_by_key;

use super::advert::{Advert, RELAYS};
use super::route::{Ingress, NextHop};
use super::{Relay, move_to_front};
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Membership, Table};
use crate::path::connectivity::Observation;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, earliest};
use crate::wire::relay::{Path, flag};

/// Interval between keepalives to a relay, which hold this node's NAT mapping open.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Interval between the additional keepalives that hold a connection to a relay open.
const STREAM_KEEPALIVE: Duration = Duration::from_secs(20);
/// Number of consecutive unanswered keepalives after which a relay is ranked last.
const SUSPECT_MISSES: u8 = 3;
/// Number of consecutive unanswered keepalives after which a relay is dropped.
const LOST_MISSES: u8 = 7;
/// How long a replaced relay is kept for members that have not learned of the change yet.
const GRACE: Duration = Duration::from_secs(20);
/// Number of initial discovery rounds that probe only the member that triggered discovery. A node that already knows
/// that it is behind NAT probes other candidates from the start.
const TRIGGER_ONLY_ROUNDS: u32 = 2;
/// Number of discovery rounds after which a node that still has no relay also tries stream connections.
const DATAGRAM_ROUNDS: u32 = 3;
/// Number of discovery rounds after which a node that is looking for its first relay gives up.
const MAX_FIRST_ROUNDS: u32 = 9;
/// Minimum interval between unscheduled health checks of a relay, and between requests for this node's observed
/// address.
const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// Minimum time from the end of one relay discovery until a member's probe can trigger the next.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(3);
/// Changes to the relays are batched for this long before they are published in the profile.
const PUBLISH_DELAY: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(super) struct Nat<P> {
    /// The current relays, best first.
    relays: Vec<OwnRelay<P>>,
    /// Former relays and their addresses, most recent first.
    former: Vec<(NodeId, P)>,
    /// The next round of relay discovery, and when it is due.
    discovery: Option<(u32, Instant)>,
    /// The member that triggered relay discovery because it could not reach this node.
    trigger: Option<MemberIndex>,
    /// The earliest time to start looking for a first relay.
    no_discovery_until: Instant,
    /// Whether this node has had a relay since it was last observed at its advertised address.
    is_behind_nat: bool,
    is_stream_only: bool,
    /// When this node last became stream-only.
    stream_only_at: Instant,
    /// Whether a member has responded to datagrams during this discovery, and observed this node at its advertised
    /// address.
    is_seen_at_own_address: bool,
    /// The address that the driver configured. It is set only while this node advertises an observed address instead.
    moved_from: Option<P>,
    publish_at: Option<Instant>,
}

#[derive(Debug)]
struct OwnRelay<P> {
    row: MemberIndex,
    member: Identity,
    /// The address at which this node reaches the relay.
    addr: P,
    /// This node's address as observed by the relay.
    observed_addr: P,
    /// The lowest measured round-trip time.
    rtt: Duration,
    serves: bool,
    /// Whether the relay is the member that this node joined through. Many members share such a contact, so other
    /// relays are preferred.
    is_contact: bool,
    /// Whether the relay is itself behind NAT, and may accept packets only from addresses that it has sent to.
    is_behind_nat: bool,
    /// Whether the relay has accepted a connection. If so, it is reachable by unknown peers, and members without UDP
    /// can use it.
    has_stream: bool,
    /// Whether a probe from the relay has arrived at this node's advertised address.
    reaches_own_address: bool,
    misses: u8,
    asked: Instant,
    due: Instant,
    stream_due: Instant,
    /// When the relay was last among the `RELAYS` best-ranked ones.
    wanted: Instant,
}

/// How reachable a relay is for other members, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reachability {
    Connections,
    Datagrams,
    BehindNat,
}

impl<P> OwnRelay<P> {
    /// Returns the sort key for relays. Lower is better.
    fn rank(&self) -> (bool, bool, Reachability, bool, Duration) {
        (self.misses >= SUSPECT_MISSES, !self.serves, self.reachability(), self.is_contact, self.rtt)
    }

    fn reachability(&self) -> Reachability {
        match (self.has_stream, self.is_behind_nat) {
            (true, _) => Reachability::Connections,
            (false, false) => Reachability::Datagrams,
            (false, true) => Reachability::BehindNat,
        }
    }
}

impl<P: Peer> Nat<P> {
    pub(super) fn new() -> Self {
        Self {
            relays: Vec::new(),
            former: Vec::new(),
            discovery: None,
            trigger: None,
            no_discovery_until: Instant::ZERO,
            is_behind_nat: false,
            is_stream_only: false,
            stream_only_at: Instant::ZERO,
            is_seen_at_own_address: false,
            moved_from: None,
            publish_at: None,
        }
    }

    pub(super) fn is_behind_nat(&self) -> bool {
        self.is_behind_nat
    }

    /// Whether this node needs relays because it is unreachable at its advertised address. It needs none if all its
    /// relays can reach it at that address, even though its packets appear to come from another one. In that case only
    /// its source address is translated, for example after joining through a load balancer.
    pub(super) fn needs_relays(&self) -> bool {
        let is_reached = !self.relays.is_empty() && self.relays.iter().all(|relay| relay.reaches_own_address);
        self.is_behind_nat && (!is_reached || self.moved_from.is_some() || self.is_stream_only)
    }

    /// Records that a member's probe has arrived at this node's advertised address.
    pub(super) fn record_probe_at_own_address(&mut self, now: Instant, row: MemberIndex) {
        if let Some(relay) = self.relays.iter_mut().find(|relay| relay.row == row && !relay.reaches_own_address) {
            relay.reaches_own_address = true;
            self.publish_at.get_or_insert(now + PUBLISH_DELAY);
        }
    }

    pub(super) fn is_stream_only(&self) -> bool {
        self.is_stream_only
    }

    pub(super) fn stream_only_since(&self) -> Option<Instant> {
        self.is_stream_only.then_some(self.stream_only_at)
    }

    pub(super) fn has(&self, row: MemberIndex) -> bool {
        self.relays.iter().any(|relay| relay.row == row)
    }

    /// Whether this is the address of one of this node's relays.
    pub(super) fn has_address(&self, addr: &P) -> bool {
        self.relays.iter().any(|relay| relay.addr == *addr)
    }

    /// Returns the relays to advertise, best first.
    pub(super) fn best(&self) -> impl Iterator<Item = MemberIndex> + '_ {
        let count = if self.needs_relays() { RELAYS } else { 0 };
        self.relays.iter().take(count).filter(|relay| relay.serves).map(|relay| relay.row)
    }

    pub(super) fn first(&self) -> Option<MemberIndex> {
        self.best().next()
    }

    /// Returns how reachable a relay must be to count as good. If no relay has accepted a connection, this node may be
    /// unable to open any, so datagrams are enough.
    fn good_reachability(&self) -> Reachability {
        if self.relays.iter().any(|relay| relay.has_stream) {
            Reachability::Connections
        } else {
            Reachability::Datagrams
        }
    }

    /// Whether to add a candidate to this node's relays. An otherwise equal candidate must be significantly closer than
    /// a current relay, because changing relays requires publishing a new profile.
    fn wants(&self, new: &OwnRelay<P>) -> bool {
        let hoped = (false, !new.serves, self.good_reachability(), new.is_contact, new.rtt * 3 / 2 + CHECK_PAUSE / 100);
        self.relays.len() < 2 * RELAYS && self.relays.get(RELAYS - 1).is_none_or(|other| hoped < other.rank())
    }

    /// Returns this node's address as observed by the best relay.
    pub(super) fn observed(&self) -> Option<&P> {
        self.relays.first().map(|relay| &relay.observed_addr)
    }
}

impl<P: Peer> Relay<P> {
    /// Returns the address that the driver has set, even if this node advertises an observed one instead.
    pub(crate) fn configured_address<'a>(&'a self, table: &'a Table<P>) -> &'a P {
        self.nat.moved_from.as_ref().unwrap_or(&table.row(ME).addr)
    }

    /// Records that the driver has set a new address, which supersedes an observed one.
    pub(crate) fn handle_new_address(&mut self) {
        self.nat.moved_from = None;
    }

    /// Returns the body of the VIA section, which tells a packet's receiver how to reach this node behind NAT.
    ///
    /// The body is the short name of the best live relay, or 0 if there is none. Returns `None` if this node is not
    /// behind NAT.
    pub(crate) fn via(&self, table: &Table<P>) -> Option<u32> {
        let first = || self.nat.best().find(|relay| table.live_row(*relay).is_some());
        self.nat.is_behind_nat.then(|| first().map_or(0, |relay| table.row(relay).short()))
    }

    /// Probes the relays as soon as possible, because one may have failed or this node's address may have changed.
    pub(super) fn check_relays(&mut self, now: Instant) {
        for relay in &mut self.nat.relays {
            relay.due = relay.due.min(now.max(relay.asked + CHECK_PAUSE));
        }
        if !self.nat.relays.is_empty() {
            self.wake(now);
        }
    }

    /// Runs the due keepalives, discovery rounds and profile updates, and returns the next deadline.
    pub(super) fn maintain_relays(&mut self, cx: &mut Cx<'_, P>, membership: &mut Membership<P>) -> Option<Instant> {
        if self.nat.discovery.is_none() && self.nat.publish_at.is_none() {
            return None;
        }
        self.drop_relays(cx, membership);
        for at in 0..self.nat.relays.len() {
            self.send_keepalive(cx, at);
        }
        if let Some((round, _)) = self.nat.discovery.filter(|(_, at)| *at <= cx.now) {
            self.run_discovery(cx, membership, round);
        }
        let nat = &mut self.nat;
        sort_by_key(&mut nat.relays, OwnRelay::rank);
        nat.relays.iter_mut().take(RELAYS).for_each(|relay| relay.wanted = cx.now);
        let is_lost = nat.relays.is_empty() && nat.discovery.is_some_and(|(round, _)| round >= DATAGRAM_ROUNDS);
        let lacks_datagrams = nat.is_stream_only || nat.is_behind_nat && is_lost;
        cx.table.paths.connectivity.observe(if lacks_datagrams {
            Observation::DatagramsFail
        } else {
            Observation::DatagramsPass
        });
        if nat.publish_at.take_if(|at| *at <= cx.now).is_some() {
            self.publish(cx, membership);
        }
        let nat = &self.nat;
        earliest([nat.discovery.map(|(_, at)| at), nat.publish_at, nat.relays.iter().map(|relay| relay.due).min()])
    }

    fn drop_relays(&mut self, cx: &mut Cx<'_, P>, membership: &mut Membership<P>) {
        let Nat { relays, former, discovery, publish_at, .. } = &mut self.nat;
        relays.retain(|relay| {
            let is_there = cx.table.live_row(relay.row).is_some_and(|row| row.member == relay.member);
            if is_there && (relay.misses < LOST_MISSES || relay.due > cx.now) {
                return relay.misses > 0 || cx.now.since(relay.wanted) < GRACE.max(KEEPALIVE * 2);
            }
            move_to_front(former, (relay.member.id, relay.addr.clone()), 2 * RELAYS);
            // The relay may have restarted or declared this node down. A node behind NAT can recover from either only
            // by joining again.
            membership.retry_join(cx, &relay.addr);
            (*discovery, *publish_at) = (Some((TRIGGER_ONLY_ROUNDS, cx.now)), Some(cx.now + PUBLISH_DELAY));
            false
        });
    }

    fn send_keepalive(&mut self, cx: &mut Cx<'_, P>, at: usize) {
        let routes = self.routes_of(cx.table, self.nat.relays[at].row);
        let has_stream = routes.is_some_and(|routes| routes.route.leased(cx.now, Lane::Stream).is_some());
        let relay = &mut self.nat.relays[at];
        if core::mem::replace(&mut relay.has_stream, has_stream) != has_stream {
            self.nat.publish_at.get_or_insert(cx.now + PUBLISH_DELAY);
        }
        if relay.due > cx.now {
            return;
        }
        let (row, is_first_try) = (relay.row, relay.misses == 0);
        relay.misses += 1;
        let wait = (relay.rtt * 2).max(cx.config.membership.probe_timeout / 4) * u32::from(relay.misses).min(4);
        (relay.asked, relay.due) = (cx.now, cx.now + wait);
        let has_frames = cx.config.transport.stream.is_some() && cx.table.may_take_frames(row, cx.now);
        let keeps_stream = has_frames && is_first_try && relay.stream_due <= cx.now;
        if keeps_stream {
            relay.stream_due = cx.now + STREAM_KEEPALIVE;
        }
        let (mut addr, lane) = self.direct_hop(cx.table, cx.now, row, Lane::Datagram);
        if self.nat.is_stream_only {
            if !has_stream {
                // A relay behind NAT accepts no connections at its advertised address.
                addr = self.nat.relays[at].addr.clone();
            }
            self.probe(cx, row, NextHop::Direct(addr.clone(), Lane::Stream), flag::KEEP | flag::STREAM_ONLY);
        } else if keeps_stream && lane == Lane::Datagram {
            self.probe(cx, row, NextHop::Direct(addr.clone(), Lane::Stream), 0);
        }
        if !self.nat.is_stream_only || at == 0 && is_first_try {
            self.probe(cx, row, NextHop::Direct(addr, Lane::Datagram), flag::KEEP);
        }
    }

    /// Handles an echo from one of this node's relays or from a candidate.
    pub(super) fn handle_relay_echo(&mut self, cx: &mut Cx<'_, P>, ingress: &Ingress<'_, P>, path: &Path<P>) {
        let Ingress { row, from, lane, .. } = *ingress;
        let (now, asked) = (cx.now, self.routes_mut(cx, row).asked);
        let member = cx.table.row(row).member;
        let is_behind_nat = self.is_behind_nat(cx.table, row) && cx.table.signals.contact_address(member.id).is_none();
        let nat = &mut self.nat;
        if nat.discovery.is_none() || lane == Lane::Stream && !nat.is_stream_only && !nat.relays.is_empty() {
            return;
        }
        let was_stream_only = core::mem::replace(&mut nat.is_stream_only, lane == Lane::Stream);
        if nat.is_stream_only && !was_stream_only {
            nat.stream_only_at = now;
        }
        if lane == Lane::Datagram && path.addr == cx.table.row(ME).addr && nat.moved_from.is_none() {
            // The member sees this node at its advertised address, which suggests that no relay is needed. However,
            // members behind the same NAT see that address too. End discovery only if the member is a current or former
            // relay, has taken over the address of one, or is the one that triggered discovery.
            let is_former = nat.former.iter().any(|(id, addr)| *id == member.id || addr == from);
            let counts = nat.has(row) || nat.trigger == Some(row) || is_former;
            if nat.has(row) && !is_former {
                // The remaining relays may fail before they respond, and then only this one can end discovery.
                move_to_front(&mut nat.former, (member.id, from.clone()), 2 * RELAYS);
            }
            nat.relays.retain(|relay| relay.row != row && !was_stream_only);
            nat.is_seen_at_own_address = !nat.is_behind_nat;
            if nat.relays.is_empty() && (counts || was_stream_only) {
                self.stop_discovery(now);
            }
            return;
        }
        let (rtt, serves) = (now.since(asked), path.has(flag::SERVES));
        if let Some(relay) = nat.relays.iter_mut().find(|relay| relay.row == row) {
            // Measure the round-trip time only on the first attempt, because the reply to a retry may belong to an
            // earlier probe.
            if relay.misses == 1 {
                relay.rtt = relay.rtt.min(now.since(relay.asked));
            }
            if lane == Lane::Datagram && relay.observed_addr != path.addr {
                relay.stream_due = now;
                relay.reaches_own_address = false;
            }
            (relay.observed_addr, relay.serves, relay.misses, relay.due) =
                (path.addr.clone(), serves, 0, now + KEEPALIVE);
            relay.is_behind_nat = is_behind_nat;
        } else {
            let candidate = OwnRelay {
                row,
                member,
                addr: from.clone(),
                observed_addr: path.addr.clone(),
                rtt,
                serves,
                is_contact: nat.trigger == Some(row),
                is_behind_nat,
                has_stream: lane == Lane::Stream,
                reaches_own_address: false,
                misses: 0,
                asked,
                due: if lane == Lane::Datagram { now } else { now + KEEPALIVE },
                stream_due: now,
                wanted: now,
            };
            if !nat.wants(&candidate) {
                return;
            }
            nat.relays.push(candidate);
            nat.is_seen_at_own_address = false;
            if !core::mem::replace(&mut nat.is_behind_nat, true) {
                nat.discovery = Some((0, now + cx.config.membership.gossip_interval));
            }
        }
        sort_by_key(&mut nat.relays, OwnRelay::rank);
        nat.publish_at.get_or_insert(now + PUBLISH_DELAY);
        if lane == Lane::Stream && !was_stream_only {
            self.routes.values_mut().for_each(|routes| (routes.route.is_direct, routes.route.bound[0]) = (false, None));
        }
        self.has_seen_nat = true;
        cx.table.paths.connectivity.observe(Observation::RelayNeeded);
        self.wake(now);
    }

    /// Publishes the current relays in this node's profile. A node that has lost all its relays skips this, because no
    /// member would receive the update.
    fn publish(&mut self, cx: &mut Cx<'_, P>, membership: &mut Membership<P>) {
        let nat = &mut self.nat;
        if nat.is_behind_nat && nat.relays.is_empty() {
            return;
        }
        // Different private networks reuse the same addresses, but the protocols require unique ones. On a conflict,
        // advertise the external address.
        let mut seen = nat.relays.iter().map(|relay| &relay.observed_addr);
        if let Some(free) = seen.find(|addr| cx.table.shares_own_address() && cx.table.find_addr(addr).is_none()) {
            nat.moved_from.get_or_insert_with(|| cx.table.row(ME).addr.clone());
            membership.set_address(cx, free.clone());
        }
        let (own, old) = Advert::split(cx.table.hints(ME).1);
        let best = nat.best().filter(|row| cx.table.live_row(*row).is_some());
        let names: Vec<u32> = best.map(|row| cx.table.row(row).short()).collect();
        // If each relay observes a different address (symmetric NAT), no other member can use any of those addresses.
        let agree = |addr: &&P| !nat.is_stream_only && nat.relays.iter().all(|relay| relay.observed_addr == **addr);
        let observed = nat.observed().filter(agree);
        let is_same = |old: Advert<'_>| {
            let has_names = old.relays().count() == names.len() && old.relays().all(|name| names.contains(&name));
            has_names && old.observed().as_ref() == observed
        };
        if if nat.needs_relays() { old.is_some_and(is_same) } else { old.is_none() } {
            return;
        }
        let mut hints = own.to_vec();
        if nat.needs_relays() {
            Advert::write(&mut hints, &names, observed);
        }
        // This fails if the hints are too large for the profile. The best relay is then advertised only in the VIA
        // section of this node's packets.
        _ = membership.set_profile(cx, None, Some(&hints));
    }
}
