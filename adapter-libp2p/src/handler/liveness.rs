//! Detects connections whose other end has disappeared, which TCP takes many minutes to notice.
//!
//! Unanswered packets alone are not proof, so the handler then requests a protocol that does not exist. Every libp2p
//! peer rejects it, and the rejection shows that the connection works.

use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use super::request::{Failure, Request};

#[derive(Default)]
pub(super) struct Liveness {
    /// When the first packet was sent since the last one was received.
    unanswered_since: Option<Instant>,
    pub(super) request: Option<Request>,
}

impl Liveness {
    pub(super) fn handle_sent(&mut self, now: Instant, timeout: Duration) {
        if self.request.is_none() && now - *self.unanswered_since.get_or_insert(now) >= timeout {
            self.request = Some(Request::Unsent);
        }
    }

    /// Starts a check, unless one is in progress.
    pub(super) fn check(&mut self, now: Instant) {
        self.unanswered_since.get_or_insert(now);
        self.request.get_or_insert(Request::Unsent);
    }

    pub(super) fn handle_received(&mut self) {
        self.unanswered_since = None;
    }

    /// Returns the result of a check: whether the connection works.
    pub(super) fn poll_is_alive(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        let Some(request) = &mut self.request else { return Poll::Pending };
        let has_timed_out = matches!(ready!(request.poll(cx)), Err(Failure::TimedOut));
        self.request = None;
        let is_silent = self.unanswered_since.take().is_some();
        if has_timed_out && !is_silent { Poll::Pending } else { Poll::Ready(!has_timed_out) }
    }
}
