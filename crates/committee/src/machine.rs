//! The state machine: a state that decided commands change.

use gossip_core::NodeId;

use crate::wire::bytes::Reader;

/// The moment of a decision, the same on all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// The number of the decision, from 1.
    pub height: u64,
    /// Milliseconds of decided time. It advances with decisions only, and never faster than a clock on the wall.
    pub clock: u64,
}

/// A deterministic state that the committee's decisions change. Every member applies the same commands in the same order,
/// so nothing here may depend on anything else.
pub trait Machine: Default {
    /// The answer to a command, for the member that asked.
    type Answer;
    /// A change that members are told about.
    type Event;

    /// Prepares the first state of a new committee. Only the founder calls it, with its Unix time in milliseconds. The
    /// other members get the result through [`Self::write`].
    fn handle_founding(&mut self, _unix_ms: u64) {}

    /// Begins a decision. Acts on every deadline that has passed.
    fn advance(&mut self, now: Moment, events: &mut Vec<Self::Event>);

    /// Applies a command of a member. Commands come from the network, so they may be invalid.
    fn apply(&mut self, now: Moment, from: NodeId, command: &[u8], events: &mut Vec<Self::Event>) -> Self::Answer;

    /// The decided time at which a decision is due even if nobody asks for one.
    fn deadline(&self) -> Option<u64>;

    /// Adds the whole state to `out`.
    fn write(&self, out: &mut Vec<u8>);

    /// Reads a state that [`Self::write`] wrote.
    fn read(reader: &mut Reader<'_>) -> Option<Self>;

    /// The answer that [`Self::apply`] would give to a command that changes nothing, for [`crate::Committee::read`].
    /// With `None` the command is decided as any other.
    fn query(&self, _command: &[u8]) -> Option<Self::Answer> {
        None
    }

    /// About the length of the state in bytes, the same on all members and cheap. A long state is copied less often.
    fn size(&self) -> usize {
        0
    }

    /// Whether commands of this length may exceed a limit that [`Self::extend`] raises.
    fn needs_extension(&self, _len: usize) -> bool {
        false
    }

    /// Raises the limits that members of version 0.1.1 apply. All members call it at the same height, and after they have
    /// read a later state. The committee decides that once it is needed and no such member takes part.
    fn extend(&mut self) {}
}
