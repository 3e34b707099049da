//! Path probes, which verify that a member is reachable at an address or through a relay.
//!
//! Each probe carries a token that is specific to its path, and that only the member itself can echo. The first echo of
//! a search selects the path, but a direct echo always replaces a relay (as in ICE, RFC 8445).
//!
//! ```text
//! A                                    B
//! | PATH token a --------------------> |   sent over every candidate path
//! | <------------ PATH echo a, token b |   token b is included only if B does not use this path yet
//! | PATH echo b ---------------------> |
//! ```

use core::time::Duration;

use super::retry::{RETRY, Retry};
use super::route::{Ingress, NextHop, advert};
use super::{PathProbe, Relay};
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Membership};
use crate::path::route::Binding;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::relay::{Path, flag};

const LANES: [Lane; 2] = [Lane::Datagram, Lane::Stream];
/// Minimum interval between probes to an unverified address that was learned from a packet's source.
const PAUSE: Duration = Duration::from_millis(200);

/// Returns the extra delay to expect for probe replies when the member or this node is slow to read packets. The delay
/// applies to every path.
pub(super) fn echo_delay<P: Peer>(cx: &Cx<'_, P>, row: MemberIndex) -> Duration {
    cx.table.ack_delay(row, cx.now).max(cx.table.paths.own_delay.lag.delay())
}

impl<P: Peer> Relay<P> {
    pub(super) fn probe_relay(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, relay: MemberIndex, flags: u8) {
        if relay != row && relay != ME && cx.table.live_row(relay).is_some() {
            self.probe(cx, row, NextHop::Relay(relay), flags);
            self.probe_relay_address(cx, relay);
        }
    }

    /// Probes the external address of a relay that is itself behind NAT, so that later packets can reach it directly.
    pub(super) fn probe_relay_address(&mut self, cx: &mut Cx<'_, P>, relay: MemberIndex) {
        let is_recent = self.routes_of(cx.table, relay).is_some_and(|routes| cx.now < routes.asked + RETRY);
        if is_recent || self.reaches_directly(cx.table, cx.now, relay) {
            return;
        }
        if self.nat.is_stream_only() {
            self.probe(cx, relay, NextHop::Direct(Self::external_address(cx, relay), Lane::Stream), flag::STREAM_ONLY);
        } else {
            self.test_addresses(cx, relay, 0, true);
        }
    }

    /// Returns the address at which a member is most likely to accept a connection.
    pub(super) fn external_address(cx: &Cx<'_, P>, row: MemberIndex) -> P {
        let contact = cx.table.signals.contact_address(cx.table.row(row).member.id).cloned();
        let observed = || advert(cx.table, row).and_then(|advert| advert.observed());
        contact.or_else(observed).unwrap_or_else(|| cx.table.row(row).addr.clone())
    }

    /// Sends datagram probes to a member's advertised address and its verified address, if any. If `all` is set, also
    /// probes an unverified address at which the member has been observed.
    pub(crate) fn test_addresses(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, flags: u8, all: bool) {
        let (own, observed) = (cx.table.row(row).addr.clone(), advert(cx.table, row).and_then(|it| it.observed()));
        let routes = self.routes_mut(cx, row);
        let suggested = routes.seen.clone().or(observed).filter(|addr| all && *addr != own);
        let bound = routes.route.bound[0].as_ref().map(|binding| binding.addr.clone());
        let bound = bound.filter(|addr| Some(addr) != suggested.as_ref());
        for addr in [Some(own), bound, suggested].into_iter().flatten() {
            self.probe(cx, row, NextHop::Direct(addr, Lane::Datagram), flags);
        }
    }

    pub(super) fn probe(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, next_hop: NextHop<P>, flags: u8) {
        let (addr, lane) = match &next_hop {
            NextHop::Direct(addr, lane) => (addr.clone(), Some(*lane)),
            NextHop::Relay(relay) => (cx.table.row(*relay).addr.clone(), None),
        };
        self.routes_mut(cx, row).asked = cx.now;
        let path = Path { flags, token: self.token(cx, row, &addr, lane), echo: 0, addr };
        self.send_probe(cx, PathProbe { row, next_hop, path, max_len: None });
    }

    /// Returns the probe token for a path. A direct path is identified by `addr` and `lane`. For a relayed path, `addr`
    /// is the relay's address and `lane` is `None`.
    fn token(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, addr: &P, lane: Option<Lane>) -> u32 {
        let mut bytes = [0; 9 + 255];
        bytes[..8].copy_from_slice(&self.routes_mut(cx, row).nonce.to_be_bytes());
        bytes[8] = lane.map_or(2, |lane| lane as u8);
        let len = addr.encode(&mut bytes[9..]);
        (cx.hashes.body(&bytes[..9 + len]) as u32).max(1)
    }

