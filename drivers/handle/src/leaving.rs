//! Flushing and graceful leave. Both use the node's hand-over, in which other members confirm its writes and messages.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use gossip_core::{Event, Instant, Node, Peer, Unconfirmed};

use crate::events::Events;
use crate::handle::{Handle, OUTCOMES};
use crate::shared::State;

/// A flush checks its progress again after this fraction of the time that it has waited.
const POLL_DIVISOR: u32 = 4;
/// Maximum time for which a leaving node retries unconfirmed writes and messages.
const MAX_DELIVERY_TIME: Duration = Duration::from_secs(10);
/// That time is also limited to this multiple of `membership.leave_timeout`, so that users can shorten it.
const DELIVERY_TIME_FACTOR: u32 = 4;

#[derive(Default)]
pub(crate) struct HandOverState {
    /// Counts fully confirmed hand-overs that a later flush has replaced, so that slower callers still see the success.
    completed: u64,
    /// Whether a layer waits for the cluster and reports unconfirmed data, instead of [`Handle::leave`].
    pub(crate) is_delegated: bool,
    has_warned: bool,
}

/// # Leaving the cluster
impl<P: Peer> Handle<P> {
    /// Leaves the cluster gracefully, and returns when the node has left or is closed.
    ///
    /// The node rejects new writes and messages, delivers those that it has accepted, and finishes joining if that is
    /// necessary. While any are unconfirmed, it retries for up to 10 s, or four times `membership.leave_timeout` if
    /// that is shorter. Apart from this wait, the call takes at most `membership.leave_timeout`.
    ///
    /// If any remain unconfirmed, this method logs a warning through `tracing`, and [`Handle::unconfirmed`] returns
    /// their number. To allow more time, call [`Handle::flush`] first.
    pub async fn leave(&self) {
        let outcome = self.run(|state, now| {
            let outcome = state.hub.subscribe(OUTCOMES, |event| matches!(event, Event::Left));
            state.leave(now);
            (!state.left).then_some(outcome)
        });
        if let Some(mut outcome) = outcome.map(Events::new) {
            let left = async {
                while let Some(event) = outcome.recv().await {
                    if matches!(event, Event::Left) || self.shared().read(|state| state.left) {
                        break;
                    }
                }
            };
            self.call_within(self.inspect(|node, _| node.config().membership.leave_timeout), left).await;
        } else {
            self.coop().cooperate().await;
        }

        if let Some(unconfirmed) = self.shared().run(|state, _| state.take_warning()) {
            crate::logging::emit(move || {
                tracing::warn!(
                    writes = unconfirmed.writes,
                    messages = unconfirmed.messages,
                    "data may be lost: the node has left, but {unconfirmed}; call `Handle::flush` before leaving"
                );
            });
        }
    }

    /// Waits until other members have confirmed all writes and broadcast messages that this node has accepted so far.
    /// The node keeps running. Call this before a shutdown if delivery may take longer than [`Handle::leave`] allows.
    ///
    /// If the node has not reached its contacts yet or is partitioned, it retries until the timeout. A cluster of one,
    /// which has no contacts and has never had peers, succeeds immediately. This method is cancel safe.
    ///
    /// Success means that at least one other member has each write and message, and will pass it on. Messages that had
    /// expired from `broadcast.history` before the call are not covered. Direct messages report their own outcome.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// cluster.publish(b"orders", b"one")?;
    /// cluster.flush(Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns what is still unconfirmed when the timeout expires or the node stops. This includes anything that
    /// concurrent flushes have added. The data is not withdrawn, and may still arrive.
    pub async fn flush(&self, timeout: Duration) -> Result<(), Unconfirmed> {
        let flushed = self.call_within(timeout, self.hand_over(timeout)).await;
        flushed.unwrap_or_else(|| self.shared().read(State::flush_result))
    }

    async fn hand_over(&self, timeout: Duration) -> Result<(), Unconfirmed> {
        let (started, completed) = self.run(|state, now| {
            state.hand_over.completed += u64::from(state.is_flushed());
            if !state.startup.is_standalone(state.node.node()) {
                state.node.flush(now, now + timeout);
            }
            (now, state.hand_over.completed)
        });

        let deadline = started + timeout;
        let mut waker = None;
        poll_fn(|cx| {
            self.run(|state, now| {
                if state.is_flushed() || state.hand_over.completed != completed {
                    return Poll::Ready(Ok(()));
                }
                if now >= deadline || state.has_ended() {
                    return Poll::Ready(state.flush_result());
                }
                state.watchers.retries.schedule(now, now.since(started) / POLL_DIVISOR, &mut waker, cx);
                Poll::Pending
            })
        })
        .await
    }

    /// Returns the writes and messages that no other member has confirmed, out of those covered by the last
    /// [`Handle::flush`] or [`Handle::leave`]. To call it after a shutdown, keep a clone of the handle.
    ///
    /// The counts are zero before the first flush or leave, and in a cluster of one.
    pub fn unconfirmed(&self) -> Unconfirmed {
        self.shared().read(State::unconfirmed)
    }

    /// Returns the longest time that [`Handle::leave`] takes.
    pub fn max_leave_time(&self) -> Duration {
        self.inspect(|node, _| delivery_time(node).saturating_add(node.config().membership.leave_timeout))
    }
}

fn delivery_time<P: Peer>(node: &Node<P>) -> Duration {
    node.config().membership.leave_timeout.saturating_mul(DELIVERY_TIME_FACTOR).min(MAX_DELIVERY_TIME)
}

impl<P: Peer> State<P> {
    fn leave(&mut self, now: Instant) {
        if !self.hand_over.is_delegated {
            // The node knows nothing of contacts that are still being resolved, and would give up because it is alone.
            if let Some(deadline) = self.startup.join_deadline(self.node.node(), now) {
                self.node.flush(now, deadline);
            }
            let deadline = now + delivery_time(self.node.node());
            self.node.drain(now, deadline);
        }
        if self.replaced_by.is_some() {
            // The node cannot hand anything over any more, but this counts what it holds.
            self.node.flush(now, now);
        }
        self.node.leave(now);
    }

    fn unconfirmed(&self) -> Unconfirmed {
        let node = self.node.node();
        if self.startup.is_standalone(node) { Unconfirmed::default() } else { node.unconfirmed() }
    }

    fn flush_result(&self) -> Result<(), Unconfirmed> {
        let unconfirmed = self.unconfirmed();
        if unconfirmed == Unconfirmed::default() { Ok(()) } else { Err(unconfirmed) }
    }

    fn is_flushed(&self) -> bool {
        let node = self.node.node();
        self.startup.is_standalone(node) || !node.is_handing_over() && node.unconfirmed() == Unconfirmed::default()
    }

    /// Returns the unconfirmed data to warn about, at most once.
    fn take_warning(&mut self) -> Option<Unconfirmed> {
        let unconfirmed = self.unconfirmed();
        if unconfirmed == Unconfirmed::default() || self.hand_over.is_delegated || self.hand_over.has_warned {
            return None;
        }
        self.hand_over.has_warned = true;
        Some(unconfirmed)
    }
}
