//! Applies an [`ExtraConfig`] to a new node.

use super::Node;
use crate::budget::Budget;
use crate::config::{ConfigError, ExtraConfig};
use crate::event_queue::{Limits, Loss};
use crate::peer::Peer;

impl<P: Peer> Node<P> {
    /// Applies additional settings, such as a memory budget. Call it once, immediately after [`Node::new`] or
    /// [`Node::minimal`].
    ///
    /// A memory budget lowers some limits in the configuration. [`Node::config`] returns the lowered values, which may
    /// be below the ranges that [`Node::new`] accepts.
    ///
    /// ```
    /// # use gossip_core::{Config, ExtraConfig, Identity, Instant, Node, NodeId};
    /// # let me = Identity::new(NodeId::from_name("a"), 1);
    /// let mut node = Node::new(me, 1_u64, Config::lan(), [1; 32], Instant::ZERO)?;
    /// node.set_extra(&ExtraConfig::default().with_memory(4_000_000))?;
    /// # Ok::<(), gossip_core::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// Returns an error if the budget is too small, or if the node already has members, keys, a keyring or a budget.
    pub fn set_extra(&mut self, extra: &ExtraConfig) -> Result<(), ConfigError> {
        let Some(memory) = extra.memory else { return Ok(()) };
        if self.is_in_use() {
            return Err(ConfigError { field: "extra.memory", must: "be set once, before the node is used" });
        }
        let shared = &mut self.shared;
        shared.budget = Budget::divide(memory, &mut shared.config)?;
        shared.events.limits.bytes = shared.budget.events;

        self.membership.keep_to(&shared.budget);
        self.relay.keep_to(&shared.budget);
        #[cfg(feature = "direct")]
        self.direct.keep_to(&shared.budget);
        #[cfg(feature = "broadcast")]
        self.broadcast.keep_to(&shared.budget);
        #[cfg(feature = "kv")]
        self.averages.keep_to(&shared.budget);
        #[cfg(feature = "kv")]
        self.kv.keep_to(&shared.cx(shared.now));
        Ok(())
    }

    fn is_in_use(&self) -> bool {
        #[cfg(feature = "sealed")]
        if self.seal.is_some() {
            return true;
        }
        #[cfg(feature = "kv")]
        if self.kv().revision() > 0 || self.kv.tracking.is_some() {
            return true;
        }
        self.shared.budget.is_set() || self.shared.table.len() > 1
    }

    /// Returns whether this replica is incomplete because it has reached one of its limits and rejected keys from other
    /// members. If so, a key that is missing here may still exist in the cluster.
    #[cfg(feature = "kv")]
    pub fn has_refused_keys(&self) -> bool {
        self.kv.has_refused_keys()
    }

    /// Returns whether the key-value store has rejected keys and still has no capacity for a value of the maximum size.
    #[cfg(feature = "kv")]
    #[doc(hidden)]
    pub fn lacks_memory_for_keys(&self) -> bool {
        let longest = self.shared.budget.value.min(self.shared.config.kv.max_value);
        self.has_refused_keys() && !self.kv.has_capacity_for_remote(&self.shared.budget, longest)
    }

    /// Returns the number of bytes that live keys use and the number that the memory budget allots to them, or `None`
    /// if there is no budget.
    #[cfg(feature = "kv")]
    #[doc(hidden)]
    pub fn memory_of_keys(&self) -> Option<(usize, usize)> {
        self.shared.budget.is_set().then(|| (self.kv.store.size().bytes, self.shared.budget.keys))
    }

    /// Returns the limits of the event queue, so that a driver can apply them to its own queues.
    #[doc(hidden)]
    pub fn event_limits(&self) -> Limits {
        self.shared.events.limits
    }

    /// Returns the details of the most recently polled `Event::Lagged`.
    #[doc(hidden)]
    pub fn last_loss(&self) -> &Loss {
        self.shared.events.last_loss()
    }
}
