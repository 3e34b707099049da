//! This agent's part in the cluster's committee: questions with a time limit, and events.

mod report;

use std::net::SocketAddr;
use std::time::Duration;

use gossip_committee::registry::{Command, Name, Registry, Reply};
use gossip_committee::{Faults, Mode, Refused};
use gossip_committee_handle::{Claim, CommitteeHandle, Error};
use gossip_core::{Members, NodeId};
pub(super) use gossip_member::Growth;

use crate::agent::feed::Feed;
use crate::agent::member::MemberHandle;
use crate::exit::Failure;
use crate::task;
pub(super) use report::{mode_name, outcome_name};

/// The committee as the agent sees it.
#[derive(Clone)]
pub(in crate::agent) struct Committee(CommitteeHandle<SocketAddr>);

impl std::ops::Deref for Committee {
    type Target = CommitteeHandle<SocketAddr>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Committee {
    pub(in crate::agent) fn start(member: &MemberHandle, feed: Feed) -> Self {
        let member = member.clone();
        let committee =
            CommitteeHandle::hosted(move |f| member.with(|services, node, now| f(services.committee(), node, now)));
        task::spawn(report::run(committee.clone(), feed));
        Self(committee)
    }

    /// Calls `f` with the state that this agent knows, as [`CommitteeHandle::known`].
    pub(in crate::agent) async fn read<R>(
        &self,
        timeout: Duration,
        f: impl Fn(&Registry, &Members<'_, SocketAddr>) -> R,
    ) -> Result<Option<R>, Failure> {
        let late = || {
            Failure::unacknowledged("no member of the committee has sent its state in time")
                .hint("`gossip committee` shows who is missing")
        };
        tokio::time::timeout(timeout, self.known(f)).await.map_err(|_| late())?.map_err(failure)
    }

    /// Asks for a decision, and waits for it.
    pub(in crate::agent) async fn decide(&self, command: &Command, timeout: Duration) -> Result<Reply, Failure> {
        self.within(timeout, self.ask(command)).await
    }

    /// Claims a lock or a role for a program.
    pub(in crate::agent) async fn claim_for(
        &self,
        name: Name,
        note: String,
        timeout: Duration,
    ) -> Result<Claim<SocketAddr>, Failure> {
        self.within(timeout, self.claim(name, note)).await
    }

    /// Founds the committee, or changes its members. With `growth` it grows by itself from then on.
    pub(in crate::agent) async fn change(
        &self,
        members: &[NodeId],
        faults: Faults,
        growth: Option<&Growth>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        if faults == Faults::Lies && self.mode() != Mode::None && self.with(|layer, _, _| layer.faults()) != faults {
            return Err(Failure::failed("the committee exists, and trusts its members")
                .hint("only a new committee can be made to tolerate liars"));
        }
        self.within(timeout, self.set_members(members, faults)).await?;
        // Without a wish there is nothing to delete in most cases, which is no error.
        self.decide(&Growth::command(growth), timeout).await?;
        let seated = tokio::time::timeout(timeout, self.seated(members)).await.map_err(|_| {
            Failure::unacknowledged("decided, but not all new members have joined the committee yet")
                .hint("they join as soon as they can be reached: `gossip committee` shows them")
        });
        seated?.map_err(failure)
    }

    async fn within<T>(&self, timeout: Duration, call: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
        match tokio::time::timeout(timeout, call).await {
            Ok(result) => result.map_err(failure),
            Err(_) if self.mode() == Mode::None => {
                Err(Failure::unacknowledged("not all named members have consented to the founding in time")
                    .hint("it goes on, and `gossip status` shows who is missing; name other members to replace it"))
            }
            Err(_) if self.mode() == Mode::Normal => {
                Err(Failure::unacknowledged("the committee has not decided in time").hint("it may still do so"))
            }
            Err(_) => Err(Failure::unacknowledged("this agent does not reach a majority of the committee")
                .hint("it is decided once a majority is back; `gossip committee` shows who is missing")),
        }
    }
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Refused(Refused::NoCommittee) => Failure::failed(error)
            .hint("found one with `gossip committee NAME NAME NAME`, best with three or five members"),
        Error::Refused(Refused::Exists) => Failure::failed("a committee of other members was founded meanwhile")
            .hint("`gossip committee` shows it; run this command again to change its members"),
        Error::Refused(Refused::NoKey) => Failure::failed(error).hint("start the agent with --identity FILE"),
        Error::Refused(Refused::Members | Refused::TooLong) => Failure::input(error),
        Error::Refused(Refused::Busy) => Failure::busy(error).hint("try again a little later"),
        Error::Denied(Reply::Invalid) => Failure::input("the name or the note is too long: 256 bytes are allowed"),
        Error::Denied(Reply::Full) => Failure::failed("the committee has too many locks"),
        Error::Denied(Reply::Unknown) => Failure::failed("the committee knows a later start of this agent"),
        Error::Lost => Failure::failed("it was decided while this agent was out of touch, so the answer is lost")
            .hint("look whether it is done before you try again"),
        _ => Failure::failed(error),
    }
}
