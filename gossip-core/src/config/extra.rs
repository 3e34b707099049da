//! The settings that came after the first release. Unlike `Config`, their struct can grow.

/// Further settings of a node, for [`Node::set_extra`](crate::Node::set_extra). Start from the default.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default, deny_unknown_fields))]
#[non_exhaustive]
pub struct ExtraConfig {
    /// The memory budget in bytes, for the node and its heap. `None`, the default, means no budget; files have 0 for it.
    ///
    /// The budget lowers the limits of [`Config`](crate::Config), and never raises one. Stores and queues then count
    /// bytes, too. The node refuses or drops what does not fit, and reports or counts that. 128 000 bytes are enough for
    /// all protocols with the default datagrams. `docs/memory.md` has the shares.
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
