//! How long to wait for parts, from measurements of the paths.

use core::time::Duration;

use gossip_collections::{SmallVec, sort_by_key};

use super::Bulk;
use super::partners::{Asked, Partner, PartnerSlot};
use crate::path::congestion::fetch_window::STAMP_MICROS;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Maximum number of times that a wait doubles while nothing comes.
pub(super) const MAX_DOUBLINGS: u8 = 4;
/// Time that the slowest link, of 200 kbit/s, takes for a part.
const SLOWEST_PART_TIME: Duration = Duration::from_millis(50);
/// Precision of timers.
const TIMER_PRECISION: Duration = Duration::from_millis(1);
/// Arrivals further apart than this do not count for the jitter, because the stamps of parts wrap around.
const LONGEST_GAP: Duration = Duration::from_secs(1);

/// The interarrival jitter of RFC 3550 §6.4.1, of all partners together: how much the time between two arrivals differs
/// from the time between their departures.
#[derive(Debug, Default)]
pub(super) struct Jitter(Option<Duration>);

impl Jitter {
    /// Takes the time between two arrivals, and the stamps of the later and the earlier part.
    pub(super) fn sample(&mut self, arrivals: Duration, stamp: u16, earlier: u16) {
        if arrivals >= LONGEST_GAP {
            return;
        }
        // Negative if the later one was sent first.
        let departures = i64::from(stamp.wrapping_sub(earlier) as i16) * STAMP_MICROS;
        let difference = Duration::from_micros((arrivals.as_micros() as i64 - departures).unsigned_abs());
        self.0 = Some(self.0.map_or(difference, |jitter| (jitter * 15 + difference) / 16));
    }

    /// Returns how much later than its successor a part may come. Before anything is measured this is a quarter of a
    /// round trip (RFC 8985 §6.2), and at least as long as the slowest link takes for a part.
    pub(super) fn disorder(&self, rtt: Duration) -> Duration {
        self.0.map_or((rtt / 4).max(SLOWEST_PART_TIME), |jitter| jitter * 4) + TIMER_PRECISION
    }
}

/// How much longer to wait for pushed parts than jitter explains. A neighbour with a slow uplink sends the parts of
/// several receivers by turns. The wait doubles when a part was requested too early, as the reordering window of RACK
/// grows (RFC 8985 §6.2), and shrinks again after some payloads.
#[derive(Debug, Default)]
pub(super) struct Lenience {
    doublings: u8,
    payloads: u8,
}

impl Lenience {
    const MOST: u8 = 8;
    /// Number of payloads without a needless request after which the wait is halved.
    const PAYLOADS: u8 = 16;

    pub(super) fn was_hasty(&mut self) {
        *self = Self { doublings: (self.doublings + 1).min(Self::MOST), payloads: 0 };
    }

    pub(super) fn was_complete(&mut self) {
        self.payloads += 1;
        if self.payloads == Self::PAYLOADS {
            *self = Self { doublings: self.doublings.saturating_sub(1), payloads: 0 };
        }
    }

    /// Returns the wait for a part that follows within `disorder` on a fast path. It exceeds `patience` only after several
    /// needless requests.
    pub(super) fn wait(&self, disorder: Duration, patience: Duration) -> Duration {
        (disorder * (1 << self.doublings)).min(patience.max(disorder) * (1 << (self.doublings / 2)))
    }
}

/// The least wait for a requested part, however short the path is. Partners behind slow links serve many members by
/// turns, and a part that was requested twice measures nothing. So each needless request raises the wait for all partners.
#[derive(Debug, Default)]
pub(super) struct Slack(Duration);

impl Slack {
    const MOST: Duration = Duration::from_secs(1);
    /// Each part that was needed takes this share off the wait.
    const WAIT_DECAY: u32 = 32;

    pub(super) fn was_hasty(&mut self, patience: Duration) {
        self.0 = (self.0 * 2 + patience).min(patience * (1 << MAX_DOUBLINGS)).min(Self::MOST);
    }

    pub(super) fn was_needed(&mut self) {
        self.0 -= self.0 / Self::WAIT_DECAY;
    }
}

impl Asked {
    /// Returns when the part counts as lost. Parts come in the order of the requests, except for jitter, so an
    /// overtaken part is lost soon. The wait for any other begins anew with each arrival.
    fn lost_at(&self, flowed: Instant, disorder: Duration, slack: &Slack) -> Instant {
        let wait = if self.pushed { self.wait } else { self.wait.max(slack.0) };
        self.overtaken.map_or(self.at.max(flowed) + wait, |at| at + disorder)
    }
}

impl<P: Peer> Bulk<P> {
    /// Returns how much later than its successor a part of a partner may come.
    pub(super) fn disorder(&self, cx: &Cx<'_, P>, partner: &Partner<P>) -> Duration {
        // Parts that a path holds up together come close to each other, so their jitter alone says too little.
        self.jitter.disorder(cx.table.round_trip(partner.row)).max(cx.table.variation() * 4)
    }

