//! Reachability tests of this agent: a client waits for the findings of its round.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_core::broadcast::BroadcastError;
use gossip_core::{Instant, Node};
use gossip_member::reach::{AskError, Findings, Reach};
use tokio::sync::oneshot;

use super::member::MemberHandle;
use crate::exit::Failure;

/// The reachability tests of this agent.
pub(super) struct Tests {
    member: MemberHandle,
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
    pub(super) fn new(member: MemberHandle) -> Arc<Self> {
        Arc::new(Self { member, client: Mutex::default() })
    }

    /// Ends the waiting of a client.
    pub(super) fn close(&self) {
        self.client().take();
    }

    fn with<R>(&self, f: impl FnOnce(&mut Reach, &mut Node<SocketAddr>, Instant) -> R) -> R {
        self.member.with(|services, node, now| f(services.reach(), node, now))
    }

    /// Passes findings to the client that waits for them.
    pub(super) fn deliver(&self, round: u64, findings: Findings) {
        // A client that is gone needs no findings.
        if let Some((_, to)) = self.client().take_if(|(waits_for, _)| *waits_for == round) {
            _ = to.send(findings);
        }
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
