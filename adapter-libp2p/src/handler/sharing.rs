//! Detects whether other behaviours are using a connection.
//!
//! libp2p has no API for this. However, a connection only calls `connection_keep_alive` while no substream keeps it
//! open, and this crate's substreams never do. That call therefore shows that no other protocol has an active
//! substream.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use atomic_waker::AtomicWaker;
use gossip_handle::Alarm;

/// How long to wait for short exchanges and negotiations to finish.
const CHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// The party that has opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialler {
    ThisBehaviour,
    OtherBehaviour,
    Peer,
}

pub(super) struct Sharing {
    dialler: Dialler,
    pub(super) is_protected: bool,
    pub(super) has_received: bool,
    keep_alive_calls: AtomicUsize,
    waker: AtomicWaker,
}

/// A check in progress for other users of the connection.
pub(super) struct Check {
    calls_before: usize,
    timer: Alarm,
}

impl Sharing {
    pub(super) fn new(dialler: Dialler, is_protected: bool) -> Self {
        Self {
            dialler,
            is_protected,
            has_received: false,
            keep_alive_calls: AtomicUsize::new(0),
            waker: AtomicWaker::new(),
        }
    }

    /// Whether the connection is known to be used for gossip.
    pub(super) fn carries_gossip(&self) -> bool {
        self.has_received || self.dialler == Dialler::ThisBehaviour
    }

    pub(super) fn handle_keep_alive_call(&self) {
        self.keep_alive_calls.fetch_add(1, Relaxed);
        self.waker.wake();
    }

    pub(super) fn check(&self) -> Check {
        Check { calls_before: self.keep_alive_calls.load(Relaxed), timer: Alarm::after(CHECK_TIMEOUT) }
    }

    pub(super) fn poll_is_shared(&self, check: &mut Check, cx: &mut Context<'_>) -> Poll<bool> {
        if self.is_protected || self.dialler == Dialler::OtherBehaviour {
            return Poll::Ready(true);
        }
        if self.keep_alive_calls.load(Relaxed) != check.calls_before {
            return Poll::Ready(false);
        }
        self.waker.register(cx.waker());
        Pin::new(&mut check.timer).poll(cx).map(|()| true)
    }
}
