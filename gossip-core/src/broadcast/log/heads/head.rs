//! The messages that one generation of an origin has published, and those of them that this node has accounted for.

use core::time::Duration;

use crate::time::Instant;

/// A time on this node's clock in milliseconds. It is negative for a moment before that clock began.
pub(super) type Millis = i64;

pub(super) fn millis(time: Duration) -> Millis {
    Millis::try_from(time.as_millis()).unwrap_or(Millis::MAX)
}

pub(super) fn clock(now: Instant) -> Millis {
    millis(now.since(Instant::ZERO))
}

/// A message for applications.
#[derive(Clone, Copy, Debug)]
pub(super) struct Published {
    pub(super) number: u64,
    pub(super) at: Millis,
}

#[derive(Debug)]
pub(super) struct Head {
    pub(super) short_name: u32,
    pub(super) first: Published,
    pub(super) last: Published,
    /// The numbers after the last message up to this one are not for applications.
    pub(super) quiet_through: u64,
    /// The messages up to this number are not owed: they are older than this member, or an earlier run has had them.
    pub(super) baseline: Option<u64>,
    /// The lowest and the highest number that this run has received or reported. The log finds the holes between them.
    pub(super) covered: Option<(u64, u64)>,
    /// When the missing messages up to a number are reported.
    pub(super) deadline: Option<(Millis, u64)>,
}

impl Head {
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

    /// Adds a message that is the last one as far as its source knows. This node is owed those from `owed_since` on.
    pub(super) fn add(&mut self, message: Published, quiet_through: u64, owed_since: Millis) {
        self.add_first(message);
        if message.number > self.last.number {
            self.last = message;
            self.quiet_through = quiet_through;
        } else if message.number == self.last.number {
            self.quiet_through = self.quiet_through.max(quiet_through);
        }
        if message.at < owed_since || self.baseline >= Some(message.number) {
            self.baseline = self.baseline.max(Some(quiet_through));
        }
    }

    pub(super) fn add_first(&mut self, message: Published) {
        if message.number < self.first.number {
            self.first = message;
        }
    }

    pub(super) fn cover(&mut self, first: u64, last: u64) {
        let (low, high) = self.covered.unwrap_or((first, last));
        self.covered = Some((low.min(first), high.max(last)));
    }

    /// The number after which messages are owed. `None` if this node has joined at an unknown point between them.
    pub(super) fn owed_after(&self, owed_since: Millis) -> Option<u64> {
        self.baseline.or((self.first.at >= owed_since).then(|| self.first.number - 1))
    }

    /// The owed numbers below the covered ones.
    pub(super) fn missing_start(&self, owed_since: Millis) -> Option<(u64, u64)> {
        let after = self.owed_after(owed_since)?;
        let last = self.covered?.0.saturating_sub(1);
        (after < last.min(self.last.number)).then(|| (after + 1, last))
    }

    /// The owed numbers above the covered ones, up to `last`.
    pub(super) fn missing_end(&self, owed_since: Millis, last: u64) -> Option<(u64, u64)> {
        let owed_after = self.owed_after(owed_since).unwrap_or(self.first.number);
        let after = owed_after.max(self.covered.map_or(0, |(_, high)| high));
        (after < last).then(|| (after + 1, last))
    }
}
