//! Estimates broadcast coverage continuously. While there is traffic, the node periodically asks a random member
//! whether it has a recent message.

use core::time::Duration;

use gossip_collections::{SmallVec, VecDeque};

use super::coverage::Coverage;
use super::to_row;
use crate::broadcast::{Broadcast, Intent, timing};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Interval between queries. Queries and responses together use about 3 bytes per second.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of responses in the estimate.
const MAX_SAMPLES: usize = 32;
/// How long a response counts towards the estimate.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(300);

/// The most recent responses.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// The token of the outstanding query.
    open: Option<u16>,
    asked: Option<Instant>,
    /// When a member answered, and whether it had the message.
    answers: VecDeque<(Instant, bool)>,
}

impl Samples {
    pub(crate) fn coverage(&self, now: Instant, members: usize) -> Option<Coverage> {
        let recent = self.answers.iter().filter(|(at, _)| now < *at + SAMPLE_LIFETIME);
        let (have, asked) = recent.fold((0, 0), |(have, asked), (_, has)| (have + usize::from(*has), asked + 1));
        (asked > 0).then_some(Coverage { have, asked, members })
    }

    pub(crate) fn handle(&mut self, now: Instant, token: u16, has: bool) {
        if self.open.take_if(|open| *open == token).is_some() {
            if self.answers.len() == MAX_SAMPLES {
                self.answers.pop_front();
            }
            self.answers.push_back((now, has));
        }
    }
}

impl<P: Peer> Broadcast<P> {
    /// Queries a random member if a sample is due. The query asks about the oldest of the recent messages, because that
    /// message has had time to reach all members.
    pub(in crate::broadcast) fn sample(&mut self, cx: &mut Cx<'_, P>) {
        if self.samples.asked.is_some_and(|asked| cx.now < asked + SAMPLE_INTERVAL) {
            return;
        }
        let Some(flight) = self.flights.oldest() else { return };
        let age = cx.now.since(flight.accepted_at);
        if !(timing::settled_after(cx) * 2..timing::recent(cx) * 2).contains(&age) {
            return;
        }
        if let Some(row) = cx.table.sample(cx.rng, 1, |row| cx.table.row(row).has_broadcast()).first() {
            self.samples.asked = Some(cx.now);
            let token = self.tokens.take();
            self.samples.open = Some(token);
            let question = Intent::ReceiptQuery(token, SmallVec::from([flight.short]));
            self.intents.push(cx.stats, to_row(cx, *row), question);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_count_once_and_expire() {
        let mut samples = Samples::default();
        let start = Instant::ZERO;
        samples.handle(start, 0, true);
        assert_eq!(samples.coverage(start, 9), None, "nobody was asked");
        for number in 0..MAX_SAMPLES as u16 + 8 {
            samples.open = Some(number);
            samples.handle(start, number + 1, false);
            // The first eight lack the message.
            samples.handle(start, number, number >= 8);
            samples.handle(start, number, false);
            samples.handle(start, number + 1, false);
            if number == 15 {
                assert_eq!(samples.coverage(start, 9), Some(Coverage { have: 8, asked: 16, members: 9 }));
            }
        }
        assert_eq!(samples.coverage(start, 9), Some(Coverage { have: MAX_SAMPLES, asked: MAX_SAMPLES, members: 9 }));
        assert_eq!(samples.coverage(start + SAMPLE_LIFETIME, 9), None);
    }
}
