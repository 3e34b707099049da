//! The median-counter algorithm: Karp, Schindelhauer, Shenker, Vöcking, Randomized Rumor Spreading, FOCS 2000, §3.
//!
//! In each round, every member calls a random partner, and the two exchange their active rumours and counters. A
//! counter is incremented if most of the round's partners had an equal or higher counter. A rumour enters its final
//! rounds when its counter reaches the limit, when a partner is in its final rounds, or when it is too old.
//!
//! The paper counts a partner that does not know a rumour as having a lower counter. This implementation counts only
//! partners that list the rumour, because it cannot distinguish those that do not know it (state A) from those that
//! have stopped spreading it (state D). Mistaking D for A would spread the rumour for too long.

use gossip_collections::SmallVec;

use super::StopCondition;
use crate::broadcast::message::HistoryIndex;
use crate::broadcast::receipts::to_row;
use crate::broadcast::{Broadcast, Intent};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::broadcast::Rumour;
use crate::wire::{Item as _, List, Writer, tag};

/// Size of a section's tag and length prefix, in bytes.
const SECTION_HEADER_LEN: usize = 3;
/// Encoded size of a rumour's short id, counter and age, in bytes.
const RUMOUR_LEN: usize = 6;
/// Maximum number of rumours in a packet. This limit bounds the space that is reserved for their counters.
const MAX_BATCH: usize = 16;

/// A rumour in state B or C of the paper. In state A a member has not heard the rumour, and in state D it has stopped
/// spreading it.
#[derive(Debug)]
pub(super) struct Median {
    phase: Phase,
    /// Age in rounds.
    age: u8,
    /// Whether the rumour arrived in the current round. If so, its counter is not yet compared with those of other
    /// members.
    fresh: bool,
    /// Number of partners in this round whose counter was at least as high as this node's.
    higher: u16,
    /// Number of partners in this round whose counter was lower than this node's.
    lower: u16,
    /// Whether any partner has reported that the rumour is in its final rounds (state C).
    ending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    /// State B, with the counter.
    Counting(u8),
    /// State C, with the number of rounds left.
    Ending(u8),
}

impl Median {
    pub(super) fn new() -> Self {
        Self { phase: Phase::Counting(1), age: 0, fresh: true, higher: 0, lower: 0, ending: false }
    }

    /// Records a partner's counter for this rumour.
    fn record_counter(&mut self, rumour: &Rumour) {
        self.ending |= rumour.counter == 0;
        if self.fresh {
            self.age = self.age.max(rumour.age);
            return;
        }
        match self.phase {
            Phase::Counting(counter) if rumour.counter == 0 || rumour.counter >= counter => {
                self.higher = self.higher.saturating_add(1);
            }
            Phase::Counting(_) => self.lower = self.lower.saturating_add(1),
            Phase::Ending(_) => (),
        }
    }

    /// Advances the rumour to the next round. Returns whether the rumour should still be spread.
    fn advance(&mut self, end: u8, oldest: u32) -> bool {
        self.phase = match self.phase {
            Phase::Ending(left) => Phase::Ending(left - 1),
            Phase::Counting(_) if self.ending => Phase::Ending(end),
            Phase::Counting(counter) if self.fresh => Phase::Counting(counter),
            Phase::Counting(_) if u32::from(self.age) >= oldest => Phase::Ending(end),
            Phase::Counting(counter) if self.higher <= self.lower => Phase::Counting(counter),
            Phase::Counting(counter) if counter >= end => Phase::Ending(end),
            Phase::Counting(counter) => Phase::Counting(counter + 1),
        };
        (self.fresh, self.higher, self.lower) = (false, 0, 0);
        self.age = self.age.saturating_add(1);
        self.phase != Phase::Ending(0)
    }
}

impl<P: Peer> Broadcast<P> {
    /// Runs one round: advances the counters, calls a random member and sends it the active rumours.
    pub(super) fn count_rumours(&mut self, cx: &mut Cx<'_, P>) {
        let oldest = oldest(cx.table.live().len());
        let end = cx.config.broadcast.rumour_counter;
        self.gossip.hot.retain_mut(|hot| match &mut hot.stop {
            StopCondition::Median(median) => median.advance(end, oldest),
            StopCondition::Sends(_) | StopCondition::Duplicates(_) => false,
        });
        self.call(cx, Intent::Call);
        if let Some(row) = self.gossip.called.filter(|_| !self.gossip.hot.is_empty()) {
            self.intents.push(cx.stats, to_row(cx, row), Intent::Rumours { from: 0 });
        }
    }

