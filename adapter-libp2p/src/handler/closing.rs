//! The handshake that precedes evicting a connection. Either end can veto the eviction if its other behaviours use the
//! connection. Otherwise both ends stop sending, and wait until their packets have been read.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use asynchronous_codec::Bytes;
use futures_core::Stream as _;
use futures_sink::Sink as _;
use gossip_handle::Alarm;

use super::request::{Failure, Request};
use super::sharing::{Check, Sharing};
use crate::protocol::Substream;

const KEEP: &[u8] = &[0];
const CLOSE: &[u8] = &[1];

/// The result of an attempt to close a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
#[non_exhaustive]
pub enum Verdict {
    Close,
    /// Another behaviour uses the connection, at one of its ends.
    Shared,
    /// The peer opened the connection, and has never used this protocol on it.
    Foreign,
}

/// The end that wants to close.
#[derive(Default)]
pub(super) struct Initiator {
    step: Step,
    /// The other end sends nothing while this substream is open.
    agreement: Option<Substream>,
    /// Whether the peer's last reply was to keep the connection. It applies until a newer reply arrives.
    peer_keeps: bool,
}

#[derive(Default)]
enum Step {
    #[default]
    Idle,
    Checking(Check),
    Asking(Request),
    Draining(Alarm),
    /// Another protocol may have begun to use the connection meanwhile.
    CheckingAgain(Check),
    Done,
}

impl Initiator {
    pub(super) fn start(&mut self, sharing: &Sharing) {
        self.step = Step::Checking(sharing.check());
    }

    pub(super) fn request(&mut self) -> Option<&mut Request> {
        if let Step::Asking(request) = &mut self.step { Some(request) } else { None }
    }

    pub(super) fn stops_sending(&self) -> bool {
        matches!(self.step, Step::Draining(_) | Step::CheckingAgain(_) | Step::Done)
    }

    /// Advances the handshake, which may produce a verdict. `is_drained` means that the other end has read all packets.
    pub(super) fn poll_step(
        &mut self,
        sharing: &Sharing,
        is_drained: bool,
        timeout: Duration,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Verdict>> {
        match &mut self.step {
            Step::Idle | Step::Done => return Poll::Pending,
            Step::Checking(check) => {
                if ready!(sharing.poll_is_shared(check, cx)) {
                    return self.give_up(Verdict::Shared);
                }
                self.step = Step::Asking(Request::Unsent);
            }
            Step::Asking(request) => {
                match ready!(request.poll(cx)) {
                    Ok((reply, substream)) => {
                        self.peer_keeps = reply != CLOSE;
                        self.agreement = Some(substream);
                    }
                    Err(_) if !sharing.carries_gossip() => return self.give_up(Verdict::Foreign),
                    // The peer is dead, or its version does not support the handshake.
                    Err(Failure::Refused | Failure::TimedOut) => {}
                }
                if self.peer_keeps {
                    return self.give_up(Verdict::Shared);
                }
                self.step = Step::Draining(Alarm::after(timeout));
            }
            Step::Draining(timer) => {
                if !is_drained {
                    ready!(Pin::new(timer).poll(cx));
                }
                self.step = Step::CheckingAgain(sharing.check());
            }
            Step::CheckingAgain(check) => {
                if ready!(sharing.poll_is_shared(check, cx)) {
                    return self.give_up(Verdict::Shared);
                }
                self.step = Step::Done;
                return Poll::Ready(Some(Verdict::Close));
            }
        }
        Poll::Ready(None)
    }

    fn give_up(&mut self, verdict: Verdict) -> Poll<Option<Verdict>> {
        self.step = Step::Idle;
        self.agreement = None;
        Poll::Ready(Some(verdict))
    }
}

/// The end that was asked to close.
pub(super) struct Responder {
    substream: Substream,
    reply: Reply,
    timer: Alarm,
}

enum Reply {
    Checking(Check),
    Draining,
    Keep,
    Close,
}

pub(super) enum Progress {
    Continues,
    /// This end has agreed, and stops sending.
    Agreed,
    /// The other end has given up, or is closing the connection.
    Ended,
}

impl Responder {
    pub(super) fn new(substream: Substream, sharing: &Sharing, timeout: Duration) -> Self {
        Self { substream, reply: Reply::Checking(sharing.check()), timer: Alarm::after(timeout) }
    }

    pub(super) fn stops_sending(&self) -> bool {
        matches!(self.reply, Reply::Draining | Reply::Close)
    }

    pub(super) fn poll_step(&mut self, sharing: &Sharing, is_drained: bool, cx: &mut Context<'_>) -> Poll<Progress> {
        let mut substream = Pin::new(&mut self.substream);
        let has_failed = matches!(substream.as_mut().poll_flush(cx), Poll::Ready(Err(_)));
        if has_failed || substream.as_mut().poll_next(cx).is_ready() || Pin::new(&mut self.timer).poll(cx).is_ready() {
            return Poll::Ready(Progress::Ended);
        }

        let frame = match &mut self.reply {
            Reply::Checking(check) => {
                if !ready!(sharing.poll_is_shared(check, cx)) {
                    self.reply = Reply::Draining;
                    return Poll::Ready(Progress::Agreed);
                }
                self.reply = Reply::Keep;
                KEEP
            }
            Reply::Draining if is_drained => {
                self.reply = Reply::Close;
                CLOSE
            }
            Reply::Draining | Reply::Keep | Reply::Close => return Poll::Pending,
        };
        Poll::Ready(substream.start_send(Bytes::from_static(frame)).map_or(Progress::Ended, |()| Progress::Continues))
    }
}
