//! Watches the committee proposals that concern the model, and turns them into events for the `wait` tool.

use std::collections::BTreeSet;
use std::sync::{Arc, Once};
use std::time::Duration;

use gossip_api::current::{Decision, EventKind, GetInfo, Json as _, ListDecisions, Outcome, WatchEvents};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::answer::stopped;
use super::backlog::Backlog;
use super::link::{Link, RECONNECT};
use crate::exit::{Code, Failure};
use crate::task;

/// Maximum interval between polls for proposals. An outcome in the agent's first state of a committee has no event.
const RECHECK: Duration = Duration::from_secs(5);

pub(super) struct Proposals {
    link: Link,
    notices: Backlog,
    /// The open proposals that the model knows of, or has an event for.
    known: Mutex<BTreeSet<u64>>,
    started: Once,
}

impl Proposals {
    pub(super) fn new(link: Link, notices: Backlog) -> Self {
        Self { link, notices, known: Mutex::default(), started: Once::new() }
    }

    /// Follows the proposals from now on. The agent then follows the committee, which only a session that waits needs.
    pub(super) fn follow(self: &Arc<Self>) {
        let proposals = Arc::clone(self);
        self.started.call_once(|| {
            task::spawn(async move {
                loop {
                    // The model learns of a missing agent from its calls.
                    _ = proposals.watch().await;
                    sleep(RECONNECT).await;
                }
            });
        });
    }

    /// Notes that the model has made a proposal or votes on it. Only its outcome is news then.
    pub(super) async fn note_known(&self, id: u64) {
        self.known.lock().await.insert(id);
        self.notices.withdraw(|event| is_request(event, id));
    }

    /// Looks at the proposals after each change, until the agent fails.
    async fn watch(&self) -> Result<(), Failure> {
        let client = self.link.client()?;
        let me = client.call(&GetInfo).await?.typed.name;
        let mut changes = match client.stream(&filled!(WatchEvents { kind: vec![EventKind::Decision] })).await {
            // An agent that refuses waits is polled.
            Err(failure) if failure.code == Code::Busy => return self.look(&me).await,
            changes => changes?,
        };
        loop {
            // The first line says that the stream has begun.
            if let Ok(change) = timeout(RECHECK, changes.next()).await {
                change?.ok_or_else(stopped)?;
            }
            self.look(&me).await?;
        }
    }

    async fn look(&self, me: &str) -> Result<(), Failure> {
        let request = ListDecisions { local: true, ..ListDecisions::default() };
        let decisions = self.link.client()?.call(&request).await?.typed.decisions;
        let mut known = self.known.lock().await;
        for decision in &decisions {
            if let Some(event) = news(&mut known, me, decision) {
                self.notices.withdraw(|older| is_request(older, decision.id));
                self.notices.add(event);
            }
        }
        // The committee forgets old proposals.
        known.retain(|id| decisions.first().is_none_or(|oldest| *id >= oldest.id));
        Ok(())
    }
}

/// Whether an event asks for a vote on this proposal.
fn is_request(event: &Value, id: u64) -> bool {
    event["event"] == "proposal" && event["id"] == id
}

/// The event for a proposal that newly needs the vote of `me`, or for the outcome of one that concerns `me`.
fn news(known: &mut BTreeSet<u64>, me: &str, decision: &Decision) -> Option<Value> {
    let Decision { id, by, text, outcome, .. } = decision;
    if *outcome != Outcome::Open {
        let mut event = known.remove(id).then(|| decision.to_json())?;
        event["event"] = "decision".into();
        return Some(event);
    }
    let ballot = decision.votes.iter().find(|ballot| ballot.member == me);
    let is_new = (ballot.is_some() || by == me) && known.insert(*id);
    let needs_vote = ballot.is_some_and(|ballot| ballot.vote.is_none());
    (is_new && needs_vote).then(|| json!({ "event": "proposal", "id": id, "by": by, "text": text }))
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Ballot;

    use super::*;

    #[test]
    fn a_voter_hears_once_of_a_proposal_and_of_its_outcome_and_a_proposer_of_the_outcome() {
        let heard = |me: &str| {
            let mut known = BTreeSet::new();
            let events = [Outcome::Open, Outcome::Open, Outcome::Accepted, Outcome::Accepted].map(|outcome| {
                let votes = vec![Ballot { member: "voter".into(), vote: None, reason: None }];
                news(&mut known, me, &Decision { id: 1, by: "proposer".into(), outcome, votes, ..Decision::default() })
            });
            events.into_iter().flatten().map(|mut event| event["event"].take()).collect::<Vec<_>>()
        };
        assert_eq!(heard("voter"), ["proposal", "decision"]);
        assert_eq!(heard("proposer"), ["decision"]);
        assert!(heard("other").is_empty());
    }
}
