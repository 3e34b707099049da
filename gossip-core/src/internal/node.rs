//! Private methods for membership, diagnostics and leaving.

use core::time::Duration;

use crate::error::CommandError;
use crate::event_queue::{Limits, Loss};
use crate::identity::NodeId;
use crate::peer::Peer;
use crate::time::Instant;

/// Private methods of [`Node`](crate::Node).
pub trait NodeExt<P: Peer> {
    /// Joins through `contact`, but afterwards retries it only while this node has no peers.
    fn join_once(&mut self, now: Instant, contact: P) -> Result<(), CommandError>;

    /// Tests whether another node responds at the advertised address, if this node has no peers. A driver calls this
    /// when a contact resolves to that address, but its socket is not bound to it.
    fn test_own_address(&mut self, now: Instant);

    /// Sets the relay limit to zero permanently, for a transport that accepts packets only from their original sender.
    fn disable_relaying(&mut self);

    /// Sends one more join request to a contact (seed node) that was passed to [`Node::join`](crate::Node::join)
    /// earlier. A failure is not reported.
    ///
    /// If the contact belongs to another cluster, the two clusters merge only if this node has never seen a member at
    /// that address.
    fn retry_join(&mut self, now: Instant, contact: &P);

    /// Like [`Self::retry_join`], for a contact that may have restarted and lost its state.
    ///
    /// If the contact belongs to another cluster, this method merges the two clusters whenever `retry_join` would. It
    /// also merges them if the response comes from a member that this node remembers, or is encrypted with this node's
    /// keyring.
    fn rejoin(&mut self, now: Instant, contact: &P);

    /// Replaces the JSON object with the name and the tags. The application's metadata is unchanged.
    ///
    /// # Errors
    /// See [`Node::set_metadata`](crate::Node::set_metadata). The limit in the error is the space that remains for
    /// `object`.
    fn set_profile(&mut self, now: Instant, object: &[u8]) -> Result<(), CommandError>;

    /// Returns the number of members that count towards a majority.
    fn counted_members(&self) -> usize;

    /// Returns whether this node can reach all members that count towards a majority.
    fn hears_all(&self) -> bool;

    /// Returns the number of members from a restored snapshot that this node is still trying to reach. The node retries
    /// at most 128 such members, and gives up after `membership.forget_after`.
    fn absent_members(&self) -> usize;

    /// Returns whether members without a key pair are accepted, or `None` if this node has no key pair itself.
    #[cfg(feature = "identities")]
    fn takes_unsigned(&self) -> Option<bool>;

    /// Tests the direct path to a live member immediately, and stops using a relay if the direct path works. The member
    /// records the arrival of the test even if its reply is lost; see [`Self::tested_by`].
    fn test_direct_path(&mut self, now: Instant, id: NodeId);

    /// Returns when a path test from a member last arrived directly, rather than through a relay. The node remembers
    /// that time for at least 30 seconds.
    fn tested_by(&self, id: NodeId) -> Option<Instant>;

    /// Returns the total duration of this process's pauses, counting only those of at least a second. Each is measured
    /// from the first timer that it delayed.
    fn paused(&self) -> Duration;

    /// Returns the total time reported through [`Node::handle_sleep`](crate::Node::handle_sleep), so that other layers
    /// can adjust their own expiry times.
    fn slept(&self) -> Duration;

    /// Returns the limits of the event queue, so that a driver can apply them to its own queues.
    fn event_limits(&self) -> Limits;

    /// Returns the details of the most recently polled `Event::Lagged`.
    fn last_loss(&self) -> &Loss;

    /// Returns the number of publishers whose sequence numbers this node remembers, including former members.
    #[cfg(feature = "broadcast")]
    fn known_publishers(&self) -> usize;
}

/// Variants of [`Node::hand_over`](crate::Node::hand_over) that have a deadline.
#[cfg(any(feature = "broadcast", feature = "kv"))]
pub trait NodeHandOverExt {
    /// Like [`Node::hand_over`](crate::Node::hand_over), for a node that is about to leave. From now on, the node
    /// rejects writes and broadcast messages, so the hand-over covers all that it will ever have accepted. Other
    /// commands still work.
    ///
    /// While anything is unconfirmed, the hand-over retries until `deadline`, even if its peers are silent or down. It
    /// gives up sooner only if they have all left. [`Node::leave`](crate::Node::leave) waits for it.
    fn drain(&mut self, now: Instant, deadline: Instant);

    /// Like [`Node::hand_over`](crate::Node::hand_over), for a node that keeps running.
    ///
    /// The hand-over retries even if the node has no peers, and ends at `deadline` at the latest. Starting to leave
    /// before `deadline` does not stop those retries.
    fn flush(&mut self, now: Instant, deadline: Instant);
}

/// Private methods of [`Members`](crate::Members).
pub trait MembersExt {
    /// Whether a member accepts direct messages, as far as this node knows. A member that runs only the membership
    /// protocol announces otherwise when it receives one.
    fn accepts_direct_messages(&self, id: NodeId) -> bool;

    /// Whether a member has a key-value store, as far as this node knows.
    fn has_store(&self, id: NodeId) -> bool;
}
