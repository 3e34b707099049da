//! Path MTU discovery (RFC 8899, restricted to two sizes).
//!
//! A *narrow* path, such as a nested tunnel, cannot carry full-size datagrams. The operating system may report this, or
//! the datagrams may be dropped silently. If large packets to a member go unacknowledged, the path is probed with a
//! full-size ping. Each probe is paired with a small ping, so that an outage is not mistaken for a small MTU.

use core::time::Duration;

use gossip_collections::map::BTreeMap;

use crate::peer::Peer;
use crate::time::Instant;

/// Target datagram size on a narrow path. This is also the lowest valid `transport.datagram_mtu`.
pub(crate) const SHORT: usize = 508;
/// Time after which longer datagrams are tried again on a path (RFC 8899, section 5.1.1: PMTU_RAISE_TIMER).
const RAISE_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of narrow (small-MTU) paths tracked. At the limit, the oldest is evicted.
const MAX: usize = 256;

/// The paths known to be narrow, meaning that they cannot carry full-size datagrams. They are keyed by address, because
/// a contact (seed node) may not be a known member yet.
#[derive(Debug)]
pub(crate) struct PacketSizes<P> {
    /// The peers whose paths have a small MTU, and when each was detected.
    narrow: BTreeMap<P, Instant>,
}

/// Runs MTU probes, on one path at a time.
#[derive(Debug)]
pub(crate) struct Prober<P> {
    probe: Option<Probe<P>>,
}

/// An MTU probe in progress.
#[derive(Debug)]
struct Probe<P> {
    to: P,
    /// The sequence number that all full-size pings of this probe share. The small pings use the subsequent numbers.
    number: u32,
    sent: u32,
    /// Number of small pings that were acked.
    passed: u32,
    /// The latest attempt whose small ping was acked, counting from 1.
    last_passed: u32,
    due: Instant,
}

/// The next step of a probe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step<P> {
    /// Send a full-size ping with the sequence number `long`, and a small ping with the sequence number `short`.
    Ping { to: P, long: u32, short: u32 },
    /// Only the small pings were acked, so the path to this peer has a small MTU.
    Narrow(P),
    /// The probe has ended without a result.
    Undecided,
}

impl<P: Peer> PacketSizes<P> {
    pub(super) fn new() -> Self {
        Self { narrow: BTreeMap::new() }
    }

    /// Records that the path to a peer has a small MTU, and returns whether this is new information.
    pub(crate) fn mark_narrow(&mut self, now: Instant, peer: &P) -> bool {
        if self.narrow.len() >= MAX && !self.narrow.contains_key(peer) {
            let oldest = self.narrow.iter().min_by_key(|(_, since)| **since).map(|(peer, _)| peer.clone());
            oldest.map(|oldest| self.narrow.remove(&oldest));
        }
        self.narrow.insert(peer.clone(), now).is_none()
    }

    /// Whether datagrams to this peer are limited to [`SHORT`] bytes.
    pub(crate) fn is_narrow(&mut self, now: Instant, peer: &P) -> bool {
        if self.narrow.is_empty() {
            return false;
        }
        let is_narrow = self.narrow.get(peer).is_some_and(|since| now < *since + RAISE_TIMEOUT);
        if !is_narrow {
            self.narrow.remove(peer);
        }
        is_narrow
    }
}

impl<P: Peer> Prober<P> {
    pub(crate) fn new() -> Self {
        Self { probe: None }
    }

    /// Starts a probe, unless one is in progress.
    pub(crate) fn begin(&mut self, now: Instant, to: P, number: impl FnOnce() -> u32) {
        if self.probe.is_none() {
            self.probe = Some(Probe { to, number: number(), sent: 0, passed: 0, last_passed: 0, due: now });
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.probe.as_ref().map(|probe| probe.due)
    }

    /// Returns the probed peer if it is time to call [`Self::step`].
    pub(crate) fn due(&self, now: Instant) -> Option<&P> {
        self.probe.as_ref().filter(|probe| probe.due <= now).map(|probe| &probe.to)
    }

    /// Advances the probe. The path is narrow once `enough` small pings have been acked and no full-size ping has.
    /// `deadline` is the time for the next step, or `None` if the peer is gone.
    pub(crate) fn step(&mut self, enough: u32, deadline: Option<Instant>) -> Step<P> {
        let Some(mut probe) = self.probe.take() else { return Step::Undecided };
        if probe.passed >= enough {
            return Step::Narrow(probe.to);
        }
        let Some(deadline) = deadline.filter(|_| probe.sent < 2 * enough) else { return Step::Undecided };

        probe.sent += 1;
        probe.due = deadline;
        let ping =
            Step::Ping { to: probe.to.clone(), long: probe.number, short: probe.number.wrapping_add(probe.sent) };
        self.probe = Some(probe);
        ping
    }

    /// Handles the ack of a ping. Returns whether it belonged to the MTU probe.
    pub(crate) fn handle_answer(&mut self, number: u32) -> bool {
        let Some(probe) = &mut self.probe else { return false };
        match number.wrapping_sub(probe.number) {
            0 => self.probe = None,
            at if probe.last_passed < at && at <= probe.sent => {
                probe.passed += 1;
                probe.last_passed = at;
            }
            _ => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn narrow_paths_expire_and_are_bounded() {
        let at = |seconds: u64| Instant::from_micros(seconds * 1_000_000);
        let mut narrow = PacketSizes::new();
        (0..=MAX as u64).for_each(|peer| assert!(narrow.mark_narrow(at(peer), &peer)));
        assert!(!narrow.is_narrow(at(300), &0) && narrow.is_narrow(at(300), &1));
        assert!(!narrow.is_narrow(at(601), &1) && narrow.is_narrow(at(601), &2));
    }

    #[test]
    fn a_path_is_narrow_only_if_short_pings_pass_and_long_ones_do_not() {
        let probe = |answer: fn(u32, u32) -> Option<u32>| {
            let mut prober = Prober::new();
            prober.begin(Instant::ZERO, 7_u64, || u32::MAX - 1);
            loop {
                match prober.step(3, Some(Instant::ZERO)) {
                    Step::Ping { long, short, .. } => {
                        assert!(answer(long, short).is_none_or(|it| prober.handle_answer(it)));
                    }
                    end => return end,
                }
            }
        };
        assert_eq!(probe(|_, short| Some(short)), Step::Narrow(7));
        assert_eq!(probe(|long, _| Some(long)), Step::Undecided);
        assert_eq!(probe(|_, _| None), Step::Undecided);
    }
}
