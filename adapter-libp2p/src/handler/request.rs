//! A request to the other end of a connection. It consists of opening a substream, which may return one frame.

use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use asynchronous_codec::BytesMut;
use futures_core::Stream as _;
use gossip_handle::Alarm;

use crate::protocol::Substream;

pub(super) enum Request {
    Unsent,
    /// The swarm applies a timeout to the negotiation.
    Opening,
    Open(Box<Substream>, Alarm),
    Failed(Failure),
}

#[derive(Clone, Copy)]
pub(super) enum Failure {
    /// The other end does not know the protocol, or has ended the substream.
    Refused,
    TimedOut,
}

impl Request {
    /// Whether the handler has to open the substream now.
    pub(super) fn take_unsent(&mut self) -> bool {
        let is_unsent = matches!(self, Self::Unsent);
        if is_unsent {
            *self = Self::Opening;
        }
        is_unsent
    }

    pub(super) fn handle_negotiated(&mut self, result: Result<Substream, Failure>, timeout: Duration) {
        *self = result.map_or_else(Self::Failed, |substream| Self::Open(Box::new(substream), Alarm::after(timeout)));
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(BytesMut, Substream), Failure>> {
        match mem::replace(self, Self::Failed(Failure::Refused)) {
            Self::Failed(failure) => return Poll::Ready(Err(failure)),
            Self::Open(mut substream, mut timer) => match Pin::new(&mut *substream).poll_next(cx) {
                Poll::Ready(Some(Ok(reply))) => return Poll::Ready(Ok((reply, *substream))),
                Poll::Ready(_) => return Poll::Ready(Err(Failure::Refused)),
                Poll::Pending if Pin::new(&mut timer).poll(cx).is_ready() => {
                    return Poll::Ready(Err(Failure::TimedOut));
                }
                Poll::Pending => *self = Self::Open(substream, timer),
            },
            waiting => *self = waiting,
        }
        Poll::Pending
    }
}