    /// Handles the counters of a member's rumours. An empty list starts an exchange (a *call*), and this node responds
    /// with its own rumours.
    pub(super) fn compare_counters(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, rumours: List<'_, Rumour>) {
        let mut call = true;
        for rumour in rumours.iter() {
            call = false;
            let index = self.log.history.find_short(rumour.message);
            if let Some(StopCondition::Median(median)) = index.and_then(|index| self.gossip.find(index)) {
                median.record_counter(&rumour);
            }
        }
        if call && !self.gossip.hot.is_empty() {
            self.intents.push(cx.stats, Target::answer(from), Intent::Rumours { from: 0 });
        }
    }

    /// Writes the messages that are being gossiped, followed by their counters. Rumours that do not fit are queued for
    /// another packet.
    pub(in crate::broadcast) fn write_rumours(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        from: HistoryIndex,
        packet: &mut Writer<'_>,
    ) {
        let hot = self.gossip.hot.range(self.gossip.hot.partition_point(|hot| hot.index < from)..);
        let batch: SmallVec<HistoryIndex, MAX_BATCH> = hot.map(|hot| hot.index).take(MAX_BATCH).collect();
        let share = packet.room().saturating_sub(SECTION_HEADER_LEN + RUMOUR_LEN * batch.len());
        let mut done = 0;
        packet.with_share(share, |packet| done = self.write_from_history(cx, &batch, packet, &|_| None));
        let mut rumours = batch[..done].iter().filter_map(|index| {
            let message = self.log.history.short(*index)?;
            let Some(StopCondition::Median(Median { phase, age, .. })) = self.gossip.find(*index) else { return None };
            let counter = if let Phase::Counting(counter) = phase { *counter } else { 0 };
            Some(Rumour { message, counter, age: *age })
        });
        packet.list(tag::RUMOURS, |w| rumours.next().map_or(Ok(false), |rumour| rumour.write(w).map(|()| true)));
        let Some(last) = batch[..done].last() else { return };
        if self.gossip.hot.back().is_some_and(|hot| hot.index > *last) {
            self.intents.push(cx.stats, to.clone(), Intent::Rumours { from: last + 1 });
        }
    }
}

/// Returns the maximum age of a rumour, which is just over `2 * log2(members)` rounds.
fn oldest(members: usize) -> u32 {
    (members as u64).saturating_pow(2).checked_ilog2().unwrap_or(0) + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::broadcast::ShortId;

    const OLDEST: u32 = 9;

    fn counter(counter: u8) -> Rumour {
        Rumour { message: ShortId(1), counter, age: 1 }
    }

    /// Creates a rumour that is past its first round.
    fn counting(at: u8) -> Median {
        Median { phase: Phase::Counting(at), fresh: false, ..Median::new() }
    }

    fn after(mut median: Median, met: &[u8]) -> Phase {
        met.iter().for_each(|of| median.record_counter(&counter(*of)));
        median.advance(3, OLDEST);
        median.phase
    }

    #[test]
    fn counter_increments_if_most_partners_are_not_lower() {
        assert_eq!(after(counting(2), &[2, 3, 1]), Phase::Counting(3));
        assert_eq!(after(counting(2), &[2, 1]), Phase::Counting(2));
        assert_eq!(after(counting(2), &[]), Phase::Counting(2));
        assert_eq!(after(counting(3), &[3]), Phase::Ending(3));
    }

    #[test]
    fn in_its_first_round_a_rumour_is_not_counted() {
        assert_eq!(after(Median::new(), &[1, 1, 2]), Phase::Counting(1));
    }

    #[test]
    fn final_phase_spreads_to_partners() {
        assert_eq!(after(counting(1), &[1, 0]), Phase::Ending(3));
        assert_eq!(after(Median::new(), &[0]), Phase::Ending(3));
    }

    #[test]
    fn old_rumour_enters_the_final_phase() {
        let mut median = Median::new();
        let rounds = (1..100).take_while(|_| median.advance(3, OLDEST)).count();
        assert_eq!(rounds, OLDEST as usize + 3);
    }

    #[test]
    fn the_oldest_age_is_above_twice_the_logarithm_of_the_members() {
        assert_eq!([1, 2, 100, 1000, 10_000].map(oldest), [1, 3, 14, 20, 27]);
    }
}
