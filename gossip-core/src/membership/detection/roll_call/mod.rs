//! Speeds up failure detection after a mass failure with a *roll call*, in which this node probes every live member
//! once, at a limited rate. Without a roll call, finding the survivors would take minutes, because the failed members'
//! observers may be down too.

pub(in crate::membership) mod state;

use core::time::Duration;

use self::state::RollCall;
use super::checks::{MAX_CHECKS, Stage};
use super::timing;
use crate::membership::Membership;
use crate::membership::table::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::protocol::Cx;

/// A roll call (a probe of all members) starts when this many members have been unresponsive for a long time.
const MIN_SILENT: usize = 3;
/// A roll call (a probe of all members) also starts when at least 1/N of the members, and no fewer than `MIN_SILENT`,
/// have recently been declared down. N is this value.
const MIN_FAILED_DIVISOR: usize = 4;
/// Number of steps that a roll call takes per probe interval.
const STEPS_PER_INTERVAL: u32 = 8;
/// Number of members probed in each step of a roll call.
const PROBES_PER_STEP: u32 = 4;
/// A roll call (a probe of all members) ends early after this many acks, because the members that responded will probe
/// the remaining members in their own roll calls.
const ENOUGH_ANSWERS: u8 = 16;
/// Shortly after any unresponsive member has recovered, a member counts towards starting a roll call only once it has
/// been unresponsive for this many suspicion timeouts, instead of one.
const TIMEOUTS_AFTER_RECOVERY: u32 = 3;
/// Number of probe intervals after a recovery during which `TIMEOUTS_AFTER_RECOVERY` applies.
const INTERVALS_AFTER_RECOVERY: u32 = 64;

impl<P: Peer> Membership<P> {
    /// Starts a roll call (a probe of all members) if many members have become unresponsive since the last one. Called
    /// once per probe interval.
    pub(in crate::membership) fn consider_roll_call(&mut self, cx: &mut Cx<'_, P>) {
        if self.roll_call.next_step_at.is_some() {
            return;
        }
        let ended_at = self.roll_call.ended_at;
        let min_age = self.long_silence(cx);
        let old_checks = self.checks.iter().filter(|check| check.opened_at > ended_at && check.age(cx.now) >= min_age);
        let silent =
            old_checks.filter(|check| check.stage != Stage::Direct && !self.is_slow_but_alive(cx, check.index)).count();
        let failed = self.recent_failures.iter().rev().take_while(|(at, _)| *at > ended_at).count();

        let have_many_failed = failed >= MIN_SILENT && failed * MIN_FAILED_DIVISOR >= cx.table.live().len() + failed;
        if silent >= MIN_SILENT || have_many_failed {
            let rows_left = cx.table.peak();
            let next_row = cx.rng.below(rows_left);
            self.roll_call = RollCall { next_step_at: Some(cx.now), next_row, rows_left, answers: 0, ended_at };
        }
    }

    /// Returns how long a member must be unresponsive to count towards starting a roll call. The threshold is higher
    /// while members keep recovering, because packet loss or latency is then the likely cause, and the suspicions
    /// raised by one roll call would trigger another.
    fn long_silence(&self, cx: &Cx<'_, P>) -> Duration {
        let config = &cx.config.membership;
        let recently = cx.now.saturating_sub(config.probe_interval * INTERVALS_AFTER_RECOVERY);
        let may_return = self.minority.recovered_at() > recently && !self.is_isolated(cx);
        config.suspicion.patience * if may_return { TIMEOUTS_AFTER_RECOVERY } else { 1 }
    }

    /// Probes the next batch of members if a roll call (a probe of all members) is running and its next step is due.
    pub(in crate::membership) fn continue_roll_call(&mut self, cx: &mut Cx<'_, P>) {
        if self.roll_call.next_step_at.is_none_or(|at| at > cx.now) {
            return;
        }
        let step = cx.config.membership.probe_interval / STEPS_PER_INTERVAL;
        self.roll_call.next_step_at = Some(cx.now + step);

        let mut probes_left = PROBES_PER_STEP * timing::periods_per_iteration(cx, step, STEPS_PER_INTERVAL);
        // Stop at half of `MAX_CHECKS`, to leave capacity for scheduled probes and for verifying reports that a member
        // has failed or left.
        while probes_left > 0 && self.checks.iter().len() < MAX_CHECKS / 2 {
            let call = &mut self.roll_call;
            if call.rows_left == 0 || call.answers >= ENOUGH_ANSWERS {
                *call = RollCall { ended_at: cx.now, ..RollCall::default() };
                return;
            }
            let index = MemberIndex(call.next_row as u32);
            call.next_row = (call.next_row + 1) % cx.table.peak();
            call.rows_left -= 1;

            if index != ME && cx.table.live_row(index).is_some() && self.checks.get(cx.table, index).is_none() {
                probes_left -= 1;
                self.probe(cx, index, None);
                if let Some(check) = self.checks.get_mut(cx.table, index) {
                    check.is_roll_call = true;
                }
            }
        }
    }
}
