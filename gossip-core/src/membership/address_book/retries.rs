//! Retries the addresses that have no live member, so that partitions heal however long they last.
//!
//! A *round* runs every `membership.reconnect_interval`. It tries one missing contact (seed node), one member that is
//! down, and one member from the restored snapshot. Between rounds, the timer fires only for contacts that may be
//! restarting or are needed urgently.

use core::time::Duration;

use super::AddressBook;
use super::entry::{AddressSource, Entry, State};
use crate::config::MembershipConfig;
use crate::membership::{Intent, MemberIndex, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::{Instant, earliest};
use crate::wire::membership::Ping;

/// The retry delay for a contact is the time since it went missing, divided by this value.
const RETRY_DELAY_DIVISOR: u32 = 16;
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// For this long after a contact (seed node) leaves, it is retried more often than `membership.reconnect_interval`.
///
/// The contact may restart without its state, in which case it forms a separate cluster until another member reaches
/// it.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(30);
/// Limits the cluster-wide retry rate during `RESTART_TIME`. In a cluster of up to this size, each member retries the
/// contact three times per `membership.join_retry`. In a larger one, each retries proportionally less often.
const EAGER_MEMBERS: usize = 8;

#[derive(Debug)]
pub(super) struct RetryTimer {
    round_at: Instant,
    early_at: Option<Instant>,
    /// Whether a contact is needed urgently. If so, this node retries every `membership.join_retry` until one of the
    /// addresses resolved from the contacts' DNS names has a live member.
    is_urgent: bool,
}

impl RetryTimer {
    pub(super) fn new(now: Instant, config: &MembershipConfig) -> Self {
        Self { round_at: now + config.reconnect_interval, early_at: None, is_urgent: false }
    }
}

impl Entry {
    fn is_missing_contact(&self) -> bool {
        self.state != State::Member && !matches!(self.source, AddressSource::Snapshot | AddressSource::Fallback)
    }

    fn may_restart(&self, now: Instant) -> bool {
        self.is_missing_contact() && self.state == State::Left && now < self.since + RESTART_TIME
    }

    fn is_backoff_over(&self, now: Instant) -> bool {
        now >= self.asked_at + (now.since(self.since) / RETRY_DELAY_DIVISOR).min(MAX_RETRY_DELAY)
    }
}

impl<P: Peer> AddressBook<P> {
    pub(in crate::membership) fn poll_timeout(&self) -> Instant {
        self.timer.early_at.map_or(self.timer.round_at, |at| at.min(self.timer.round_at))
    }

    pub(in crate::membership) fn set_next_round(&mut self, at: Instant) {
        self.timer.round_at = at;
    }

    pub(crate) fn set_urgent(&mut self, cx: &Cx<'_, P>, is_urgent: bool) {
        if core::mem::replace(&mut self.timer.is_urgent, is_urgent) != is_urgent {
            self.plan(cx);
        }
    }

    fn needs_contact_urgently(&self) -> bool {
        let mut names = self.entries.values().filter(|entry| entry.source.is_name()).peekable();
        self.timer.is_urgent && names.peek().is_some() && names.all(Entry::is_missing_contact)
    }

    /// Schedules the next early retry of a contact (seed node), if one is needed before the next periodic round of
    /// retries.
    pub(super) fn plan(&mut self, cx: &Cx<'_, P>) {
        let retry = cx.config.membership.join_retry;
        let eager_pause = retry / 3 * cx.table.live().len().div_ceil(EAGER_MEMBERS).max(1) as u32;
        let next = earliest([
            self.entries.values().any(|entry| entry.may_restart(cx.now)).then(|| cx.now + eager_pause),
            self.needs_contact_urgently().then(|| cx.now + retry),
        ]);
        self.timer.early_at = next.and(earliest([self.timer.early_at, next]));
    }
}

impl<P: Peer> Membership<P> {
    pub(in crate::membership) fn handle_retry_timer(&mut self, cx: &mut Cx<'_, P>) {
        let now = cx.now;
        if self.address_book.timer.early_at.take_if(|at| *at <= now).is_some() {
            self.address_book.plan(cx);
            let is_urgent = self.address_book.needs_contact_urgently();
            self.retry_contact(cx, false, &|entry| entry.may_restart(now) || is_urgent && entry.source.is_name());
        }
        if self.address_book.timer.round_at <= now {
            self.run_retry_round(cx);
        }
    }

    fn run_retry_round(&mut self, cx: &mut Cx<'_, P>) {
        let now = cx.now;
        let interval = cx.config.membership.reconnect_interval.max(cx.table.typical_response_timeout());
        // Shorten each interval by up to a quarter, so that members do not retry in lockstep.
        let jitter = Duration::from_micros(cx.rng.below(interval.as_micros() as usize / 4) as u64);
        self.address_book.timer.round_at = now + (interval - jitter);

        if cx.table.live().len() == 1 {
            self.join_as_if_alone(cx);
        } else {
            self.retry_contact(cx, false, &|entry| entry.is_missing_contact() && entry.is_backoff_over(now));
        }

        if let Some(index) = self.ping_a_down_member(cx) {
            // If this node receives nothing, its datagrams may be blocked. Send a join as well, because only a join
            // gets a response over the stream transport.
            let needs_join = self.is_isolated(cx) && cx.config.transport.stream.is_some();
            // If both sides have declared each other down, an encrypted ping does not prove which member sent it. When
            // members must have key pairs, send a join as well, because its cookie exchange authenticates the sender.
            #[cfg(feature = "identities")]
            let needs_join = needs_join || self.takes_unsigned() == Some(false);
            if needs_join {
                self.retry_join(cx, &cx.table.row(index).addr.clone());
            }
        }
        #[cfg(feature = "identities")]
        self.repeat_signature(cx);
        self.rejoin_behind_nat(cx, |status| status == Status::Down);

        if let Some(addr) = self.address_book.random_remembered(cx) {
            self.retry_join(cx, &addr);
        }
    }

    /// Retries a contact regardless of backoff. The join may merge two clusters, because all contacts may have
    /// restarted and created a new cluster id.
    pub(crate) fn join_as_if_alone(&mut self, cx: &mut Cx<'_, P>) {
        self.retry_contact(cx, true, &|entry| entry.source != AddressSource::Snapshot);
    }

    /// Sends a join request to the least recently tried contact (seed node) that is due for a retry.
    fn retry_contact(&mut self, cx: &mut Cx<'_, P>, is_alone: bool, is_due: &dyn Fn(&Entry) -> bool) {
        let book = &mut self.address_book;
        let due = book.entries.iter_mut().filter(|(_, entry)| is_due(entry));
        let Some((addr, entry)) = due.min_by_key(|(_, entry)| entry.asked_at) else { return };
        entry.asked_at = cx.now;
        let addr = addr.clone();
        let merge = book.merge_for_contact(&book.entries[&addr], is_alone);
        self.send_single_join(cx, &addr, merge);
    }

    /// Pings a random member that is down, and returns it.
    pub(in crate::membership) fn ping_a_down_member(&mut self, cx: &mut Cx<'_, P>) -> Option<MemberIndex> {
        let index = cx.table.random_down(cx.rng)?;
        let number = self.recheck_number(cx, index);
        // The member may be able to receive packets but not send them. `DEAF` tells it not to treat this ping as proof
        // of connectivity.
        self.intents.push(cx.stats, Target::member(cx.table, index), Intent::Ping { number, promise: Ping::DEAF });
        Some(index)
    }
}
