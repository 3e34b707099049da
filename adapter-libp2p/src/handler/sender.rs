//! The outbound substream of one lane.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream as _;
use futures_sink::Sink as _;
use gossip_core::Lane;
use libp2p_swarm::StreamUpgradeError;

use crate::outbox::Outbox;
use crate::protocol::Substream;

#[derive(Default)]
pub(super) struct Sender {
    substream: Option<Substream>,
    state: State,
    /// Whether the last negotiation was interrupted.
    was_interrupted: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Closed,
    Opening,
    Open,
    /// The end of the substream is being written.
    Ending,
    /// The other end drops the substream when it has read all of it.
    Ended,
    Refused {
        unsupported: bool,
    },
}

pub(super) enum SenderEvent {
    NeedsSubstream,
    Refused { unsupported: bool },
    Broken,
}

impl Sender {
    pub(super) fn is_open(&self) -> bool {
        self.state == State::Open
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state == State::Closed
    }

    pub(super) fn handle_negotiated<E>(&mut self, result: Result<Substream, StreamUpgradeError<E>>) {
        let is_interrupted = matches!(result, Err(StreamUpgradeError::Io(_)));
        self.state = match &result {
            Ok(_) => State::Open,
            // The connection is probably ending. The packets stay queued for the next one.
            Err(_) if is_interrupted && !self.was_interrupted => State::Closed,
            Err(error) => State::Refused { unsupported: matches!(error, StreamUpgradeError::NegotiationFailed) },
        };
        self.was_interrupted = is_interrupted;
        self.substream = result.ok();
    }

    /// Sends the outbox's packets, if this connection has the outbox. If `stops` is set, closes the substream
    /// afterwards.
    pub(super) fn poll(
        &mut self,
        outbox: Option<&Outbox>,
        lane: Lane,
        stops: bool,
        cx: &mut Context<'_>,
    ) -> Poll<SenderEvent> {
        loop {
            match (self.state, self.substream.as_mut().map(Pin::new)) {
                (State::Closed, _) if !stops && outbox.is_some_and(|outbox| !outbox.is_empty(lane)) => {
                    self.state = State::Opening;
                    return Poll::Ready(SenderEvent::NeedsSubstream);
                }
                (State::Refused { unsupported }, _) => {
                    self.close();
                    return Poll::Ready(SenderEvent::Refused { unsupported });
                }
                (State::Open, Some(substream)) => match poll_drain(substream, outbox, lane, cx) {
                    Poll::Ready(Err(_)) => {
                        self.close();
                        return Poll::Ready(SenderEvent::Broken);
                    }
                    _ if stops => self.state = State::Ending,
                    _ => return Poll::Pending,
                },
                (State::Ending, Some(substream)) => match ready!(substream.poll_close(cx)) {
                    Ok(()) => self.state = State::Ended,
                    Err(_) => self.close(),
                },
                (State::Ended, Some(substream)) => {
                    ready!(substream.poll_next(cx));
                    self.close();
                }
                _ => return Poll::Pending,
            }
        }
    }

    fn close(&mut self) {
        self.substream = None;
        self.state = State::Closed;
    }
}

/// Moves queued packets of a lane to the substream, as long as it accepts them.
fn poll_drain(
    mut substream: Pin<&mut Substream>,
    outbox: Option<&Outbox>,
    lane: Lane,
    cx: &mut Context<'_>,
) -> Poll<io::Result<()>> {
    loop {
        ready!(substream.as_mut().poll_ready(cx))?;
        match outbox.and_then(|outbox| outbox.pop(lane)) {
            Some(packet) => substream.as_mut().start_send(packet)?,
            None => return substream.poll_flush(cx),
        }
    }
}
