//! The range of messages published by one generation of an origin, and how much of it this node has received or
//! reported as lost.

use core::time::Duration;

use crate::time::Instant;

/// A time on this node's clock, in milliseconds. Times before the clock's epoch are negative.
pub(super) type Millis = i64;

pub(super) fn millis(time: Duration) -> Millis {
    Millis::try_from(time.as_millis()).unwrap_or(Millis::MAX)
}

pub(super) fn clock(now: Instant) -> Millis {
    millis(now.since(Instant::ZERO))
}

/// The sequence number and publication time of an application message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Published {
    pub(super) number: u64,
    pub(super) at: Millis,
}

#[derive(Debug)]
pub(super) struct SenderHead {
    pub(super) short_name: u32,
    pub(super) first: Published,
    pub(super) last: Published,
    /// The sequence numbers after `last`, up to and including this one, are known not to belong to application
    /// messages.
    pub(super) quiet_through: u64,
    /// Messages up to this sequence number are not expected, because they were published before this node joined or
    /// received before it restarted.
    pub(super) baseline: Option<u64>,
    /// The lowest and highest sequence numbers received or reported as lost since startup. The log tracks holes between
    /// them.
    pub(super) covered: Option<(u64, u64)>,
    /// When to report missing messages as lost, and up to which sequence number.
    pub(super) deadline: Option<(Millis, u64)>,
}

impl SenderHead {
    pub(super) fn new(short_name: u32, message: Published) -> Self {
        Self {
            short_name,
            first: message,
            last: message,
            quiet_through: message.number,
            baseline: None,
            covered: None,
            deadline: None,
        }
    }

    /// Extends the known range of a publisher's messages to include `message`, which this node either received or heard
    /// about from another member. This node expects to receive all messages published since `expected_since`.
    pub(super) fn add(&mut self, message: Published, quiet_through: u64, expected_since: Millis) {
        self.add_first(message);
        if message.number > self.last.number {
            self.last = message;
            self.quiet_through = quiet_through;
        } else if message.number == self.last.number {
            self.quiet_through = self.quiet_through.max(quiet_through);
        }
        if message.at < expected_since || self.baseline >= Some(message.number) {
            self.baseline = self.baseline.max(Some(quiet_through));
        }
    }

    pub(super) fn add_first(&mut self, message: Published) {
        if message.number < self.first.number {
            self.first = message;
        }
    }

    /// Lowers a restored baseline if the publisher began before the first message that this node had heard of. The
    /// former run took that message for the first one, and so saved the earlier ones as accounted for.
    pub(super) fn expect_earlier(&mut self, first: Published, expected_since: Millis) {
        let is_missed = first.number < self.first.number && first.at >= expected_since;
        let Some(baseline) = self.baseline.filter(|baseline| is_missed && first.number <= *baseline) else { return };
        // Leave the received messages out of the report, unless that would hide a later loss.
        if self.first.number <= baseline && self.missing_start(expected_since).is_none() {
            self.cover(self.first.number, baseline);
        }
        self.baseline = Some(first.number - 1);
    }

    pub(super) fn cover(&mut self, first: u64, last: u64) {
        let (low, high) = self.covered.unwrap_or((first, last));
        self.covered = Some((low.min(first), high.max(last)));
    }

    /// Returns the sequence number after which messages are expected, or `None` if this node joined at an unknown point
    /// in the sequence.
    pub(super) fn expected_after(&self, expected_since: Millis) -> Option<u64> {
        self.baseline.or((self.first.at >= expected_since).then(|| self.first.number - 1))
    }

    /// Returns the range of expected messages that precede the `covered` range.
    pub(super) fn missing_start(&self, expected_since: Millis) -> Option<(u64, u64)> {
        let after = self.expected_after(expected_since)?;
        let last = self.covered?.0.saturating_sub(1);
        (after < last.min(self.last.number)).then(|| (after + 1, last))
    }

    /// Returns the range of expected messages that follow the `covered` range, up to `last`.
    pub(super) fn missing_end(&self, expected_since: Millis, last: u64) -> Option<(u64, u64)> {
        let expected_after = self.expected_after(expected_since).unwrap_or(self.first.number);
        let after = expected_after.max(self.covered.map_or(0, |(_, high)| high));
        (after < last).then(|| (after + 1, last))
    }
}
