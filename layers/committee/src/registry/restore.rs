//! Restores the registry from a backup of its agreed keys.

use gossip_core::{Instant, Node, NodeId, Peer};

use super::{Agreed, Client, Keys, Registry};
use crate::refused::Refused;
use crate::requests::pending::Ticket;
use crate::signing::Faults;

impl Registry {
    /// Returns the highest fencing token or key version issued so far.
    pub fn last_token(&self) -> u64 {
        self.token
    }

    /// A registry with these keys, and without locks and proposals. `None` if the keys exceed a limit.
    pub fn with_keys(keys: impl IntoIterator<Item = (String, Agreed)>, last_token: u64) -> Option<Self> {
        let keys = Keys::collect(keys)?;
        let token = keys.iter().map(|(_, agreed)| agreed.version).fold(last_token, u64::max);
        // Counters in an encoded state have an upper limit.
        (token < 1 << 60).then(|| Self { keys, token, ..Self::default() })
    }
}

impl Client {
    /// Begins a new committee with this registry: see [`Committee::restore_from`](crate::Committee::restore_from).
    ///
    /// # Errors
    /// [`Refused::Members`], [`Refused::NoKey`].
    pub fn restore_from<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        registry: Registry,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<Ticket, Refused> {
        let highest = registry.token.max(self.committee.machine().map_or(0, Registry::last_token));
        let asked = self.committee.restore_from(node, now, registry, highest, members, faults)?;
        self.committee.follow(now, true);
        Ok(self.track_call(node, now, asked))
    }
}
