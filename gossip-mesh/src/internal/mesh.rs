//! Private methods for starting a member, reporting its health and writing its keys.

use std::sync::Arc;

use gossip_core::aggregate::{AggregateError, Contribution};
use gossip_core::kv::KvMut;
use gossip_core::{Instant, Node};
use gossip_member::{Limit, Services};

use super::{ChangeLog, Gauge};
use crate::error::Result;
use crate::mesh::Mesh;
use crate::transport::Address;

/// Private methods of [`Builder`](crate::Builder).
pub trait BuilderExt {
    /// Follows the address of an interface. `choose` gets its name and the present address, and returns the one to use.
    fn follow_interface(self, name: &str, choose: fn(&str, std::net::IpAddr) -> std::net::IpAddr) -> Self;

    /// Encrypts with the agent's generated key for loopback. The data directory treats it as no key.
    #[cfg(feature = "encryption")]
    fn local_keyring(self, keyring: gossip_core::Keyring) -> Self;
}

/// Private methods of [`Mesh`] for the key-value store.
pub trait MeshKeysExt<P: Address> {
    /// The log of changes, which begins with the first call or the first watch.
    fn change_log(&self) -> &Arc<ChangeLog<P>>;

    /// Calls `check` under the node's lock, so that it can test whether the store would accept a write, with
    /// [`KvMut::check`] and [`KvMut::check_update`]. `check` must not write, because this function neither checks the
    /// disk nor requests an append to the journal.
    fn check_writes<R>(&self, check: impl FnOnce(&mut KvMut<'_, P>) -> R) -> R;

    /// Checks that the disk accepts writes.
    ///
    /// # Errors
    /// If the disk is full, or has refused the last write.
    fn check_writable(&self) -> Result<()>;
}

/// Private methods of [`Mesh`].
pub trait MeshExt<P: Address> {
    /// Locks the member's state machine, for everything that has no method here. `f` must be quick, must not call this
    /// member, and must leave [`Services::poll`] to it.
    fn with<R>(&self, f: impl FnOnce(&mut Services<P>, &mut Node<P>, Instant) -> R) -> R;

    /// Keeps other members out of the data directory until the result is dropped, also after this one has ended. It is
    /// for an application that has files of its own there.
    fn hold_data_dir(&self) -> Box<dyn Send + Sync>;

    /// Adds a limit of the program to [`Mesh::limits`], for as long as the gauge lives.
    fn add_limit(&self, limit: Limit) -> Gauge;

    /// Tells the outcome of reading the configuration again. A refusal is a problem until a reload succeeds.
    fn report_reload(&self, has_succeeded: bool);

    /// Reports events that the program's handlers have missed. They are a problem for five minutes.
    fn report_dropped_events(&self, count: u64);

    /// Sets this member's value in an aggregate, or takes it out. Unlike [`Mesh::contribute`] it reports the node's own
    /// error.
    ///
    /// # Errors
    /// See [`AggregateError`].
    fn try_contribute(&self, name: &str, value: Option<&Contribution>) -> Result<(), AggregateError>;
}

impl<P: Address> MeshExt<P> for Mesh<P> {
    fn with<R>(&self, f: impl FnOnce(&mut Services<P>, &mut Node<P>, Instant) -> R) -> R {
        self.shared.services.with(f)
    }

    fn hold_data_dir(&self) -> Box<dyn Send + Sync> {
        Box::new(self.shared.disk.files())
    }

    fn add_limit(&self, limit: Limit) -> Gauge {
        self.shared.gauges.add(limit)
    }

    fn report_reload(&self, has_succeeded: bool) {
        self.with(|services, _, now| services.handle_reload(now, has_succeeded));
    }

    fn report_dropped_events(&self, count: u64) {
        self.with(|services, _, now| services.handle_dropped_events(now, count));
    }

    fn try_contribute(&self, name: &str, value: Option<&Contribution>) -> Result<(), AggregateError> {
        self.handle().with(|node, now| match value {
            Some(value) => node.aggregates_mut(now).contribute(name, value),
            None => node.aggregates_mut(now).withdraw(name),
        })
    }
}
