//! How this node is connected to its cluster. The relay layer updates this state, and all protocols read it.

/// How this node reaches other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Connectivity {
    /// No relay was ever needed.
    #[default]
    Direct,
    /// This node has used a relay, or knows a member that needs one.
    Relayed,
    /// Datagrams get no responses, so only the stream transport, such as TCP, is usable.
    StreamOnly,
}

/// An event observed by the relay layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Observation {
    RelayNeeded,
    DatagramsFail,
    DatagramsPass,
}

impl Connectivity {
    /// Applies an observation. The state never returns to `Direct`, because a network that needed relays once may need
    /// them again.
    pub(crate) fn observe(&mut self, observation: Observation) {
        *self = match (*self, observation) {
            (_, Observation::DatagramsFail) => Self::StreamOnly,
            (Self::Direct, Observation::RelayNeeded) | (Self::StreamOnly, Observation::DatagramsPass) => Self::Relayed,
            (unchanged, _) => unchanged,
        };
    }

    pub(crate) fn uses_relays(self) -> bool {
        self != Self::Direct
    }

    pub(crate) fn lacks_datagrams(self) -> bool {
        self == Self::StreamOnly
    }
}
