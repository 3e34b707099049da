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

    pub(super) fn handle_received(&mut self) {
        self.unanswered_since = None;
    }

    pub(super) fn poll_dead(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(request) = &mut self.request else { return Poll::Pending };
        let has_timed_out = matches!(ready!(request.poll(cx)), Err(Failure::TimedOut));
        self.request = None;
        let is_silent = self.unanswered_since.take().is_some();
        if has_timed_out && is_silent { Poll::Ready(()) } else { Poll::Pending }
    }
}
