//! Reachability tests. Every member automatically takes part in tests started by others.

use std::sync::Arc;
use std::time::Duration;

use futures_lite::future::or;
use gossip_member::reach::{AskError, ConnectionTest, Findings};
use tokio::sync::oneshot;

use crate::error::{Error, ErrorKind, Result};
use crate::internal::MeshExt as _;
use crate::lock;
use crate::mesh::{Mesh, Phase, Shared};
use crate::transport::Address;

/// Cancels a round when its caller goes away.
struct Round<'a, P: Address>(&'a Mesh<P>, u64);

impl<P: Address> Drop for Round<'_, P> {
    fn drop(&mut self) {
        self.0.with(|services, _, _| services.reach().cancel(self.1));
    }
}

/// # Testing reachability
impl<P: Address> Mesh<P> {
    /// Tests which members can reach each other, and open TCP connections to each other. Waits until all have reported
    /// or the timeout expires.
    ///
    /// # Errors
    /// Returns an error if the timeout is out of range, or another test of this member is in flight.
    pub async fn reachability(&self, time: Duration) -> Result<Findings> {
        self.sleep(self.with(|services, _, now| services.reach().next_start().since(now))).await;
        let (to, findings) = oneshot::channel();
        let _round = {
            // The findings must not come before the caller is known.
            let mut tester = lock(&self.shared.queries.tester);
            if self.shared.is_closed() {
                return Err(self.shared.runtime.stopped_error());
            }
            let round = self.with(|services, node, now| services.reach().ask(node, now, time)).map_err(refused)?;
            *tester = Some((round, to));
            Round(self, round)
        };
        let runtime = &self.shared.runtime;
        runtime.unless_stalled(time, findings).await.ok_or_else(Error::stalled)?.map_err(|_| runtime.stopped_error())
    }
}

impl<P: Address> Shared<P> {
    /// Tests a connection in the background, and passes the result to the member.
    pub(crate) fn spawn_connection_test(self: &Arc<Self>, test: ConnectionTest) {
        let Some(result) = self.queries.connection_tester.get().map(|start| start(test)) else { return };
        let shared = Arc::clone(self);
        self.runtime.spawn(Box::pin(async move {
            let report = async {
                let result = result.await;
                shared
                    .services
                    .with(|services, node, now| services.reach().handle_connection_test(node, now, test, result));
            };
            or(shared.reached(Phase::Closed), report).await;
        }));
    }
}

fn refused(error: AskError) -> Error {
    match error {
        AskError::Timeout => Error::invalid(error),
        AskError::NoDirect => Error::new(ErrorKind::Other, error).hint("set direct.enabled in the configuration"),
        AskError::Busy => Error::new(ErrorKind::Other, error).hint("try again in a few seconds"),
        AskError::Broadcast(cause) => Error::of_broadcast(error, cause),
        _ => Error::new(ErrorKind::Other, error),
    }
}
