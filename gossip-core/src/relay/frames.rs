//! The lane of frames. Datagrams may pass where connections do not, and a connection may be dead long before the
//! transport knows. A frame then goes in pieces as datagrams.

use alloc::vec::Vec;
use core::time::Duration;

use super::Relay;
use super::route::{Way, Ways};
use crate::lane::Lane;
use crate::membership::{MemberIndex, Table};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// How long frames go in pieces after one was lost. By then the transport has reported a dead connection.
const DOUBT: Duration = Duration::from_secs(10);
/// Shortest time between two tries to connect to a member whose frames take a detour.
const TEST_PAUSE: Duration = Duration::from_secs(30);

/// What is known about the frames to one member.
#[derive(Debug, Default)]
pub(super) struct Frames {
    in_pieces_until: Instant,
    /// A loss before this time belongs to an earlier choice.
    judged_from: Instant,
    tests_from: Instant,
    test_at: Option<Instant>,
}

impl Frames {
    /// Notes that a connection works.
    pub(super) fn trust(&mut self) {
        self.in_pieces_until = Instant::ZERO;
    }
}

impl<P: Peer> Relay<P> {
    /// The lane to prefer for a packet to a member that was made for `lane`.
    pub(crate) fn lane(&self, table: &Table<P>, now: Instant, row: MemberIndex, lane: Lane) -> Lane {
        let is_doubted = || self.known(table, row).is_some_and(|ways| now < ways.frames.in_pieces_until);
        if lane == Lane::Stream && is_doubted() { Lane::Datagram } else { lane }
    }

    /// Changes the lane, because frames get no answer. Pieces may fail too: one lost datagram spoils the frame.
    pub(super) fn frame_lost(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        if cx.table.live_row(row).is_none() {
            return;
        }
        let (now, wait) = (cx.now, cx.config.membership.probe_interval);
        let frames = &mut self.ways(cx, row).frames;
        if frames.judged_from <= now {
            frames.in_pieces_until = if now < frames.in_pieces_until { now } else { now + DOUBT };
            (frames.judged_from, frames.tests_from) = (now + wait * 3 / 4, now);
        }
    }

    /// Notes a frame that goes in pieces or through a relay.
    pub(crate) fn frame_detoured(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, wait) = (cx.now, cx.config.membership.probe_timeout);
        let frames = &mut self.ways(cx, row).frames;
        if frames.tests_from <= now {
            // A test must not overtake this frame: sealed frames count only in their order.
            (frames.tests_from, frames.test_at) = (now + TEST_PAUSE, Some(now + wait));
        }
    }

    /// Tries a connection to the members whose frames take a detour although their datagrams go directly.
    pub(super) fn test_streams(&mut self, cx: &mut Cx<'_, P>) {
        let is_due = |ways: &mut Ways<P>| ways.frames.test_at.take_if(|at| *at <= cx.now).is_some();
        let due: Vec<MemberIndex> =
            self.routes.iter_mut().filter_map(|(row, ways)| is_due(ways).then_some(*row)).collect();
        for row in due {
            if let Way::At(addr, Lane::Datagram) = self.way(cx.table, cx.now, row, Lane::Datagram) {
                self.test(cx, row, Way::At(addr, Lane::Stream), 0);
            }
        }
    }
}
