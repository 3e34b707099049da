//! Restores a cluster backup: its shared keys as new writes, and its agreed keys as a new committee.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use gossip_committee::registry::{Agreed, Registry};
use gossip_committee::{Committee, Refused, Ticket};
use gossip_core::kv::{KvError, KvMut, Scope, Version, WriteOptions};
use gossip_core::reserved::agreed::GROWTH;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::{SavedCommittee, SharedKey, SharedValue};
use crate::internal_keys::is_permit;
use crate::lifecycle::Phase;
use crate::seats::{Desired, find};
use crate::services::Services;

/// The reason why a committee was not restored. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreError {
    /// This member has not joined its cluster yet, or is about to stop.
    NotReady,
    /// The agreed keys exceed a limit.
    Limits,
    /// The seats are invalid, this member has no key pair, or it may be unaware of an existing committee.
    Refused(Refused),
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotReady => f.write_str("this member has not joined its cluster, or is about to stop"),
            Self::Limits => f.write_str("the agreed keys in the snapshot exceed a limit"),
            Self::Refused(refused) => refused.fmt(f),
        }
    }
}

impl std::error::Error for RestoreError {}

impl SharedKey {
    /// Returns whether the key has expired at this Unix time in milliseconds.
    pub fn has_expired(&self, unix_ms: u64) -> bool {
        self.expires_ms.is_some_and(|at| at <= unix_ms)
    }

    /// Checks that the key can be written after `ahead` other new writes. Returns the number of writes that it needs.
    ///
    /// # Errors
    /// The same as [`KvMut::check_update`].
    pub fn check<P: Peer>(&self, kv: &mut KvMut<'_, P>, ahead: u64) -> Result<u64, KvError> {
        match &self.value {
            SharedValue::Plain(bytes) => kv.check(Scope::Shared, &self.name, bytes.len()).map(|()| 1),
            SharedValue::Typed(saved) => {
                kv.check_update(Scope::Shared, &self.name, ahead, |content, pen| content.rewrite(pen, saved))
            }
        }
    }

    /// Writes the key with its remaining TTL.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn write<P: Peer>(&self, node: &mut Node<P>, now: Instant) -> Result<Version, KvError> {
        let expires = self.expires_ms.map(|at| Duration::from_millis(at.saturating_sub(node.wall_clock(now))));
        let options = WriteOptions { expires, ..WriteOptions::default() };
        let mut kv = node.kv_mut(now);
        match &self.value {
            SharedValue::Plain(bytes) => kv.set_with(Scope::Shared, &self.name, bytes, &options),
            SharedValue::Typed(saved) => {
                // The saved key replaces the current one, including its TTL.
                let options = WriteOptions { expires: expires.or(Some(WriteOptions::NEVER)), ..options };
                let written =
                    kv.update_with(Scope::Shared, &self.name, &options, |content, pen| content.rewrite(pen, saved));
                written.map(|(version, ())| version)
            }
        }
    }
}

impl SavedCommittee {
    /// Starts a new committee with these agreed keys, replacing the cluster's current one. The ticket resolves with its
    /// first decision.
    ///
    /// Without `seats`, the membership is that of the current committee. If there is none, it is that of the saved
    /// committee, limited to the members that are live, or just this member if none are.
    ///
    /// # Errors
    /// See [`RestoreError`].
    pub fn restore<P: Peer>(
        self,
        services: &mut Services<P>,
        node: &mut Node<P>,
        now: Instant,
        seats: Option<&[NodeId]>,
    ) -> Result<Ticket, RestoreError> {
        if !services.knows_cluster() || services.phase() > Phase::Ready {
            return Err(RestoreError::NotReady);
        }
        let present = services.committee().committee();
        // The leases and permits of a committee unknown to this member would be ignored.
        if !present.exists() && node.has_refused_keys() {
            return Err(RestoreError::Refused(Refused::PartialView));
        }
        let faults = if present.exists() { present.faults() } else { self.faults };
        let desired = seats.map_or_else(|| self.desired(present, node), |seats| Desired::Members(seats.to_vec()));

        let mut keys: BTreeMap<String, Agreed> = self.keys.into_iter().collect();
        // A task that started after the backup must not get a second permit.
        let known = present.machine().into_iter().flat_map(|registry| registry.keys.iter());
        for (name, permit) in known.filter(|(name, _)| is_permit(name)) {
            if keys.get(name).is_none_or(|saved| saved.version < permit.version) {
                keys.insert(name.into(), permit.clone());
            }
        }
        // A reservation may have been used since, and its permit deleted.
        #[cfg(feature = "tasks")]
        keys.retain(|name, agreed| {
            let is_current = present.machine().is_some_and(|registry| registry.keys.get(name).is_some());
            is_current || !present.exists() || !is_permit(name) || !crate::permits::is_reservation(&agreed.value)
        });
        let me = node.identity().id;
        let mut seats = match desired {
            Desired::Members(named) => named,
            Desired::Size(growth) => {
                let value = serde_json::to_vec(&growth).unwrap_or_default();
                keys.insert(GROWTH.into(), Agreed { value, version: 1, by: me });
                growth.fill(&[], &node.members())
            }
        };
        if seats.is_empty() {
            seats.push(me);
        }

        let registry = Registry::with_keys(keys, self.highest_token).ok_or(RestoreError::Limits)?;
        services.cancel_resize(node, now);
        services.committee().restore_from(node, now, registry, &seats, faults).map_err(RestoreError::Refused)
    }

    fn desired<P: Peer>(&self, present: &Committee<Registry>, node: &Node<P>) -> Desired {
        if present.exists() {
            return Desired::of(present);
        }
        let live = || Desired::Members(self.seats.iter().filter_map(|name| find(&node.members(), name)).collect());
        self.growth.clone().map_or_else(live, Desired::Size)
    }
}
