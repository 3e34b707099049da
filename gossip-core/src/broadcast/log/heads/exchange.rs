//! Anti-entropy for the heads, which record each publisher's first and last sequence numbers.
//!
//! Membership probes periodically carry a fingerprint of all heads. The heads are grouped into hash buckets. A member
//! whose own fingerprint differs responds with one hash per bucket, and receives the heads in the buckets that differ.
//! A lost packet only delays the exchange by one round.

use core::time::Duration;

use gossip_collections::backoff;

use super::table::Heads;
use crate::identity::Identity;
use crate::random::Rng;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;
use crate::wire::heads::BUCKETS;
use crate::wire::{Item as _, Writer, tag};

/// Minimum interval at which this node sends its fingerprint.
const INTERVAL: Duration = Duration::from_secs(30);
/// Once a fingerprint is due, each probe carries it with a probability of `1 / PROBES_PER_DRAW`.
///
/// Probes follow a fixed schedule, so without this randomisation some members would never receive a fingerprint.
const PROBES_PER_DRAW: u32 = 4;
/// Minimum time between two comparisons of fingerprints. Computing the local fingerprint scans the whole table of
/// heads.
const COMPARISON_PAUSE: Duration = Duration::from_secs(1);
/// Maximum backoff exponent for repeated requests. Requests back off while the difference between the two members'
/// fingerprints stays the same.
const MAX_DOUBLINGS: u32 = 5;

#[derive(Debug, Default)]
pub(crate) struct Exchange {
    announce_at: Instant,
    /// State of the pseudo-random sequence that selects which membership probes carry the fingerprint.
    draw: u32,
    /// Whether this node may answer a request for its heads. It answers at most one request per fingerprint that it
    /// sends.
    may_respond: bool,
    compare_at: Instant,
    /// The member to which the last request was sent.
    asked: Option<Identity>,
    /// The XOR of the two fingerprints that caused the last request.
    difference: u32,
    /// Number of consecutive requests that were repeated for the same `difference`. It sets the backoff.
    repeats: u32,
    /// The earliest time at which the same `difference` may cause another request.
    repeat_at: Instant,
}

/// The unsent remainder of a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Response {
    /// One bit for each hash bucket whose contents differ between the two members.
    buckets: u32,
    /// Index of the next head to send, among the heads in the differing buckets. The index wraps around.
    next: usize,
    left: usize,
}

impl Exchange {
    pub(crate) fn write_fingerprint_if_due(&mut self, now: Instant, heads: &Heads, packet: &mut Writer<'_>) {
        if heads.is_empty() {
            self.announce_at = now + INTERVAL;
        }
        if now < self.announce_at {
            return;
        }
        self.draw = ShortId::of(self.draw, now.as_micros()).0;
        if self.draw.is_multiple_of(PROBES_PER_DRAW)
            && packet.section(tag::HEAD_DIGEST, |w| w.u32(heads.fingerprint())).is_ok()
        {
            self.announce_at = now + INTERVAL;
            self.may_respond = true;
        }
    }

    /// Returns whether to request the heads of the member with this fingerprint.
    pub(crate) fn handle_fingerprint(&mut self, now: Instant, heads: &Heads, from: Identity, fingerprint: u32) -> bool {
        if now < self.compare_at {
            return false;
        }
        self.compare_at = now + COMPARISON_PAUSE;

        // A difference can be permanent, for example if the member stores fewer heads, so back off if it recurs.
        let difference = heads.fingerprint() ^ fingerprint;
        let is_repeated = difference == self.difference;
        if difference == 0 || is_repeated && now < self.repeat_at {
            return false;
        }
        self.difference = difference;
        self.repeats = if is_repeated { self.repeats.saturating_add(1) } else { 0 };
        self.repeat_at = now + backoff(INTERVAL / 2, self.repeats, MAX_DOUBLINGS);
        self.asked = Some(from);
        true
    }

    pub(crate) fn has_asked(&self, member: Identity) -> bool {
        self.asked == Some(member)
    }

    pub(crate) fn handle_request(&mut self, rng: &mut Rng, heads: &Heads, theirs: &[u32; BUCKETS]) -> Option<Response> {
        if !core::mem::take(&mut self.may_respond) {
            return None;
        }
        let mine = heads.bucket_hashes();
        let buckets = (0..BUCKETS).filter(|at| mine[*at] != theirs[*at]).fold(0, |bits, at| bits | 1 << at);

        // Start at a random head. Otherwise, a small packet queue on the path would drop the same heads, at the end of
        // a long response, every time.
        let left = heads.in_buckets(Instant::ZERO, buckets).count();
        (left > 0).then(|| Response { buckets, next: rng.below(left), left })
    }
}

pub(crate) fn write_request(heads: &Heads, packet: &mut Writer<'_>) {
    _ = packet.section(tag::HEAD_DIGEST, |w| heads.bucket_hashes().into_iter().try_for_each(|hash| w.u32(hash)));
}

impl Response {
    /// Writes as many heads as fit, and returns the rest.
    pub(crate) fn write(self, now: Instant, heads: &Heads, packet: &mut Writer<'_>) -> Option<Self> {
        let differing = || heads.in_buckets(now, self.buckets);
        let mut unsent = differing().chain(differing()).skip(self.next).take(self.left);
        let written = packet.list(tag::HEADS, |w| unsent.next().map_or(Ok(false), |head| head.write(w).map(|()| true)));
        (1..self.left).contains(&written).then(|| Self { next: self.next + written, left: self.left - written, ..self })
    }
}
