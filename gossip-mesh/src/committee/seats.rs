//! Bootstraps the committee and changes its membership.

use std::time::Duration;

use futures_lite::future::or;
use gossip_committee::Refused;
use gossip_core::internal::NodeExt as _;
use gossip_core::{Node, NodeId};
use gossip_member::internal::ServicesExt as _;
use gossip_member::{Profile, Services};

use super::{COMMITTEE_TIMEOUT, Committee, CommitteeError, Faults, Growth, Mode, not_joined, to_mesh_error};
use crate::error::{Error, ErrorKind, Result};
use crate::internal::{CommitteeExt as _, MeshExt as _};
use crate::mesh::Mesh;
use crate::transport::Address;

/// Time between two looks at a condition that a call waits for.
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// Time for the seats to confirm their votes before a change.
const CENSUS_TIMEOUT: Duration = Duration::from_secs(3);

/// # Bootstrapping and managing the committee
impl<P: Address> Mesh<P> {
    /// Bootstraps a committee of these members, unless the cluster already has one. Waits until all of them are live
    /// and have consented, and a majority of the known members is reachable. Every member may call this with the same
    /// names on every start.
    ///
    /// Returns once the seats (voter positions) are filled and this member is voting, if it has a seat. This part of
    /// the wait is bounded even without a majority, in which case [`Mesh::problems`] reports what is missing.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, _b, _c] = net.start(["a", "b", "c"]).await?;
    /// mesh.found_committee(["a", "b", "c"]).await?;
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns an error if there are too few or too many names, or this member stops first. Also fails if this member
    /// has rejected keys because of a limit and does not discover a committee within ten seconds.
    pub async fn found_committee(&self, names: impl IntoIterator<Item: AsRef<str>>) -> Result<()> {
        let names: Vec<String> = names.into_iter().map(|name| name.as_ref().into()).collect();
        let committee = self.committee();
        let exists = committee.until(|services, _| services.committee().committee().exists());
        let found = async {
            committee.until(|services, _| services.has_found_cluster()).await?;
            let mut ids = Vec::new();
            for name in &names {
                ids.push(self.members().wait_for(name).await?.id);
            }
            // A member with an incomplete replica cannot bootstrap, but another member may be making the same call.
            let has_all_keys = committee.until(|_, node| !node.has_refused_keys());
            self.shared.runtime.timeout(COMMITTEE_TIMEOUT, has_all_keys).await.transpose()?;
            // The members may have brought the news of a committee, whose seats must stay.
            if committee.inspect(|layer, _| layer.exists()) {
                return Ok(());
            }
            match committee.set_members(&ids, Faults::Crashes).await.map_err(|error| committee.to_error(error)) {
                Err(error) if error.kind == ErrorKind::Conflict => Ok(()),
                founded => founded,
            }
        };
        or(exists, found).await?;

        let seated = committee.until(|services, node| {
            let layer = services.committee().committee();
            let is_coming = |id: &NodeId| !layer.seats().contains(id) && layer.reaches(node, *id);
            layer.mode(node) != Mode::Normal || !layer.wanted().iter().any(is_coming)
        });
        self.shared.runtime.timeout(COMMITTEE_TIMEOUT, seated).await.transpose()?;
        self.with(|services, _, now| services.await_committee(now));
        committee.until(|services, _| !services.awaits_committee()).await
    }
}

impl<P: Address> Committee<P> {
    /// Bootstraps the committee or changes its membership. With `growth`, the committee grows automatically from then
    /// on.
    ///
    /// # Errors
    /// Returns an error if a step exceeds `timeout`, the committee uses a different fault model, or this member knows
    /// of no committee and has rejected keys because of a limit. Returns [`ErrorKind::Conflict`] if the change would
    /// cause the committee to lose its majority. Returns [`ErrorKind::Incomplete`] if this member has not joined its
    /// cluster, or there is no committee and at most half of the known members are live.
    pub async fn change(
        &self,
        members: &[NodeId],
        faults: Faults,
        growth: Option<&Growth>,
        timeout: Duration,
    ) -> Result<()> {
        self.joined(timeout).await?;
        self.check_view()?;
        self.check_majority(members, timeout).await?;
        self.force_change(members, faults, growth, timeout).await
    }

    /// Like [`Self::change`], but proceeds even if the committee will be unavailable until missing voters return. It
    /// also bootstraps a committee on a member that has rejected keys and may therefore have missed an existing one.
    ///
    /// # Errors
    /// Returns an error if a step exceeds `timeout`, or the committee uses a different fault model. Returns
    /// [`ErrorKind::Incomplete`] like [`Self::change`].
    pub async fn force_change(
        &self,
        members: &[NodeId],
        faults: Faults,
        growth: Option<&Growth>,
        timeout: Duration,
    ) -> Result<()> {
        self.joined(timeout).await?;
        self.check_faults(faults)?;
        self.shared.services.with(Services::cancel_resize);
        self.with_cluster_majority(self.call_with_timeout(timeout, self.force_members(members, faults))).await?;
        // Without a target size this deletes a key that usually does not exist, which is not an error.
        self.decide(&Growth::command(growth), timeout).await?;
        self.shared
            .runtime
            .timeout(timeout, self.seated(members))
            .await
            .ok_or_else(unseated)?
            .map_err(|error| self.to_error(error))
    }

