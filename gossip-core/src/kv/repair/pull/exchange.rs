//! The outstanding request: sends its pages, follows the response, and detects lost packets.

use core::time::Duration;

use gossip_crdt::Dot;

use super::{Expected, LARGE_CONTEXT, MAX_TIMEOUT_DOUBLINGS, NextRequest, OpenRequest, Reason, Span};
use crate::identity::Identity;
use crate::kv::repair::timeouts::{packet_time, packet_timeout, reordering_window, response_timeout};
use crate::kv::{Intent, KvState};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;

/// If an anti-entropy response contains this many ranges of new writes, this node also queries a second member, because
/// that member may have further writes or may be missing the new ones.
const MANY_UPDATES: u32 = 2;

impl<P: Peer> KvState<P> {
    pub(super) fn ask(&mut self, cx: &mut Cx<'_, P>, with: P, span: Span, reply: bool, expected: Option<Expected>) {
        let until = cx.now + self.timeout_with_backoff(cx, &with);
        self.pull.last = cx.now;
        self.pull.open = Some(OpenRequest {
            with: with.clone(),
            until,
            is_answered: false,
            expects_writes: reply || expected.is_some(),
            new_ranges: 0,
            after: span.after,
            pages: self.pull.pages - 1,
            expected,
        });
        self.send_context(cx, with, span, reply);
    }

    pub(in crate::kv) fn send_context(&mut self, cx: &mut Cx<'_, P>, to: P, span: Span, reply: bool) {
        let is_large = self.context.size() > LARGE_CONTEXT;
        let to = if is_large { Target::preferring_stream(cx, to) } else { Target::to(to) };
        self.intents.push(cx.stats, to, Intent::Context { reply, span });
    }

    /// Returns the timeout for the first packet of a response.
    fn timeout_with_backoff(&self, cx: &Cx<'_, P>, with: &P) -> Duration {
        packet_timeout(cx, with) * (1 << self.pull.unanswered_requests)
    }

    /// Continues a request whose causal context did not fit in one page, and was cut off after the writer `last`.
    ///
    /// The next page is sent immediately if the request has not reached its page limit. Otherwise it is sent later, and
    /// only if the current page reveals no difference.
    pub(in crate::kv) fn on_truncated_page(&mut self, cx: &mut Cx<'_, P>, to: &Target<P>, last: Identity, reply: bool) {
        let until = cx.now + self.timeout_with_backoff(cx, &to.addr);
        if let Some(open) = self.pull.open.as_mut().filter(|open| open.with == to.addr) {
            // Extend the timeout, because the page may have been delayed in this node's send queue.
            open.until = open.until.max(until);
            if let Some(left) = open.pages.checked_sub(1) {
                open.pages = left;
                let span = Span { after: Some(last), through: None };
                return self.intents.push(cx.stats, to.clone(), Intent::Context { reply, span });
            }
            self.pull.next.get_or_insert_with(|| NextRequest {
                with: to.addr.clone(),
                at: open.until,
                reason: Reason::Page,
            });
        }
        self.pull.after = Some(last);
    }

    /// Handles a context page from another member.
    ///
    /// If this node has queried that member, any writes will arrive right after the page, so the response timeout is
    /// shortened by removing its backoff. This matters because, with backoff, the timeout can reach a minute after a
    /// period of high latency.
    pub(in crate::kv) fn record_page(&mut self, cx: &Cx<'_, P>, from: &P) {
        let until = cx.now + packet_timeout(cx, from);
        if let Some(open) = self.pull.open.as_mut().filter(|open| open.with == *from) {
            open.is_answered = true;
            open.until = open.until.min(until);
        }
    }

    /// Requests the writes that this node is missing according to another member's context page, unless the response to
    /// an earlier request is still expected. `span` covers the writers of the missing writes.
    pub(in crate::kv) fn pull_from(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, span: Span) {
        self.detect_pause(cx);
        if self.are_writes_arriving(cx, from.addr) {
            return;
        }
        // After an overload, the response timeout can be several seconds. Do not wait that long for an outstanding
        // request if the queried member may have nothing to send.
        let may_come = |open: &OpenRequest<P>| {
            open.is_answered || open.expects_writes || cx.now < self.pull.last + response_timeout(cx, &open.with) * 2
        };
        if self.pull.open.as_ref().is_some_and(|open| open.until > cx.now && may_come(open)) {
            return self.on_fingerprint_mismatch(cx, from.addr);
        }
        _ = self.pull.close();
        self.pull.next = None;
        self.ask(cx, from.addr.clone(), span, true, Some(Expected::Answer));
    }

    /// Records one part of a response. `more` means that the sender has more writes. `missing_predecessor` is the write
    /// preceding this part, if it is still missing.
    pub(in crate::kv) fn on_response_part(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &P,
        is_new: bool,
        more: bool,
        missing_predecessor: Option<Dot<Identity>>,
    ) {
        let reordering = reordering_window(cx, from);
        let late = cx.now + reordering + packet_time(cx, from);
        let Some(open) = self.pull.open.as_mut().filter(|open| open.with == *from) else { return };
        open.is_answered = true;
        if is_new {
            (open.new_ranges, open.until) = (open.new_ranges + 1, late);
            open.expected = missing_predecessor.map(Expected::Part).or(open.expected);
        }
        if open.new_ranges == MANY_UPDATES && self.pull.next.is_none() {
            let other = cx.table.pick(cx.rng, 1, |_| true).first().map(|row| cx.table.row(*row).addr.clone());
            self.pull.next = other.map(|with| NextRequest { with, at: late, reason: Reason::Updates });
        }
        if more && open.new_ranges > 0 {
            open.until = if missing_predecessor.is_some() { cx.now + reordering / 4 } else { cx.now };
            self.pull.after = open.after;
            self.pull.next = Some(NextRequest { with: from.clone(), at: open.until, reason: Reason::More });
        }
    }

    /// Retries the outstanding request if packets were lost. Otherwise, every loss would stall a long transfer until
    /// the next probe.
    pub(super) fn repeat_if_lost(&mut self, now: Instant) {
        let Some(open) = self.pull.open.as_mut().filter(|open| open.until <= now) else { return };
        let is_lost = open.expected.take().is_some_and(|expected| match expected {
            Expected::Answer => !open.is_answered && self.pull.unanswered_requests < MAX_TIMEOUT_DOUBLINGS,
            Expected::Part(write) => !self.context.contains(&write),
        });
        if is_lost {
            self.pull.after = open.after;
            self.pull.next = Some(NextRequest { with: open.with.clone(), at: now, reason: Reason::More });
        }
    }
}
