//! The sliding window of published messages that some member may still need.

use gossip_collections::VecDeque;

use crate::config::Config;
use crate::time::Instant;
use crate::window::MAX_SEQUENCE_GAP;

/// Window size in messages. The window and the extra capacity reserved for urgent messages together fit within the
/// sequence range that a receiver tracks.
pub(super) const MAX_MESSAGES: u64 = MAX_SEQUENCE_GAP / 4 * 3;

/// Limits the window to the amount of data that can be sent in this many seconds at `max_bytes_per_second`. The limit
/// must leave time to send several copies before the messages expire from the history.
const MAX_SECONDS: u64 = 16;

/// Returns the window size in bytes.
fn max_bytes(config: &Config) -> u64 {
    let kept = config.broadcast.history_bytes as u64;
    match config.max_bytes_per_second {
        0 => kept,
        rate => kept.min(rate.saturating_mul(MAX_SECONDS)),
    }
}

/// A number of messages, and their size.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    messages: u64,
    pub(super) bytes: u64,
}

impl Amount {
    /// Whether the messages fill this percentage of a window, by count or by size.
    pub(super) fn fills(self, config: &Config, percent: u64) -> bool {
        self.messages * 100 >= MAX_MESSAGES * percent || self.bytes * 100 >= max_bytes(config).saturating_mul(percent)
    }
}

#[derive(Debug)]
struct Sent {
    at: Instant,
    /// The total size in bytes of all messages that were published before this one.
    offset: u64,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    /// Sequence number of the last message released from the window.
    pub(super) released: u64,
    /// Sequence number of the last message that members are asked to confirm.
    pub(super) mark: u64,
    /// Sequence number of the last application message. Later messages are key-value updates, which need no flow
    /// control because the store has its own repair mechanism.
    last_of_application: u64,
    sent: VecDeque<Sent>,
    total_bytes: u64,
}

impl Window {
    pub(super) fn last(&self) -> u64 {
        self.released + self.sent.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Adds the message with the next sequence number.
    pub(super) fn push(&mut self, now: Instant, bytes: usize, is_for_application: bool) {
        self.sent.push_back(Sent { at: now, offset: self.total_bytes });
        self.total_bytes += bytes as u64;
        if is_for_application {
            self.last_of_application = self.last();
        }
    }

    /// Returns the count and size of the messages in the window after `sequence`.
    pub(super) fn after(&self, sequence: u64) -> Amount {
        let skipped = sequence.saturating_sub(self.released) as usize;
        self.sent.get(skipped).map_or_else(Amount::default, |first| Amount {
            messages: (self.sent.len() - skipped) as u64,
            bytes: self.total_bytes - first.offset,
        })
    }

    /// Removes the messages up to `through`, and those that were sent before `oldest`.
    pub(super) fn release(&mut self, through: u64, oldest: Instant) {
        while let Some(first) = self.sent.front() {
            if (through..self.last_of_application).contains(&self.released) && first.at >= oldest {
                break;
            }
            self.sent.pop_front();
            self.released += 1;
        }
    }
}
