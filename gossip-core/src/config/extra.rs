//! Settings added after the first release. They have their own struct because new fields in `Config` would break
//! existing code.

/// Additional node settings for [`Node::set_extra`](crate::Node::set_extra). Create them with `ExtraConfig::default()`.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default, deny_unknown_fields))]
#[non_exhaustive]
pub struct ExtraConfig {
    /// The memory budget in bytes, covering the node and its heap allocations. The default, `None`, means no budget,
    /// and is written as 0 in configuration files.
    ///
    /// A budget can lower the limits in [`Config`](crate::Config) but never raises them, and it adds byte limits to
    /// stores and queues. The node rejects or drops data that does not fit, and reports or counts it. With the default
    /// datagram size, 128 000 bytes are enough for all protocols. `docs/memory.md` describes how the budget is divided.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_or_zero"))]
    pub memory: Option<usize>,
}

impl ExtraConfig {
    /// Sets [`Self::memory`].
    #[must_use]
    pub fn with_memory(mut self, bytes: usize) -> Self {
        self.memory = Some(bytes);
        self
    }
}