    /// Handles a path probe or its echo (a PATH section). Returns whether it completed a search by selecting a
    /// different path.
    pub(crate) fn handle_path(
        &mut self,
        cx: &mut Cx<'_, P>,
        membership: &mut Membership<P>,
        ingress: &Ingress<'_, P>,
        path: &Path<P>,
    ) -> bool {
        let row = ingress.row;
        let was_open = self.routes_mut(cx, row).search.next.is_some();
        let next_hops = |relay: &Self, cx: &Cx<'_, P>| LANES.map(|lane| relay.next_hop(cx.table, cx.now, row, lane));
        let before = was_open.then(|| next_hops(self, cx));
        match ingress.relay {
            Some(relay) => self.handle_relayed(cx, row, relay, path),
            None => self.handle_direct(cx, ingress, path),
        }
        let is_found = was_open && self.routes_mut(cx, row).search.next.is_none();
        if is_found {
            membership.reached(cx, row);
        }
        is_found && before != Some(next_hops(self, cx))
    }

    fn handle_relayed(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, relay: MemberIndex, path: &Path<P>) {
        if path.echo == 0 {
            // If the member is behind NAT, send the echo through that member's own relay.
            let is_behind_nat = self.is_behind_nat(cx.table, row);
            let next_hop = if is_behind_nat {
                self.next_hop(cx.table, cx.now, row, Lane::Datagram)
            } else {
                NextHop::Relay(relay)
            };
            let next_hop = if matches!(next_hop, NextHop::Relay(_)) {
                next_hop
            } else {
                NextHop::Relay(self.advertised_relays(cx.table, row).next().unwrap_or(relay))
            };
            if let NextHop::Relay(relay) = next_hop {
                self.probe_relay_address(cx, relay);
            }
            let echo = Path { flags: 0, token: 0, echo: path.token, addr: path.addr.clone() };
            self.send_probe(cx, PathProbe { row, next_hop, path: echo, max_len: None });
            // Search for a return path only if NAT is involved. Otherwise, replies follow the route of the next
            // incoming packet.
            if path.has(flag::SEARCH) && (is_behind_nat || self.nat.has(relay)) {
                self.search(cx, row, false);
            }
            return;
        }
        let is_right = path.echo == self.token(cx, row, &path.addr, None);
        let Some(relay) = cx.table.find_addr(&path.addr).filter(|_| is_right) else { return };
        if let Some(backup_search) = self.budget.backup_search.as_mut().filter(|it| it.row == row && it.relay != relay)
        {
            backup_search.misses = 0;
        }
        let (now, routes) = (cx.now, self.routes_mut(cx, row));
        if core::mem::take(&mut routes.search.is_race) && routes.search.next.is_none() {
            routes.route.via = Some(relay);
        } else if routes.search.next.is_some() {
            routes.choose(now, relay);
            (routes.route.bound[0], routes.route.is_stream_only, routes.verified_at) = (None, false, None);
            routes.search.end(now);
            // Stop treating the stream lane as unresponsive. The earlier frames were lost because the whole path
            // failed, which says nothing about the relay's connections.
            cx.table.stream_mut(row).handle_tested();
            self.record_working_relay(cx, relay);
        }
    }

