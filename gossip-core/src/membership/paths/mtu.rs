//! Sends the pings for path MTU discovery. The algorithm is in [`crate::path::size`].

use crate::event::Event;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Intent, Membership};
use crate::path::size::{SHORT, Step};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::{Writer, tag};

impl<P: Peer> Membership<P> {
    /// Records that a datagram of `len` bytes exceeded the path MTU to a peer.
    pub(crate) fn handle_too_large(&self, cx: &mut Cx<'_, P>, peer: &P, len: usize) {
        if len > SHORT && cx.table.paths.sizes.mark_narrow(cx.now, peer) {
            cx.events.push(Event::NarrowPath { peer: peer.clone() });
        }
    }

    /// Probes the path MTU to a member that does not acknowledge large packets.
    pub(in crate::membership) fn probe_path(&mut self, cx: &mut Cx<'_, P>) {
        let target = cx.table.mtu_probe_target.take().and_then(|row| cx.table.get(row));
        if let Some(to) = target.filter(|row| row.status.is_live()).map(|row| row.addr.clone())
            && !cx.table.paths.sizes.is_narrow(cx.now, &to)
        {
            self.size_prober.begin(cx.now, to, || cx.rng.u32());
        }

        let Some(peer) = self.size_prober.due(cx.now) else { return };
        let wait =
            cx.table.find_addr(peer).map(|row| cx.table.response_timeout(row).max(cx.config.membership.probe_timeout));
        // On a path without random packet loss, three lost probes show that the packet is too large (RFC 8899, section
        // 5.1.2: MAX_PROBES).
        let enough = cx.table.loss.significant_streak() - 1;
        match self.size_prober.step(enough, wait.map(|wait| cx.now + wait)) {
            Step::Ping { to, long, short } => {
                let to = Target::to(to);
                self.intents.push(cx.stats, to.clone(), Intent::PathProbe(long));
                let ping = Intent::Ping { number: short, promise: 0 };
                self.intents.push(cx.stats, Target { max_len: Some(SHORT as u32), ..to }, ping);
            }
            Step::Narrow(peer) => self.handle_too_large(cx, &peer, cx.config.transport.datagram_mtu),
            Step::Undecided => {}
        }
    }

    /// Pads a ping to the maximum datagram size.
    pub(in crate::membership) fn write_padding(packet: &mut Writer<'_>) {
        // The tag and the length take three bytes.
        let room = packet.room().saturating_sub(3);
        _ = packet.section(tag::PADDING, |w| (0..room).try_for_each(|_| w.u8(0)));
    }
}

impl<P: Peer> crate::membership::Table<P> {
    /// Requests a path MTU probe, because a large packet to this member has not been acknowledged.
    #[cfg_attr(
        not(any(feature = "broadcast", feature = "direct")),
        allow(dead_code, reason = "membership sends none that is acknowledged")
    )]
    pub(crate) fn request_mtu_probe(&mut self, row: MemberIndex) {
        self.mtu_probe_target = Some(row);
    }
}
