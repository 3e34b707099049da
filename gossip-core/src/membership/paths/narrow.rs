//! Paths that do not carry datagrams of the usual length, such as a tunnel within a tunnel. The operating system may
//! report this, or the datagrams may vanish. If long packets to a member stay unacknowledged, a ping of full length
//! probes the path (packetization layer path MTU discovery, RFC 8899, with two lengths). A short ping goes with
//! each probe, so that an outage is not taken for a narrow path.

use core::time::Duration;

use gossip_collections::BTreeMap;

use crate::event::Event;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Intent, Membership};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::{Writer, tag};

/// Maximum length of datagrams on such a path, where possible. It is the minimum of `transport.datagram_mtu`.
pub(crate) const SHORT: usize = 508;
/// Time after which longer datagrams are tried again on a path (RFC 8899, section 5.1.1: PMTU_RAISE_TIMER).
const LIFE: Duration = Duration::from_secs(600);
/// Maximum number of paths remembered. At the limit the oldest one is forgotten.
const MAX: usize = 256;

/// Known narrow paths, and the probe of another one.
#[derive(Debug)]
pub(in crate::membership) struct Narrow<P> {
    /// Peers at the other ends of narrow paths, and since when that is known.
    paths: BTreeMap<P, Instant>,
    probe: Option<Probe<P>>,
}

/// Probe of one path with pings of full length.
#[derive(Debug)]
struct Probe<P> {
    to: P,
    /// Number of the long pings. The short ones have the next numbers.
    number: u32,
    sent: u32,
    /// Number of short pings that were answered, and the try of the last one.
    passed: u32,
    last_passed: u32,
    due: Instant,
}

impl<P: Peer> Narrow<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { paths: BTreeMap::new(), probe: None }
    }

    /// Notes a narrow path. Returns whether it is new.
    fn insert(&mut self, now: Instant, peer: &P) -> bool {
        if self.paths.len() >= MAX && !self.paths.contains_key(peer) {
            let oldest = self.paths.iter().min_by_key(|(_, since)| **since).map(|(peer, _)| peer.clone());
            oldest.map(|oldest| self.paths.remove(&oldest));
        }
        self.paths.insert(peer.clone(), now).is_none()
    }

    fn contains(&mut self, now: Instant, peer: &P) -> bool {
        if self.paths.is_empty() {
            return false;
        }
        let narrow = self.paths.get(peer).is_some_and(|since| now < *since + LIFE);
        if !narrow {
            self.paths.remove(peer);
        }
        narrow
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.probe.as_ref().map(|probe| probe.due)
    }
}

impl<P: Peer> Membership<P> {
    /// Whether datagrams to this peer have to be short.
    pub(crate) fn is_narrow(&mut self, now: Instant, peer: &P) -> bool {
        self.narrow.contains(now, peer)
    }

    /// Notes that a datagram of this length did not fit the path to a peer.
    pub(crate) fn too_large(&mut self, cx: &mut Cx<'_, P>, peer: &P, len: usize) {
        if len > SHORT && self.narrow.insert(cx.now, peer) {
            cx.events.push(Event::NarrowPath { peer: peer.clone() });
        }
    }

    /// Probes the path to a member that does not acknowledge long packets. One path is probed at a time.
    pub(in crate::membership) fn probe_path(&mut self, cx: &mut Cx<'_, P>) {
        let doubted = cx.table.take_doubted_path();
        let doubted = doubted.filter(|row| cx.table.get(*row).is_some_and(|row| row.status.is_live()));
        if let Some(row) = doubted.filter(|_| self.narrow.probe.is_none()) {
            let to = cx.table.row(row).addr.clone();
            if !self.narrow.contains(cx.now, &to) {
                self.narrow.probe =
                    Some(Probe { to, number: cx.rng.u32(), sent: 0, passed: 0, last_passed: 0, due: cx.now });
            }
        }
        let Some(probe) = self.narrow.probe.as_mut().filter(|probe| probe.due <= cx.now) else { return };
        // Three probes suffice where nothing else is lost (RFC 8899, section 5.1.2: MAX_PROBES).
        let enough = cx.table.loss.unlikely() - 1;
        let goes_on = probe.passed < enough && probe.sent < 2 * enough;
        if let Some(row) = cx.table.find_addr(&probe.to).filter(|_| goes_on) {
            probe.sent += 1;
            probe.due = cx.now + cx.table.patience(row).max(cx.config.membership.probe_timeout);
            let (to, number) = (Target::to(probe.to.clone()), probe.number);
            self.intents.push(cx.stats, to.clone(), Intent::PathProbe(number));
            let short = Intent::Ping { number: number.wrapping_add(probe.sent), promise: 0 };
            self.intents.push(cx.stats, Target { max_len: Some(SHORT as u32), ..to }, short);
            return;
        }
        if let Some(probe) = self.narrow.probe.take().filter(|probe| probe.passed >= enough) {
            self.too_large(cx, &probe.to, cx.config.transport.datagram_mtu);
        }
    }

    /// Handles the answer to a ping. Returns whether the ping probed a path.
    pub(in crate::membership) fn path_answered(&mut self, number: u32) -> bool {
        let Some(probe) = &mut self.narrow.probe else { return false };
        match number.wrapping_sub(probe.number) {
            0 => self.narrow.probe = None,
            at if probe.last_passed < at && at <= probe.sent => {
                (probe.passed, probe.last_passed) = (probe.passed + 1, at);
            }
            _ => return false,
        }
        true
    }

    /// Pads a ping to the full length.
    pub(in crate::membership) fn write_padding(packet: &mut Writer<'_>) {
        // The tag and the length take three bytes.
        let room = packet.room().saturating_sub(3);
        _ = packet.section(tag::PADDING, |w| (0..room).try_for_each(|_| w.u8(0)));
    }
}

impl<P: Peer> crate::membership::Table<P> {
    /// Notes that a long packet to this member stays unacknowledged.
    #[cfg_attr(
        not(any(feature = "broadcast", feature = "direct")),
        allow(dead_code, reason = "membership sends none that is acknowledged")
    )]
    pub(crate) fn doubt_path(&mut self, row: MemberIndex) {
        self.doubted_path = Some(row);
    }

    fn take_doubted_path(&mut self) -> Option<MemberIndex> {
        self.doubted_path.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_narrow_for_a_while_and_as_many_are_known_as_may_be() {
        let at = |seconds: u64| Instant::from_micros(seconds * 1_000_000);
        let mut narrow = Narrow::new();
        (0..=MAX as u64).for_each(|peer| assert!(narrow.insert(at(peer), &peer)));
        assert!(!narrow.contains(at(300), &0) && narrow.contains(at(300), &1));
        assert!(!narrow.contains(at(601), &1) && narrow.contains(at(601), &2));
    }
}
