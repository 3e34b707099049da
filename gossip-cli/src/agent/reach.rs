//! Reachability tests of this agent: a client waits for the findings of its round.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_core::broadcast::BroadcastError;
use gossip_core::{Instant, Node};
use gossip_handle::{Attached, Handle};
use gossip_member::reach::{AskError, Findings, Reach};
use tokio::sync::oneshot;

use crate::exit::Failure;
use crate::task;

/// The reachability tests of this agent.
pub(super) struct Tests {
    layer: Attached<SocketAddr, Reach>,
    /// The client that waits, and its round.
    client: Mutex<Option<(u64, oneshot::Sender<Findings>)>>,
}

/// Cancels a round when its client goes away.
struct Waiting<'a>(&'a Tests, u64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.with(|reach, _, _| reach.cancel(self.1));
    }
}

impl Tests {
    /// Attaches the protocol to a node.
    pub(super) fn spawn(handle: &Handle<SocketAddr>) -> Arc<Self> {
        let layer = handle.attach(Reach::new(super::query::seed())).expect("nothing else uses the port");
        let tests = Arc::new(Self { layer, client: Mutex::default() });
        let pump = Arc::clone(&tests);
        task::spawn(async move {
            while pump.layer.news().await {
                if let Some((round, findings)) = pump.with(|reach, _, _| reach.poll_news()) {
                    pump.deliver(round, findings);
                }
            }
            pump.client().take();
        });
        tests
    }

    fn with<R>(&self, f: impl FnOnce(&mut Reach, &mut Node<SocketAddr>, Instant) -> R) -> R {
        self.layer.with(f)
    }

    /// Passes findings to the client that waits for them.
    fn deliver(&self, round: u64, findings: Findings) {
        // A client that is gone needs no findings.
        _ = self.client().take_if(|(waits_for, _)| *waits_for == round).map(|(_, to)| to.send(findings));
    }

    /// Asks all members, and waits until all have reported or the time is over.
    pub(super) async fn run(&self, timeout: Duration) -> Result<Findings, Failure> {
        tokio::time::sleep(self.with(|reach, _, now| reach.next_start().since(now))).await;
        let (to, findings) = oneshot::channel();
        let _waiting = {
            // The findings must not come before the client is known.
            let mut client = self.client();
            let round = self.with(|reach, node, now| reach.ask(node, now, timeout)).map_err(refused)?;
            *client = Some((round, to));
            Waiting(self, round)
        };
        findings.await.map_err(|_| Failure::failed("the agent is stopping"))
    }

    fn client(&self) -> MutexGuard<'_, Option<(u64, oneshot::Sender<Findings>)>> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn refused(error: AskError) -> Failure {
    match error {
        AskError::Timeout => Failure::input(error),
        AskError::NoDirect => Failure::failed(error).hint("set direct.enabled in the configuration"),
        AskError::Busy => Failure::failed(error).hint("try again in a few seconds"),
        AskError::Broadcast(BroadcastError::Disabled) => {
            Failure::failed(error).hint("set broadcast.enabled in the agent's configuration")
        }
        AskError::Broadcast(BroadcastError::Busy { .. }) => Failure::busy(error).hint("try again a little later"),
        _ => Failure::failed(error),
    }
}
