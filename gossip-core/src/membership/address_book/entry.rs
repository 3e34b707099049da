//! An entry of the address book: where the address comes from, and who is there.

use crate::membership::table::row::Status;
use crate::time::Instant;

/// The reason to keep an address. A later source in this list outranks an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AddressSource {
    /// A restored snapshot lists it.
    Snapshot,
    /// A contact's name has moved there, possibly to another cluster.
    MovedName,
    /// The application has named it. It is asked again only while this node is alone.
    Fallback,
    /// A contact's name resolves to it.
    Name,
    /// It was passed to [`Node::join`](crate::Node::join).
    Join,
}

impl AddressSource {
    pub(super) fn is_name(self) -> bool {
        matches!(self, Self::Name | Self::MovedName)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// No member was seen there.
    Unmet,
    /// A member was there before this node's restart.
    Remembered,
    /// A live member is there, or has responded from there.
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
    /// When the state began.
    pub(super) since: Instant,
    pub(super) asked_at: Instant,
    /// Whether the application has heard that its join failed. It then hears of a later success, too.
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

    /// Whether the application wants this node to be in the cluster at this address.
    pub(super) fn is_named(&self) -> bool {
        self.source >= AddressSource::Fallback
    }

    /// Whether this run has seen a member there.
    pub(crate) fn was_met(&self) -> bool {
        !matches!(self.state, State::Unmet | State::Remembered)
    }

    pub(crate) fn missing_since(&self) -> Option<Instant> {
        (self.state != State::Member).then_some(self.since)
    }
}
