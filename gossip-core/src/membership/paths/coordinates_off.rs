//! A stub for builds without the `coordinates` feature, in which no member has a network coordinate.

use core::time::Duration;

use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::wire::membership::{Coordinate, Ping};

/// An uninhabited type, because no coordinates exist in this build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PackedCoordinate {}

impl PackedCoordinate {
    pub(super) fn is_reliable(self) -> bool {
        match self {}
    }

    pub(in crate::membership) fn round_trip(self, _: Self) -> Duration {
        match self {}
    }
}

#[derive(Debug)]
pub(in crate::membership) struct Coordinates;

impl Coordinates {
    pub(in crate::membership) fn new() -> Self {
        Self
    }

    pub(in crate::membership) fn is_due_in_ack(&self, _: Ping) -> bool {
        false
    }

    pub(in crate::membership) fn mark_rtt_measured(&mut self, _: MemberIndex) {}

    pub(in crate::membership) fn learn<P>(&mut self, _: &mut Table<P>, _: MemberIndex, _: Coordinate) {}

    /// Returns a placeholder, which is never sent.
    pub(in crate::membership) fn coordinate(&self) -> Coordinate {
        Coordinate { position: [0; 3], height: 0, error: u8::MAX }
    }
}
