//! [`Machine`], the trait for a deterministic state machine that the committee replicates.

use gossip_core::NodeId;

use crate::wire::bytes::Reader;

/// The height and time of a decision, identical on all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// The number of the decision, from 1.
    pub height: u64,
    /// Decided time in milliseconds. It advances only with decisions, and never faster than real time.
    pub clock: u64,
}

/// A deterministic state machine replicated by the committee. Every member applies the same commands in the same order,
/// so an implementation must not depend on any other input.
pub trait Machine: Default {
    /// The result of a command, delivered to the member that submitted it.
    type Answer;
    /// A change that is reported to all members that apply the decision.
    type Event;

    /// Initialises the state of a new committee. Only the founder calls it, with its Unix time in milliseconds. The
    /// other members receive the result through [`Self::write`].
    fn handle_founding(&mut self, _unix_ms: u64) {}

    /// Called at the start of each decision. Handles every deadline that has passed.
    fn advance(&mut self, now: Moment, events: &mut Vec<Self::Event>);

    /// Applies a command of a member. Commands come from the network, so they may be invalid.
    fn apply(&mut self, now: Moment, from: NodeId, command: &[u8], events: &mut Vec<Self::Event>) -> Self::Answer;

    /// Returns the decided time at which a decision is needed even if no command is submitted.
    fn deadline(&self) -> Option<u64>;

    /// Serialises the whole state to `out`.
    fn write(&self, out: &mut Vec<u8>);

    /// Reads a state that [`Self::write`] wrote.
    fn read(reader: &mut Reader<'_>) -> Option<Self>;

    /// Returns what [`Self::apply`] would return for a read-only command, for [`crate::Committee::read`]. If it returns
    /// `None`, the command goes through consensus like any other.
    fn query(&self, _command: &[u8]) -> Option<Self::Answer> {
        None
    }

    /// Returns the approximate size of the state in bytes. It must be cheap and identical on all members. Larger states
    /// are snapshotted less often.
    fn size(&self) -> usize {
        0
    }

    /// Returns whether `len` more bytes of commands may exceed a limit that [`Self::extend`] raises.
    fn needs_extension(&self, _len: usize) -> bool {
        false
    }

    /// Raises the initial limits, once [`Machine::needs_extension`] holds. All members call it at the same height, and
    /// after loading a later state.
    fn extend(&mut self) {}
}
