//! Relay discovery for this node, which also determines whether it is behind NAT and needs relays at all.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::sort;

use super::{CHECK_PAUSE, DATAGRAM_ROUNDS, DISCOVERY_PAUSE, MAX_FIRST_ROUNDS, Nat, OwnRelay, TRIGGER_ONLY_ROUNDS};
use crate::lane::Lane;
use crate::membership::{ME, MemberIndex, Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::relay::advert::RELAYS;
use crate::relay::route::{NextHop, advert};
use crate::relay::{Relay, move_to_front};
use crate::time::Instant;
use crate::wire::relay::flag;

/// Number of contacts remembered.
const CONTACTS: usize = 8;
/// Number of random relay candidates probed in one round.
const CANDIDATES: usize = 8;

impl<P: Peer> Relay<P> {
    pub(in crate::relay) fn handle_welcome(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, addr: P, hidden: bool) {
        let Some(is_elsewhere) = cx.table.live_row(row).map(|row| row.addr != addr) else { return };
        self.remember(row);
        let id = cx.table.row(row).member.id;
        cx.table.signals.contacts.retain(|(other, _)| *other != id);
        move_to_front(&mut cx.table.signals.contacts, (id, addr.clone()), CONTACTS);
        if is_elsewhere {
            self.routes_mut(cx, row).seen = Some(addr);
        }
        if hidden && self.nat.relays.is_empty() {
            // A node that has lost its relays rejoins in every discovery round. Do not restart discovery on each
            // rejoin, or it would never reach the later rounds, which try stream connections.
            let open = self.nat.discovery.filter(|_| self.nat.is_behind_nat);
            (self.nat.discovery, self.nat.trigger) = (open.or(Some((0, cx.now))), Some(row));
            self.wake(cx.now);
        }
    }

    /// Sends path probes to random live members to learn this node's address as they see it. This node cannot rely on
    /// the members that have stopped responding, because they cannot report the address if they are behind NAT too.
    pub(in crate::relay) fn request_observed_address(&mut self, cx: &mut Cx<'_, P>) {
        if self.nat.is_behind_nat || self.lossy_rounds(cx) > 0 || cx.now < self.budget.asked_for_address + CHECK_PAUSE {
            return;
        }
        self.budget.asked_for_address = cx.now;
        let table = &*cx.table;
        for row in table.sample(cx.rng, CANDIDATES, |row| table.row(row).status == Status::Alive) {
            self.test_addresses(cx, row, 0, false);
        }
    }

    /// Starts relay discovery, because `trigger` appears unable to reach this node's advertised address.
    pub(in crate::relay) fn start_discovery(&mut self, now: Instant, trigger: MemberIndex) {
        if self.nat.discovery.is_none() {
            let at = now.max(self.nat.no_discovery_until);
            (self.nat.discovery, self.nat.trigger) = (Some((0, at)), Some(trigger));
            self.wake(at);
        }
    }

    /// Runs one round of probing members as relays. Rounds are frequent while this node has no relay. Once it has one,
    /// they continue with exponential backoff, to find closer relays.
    pub(super) fn run_discovery(&mut self, cx: &mut Cx<'_, P>, membership: &mut Membership<P>, round: u32) {
        let nat = &mut self.nat;
        if !nat.is_behind_nat && round >= MAX_FIRST_ROUNDS {
            return self.stop_discovery(cx.now);
        }
        let (is_lost, step) = (nat.relays.is_empty(), cx.config.membership.probe_timeout / 2);
        let is_good =
            |relay: &&OwnRelay<P>| relay.serves && !relay.is_contact && relay.reachability() == nat.good_reachability();
        let good = nat.relays.iter().filter(is_good).count();
        let (factor, longest) = match good {
            _ if is_lost => (1 << round.saturating_sub(DATAGRAM_ROUNDS).min(8), 2),
            0 | 1 => (1 << round.min(12), 30),
            _ => (16 << round.min(12), 600),
        };
        nat.discovery = Some((round + 1, cx.now + (step * factor).min(Duration::from_secs(longest))));
        let mut candidates: Vec<MemberIndex> = nat.trigger.into_iter().collect();
        if nat.is_behind_nat || round >= TRIGGER_ONLY_ROUNDS {
            let table = &*cx.table;
            candidates.extend(nat.former.iter().filter_map(|(id, _)| table.find(*id)));
            let contacts = table.signals.contacts.iter().filter_map(|(id, _)| table.find(*id));
            candidates.extend(self.recent_relays.iter().copied().chain(contacts).filter(|_| good < RELAYS));
            // Every other round, also consider members behind NAT. In a cloud, all members may be behind NAT and still
            // be reachable at their observed addresses.
            let takes_hidden = good < RELAYS && round % 2 == 1;
            let is_observed = |row| advert(table, row).is_some_and(|advert| advert.observed::<P>().is_some());
            let is_open = |row| !self.is_behind_nat(table, row) || takes_hidden && is_observed(row);
            let fits = |row| table.row(row).status == Status::Alive && is_open(row);
            candidates.extend(table.sample(cx.rng, CANDIDATES, fits));
        }
        sort(&mut candidates);
        candidates.dedup();
        candidates.retain(|row| *row != ME && cx.table.live_row(*row).is_some() && !self.nat.has(*row));
        let by_stream = self.nat.is_stream_only || is_lost && round >= DATAGRAM_ROUNDS;
        for row in candidates {
            self.test_addresses(cx, row, flag::KEEP, round >= TRIGGER_ONLY_ROUNDS);
            // If some members already reach this node by datagram, try a stream connection only to the member that
            // triggered discovery. Its path is the only one on which datagrams appear to fail.
            let is_needed =
                !self.nat.is_seen_at_own_address || self.nat.trigger == Some(row) && !self.is_behind_nat(cx.table, row);
            if by_stream && is_needed && cx.config.transport.stream.is_some() {
                let addr = Self::external_address(cx, row);
                self.probe(cx, row, NextHop::Direct(addr, Lane::Stream), flag::KEEP | flag::STREAM_ONLY);
            }
        }
        match &self.nat.former {
            former if !is_lost || former.is_empty() => (),
            _ if round > DATAGRAM_ROUNDS && round.is_multiple_of(2) => membership.join_as_if_alone(cx),
            former => membership.retry_join(cx, &former[round as usize / 2 % former.len()].1),
        }
    }

    /// Ends discovery, because this node is reachable at its advertised address or has found no relay.
    pub(super) fn stop_discovery(&mut self, now: Instant) {
        let publish_at = self.nat.is_behind_nat.then_some(now);
        self.nat = Nat { no_discovery_until: now + DISCOVERY_PAUSE, publish_at, ..Nat::new() };
        self.wake(now);
    }
}
