//! Founds the committee, and changes its members.

use std::time::Duration;

use futures_lite::future::or;
use gossip_core::NodeId;

use super::{Committee, Faults, Growth, Mode, SEARCH_PAUSE, failure};
use crate::error::{Error, ErrorKind, Result};
use crate::mesh::Mesh;
use crate::transport::Address;

impl<P: Address> Mesh<P> {
    /// Founds a committee of these members, unless the cluster has one. It waits until all of them are live and have
    /// consented. Every member may call this with the same names at each start.
    ///
    /// # Errors
    /// If the names are too few or too many, or this member stops first.
    pub async fn found_committee(&self, names: impl IntoIterator<Item: AsRef<str>>) -> Result<()> {
        let names: Vec<String> = names.into_iter().map(|name| name.as_ref().into()).collect();
        let (committee, members) = (self.committee(), self.members());
        let exists = async {
            while !committee.is_known() {
                self.sleep(SEARCH_PAUSE).await;
            }
            Ok(())
        };
        let found = async {
            let mut ids = Vec::new();
            for name in &names {
                ids.push(members.wait_for(name).await?.id);
            }
            // The members may have brought the news of a committee, whose seats must stay.
            if committee.is_known() {
                return Ok(());
            }
            match committee.set_members(&ids, Faults::Crashes).await.map_err(failure) {
                Err(error) if error.kind == ErrorKind::Conflict => Ok(()),
                founded => founded,
            }
        };
        or(exists, found).await
    }
}

impl<P: Address> Committee<P> {
    /// Founds the committee, or changes its members. With `growth` it grows by itself from then on.
    ///
    /// # Errors
    /// If one of the steps takes longer than `timeout`, or the committee tolerates other faults.
    pub async fn change(
        &self,
        members: &[NodeId],
        faults: Faults,
        growth: Option<&Growth>,
        timeout: Duration,
    ) -> Result<()> {
        if faults == Faults::Lies && self.mode() != Mode::None && self.with(|layer, _, _| layer.faults()) != faults {
            return Err(Error::new(ErrorKind::Conflict, "the committee exists, and trusts its members")
                .hint("only a new committee can be made to tolerate liars"));
        }
        self.within(timeout, self.set_members(members, faults)).await?;
        // Without a wish there is nothing to delete in most cases, which is no error.
        self.decide(&Growth::command(growth), timeout).await?;
        let seated = self.0.runtime.timeout(timeout, self.seated(members)).await.ok_or_else(|| {
            Error::new(ErrorKind::Timeout, "decided, but not all new members have joined the committee yet")
                .hint("they join as soon as they can be reached: `gossip committee` shows them")
        });
        seated?.map_err(failure)
    }
}
