//! Answers that went as frames, and may not have arrived yet.
//!
//! A member repeats its request when the answer is late. More frames would queue up behind the first ones, with the same
//! content, until the transport drops them. So such a request is answered by datagrams.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Dot;

use super::sync::Range;
use crate::identity::Identity;
use crate::time::Instant;

/// Time after which a frame counts as lost.
const FRAME_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of members with frames in flight. At the limit, the oldest entry is dropped.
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

    /// Whether a member that lacks these ranges is still waiting for its last frame.
    pub(super) fn is_awaited(&mut self, now: Instant, by: &P, lacking: &[Range]) -> bool {
        let Some(at) = self.0.iter().position(|frame| frame.to == *by) else { return false };
        let Dot { writer, counter } = self.0[at].last_write;
        let is_lacking = lacking.iter().any(|(of, first, last)| *of == writer && (*first..=*last).contains(&counter));
        // A lost frame counts this once more. Otherwise a member that asks rarely would get nothing but lost frames.
        if self.0[at].lost_at <= now {
            self.0.remove(at);
        }
        is_lacking
    }
}
