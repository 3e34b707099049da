//! Tracks anti-entropy responses that were sent over a stream and may not have arrived yet.
//!
//! A member repeats its request if the response is late. Responding with more frames would pile up duplicates behind
//! the original response until the transport starts dropping frames, so a repeated request is answered with datagrams
//! instead.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Dot;

use super::sync::Range;
use crate::identity::Identity;
use crate::time::Instant;

/// Time after which an anti-entropy response that was sent as a stream frame is considered lost.
const FRAME_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of members tracked. At the limit, the oldest entry is evicted.
const MAX_MEMBERS: usize = 16;

#[derive(Debug)]
pub(in crate::kv) struct FramesInFlight<P>(Vec<LastFrame<P>>);

#[derive(Debug)]
struct LastFrame<P> {
    to: P,
    last_write: Dot<Identity>,
    lost_at: Instant,
}

impl<P: Clone + Eq> FramesInFlight<P> {
    pub(in crate::kv) fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn sent(&mut self, now: Instant, to: &P, last_write: Dot<Identity>) {
        self.0.retain(|frame| frame.to != *to);
        if self.0.len() == MAX_MEMBERS {
            self.0.remove(0);
        }
        self.0.push(LastFrame { to: to.clone(), last_write, lost_at: now + FRAME_TIMEOUT });
    }

    /// Whether the last response frame sent to the member `by` may still be in flight. This is inferred from `lacking`,
    /// the ranges of writes that the member is missing.
    pub(super) fn is_awaited(&mut self, now: Instant, by: &P, lacking: &[Range]) -> bool {
        let Some(at) = self.0.iter().position(|frame| frame.to == *by) else { return false };
        let Dot { writer, counter } = self.0[at].last_write;
        let is_lacking = lacking.iter().any(|(of, first, last)| *of == writer && (*first..=*last).contains(&counter));
        // Treat a timed-out frame as in flight one last time, so that this request is answered with datagrams.
        // Otherwise, a member whose requests are infrequent would always be sent frames, even if none of them arrives.
        if self.0[at].lost_at <= now {
            self.0.remove(at);
        }
        is_lacking
    }
}
