//! Half-closed connections (RFC 9112, section 9.6): a client that has sent its request may close its side, and still
//! gets its answer. hyper either ignores that end, and then never notices that the reader of a stream has gone, or
//! takes it for a broken connection. So the end is hidden from hyper while an answer other than a stream is in flight.
//! The reader of the request's body learns of it here, because hyper would let it wait for the rest.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use hyper::body::{Body, Bytes, Frame, SizeHint};
use tokio::sync::Notify;

use super::answer::AnswerBody;

/// The state of a connection, shared by the side that reads and the side that answers.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    state: Mutex<State>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    stage: Stage,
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

impl Exchange {
    /// Records that a request has arrived. hyper may look for the end before it runs the task that answers, so this is
    /// called before that task exists.
    pub(crate) fn begin(&self) {
        self.lock().stage = Stage::Answering;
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
        if self.lock().stage == Stage::Answered {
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
        if body.is_stream() {
            // A stream ends only when its reader goes away.
            exchange.open();
        }
        Self { body, exchange }
    }
}

impl Drop for Answered {
    fn drop(&mut self) {
        let mut state = self.exchange.lock();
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