    /// Returns when the oldest part that was requested from a partner counts as lost.
    fn next_loss(&self, cx: &Cx<'_, P>, partner: &Partner<P>) -> Option<Instant> {
        let disorder = self.disorder(cx, partner);
        partner.asked.front().map(|asked| asked.lost_at(partner.flowed, disorder, &self.slack))
    }

    /// Updates the time at which the next part counts as lost. Call this after parts were requested or came.
    pub(super) fn update_loss_deadline(&mut self, cx: &Cx<'_, P>) {
        self.lost_at = self.partners.iter().filter_map(|(_, partner)| self.next_loss(cx, partner)).min();
    }

    /// Requests lost parts again, from the same partner or from others.
    pub(super) fn replace_lost(&mut self, cx: &mut Cx<'_, P>) {
        if self.lost_at.is_none_or(|at| at > cx.now) {
            return;
        }
        let mut slots: SmallVec<[PartnerSlot; 24]> = self.partners.iter().map(|(slot, _)| slot).collect();
        for slot in &slots {
            while self.release_lost(cx, *slot) {}
        }
        // Partners that lost requests come last. Their waits are long, and would hold back parts that others have.
        cx.rng.shuffle(&mut slots);
        sort_by_key(&mut slots, |slot| self.partners.get(*slot).map(|partner| partner.doublings));
        slots.iter().for_each(|slot| self.ask_more(cx, *slot, true));
    }

    /// If the oldest part that was requested from a partner is lost, allows another request for it.
    fn release_lost(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot) -> bool {
        let due = self.partners.get(slot).and_then(|partner| self.next_loss(cx, partner));
        if due.is_none_or(|due| due > cx.now) {
            return false;
        }
        let in_flight = self.parts_in_flight();
        let Some(partner) = self.partners.get_mut(slot) else { return false };
        let Some(asked) = partner.take_asked(0) else { return false };
        partner.window.lost(cx.now);
        // A first timeout proves no loss (RFC 9002 §6.2).
        if !asked.pushed && (asked.overtaken.is_some() || asked.again) {
            self.downlink.on_loss(cx.now, asked.at, in_flight);
        }
        // Parts of one lost request count once.
        if asked.overtaken.is_none() && !asked.pushed && asked.at >= partner.doubled {
            partner.doublings = (partner.doublings + 1).min(MAX_DOUBLINGS);
            partner.doubled = cx.now;
        }
        if let Some(body) = self.bodies.get_mut(asked.body) {
            body.asked.remove(asked.part);
            body.lost.insert(asked.part);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::random::Rng;

    const RTT: Duration = Duration::from_millis(40);

    /// Sends parts one millisecond apart, with these delays in milliseconds. Returns the disorder after them, and the
    /// number of parts that came later than the disorder allowed.
    fn after(delays: &[u64]) -> (Duration, usize) {
        let (mut jitter, mut last, mut too_late) = (Jitter::default(), None, 0);
        let arrival = |sent: usize| Duration::from_millis(sent as u64 + delays[sent]);
        let mut parts: Vec<usize> = (0..delays.len()).collect();
        parts.sort_by_key(|sent| (arrival(*sent), *sent));
        for sent in parts {
            let at = arrival(sent);
            let overtaken = (sent + 1..delays.len()).map(arrival).min();
            too_late += usize::from(overtaken.is_some_and(|by| by + jitter.disorder(RTT) < at));
            let stamp = (sent as i64 * 1000 / STAMP_MICROS) as u16;
            if let Some((before, earlier)) = last.replace((at, stamp)) {
                jitter.sample(at - before, stamp, earlier);
            }
        }
        (jitter.disorder(RTT), too_late)
    }

    #[test]
    fn the_wait_for_pushed_parts_follows_needless_requests_and_comes_back() {
        let (mut lenience, disorder) = (Lenience::default(), Duration::from_millis(5));
        let wait = |lenience: &Lenience| lenience.wait(disorder, RTT).as_millis();
        let waits = [(); 5].map(|()| (wait(&lenience), lenience.was_hasty()).0);
        assert_eq!(waits, [5, 10, 20, 40, 80]);
        (0..5 * Lenience::PAYLOADS).for_each(|_| lenience.was_complete());
        assert_eq!(wait(&lenience), 5);
    }

    #[test]
    fn a_part_may_come_as_much_later_as_the_path_makes_it() {
        assert_eq!(Jitter::default().disorder(RTT), SLOWEST_PART_TIME + TIMER_PRECISION, "the link may be slow");
        assert_eq!(Jitter::default().disorder(SLOWEST_PART_TIME * 8), SLOWEST_PART_TIME * 2 + TIMER_PRECISION);
        assert!(after(&[30; 100]).0 < Duration::from_millis(2), "a steady path needs no patience");
        for seed in 0..8 {
            let mut rng = Rng::new([seed; 32]);
            let uneven: Vec<u64> = (0..1000).map(|_| 10 + rng.below(41) as u64).collect();
            let (disorder, too_late) = after(&uneven);
            assert!(disorder < Duration::from_millis(100), "seed {seed}: {disorder:?}");
            assert!(too_late <= 5, "seed {seed}: {too_late} parts count as lost and come");
        }
    }
}
