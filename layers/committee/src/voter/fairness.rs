//! Censorship protection in Byzantine mode. A proposer remains leader while it succeeds, so it could withhold commands
//! or slow down the committee's clock.
//!
//! A seat that observes this ignores the first proposal of the height. The round then times out, and the next seat
//! takes over. This needs no extra message, and a false suspicion costs one round.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use super::pool::CommandId;
use crate::committee::Committee;
use crate::machine::{Machine, Moment};
use crate::signing::Faults;
use crate::wire::batch::Batch;

/// Maximum time for which a leader may omit a command.
const MAX_OMISSION_TIME: Duration = Duration::from_secs(1);
/// Maximum amount by which decided time may fall behind in one measurement period.
const MAX_CLOCK_LAG: Duration = Duration::from_secs(2);
const MEASUREMENT_PERIOD: Duration = Duration::from_secs(10);
/// Two clocks are assumed to drift by less than one part in this many.
const DRIFT_DIVISOR: u32 = 50;

/// The current leader's behaviour since it took over, as observed by this seat.
#[derive(Debug)]
pub(super) struct LeaderTerm {
    leader: NodeId,
    /// The start of the current measurement period, and the last decision at that time.
    period: (Instant, Moment),
    /// The commands omitted from proposals, with the time and height of the first omission.
    omitted: BTreeMap<CommandId, (Instant, u64)>,
}

impl LeaderTerm {
    /// Records a proposal that follows the height `decided`. Returns whether it omits an overdue command.
    fn skips_command(&mut self, now: Instant, decided: u64, waiting: &[CommandId], batch: &Batch) -> bool {
        let since = |id: &CommandId| (*id, self.omitted.get(id).copied().unwrap_or((now, decided)));
        self.omitted = waiting.iter().map(since).collect();
        // An honest leader serves members round-robin, and at least one per batch.
        let is_overdue = |(at, height): (Instant, u64)| {
            now.since(at) >= MAX_OMISSION_TIME && decided.saturating_sub(height) >= waiting.len() as u64
        };
        self.omitted.iter().any(|(id, since)| is_overdue(*since) && !contains(batch, *id))
    }

    /// Records a proposal that adds `elapsed` milliseconds. Returns whether decided time has fallen behind.
    fn loses_time(&mut self, now: Instant, decided: Moment, elapsed: u64, allowance: Duration) -> bool {
        let proposed = Moment { clock: decided.clock.saturating_add(elapsed), ..decided };
        let (began, first) = self.period;
        let real = now.since(began);
        // Each batch rounds its time down to a millisecond.
        let rounded = decided.height.saturating_sub(first.height);
        let counted = Duration::from_millis(proposed.clock.saturating_sub(first.clock).saturating_add(rounded));
        let is_behind = real.saturating_sub(counted) > MAX_CLOCK_LAG + allowance + real / DRIFT_DIVISOR;
        if !is_behind && real >= MEASUREMENT_PERIOD {
            self.period = (now, proposed);
        }
        is_behind
    }
}

fn contains(batch: &Batch, id: CommandId) -> bool {
    batch.commands.iter().any(|commands| {
        let offset = id.number.checked_sub(commands.first);
        (commands.from, commands.generation) == (id.from, id.generation)
            && offset.is_some_and(|offset| offset < commands.list.len() as u64)
    })
}

impl<M: Machine> Committee<M> {
    /// Whether the leader withholds commands or time with this batch, and has done so for too long.
    pub(super) fn leader_withholds(&mut self, now: Instant, batch: &Batch) -> bool {
        let Some(state) = self.state.as_ref().filter(|state| state.faults == Faults::Lies) else { return false };
        let voter = &mut self.voter;
        voter.leader_term.take_if(|leader_term| leader_term.leader != state.leader);
        let leader_term = voter.leader_term.get_or_insert_with(|| LeaderTerm {
            leader: state.leader,
            period: (self.clock.after(0), state.now),
            omitted: BTreeMap::new(),
        });
        let waiting: Vec<CommandId> =
            voter.pool.decidable(|from, generation| state.next_command_number(from, generation)).collect();
        leader_term.skips_command(now, state.now.height, &waiting, batch)
            || leader_term.loses_time(now, state.now, batch.elapsed, voter.timing.timeout_margin())
    }
}
