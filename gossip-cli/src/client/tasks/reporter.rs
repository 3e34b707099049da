//! Retries a worker's requests until the agent responds.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use gossip_api::current::{Json, Request};

use crate::client::http::Client;
use crate::client::reply::Reply;
use crate::exit::{Code, Failure};
use crate::supervisor::STDERR;

/// Time between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

/// The client of one stream of orders. Only the end of that stream shows that the agent has stopped.
pub(super) struct Reporter {
    pub(super) client: Client,
    is_closed: AtomicBool,
    has_repeated: AtomicBool,
}

impl Reporter {
    pub(super) fn new(client: Client) -> Self {
        Self { client, is_closed: AtomicBool::new(false), has_repeated: AtomicBool::new(false) }
    }

    /// Notes that the stream of orders has ended. No request is repeated any more.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    /// Whether a request was repeated since the last call.
    pub(super) fn take_has_repeated(&self) -> bool {
        self.has_repeated.swap(false, Relaxed)
    }

    /// Sends a request that does no harm if it arrives twice.
    pub(super) async fn call<R: Request<Answer: Json>>(&self, request: &R) -> Result<Reply<R::Answer>, Failure> {
        let mut has_warned = false;
        loop {
            let failure = match self.client.try_call(request).await {
                Ok(Err(failure)) if failure.code == Code::Busy => failure,
                Ok(answer) => return answer,
                Err(failure) => failure,
            };
            tokio::time::sleep(PAUSE).await;
            if self.is_closed.load(Relaxed) {
                return Err(failure);
            }

            self.has_repeated.store(true, Relaxed);
            if !std::mem::replace(&mut has_warned, true) {
                STDERR.line(&format!("warning: {}; retrying the report until it is confirmed", failure.message));
            }
        }
    }
}
