//! Watches the committee proposals that concern the model, and turns them into events for the `wait` tool.

use std::collections::BTreeMap;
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

/// Open proposals by their numbers, each as it was last listed. `None` until a proposal is first listed.
type Known = BTreeMap<u64, Option<Listed>>;

/// What distinguishes two proposals with one number. A restored committee numbers its proposals from 1 again.
struct Listed {
    by: String,
    text: String,
    has_voted: bool,
}

impl Listed {
    /// Whether these can be two states of one proposal. A vote can change, but it is never withdrawn.
    fn precedes(&self, later: &Self) -> bool {
        self.by == later.by && self.text == later.text && (later.has_voted || !self.has_voted)
    }
}

pub(super) struct Proposals {
    link: Link,
    notices: Backlog,
    /// The open proposals that the model knows of, or has an event for.
    known: Mutex<Known>,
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
        self.known.lock().await.insert(id, None);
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
        known.retain(|id, _| decisions.first().is_none_or(|oldest| *id >= oldest.id));
        Ok(())
    }
}

/// Whether an event asks for a vote on this proposal.
fn is_request(event: &Value, id: u64) -> bool {
    event["event"] == "proposal" && event["id"] == id
}

/// The event for a proposal that newly needs the vote of `me`, or for the outcome of one that concerns `me`.
fn news(known: &mut Known, me: &str, decision: &Decision) -> Option<Value> {
    let Decision { id, by, text, outcome, .. } = decision;
    if *outcome != Outcome::Open {
        let mut event = known.remove(id).map(|_| decision.to_json())?;
        event["event"] = "decision".into();
        return Some(event);
    }
    let ballot = decision.votes.iter().find(|ballot| ballot.member == me);
    if ballot.is_none() && by != me {
        return None;
    }
    let needs_vote = ballot.is_some_and(|ballot| ballot.vote.is_none());
    let listed = Listed { by: by.clone(), text: text.clone(), has_voted: ballot.is_some() && !needs_vote };
    let is_new = known.get(id).is_none_or(|before| before.as_ref().is_some_and(|before| !before.precedes(&listed)));
    known.insert(*id, Some(listed));
    (is_new && needs_vote).then(|| json!({ "event": "proposal", "id": id, "by": by, "text": text }))
}

#[cfg(test)]
mod tests {
    use gossip_api::current::{Ballot, Choice};

    use super::*;

    #[test]
    fn a_voter_hears_once_of_a_proposal_and_of_its_outcome_and_a_proposer_of_the_outcome() {
        let heard = |me: &str| {
            let mut known = Known::new();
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

    #[test]
    fn a_voter_hears_of_another_proposal_with_the_same_number() {
        let mut known = Known::new();
        let mut hears = |text: &str, vote| {
            let votes = vec![Ballot { member: "voter".into(), vote, reason: None }];
            let open = Decision { id: 1, text: text.into(), outcome: Outcome::Open, votes, ..Decision::default() };
            news(&mut known, "voter", &open).is_some()
        };
        assert!(hears("paint", None));
        assert!(hears("move", None), "the text differs");
        assert!(!hears("move", None));
        assert!(!hears("move", Some(Choice::Yes)));
        assert!(hears("move", None), "the vote is gone");
    }
}
