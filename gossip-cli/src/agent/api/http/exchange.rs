//! Support for half-closed connections (RFC 9112, section 9.6): a client may close its write side after sending a
//! request and still receive the response.
//!
//! hyper either ignores EOF, and then never notices that a stream's reader has disconnected, or treats it as a broken
//! connection. We therefore hide EOF from hyper while a non-streaming response is in flight. This module reports EOF to
//! the reader of the request body, which hyper would otherwise leave waiting.
//!
//! The same events tell the connection's [`Slot`] whether the agent waits for the client.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, SizeHint};
use tokio::sync::Notify;

use super::admission;
use super::answer::AnswerBody;
use super::budget::Budget;
use super::limiter::Slot;

/// Inactivity timeout for a transfer that other transfers queue behind.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// A read or a write of fewer bytes is no progress of a transfer.
const MIN_PROGRESS: usize = 512;

/// The state of a connection, shared by the side that reads and the side that answers.
#[derive(Default)]
pub(crate) struct Exchange {
    state: Mutex<State>,
    ended: Notify,
    slot: Option<Arc<Slot>>,
}

#[derive(Default)]
struct State {
    stage: Stage,
    output: Output,
    has_had_request: bool,
    has_stall_timeout: bool,
    /// The budget of which an unsent response holds a part.
    budget: Option<Arc<Budget>>,
    /// Wakes the reader from which the end was hidden.
    reader: Option<Waker>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The end of the connection is not hidden.
    #[default]
    Open,
    /// A request has arrived, at least its headers, and is being answered.
    Answering,
    /// The answer was handed to the connection, and has to be flushed.
    Answered,
}

/// The progress of the latest answer, which may be a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Output {
    #[default]
    Flushed,
    Begun,
    Complete,
}

impl Exchange {
    pub(super) fn new(slot: Arc<Slot>) -> Self {
        Self { slot: Some(slot), ..Self::default() }
    }

    pub(super) fn has_had_request(&self) -> bool {
        self.lock().has_had_request
    }

    /// Whether all answers so far were written whole.
    pub(super) fn is_flushed(&self) -> bool {
        self.lock().output == Output::Flushed
    }

    /// Limits the pauses of this answer's reader to [`STALL_TIMEOUT`].
    pub(super) fn enable_stall_timeout(&self) {
        self.lock().has_stall_timeout = true;
    }

    /// Limits the pauses of this answer's reader to [`STALL_TIMEOUT`] while others wait for the budget.
    pub(super) fn holds(&self, budget: Arc<Budget>) {
        self.lock().budget = Some(budget);
    }

    /// Returns how long the reader may pause before it can be disconnected for blocking others.
    pub(super) fn max_pause(&self) -> Option<Duration> {
        let state = self.lock();
        (state.has_stall_timeout || state.budget.is_some()).then_some(STALL_TIMEOUT)
    }

    pub(super) fn blocks_others(&self) -> bool {
        let state = self.lock();
        state.has_stall_timeout || state.budget.as_ref().is_some_and(|budget| budget.is_contended())
    }

    /// Records that bytes were read or written.
    pub(super) fn transferred(&self, len: usize) {
        if let Some(slot) = self.slot.as_ref().filter(|_| len >= MIN_PROGRESS) {
            slot.note_progress();
        }
    }

    fn report(&self, stage: admission::Stage) {
        if let Some(slot) = &self.slot {
            slot.set_stage(stage);
        }
    }

    /// Records that a request has arrived. hyper may look for the end before it runs the task that answers, so this is
    /// called before that task exists.
    pub(crate) fn begin(&self) {
        let mut state = self.lock();
        state.stage = Stage::Answering;
        state.has_had_request = true;
        state.has_stall_timeout = false;
    }

    /// Whether the end of the connection has to be hidden for now. The reader is woken when that is over.
    pub(crate) fn hides_end(&self, cx: &Context<'_>) -> bool {
        let mut state = self.lock();
        let hides = state.stage != Stage::Open;
        if hides {
            state.reader = Some(cx.waker().clone());
            self.ended.notify_one();
        }
        hides
    }

    /// Returns once the client has closed its side. All bytes that it sent have been passed on by then.
    pub(crate) async fn ended(&self) {
        self.ended.notified().await;
    }

    /// Records that all data was written.
    pub(crate) fn flushed(&self) {
        let mut state = self.lock();
        if state.output == Output::Complete {
            state.output = Output::Flushed;
            state.budget = None;
            // The next request may have arrived already.
            if state.stage != Stage::Answering {
                self.report(admission::Stage::Idle);
            }
        }
        if state.stage == Stage::Answered {
            drop(state);
            self.open();
        }
    }

    fn open(&self) {
        let mut state = self.lock();
        state.stage = Stage::Open;
        if let Some(reader) = state.reader.take() {
            reader.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The body of an answer. It records when it is over.
pub(crate) struct Answered {
    body: AnswerBody,
    exchange: Arc<Exchange>,
}

impl Answered {
    pub(crate) fn new(body: AnswerBody, exchange: Arc<Exchange>) -> Self {
        exchange.lock().output = Output::Begun;
        if body.is_stream() {
            // A stream ends only when its reader goes away.
            exchange.open();
        } else {
            exchange.report(admission::Stage::Sending);
        }
        Self { body, exchange }
    }
}

impl Drop for Answered {
    fn drop(&mut self) {
        self.exchange.report(admission::Stage::Sending);
        let mut state = self.exchange.lock();
        state.output = Output::Complete;
        if state.stage == Stage::Answering {
            state.stage = Stage::Answered;
        }
    }
}

impl Body for Answered {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Pin::new(&mut self.get_mut().body).poll_frame(cx)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
