//! Tests of the stream lane to members whose frames take a detour. They end the detour once a connection works.

use alloc::vec::Vec;
use core::time::Duration;

use super::Relay;
use super::route::{Way, Ways};
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Shortest time between two tries to connect to a member whose frames take a detour.
const TEST_PAUSE: Duration = Duration::from_secs(30);

/// The schedule of those tries for one member.
#[derive(Debug, Default)]
pub(super) struct StreamTests {
    allowed_from: Instant,
    next: Option<Instant>,
}

impl<P: Peer> Relay<P> {
    /// Handles frames that got no answer, and allows the next test at once. Returns whether they take a detour.
    pub(super) fn frame_lost(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) -> bool {
        if cx.table.live_row(row).is_none() {
            return false;
        }
        let is_relayed = matches!(self.way(cx.table, cx.now, row, Lane::Datagram), Way::Via(_));
        let stream = cx.table.stream_mut(row);
        if is_relayed && stream.is_doubted(cx.now) {
            // Pieces have failed too, and no test covers the connections of a relay.
            stream.handle_tested();
        } else {
            stream.handle_unanswered(cx.now);
        }
        self.ways(cx, row).stream_tests.allowed_from = cx.now;
        matches!(self.way(cx.table, cx.now, row, Lane::Stream), Way::Via(_))
    }

    /// Notes a frame that goes through a relay, or that goes or comes in pieces.
    pub(crate) fn frame_detoured(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, wait) = (cx.now, cx.config.membership.probe_timeout);
        let tests = &mut self.ways(cx, row).stream_tests;
        if tests.allowed_from <= now {
            // A test must not overtake this frame: sealed frames count only in their order.
            tests.next.get_or_insert(now + wait);
            tests.allowed_from = now + TEST_PAUSE;
        }
    }

    /// Tries a connection to the members whose frames take a detour although their datagrams go directly.
    pub(super) fn test_streams(&mut self, cx: &mut Cx<'_, P>) {
        let is_due = |ways: &mut Ways<P>| ways.stream_tests.next.take_if(|at| *at <= cx.now).is_some();
        let due: Vec<MemberIndex> =
            self.routes.iter_mut().filter_map(|(row, ways)| is_due(ways).then_some(*row)).collect();
        for row in due {
            if let Way::At(addr, Lane::Datagram) = self.way(cx.table, cx.now, row, Lane::Datagram) {
                self.test(cx, row, Way::At(addr, Lane::Stream), 0);
            }
        }
    }
}
