//! Restores direct stream connections.
//!
//! When a member's stream frames are being relayed or fragmented into datagrams, this module periodically tries to
//! connect to the member. It ends that *detour* once a connection works.

use alloc::vec::Vec;
use core::time::Duration;

use super::Relay;
use super::route::{NextHop, PeerRoutes};
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Minimum interval between connection attempts to a member whose stream frames are being relayed or fragmented.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// The schedule of connection attempts for one member.
#[derive(Debug, Default)]
pub(super) struct StreamProbes {
    allowed_from: Instant,
    next: Option<Instant>,
}

impl<P: Peer> Relay<P> {
    /// Handles a report that a member is not acknowledging frames, and allows the next connection probe immediately.
    /// Returns whether frames to that member are now relayed or fragmented.
    pub(super) fn frame_lost(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) -> bool {
        if cx.table.live_row(row).is_none() {
            return false;
        }
        let is_relayed = matches!(self.next_hop(cx.table, cx.now, row, Lane::Datagram), NextHop::Relay(_));
        let stream = cx.table.stream_mut(row);
        if is_relayed && stream.is_unresponsive(cx.now) {
            // The frames were already being sent through the relay as fragments, and were still lost. No connection
            // test will end the fragmentation, because relayed paths are never tested, so switch back to the stream
            // lane now.
            stream.handle_tested();
        } else {
            stream.handle_unanswered(cx.now);
        }
        self.routes_mut(cx, row).stream_probes.allowed_from = cx.now;
        matches!(self.next_hop(cx.table, cx.now, row, Lane::Stream), NextHop::Relay(_))
    }

    /// Records that a frame was relayed, or was sent or received in fragments.
    pub(crate) fn record_frame_detour(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let (now, wait) = (cx.now, cx.config.membership.probe_timeout);
        let tests = &mut self.routes_mut(cx, row).stream_probes;
        if tests.allowed_from <= now {
            // Delay the probe so that it does not overtake this frame, because encrypted frames are accepted only in
            // order.
            tests.next.get_or_insert(now + wait);
            tests.allowed_from = now + PROBE_INTERVAL;
        }
    }

    /// Tries to connect to members that are directly reachable by datagram, but whose stream frames are relayed or
    /// fragmented.
    pub(super) fn probe_streams(&mut self, cx: &mut Cx<'_, P>) {
        let is_due = |routes: &mut PeerRoutes<P>| routes.stream_probes.next.take_if(|at| *at <= cx.now).is_some();
        let due: Vec<MemberIndex> =
            self.routes.iter_mut().filter_map(|(row, routes)| is_due(routes).then_some(*row)).collect();
        for row in due {
            if let NextHop::Direct(addr, Lane::Datagram) = self.next_hop(cx.table, cx.now, row, Lane::Datagram) {
                self.probe(cx, row, NextHop::Direct(addr, Lane::Stream), 0);
            }
        }
    }
}
