//! Writes keys and publishes messages, and tells the model how far they have got.

use std::time::Duration;

use gossip_api::current::{self as api, DeleteKey, GetReadiness, ListMembers, SetKey, Written};
use tokio::time::{Instant, sleep};

use super::super::reply::Reply;
use super::answer::Outcome;
use super::arguments::{Publish, WriteKey, milliseconds};
use super::link::RECONNECT;
use super::mesh::{Agent, Mesh};
use crate::exit::{Failure, Kind};

/// Time in which all members usually confirm a write.
const SPREADING_MS: u64 = 1000;
/// Time in which a member that has just started usually finds its cluster.
const JOIN_TIME: Duration = Duration::from_secs(2);

impl Mesh {
    pub(super) async fn write(&self, args: WriteKey) -> Outcome {
        // Zero is refused too, so that a client that fills in every argument cannot delete a key by accident.
        if args.value.is_none() && (args.if_absent || args.expires_seconds.is_some()) {
            return Err(Failure::input("nothing was changed: `if_absent` and `expires_seconds` need a `value`")
                .hint("to delete the key, omit these arguments"));
        }
        let is_ready = self.request(&GetReadiness).await.is_ok();
        let written = match self.request_write(&args, is_ready.then_some("all")).await {
            // Nothing was written. The model has not asked for a quorum, so it must not need one.
            Err(failure) if is_ready && matches!(failure.kind, Kind::Failed | Kind::Incomplete) => {
                self.request_write(&args, None).await?
            }
            outcome => outcome?,
        };
        self.check_joined("the key was changed").await?;

        let did = if args.value.is_some() { "Wrote" } else { "Deleted" };
        let spread = match &written.acks {
            Some(acks) => format!(
                "Other members that acknowledged the change: {}. Not yet acknowledged: {}.",
                acks.have.len(),
                acks.missing.len()
            ),
            None => "Warning: this member is not ready or cannot reach a majority of its cluster, so nobody has \
                     confirmed the change. Others may have written a different value."
                .into(),
        };
        let is_conditional = args.if_absent || args.if_version.is_some();
        let warning = if is_conditional { self.solitude_note().await } else { "" };
        Ok((format!("{did} the key. {spread}{warning}"), written.json))
    }

    /// A write whose acknowledgements are late is a success here.
    async fn request_write(&self, args: &WriteKey, wait: Option<&str>) -> Result<Reply<Written>, Failure> {
        let key = args.key.clone();
        let if_version = args.if_version.clone();
        let timeout_ms = wait.map(|_| SPREADING_MS);
        let wait = wait.map(String::from);
        let client = self.client()?;
        if args.value.is_none() {
            return Ok(client.call_with_wait(&DeleteKey { key, own: false, if_version, wait, timeout_ms }).await?.0);
        }
        let request = SetKey {
            key,
            value: args.value.clone(),
            expires_ms: milliseconds(args.expires_seconds),
            if_absent: args.if_absent,
            if_version,
            wait,
            timeout_ms,
            ..SetKey::default()
        };
        Ok(client.call_with_wait(&request).await?.0)
    }

    pub(super) async fn broadcast(&self, args: Publish) -> Outcome {
        let request = api::Publish { topic: args.topic, payload: Some(args.text), ..api::Publish::default() };
        let published = self.request(&request).await?;
        self.mail.note_own(published.typed.version).await;
        self.check_joined("the message was published").await?;
        Ok(("The message was published.".into(), published.json))
    }

    /// Fails if the session's own member has not found its cluster. That member has no disk, so whatever it has
    /// accepted ends with the session.
    async fn check_joined(&self, accepted: &str) -> Result<(), Failure> {
        let deadline = Instant::now() + JOIN_TIME;
        while self.agent == Agent::Own && !self.has_joined().await {
            if Instant::now() >= deadline {
                let message = format!("{accepted} only on this member, which has not joined its cluster");
                return Err(Failure::unacknowledged(message)
                    .hint("it spreads if the member joins before this session ends, and is lost otherwise"));
            }
            sleep(RECONNECT).await;
        }
        Ok(())
    }

    /// Whether the member is ready, or at least has a peer that can take over its data.
    async fn has_joined(&self) -> bool {
        self.request(&GetReadiness).await.is_ok()
            || self.request(&ListMembers::default()).await.is_ok_and(|live| live.members.len() > 1)
    }
}
