//! The runtime of a member in virtual time.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use gossip_adapter_tokio_udp::testing::Pause;

use super::Network;
use crate::transport::{Runtime, Tokio, Work};

thread_local! {
    /// Whether this thread runs a blocking handler of a simulated member.
    static IS_IN_HANDLER: Cell<bool> = const { Cell::new(false) };
}

/// Panics if a call has to wait inside a blocking handler of a test. Nothing else runs meanwhile, so it would never end.
pub(crate) async fn refuse_to_wait<F: Future>(call: F) -> F::Output {
    let mut call = pin!(call);
    poll_fn(|cx| {
        let polled = call.as_mut().poll(cx);
        assert!(
            polled.is_ready() || !IS_IN_HANDLER.get(),
            "in the test kit, a blocking handler cannot wait for a call"
        );
        polled
    })
    .await
}

/// A runtime whose clocks are virtual, and whose blocking calls take no time.
#[derive(Debug)]
pub(super) struct Virtual {
    pub(super) tokio: Tokio,
    pub(super) network: Network,
    pub(super) name: String,
    pub(super) pause: Pause,
}

impl Runtime for Virtual {
    fn spawn(&self, work: Work) {
        self.tokio.spawn(self.pause.apply_to(work));
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        self.spawn(Box::pin(async { call() }));
    }

    fn sleep(&self, time: Duration) -> Work {
        self.tokio.sleep(time)
    }

    fn alarm(&self, time: Duration) -> Work {
        self.tokio.sleep(time)
    }

    fn spawn_blocking_handler(&self, call: Box<dyn FnOnce() + Send>) -> std::io::Result<()> {
        self.spawn_blocking(Box::new(|| {
            IS_IN_HANDLER.set(true);
            call();
            IS_IN_HANDLER.set(false);
        }));
        Ok(())
    }

    fn handle_panic(&self, message: &str) {
        self.network.panic.send_modify(|first| {
            first.get_or_insert_with(|| format!("a handler of {} panicked: {message}", self.name));
        });
    }

    fn now(&self) -> std::time::Instant {
        self.tokio.virtual_now().into_std()
    }

    fn unix_ms(&self) -> u64 {
        self.network.links.clock().1
    }

    fn host(&self) -> Option<String> {
        None
    }
}
