//! While a member is reached through a relay, periodically retries the direct path and looks for a second relay.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::Relay;
use super::probe::echo_delay;
use super::search::{WIDE, WIDE_COST};
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// The minimum interval between retries of the direct path, and the maximum for a broken link and for a member behind
/// NAT.
pub(super) const RETRY: Duration = Duration::from_secs(1);
const RETRY_CUT: Duration = Duration::from_secs(12);
const RETRY_HIDDEN: Duration = Duration::from_secs(600);
/// Number of packets that must be sent to a member behind NAT before probing other paths is worthwhile.
const USES: u8 = 4;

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
pub(super) struct Survey {
    pub(super) row: MemberIndex,
    pub(super) relay: MemberIndex,
    at: Instant,
    pause: Duration,
    /// Number of attempts since another relay was last found.
    pub(super) misses: u8,
}

impl<P: Peer> Relay<P> {
    /// Records a packet that could not be sent to a member as a plain datagram, and probes for better paths if that is
    /// due.
    pub(crate) fn detoured(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, uses) = (cx.now, if self.is_hidden(cx.table, row) { USES } else { 0 });
        let retry = &mut self.ways(cx, row).retry;
        retry.uses = retry.uses.saturating_add(1);
        if retry.uses >= uses && retry.at <= now {
            self.retry(cx, row);
        }
    }

    /// Retries the most overdue direct path, so that a recovered link is noticed even without traffic.
    pub(super) fn retry_oldest(&mut self, cx: &mut Cx<'_, P>) {
        let due = self.routes.iter().filter(|(_, ways)| ways.route.via.is_some() && ways.retry.at <= cx.now);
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
        // The relay nearest to the member is not necessarily the best one for this node, so race two of them.
        if ways.route.via.is_none() && named.iter().any(|relay| *relay != named[0]) {
            ways.search.is_race = true;
            let others = named.iter().filter(|relay| **relay != named[0]).take(1);
            others.chain(&named[..1]).for_each(|relay| self.test_relay(cx, row, *relay, 0));
        }
        if !self.nat.is_stream_only() {
            self.test_addresses(cx, row, 0, true);
        }
    }

    /// Looks for a second relay around a broken link, with exponential backoff.
    pub(super) fn survey(&mut self, cx: &mut Cx<'_, P>) {
        let cut = |row: MemberIndex| self.known(cx.table, row)?.route.via.filter(|_| !self.is_hidden(cx.table, row));
        let holds = self.budget.survey.as_ref().is_some_and(|survey| cut(survey.row) == Some(survey.relay));
        if !holds {
            let first = self.routes.keys().find_map(|row| Some((*row, cut(*row)?)));
            self.budget.survey = first.map(|(row, relay)| {
                // Allow time for two probes of the direct path first.
                let at = cx.now + RETRY.max(echo_delay(cx, row)) * 2;
                Survey { row, relay, at, pause: RETRY / 2, misses: 0 }
            });
        }
        let Some(survey) = self.budget.survey.as_ref().filter(|survey| survey.at <= cx.now) else { return };
        // If the relay is reachable only over a connection, this node may receive no datagrams at all, and would need
        // its own relays.
        let (row, relay) = (survey.row, survey.relay);
        if !self.nat.is_hidden() && self.known(cx.table, relay).is_some_and(|ways| ways.route.is_stream_only) {
            self.doubt_address(cx.now, row);
        }
        // Leave enough of the probe budget for searches, which are more important.
        if self.budget.unproved.debt(cx.now) <= WIDE_COST * WIDE as u32 && self.test_unproved(cx, row, &[relay], 0) {
            if let Some(survey) = &mut self.budget.survey {
                survey.pause = gossip_collections::doubled(survey.pause, RETRY_HIDDEN / 4);
                (survey.at, survey.misses) = (cx.now + survey.pause, survey.misses.saturating_add(1));
            }
        }
    }
}