    /// Bootstraps a committee of the given size, or resizes the existing one. The committee then maintains that size
    /// automatically. All members may call this concurrently.
    ///
    /// # Errors
    /// Returns an error if the size is invalid, no member has the tags, the committee uses a different fault model, or
    /// this member knows of no committee and has rejected keys. Also fails if `timeout` elapses, in which case resizing
    /// continues in the background. Returns [`ErrorKind::Incomplete`] like [`Self::change`], and then changes nothing.
    pub async fn resize(&self, wish: Growth, faults: Faults, timeout: Duration) -> Result<()> {
        self.joined(timeout).await?;
        self.check_view()?;
        self.check_faults(faults)?;
        let asked = self.shared.services.with(|services, _, now| services.resize_committee(now, wish.clone(), faults));
        asked.map_err(|why| to_mesh_error(why.into()))?;
        if self.inspect(|layer, node| !layer.exists() && wish.fill(&[], &node.members()).is_empty()) {
            self.shared.services.with(Services::cancel_resize);
            return Err(to_mesh_error(Refused::Members.into()).hint("no live member has these tags"));
        }

        let resized = self.with_cluster_majority(self.until(|services, _| !services.is_resizing_committee()));
        let done = self.shared.runtime.timeout(timeout, resized).await;
        self.check_faults(faults)?;
        let is_stored = self.inspect(|layer, _| Growth::of(layer)) == Some(wish);
        match done.transpose()? {
            Some(()) if is_stored => Ok(()),
            Some(()) => Err(Error::new(ErrorKind::Conflict, "the requested committee size was not applied")
                .hint("another command changed the committee in the meantime, or its agreed keys are at their limit")),
            None if self.mode() == Mode::None => {
                Err(Error::new(ErrorKind::Timeout, "no committee has been founded yet")
                    .hint("founding continues in the background, and is waiting for more members or for their consent"))
            }
            None if is_stored && self.mode() == Mode::Normal => Err(unseated()),
            None => Err(self.timeout_error()),
        }
    }

    /// Waits until this member has joined its cluster. Before that it cannot tell whether there is a committee.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Incomplete`] if that takes longer than `timeout`, and another error if this member stops.
    pub async fn joined(&self, timeout: Duration) -> Result<()> {
        let joined = self.until(|services, _| services.knows_cluster() || services.committee().committee().has_vote());
        self.shared.runtime.timeout(timeout, joined).await.ok_or_else(not_joined)?
    }

    /// Runs a call that may bootstrap a committee, unless half of the known members are or go down first.
    ///
    /// The bootstrap is then cancelled. Otherwise both sides of a partition would resume theirs when it heals.
    async fn with_cluster_majority<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let is_cut_off = |services: &mut Services<P>, node: &Node<P>| {
            !services.committee().committee().exists() && 2 * node.members().live() <= node.counted_members()
        };
        let cancel = async {
            self.until(is_cut_off).await?;
            self.shared.services.with(Services::cancel_resize);
            self.with(|layer, node, now| layer.withdraw(node, now));
            Err(self.to_error(Refused::NoMajority.into()))
        };
        or(call, cancel).await
    }

    /// Rejects a member list that would lose the quorum. Queries the seats directly, because failure detection lags.
    async fn check_majority(&self, members: &[NodeId], timeout: Duration) -> Result<()> {
        let keeps_all_seats = self.inspect(|layer, _| layer.seats().iter().all(|id| members.contains(id)));
        if keeps_all_seats || members.is_empty() || self.mode() != Mode::Normal {
            return Ok(());
        }
        let asked_at = self.with(|layer, node, now| {
            layer.take_census(node, now);
            now
        });
        let confirmed = self.until(|services, _| services.committee().committee().would_have_quorum(members, asked_at));
        self.shared.runtime.timeout(timeout.min(CENSUS_TIMEOUT), confirmed).await.transpose()?;

        self.inspect(|layer, node| {
            if layer.would_have_quorum(members, asked_at) || !layer.would_have_quorum(&layer.seats(), asked_at) {
                return Ok(());
            }
            let silent = layer.unconfirmed_seats(asked_at).into_iter().filter(|id| members.contains(id));
            let names: Vec<String> = silent.map(|id| Profile::of(&node.members(), id).name).collect();
            let message =
                format!("this change would leave the committee without a majority: {} cannot vote", names.join(", "));
            Err(Error::new(ErrorKind::Conflict, message).hint(
                "choose members that are running; `gossip committee --force` or `force_change` makes the change \
                 anyway",
            ))
        })
    }

    fn check_view(&self) -> Result<()> {
        if self.may_miss_committee() {
            return Err(to_mesh_error(Refused::PartialView.into()));
        }
        Ok(())
    }

    fn check_faults(&self, faults: Faults) -> Result<()> {
        if faults == Faults::Lies && self.inspect(|layer, _| layer.exists() && layer.faults() != faults) {
            return Err(Error::new(
                ErrorKind::Conflict,
                "the committee already exists and is not Byzantine fault tolerant",
            )
            .hint("Byzantine fault tolerance can only be enabled for a new committee"));
        }
        Ok(())
    }

    pub(super) async fn until(&self, holds: impl Fn(&mut Services<P>, &Node<P>) -> bool) -> Result<()> {
        self.shared.runtime.cooperate().await;
        while !self.shared.services.with(|services, node, _| holds(services, node)) {
            if self.shared.handle.is_closed() {
                return Err(self.to_error(CommitteeError::Stopped));
            }
            self.shared.runtime.sleep(POLL_PAUSE).await;
        }
        Ok(())
    }
}

fn unseated() -> Error {
    Error::new(ErrorKind::Timeout, "the change was decided, but not all new members have joined the committee yet")
        .hint("they will join as soon as they are reachable; `gossip committee` shows them")
}
