//! Detects writes that may have expired while they waited in the socket of a paused node.
//!
//! A write carries its remaining TTL, which the receiver counts down from the time it reads the packet. After a pause,
//! a write that has long expired would therefore live again. Such a write is treated as lost, and anti-entropy delivers
//! it with its true TTL. A write whose TTL is longer than the pause is certainly live, so it is always accepted.

use core::time::Duration;

use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::data::item::Item;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// A running node handles a timer in each probe interval. It was paused if it had no input for this many intervals.
const MAX_IDLE_INTERVALS: u32 = 2;

#[derive(Debug, Default)]
pub(in crate::kv) struct Pause {
    last_input: Option<Instant>,
    /// The longest time for which the packets that are read before `drained_at` may have waited.
    max_wait: Duration,
    /// When the packets that arrived during the last pause are assumed to have been read.
    drained_at: Instant,
    /// The identity under which this node wrote before the last pause.
    writer: Option<Identity>,
}

impl Pause {
    /// Whether a received state of a key may have waited for longer than its TTL. A state that had already expired at
    /// its sender does not count, because it cannot revive anything.
    pub(in crate::kv) fn may_have_outlasted(&self, now: Instant, item: &Item) -> bool {
        now < self.drained_at && item.expires.is_some_and(|at| now < at && at <= now + self.max_wait)
    }

    /// Whether this node has been paused since it began to write as `writer`.
    pub(in crate::kv) fn has_interrupted(&self, writer: Identity) -> bool {
        self.writer == Some(writer)
    }
}

impl<P: Peer> KvState<P> {
    /// Records that the node is running, and detects whether a pause has just ended.
    pub(in crate::kv) fn detect_pause(&mut self, cx: &Cx<'_, P>) {
        let config = &cx.config.membership;
        let pause = &mut self.pause;
        let Some(last_input) = pause.last_input.replace(cx.now) else { return };
        let idle = cx.now.since(last_input);
        if idle <= config.probe_interval.saturating_mul(MAX_IDLE_INTERVALS) {
            return;
        }

        // A node that only ever runs for a moment reads all packets after a pause, including the responses to its
        // anti-entropy requests. It has to accept them, or it would never receive a key with a short TTL.
        let has_run_steadily = last_input >= pause.drained_at;
        pause.drained_at = cx.now + config.probe_timeout;
        if has_run_steadily {
            pause.max_wait = idle;
            pause.writer = Some(self.last_write.writer);
        } else {
            pause.max_wait = Duration::ZERO;
        }
    }
}