    fn handle_direct(&mut self, cx: &mut Cx<'_, P>, ingress: &Ingress<'_, P>, path: &Path<P>) {
        let Ingress { row, from, lane, .. } = *ingress;
        let is_only = lane == Lane::Stream && path.has(flag::STREAM_ONLY);
        let is_own = lane == Lane::Datagram && cx.table.row(row).addr == *from;
        if lane == Lane::Datagram && path.addr != cx.table.row(ME).addr {
            self.start_discovery(cx.now, row);
        } else if lane == Lane::Datagram {
            self.nat.record_probe_at_own_address(cx.now, row);
        }
        let token = self.token(cx, row, from, Some(lane));
        self.routes_mut(cx, row).tested = Some(cx.now);
        if path.echo != 0 {
            // A stream-only path is the last resort of a path search, so ignore an echo on such a path once the search
            // has ended.
            let is_late =
                is_only && path.token != 0 && !path.has(flag::KEEP) && self.routes_mut(cx, row).search.next.is_none();
            if path.echo != token || is_late && !self.nat.is_stream_only() {
                return;
            }
            if is_only && self.routes_mut(cx, row).search.next.is_some() {
                self.start_discovery(cx.now, row);
            }
            self.use_verified_address(cx, row, from, lane, is_only);
            if path.has(flag::KEEP) {
                self.handle_relay_echo(cx, ingress, path);
            }
        }
        if path.token == 0 {
            return;
        }
        let (is_behind_nat, now) = (self.is_behind_nat(cx.table, row) || path.has(flag::KEEP), cx.now);
        let routes = self.routes_mut(cx, row);
        let is_used = match is_own {
            true => {
                routes.route.is_direct || !is_behind_nat && routes.route.via.is_none() && !routes.route.is_stream_only
            }
            false => {
                routes.route.is_bound(from, lane)
                    && routes.route.leased(now, lane).is_some()
                    && (!is_only || routes.route.is_stream_only)
            }
        };
        let is_first = path.echo == 0;
        let repeated = if is_first { flag::KEEP | flag::STREAM_ONLY } else { flag::STREAM_ONLY };
        let flags = path.flags & repeated | if self.limit > 0 { flag::SERVES } else { 0 };
        // Switch to a different address only if the member reports being behind NAT or uses a connection. Otherwise the
        // probe may come from another node that has the same id.
        let may_move = is_own || is_behind_nat || lane == Lane::Stream;
        let token = if is_first && !is_used && may_move { token } else { 0 };
        let path = Path { flags, token, echo: path.token, addr: from.clone() };
        self.send_probe(
            cx,
            PathProbe { row, next_hop: NextHop::Direct(from.clone(), lane), path, max_len: ingress.unsealed },
        );
    }

    /// Switches to an address that has been verified, because the member has echoed a probe from it.
    fn use_verified_address(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, addr: &P, lane: Lane, is_only: bool) {
        let is_own = cx.table.row(row).addr == *addr;
        let was_direct = matches!(self.next_hop(cx.table, cx.now, row, lane), NextHop::Direct(..));
        if lane == Lane::Stream {
            cx.table.stream_mut(row).handle_tested();
        }
        let (now, routes) = (cx.now, self.routes_mut(cx, row));
        let binding = Binding { addr: addr.clone(), heard: now };
        if lane == Lane::Stream {
            routes.route.bound[1] = Some(binding);
            if !is_only {
                return;
            }
            (routes.route.is_direct, routes.route.bound[0]) = (false, None);
        } else if is_own || !routes.route.is_direct || routes.search.next.is_some() {
            // An existing connection does not survive an address change.
            if routes.route.bound[0].as_ref().is_some_and(|old| old.addr != *addr) {
                routes.route.bound[1] = None;
            }
            (routes.route.is_direct, routes.route.bound[0]) = (is_own, (!is_own).then_some(binding));
        }
        if is_only && !routes.route.is_stream_only {
            routes.stream_only_at = now;
        }
        (routes.route.is_stream_only, routes.route.via, routes.verified_at, routes.retry) =
            (is_only, None, Some(now), Retry::soon(now));
        if routes.search.end(now) && was_direct && !is_only {
            self.budget.unnecessary_searches = [self.budget.unnecessary_searches[1], Some(now)];
        }
    }

    /// Handles a datagram from an unverified address of a member behind NAT.
    pub(super) fn handle_new_source(&mut self, cx: &mut Cx<'_, P>, ingress: &Ingress<'_, P>) {
        let Ingress { row, from, advertised_relay, unsealed: None, .. } = *ingress else { return };
        // This node must probe the new address immediately if it is the member's relay, or if the member has no relay.
        let is_urgent = advertised_relay
            .and_then(|advertised_relay| cx.table.find_live(advertised_relay))
            .is_none_or(|relay| relay == ME);
        let (now, routes) = (cx.now, self.routes_mut(cx, row));
        routes.seen = Some(from.clone());
        let has_moved = routes.route.bound[0].take_if(|_| !is_urgent).is_some();
        if (is_urgent || has_moved) && !routes.route.is_direct && now.since(routes.asked) >= PAUSE {
            self.probe(cx, row, NextHop::Direct(from.clone(), Lane::Datagram), 0);
        }
    }

    /// Notifies a member that its observed address differs from the advertised one. The triggering packet must be
    /// authenticated and not a replay.
    pub(crate) fn send_observed_address(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, from: &P) {
        if cx.now.since(self.budget.address_sent_at) >= PAUSE {
            self.budget.address_sent_at = cx.now;
            let path = Path { flags: 0, token: 0, echo: 0, addr: from.clone() };
            self.send_probe(
                cx,
                PathProbe { row, next_hop: NextHop::Direct(from.clone(), Lane::Datagram), path, max_len: None },
            );
        }
    }
}
