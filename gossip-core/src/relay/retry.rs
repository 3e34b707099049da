//! Periodically retries the direct path to members that are reached through a relay, and looks for a second relay.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::Relay;
use super::probe::echo_delay;
use super::search::{UNTESTED_COST, UNTESTED_PER_ROUND};
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Minimum interval between retries of the direct path.
pub(super) const RETRY: Duration = Duration::from_secs(1);
/// Maximum interval between retries of the direct path if the link to the member is broken.
const MAX_RETRY_BROKEN_LINK: Duration = Duration::from_secs(12);
/// Maximum interval between retries of the direct path if the member is behind NAT.
const MAX_RETRY_NAT: Duration = Duration::from_secs(600);
/// Number of packets that must be sent to a member behind NAT before probing other paths is worthwhile.
const PACKETS_PER_RETRY: u8 = 4;

/// The backoff state for retrying the direct path.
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

/// The search for a second relay to a member whose direct link is broken.
#[derive(Debug)]
pub(super) struct BackupSearch {
    pub(super) row: MemberIndex,
    pub(super) relay: MemberIndex,
    at: Instant,
    pause: Duration,
    /// Number of attempts since another relay was last found.
    pub(super) misses: u8,
}

impl<P: Peer> Relay<P> {
    /// Records a packet that could not be sent to a member as a plain datagram, and probes for better paths if a retry
    /// is due.
    pub(crate) fn record_detour(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, uses) = (cx.now, if self.is_behind_nat(cx.table, row) { PACKETS_PER_RETRY } else { 0 });
        let retry = &mut self.routes_mut(cx, row).retry;
        retry.uses = retry.uses.saturating_add(1);
        if retry.uses >= uses && retry.at <= now {
            self.retry(cx, row);
        }
    }

    /// Retries the most overdue direct path, so that a recovered link is noticed even without traffic.
    pub(super) fn retry_oldest(&mut self, cx: &mut Cx<'_, P>) {
        let due = self.routes.iter().filter(|(_, routes)| routes.route.via.is_some() && routes.retry.at <= cx.now);
        let cut = due.filter(|(row, _)| !self.is_behind_nat(cx.table, **row));
        if let Some((row, _)) = cut.min_by_key(|(_, routes)| routes.retry.at) {
            self.retry(cx, *row);
        }
    }

    fn retry(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, is_behind_nat) = (cx.now, self.is_behind_nat(cx.table, row));
        let advertised_relays: SmallVec<MemberIndex, 4> = self.advertised_relays(cx.table, row).collect();
        let routes = self.routes_mut(cx, row);
        let (factor, longest) = if is_behind_nat { (4, MAX_RETRY_NAT) } else { (2, MAX_RETRY_BROKEN_LINK) };
        let pause = (routes.retry.pause * factor).clamp(RETRY, longest);
        routes.retry = Retry { at: now + pause, pause, uses: 0 };
        // The relay nearest to the member is not necessarily the best one for this node, so probe two of the member's
        // relays and use the first to respond.
        if routes.route.via.is_none() && advertised_relays.iter().any(|relay| *relay != advertised_relays[0]) {
            routes.search.is_race = true;
            let others = advertised_relays.iter().filter(|relay| **relay != advertised_relays[0]).take(1);
            others.chain(&advertised_relays[..1]).for_each(|relay| self.probe_relay(cx, row, *relay, 0));
        }
        if !self.nat.is_stream_only() {
            self.test_addresses(cx, row, 0, true);
        }
    }

    /// Looks for a second relay around a broken link, with exponential backoff.
    pub(super) fn backup_search(&mut self, cx: &mut Cx<'_, P>) {
        let cut =
            |row: MemberIndex| self.routes_of(cx.table, row)?.route.via.filter(|_| !self.is_behind_nat(cx.table, row));
        let holds = self
            .budget
            .backup_search
            .as_ref()
            .is_some_and(|backup_search| cut(backup_search.row) == Some(backup_search.relay));
        if !holds {
            let first = self.routes.keys().find_map(|row| Some((*row, cut(*row)?)));
            self.budget.backup_search = first.map(|(row, relay)| {
                // Allow time for two probes of the direct path first.
                let at = cx.now + RETRY.max(echo_delay(cx, row)) * 2;
                BackupSearch { row, relay, at, pause: RETRY / 2, misses: 0 }
            });
        }
        let Some(backup_search) = self.budget.backup_search.as_ref().filter(|backup_search| backup_search.at <= cx.now)
        else {
            return;
        };
        // If the relay is reachable only over a connection, this node may receive no datagrams at all, and would need
        // its own relays.
        let (row, relay) = (backup_search.row, backup_search.relay);
        if !self.nat.is_behind_nat()
            && self.routes_of(cx.table, relay).is_some_and(|routes| routes.route.is_stream_only)
        {
            self.start_discovery(cx.now, row);
        }
        // Leave enough of the probe budget for path searches, because reaching an unresponsive member matters more than
        // finding a second relay.
        if self.budget.untested.debt(cx.now) <= UNTESTED_COST * UNTESTED_PER_ROUND as u32
            && self.probe_untested(cx, row, &[relay], 0)
            && let Some(backup_search) = &mut self.budget.backup_search
        {
            backup_search.pause = gossip_collections::doubled(backup_search.pause, MAX_RETRY_NAT / 4);
            (backup_search.at, backup_search.misses) =
                (cx.now + backup_search.pause, backup_search.misses.saturating_add(1));
        }
    }
}
