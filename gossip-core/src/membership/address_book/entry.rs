//! Address book entries, which record where an address came from and whether a member has been seen there.

use crate::membership::table::row::Status;
use crate::time::Instant;

/// The reason why an address is in the book. Later variants take precedence over earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AddressSource {
    /// The address was listed in a restored snapshot.
    Snapshot,
    /// A contact's DNS name has changed to resolve to this address, which may belong to another cluster.
    MovedName,
    /// The application supplied the address, but this node retries it only while it has no peers.
    Fallback,
    /// A contact's DNS name resolves to this address.
    Name,
    /// The address was passed to [`Node::join`](crate::Node::join).
    Join,
}

impl AddressSource {
    pub(super) fn is_name(self) -> bool {
        matches!(self, Self::Name | Self::MovedName)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// No member has been seen at the address.
    Unseen,
    /// A member had the address before this node restarted.
    Remembered,
    /// A live member has the address, or has responded from it.
    Member,
    Down,
    Left,
}

impl From<Status> for State {
    fn from(status: Status) -> Self {
        match status {
            Status::Alive | Status::Suspect => Self::Member,
            Status::Down => Self::Down,
            Status::Left => Self::Left,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(super) source: AddressSource,
    pub(super) state: State,
    /// When the entry entered its current state.
    pub(super) since: Instant,
    pub(super) asked_at: Instant,
    /// Whether a failed join has been reported to the application. If so, a later success is reported too.
    pub(super) has_failed: bool,
}

impl Entry {
    pub(super) fn new(now: Instant, source: AddressSource, state: State) -> Self {
        Self { source, state, since: now, asked_at: now, has_failed: false }
    }

    pub(super) fn set_state(&mut self, now: Instant, state: State) {
        if core::mem::replace(&mut self.state, state) != state {
            self.since = now;
            self.asked_at = now;
        }
    }

    /// Whether the application asked this node to join the cluster at this address.
    pub(super) fn is_named(&self) -> bool {
        self.source >= AddressSource::Fallback
    }

    /// Whether a member has been seen at the address since this node started.
    pub(crate) fn was_seen(&self) -> bool {
        !matches!(self.state, State::Unseen | State::Remembered)
    }

    pub(crate) fn missing_since(&self) -> Option<Instant> {
        (self.state != State::Member).then_some(self.since)
    }
}
