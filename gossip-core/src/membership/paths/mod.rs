//! Stores the network path estimates of [`crate::path`] in the member table. Membership takes the measurements, and all
//! protocols read them from the table.

#[cfg_attr(not(feature = "coordinates"), path = "coordinates_off.rs")]
pub(super) mod coordinates;
mod frames;
#[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
mod link;
mod mtu;
mod relayed;

use core::time::Duration;

use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::path::RoundTrip;
use crate::path::lag::{self, Answer};
use crate::peer::Peer;
use crate::time::Instant;

impl<P: Peer> Table<P> {
    /// Records a round-trip sample for this member. Returns true if the sample shows that this node has recovered from
    /// a receive lag, a period in which it read all packets late.
    pub(super) fn record_rtt(&mut self, now: Instant, index: MemberIndex, rtt: Duration) -> bool {
        let answer = self.paths.own_delay.lag.answered(now, rtt);
        if let Answer::Recovered(longest) = answer {
            self.forget_lag(longest);
        }
        if answer != Answer::Outdated {
            self.sample_path(index, rtt);
        }
        matches!(answer, Answer::Recovered(_))
    }

    /// Discards the estimates that were inflated while this node was slow to read its packets, now that responses
    /// arrive within `rtt`. This scans all members, but runs only once after each such period.
    fn forget_lag(&mut self, rtt: Duration) {
        self.paths.typical.reset(rtt);
        for index in (0..self.peak() as u32).map(MemberIndex) {
            let own = &mut self.state_mut(index).rtt;
            if own.timeout() > lag::LATE.max(rtt * lag::SPEEDUP) {
                *own = RoundTrip::default();
            }
        }
    }

    fn sample_path(&mut self, index: MemberIndex, rtt: Duration) {
        let mut own = self.state(index).rtt;
        self.paths.typical.sample(&mut own, rtt);
        self.state_mut(index).rtt = own;
    }

    /// Returns the round-trip jitter of a typical path.
    pub(crate) fn typical_jitter(&self) -> Duration {
        self.paths.typical.jitter()
    }

    /// Returns the best estimate for the path to a member. Measurements are preferred, then reliable coordinates, and
    /// then the estimate for a typical path.
    fn path(&self, index: MemberIndex) -> RoundTrip {
        self.path_like(index, self.paths.typical.round_trip())
    }

    fn path_like(&self, index: MemberIndex, typical: RoundTrip) -> RoundTrip {
        let state = self.state(index);
        if state.rtt.is_measured() {
            return state.rtt.with_default_variation(typical);
        }
        let coordinates =
            state.coordinate.zip(self.state(ME).coordinate).filter(|(a, b)| a.is_reliable() && b.is_reliable());
        coordinates.map_or(typical, |(theirs, mine)| {
            RoundTrip::with_unknown_variation(mine.round_trip(theirs)).with_default_variation(typical)
        })
    }

    /// Returns the smoothed or estimated round-trip time to a member, which is never zero.
    #[allow(dead_code, reason = "not every protocol is built in")]
    pub(crate) fn round_trip(&self, index: MemberIndex) -> Duration {
        self.path(index).smoothed().unwrap_or(Duration::from_micros(1))
    }

    /// Returns the retransmission timeout for a member (RFC 6298). Callers must back off if they retry.
    pub(crate) fn response_timeout(&self, index: MemberIndex) -> Duration {
        self.path(index).timeout()
    }

    /// Returns how long to wait for a member that is slow to read its packets, or zero for any other member.
    pub(crate) fn ack_delay(&self, index: MemberIndex, now: Instant) -> Duration {
        self.state(index).health().map_or(Duration::ZERO, |health| health.ack_delay.timeout(now))
    }

    /// Like [`Self::response_timeout`], but for a member that has been reported down.
    ///
    /// If the path has no estimate of its own, this uses the round-trip time of the faster half of the members, so the
    /// timeout may be too short for a slow member. Wrongly marking such a member as down is corrected quickly, whereas
    /// a long timeout would delay the detection of every real failure.
    pub(super) fn timeout_for_reported(&self, index: MemberIndex) -> Duration {
        self.path_like(index, self.paths.typical.prompt_round_trip()).timeout()
    }

    /// Like [`Self::round_trip`], for a node that is not in the table.
    #[allow(dead_code, reason = "not every protocol is built in")]
    pub(crate) fn typical_round_trip(&self) -> Duration {
        self.paths.typical.round_trip().smoothed().unwrap_or(Duration::from_micros(1))
    }

    /// Like [`Self::response_timeout`], for a node that is not in the table.
    #[allow(dead_code, reason = "not every protocol is built in")]
    pub(crate) fn typical_response_timeout(&self) -> Duration {
        self.paths.typical.round_trip().timeout()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Identity, NodeId};
    use crate::membership::Status;
    use crate::random::Rng;
    use crate::wire::ClusterKey;
    use crate::wire::membership::{Claim, Record};

    #[test]
    fn unmeasured_member_uses_the_typical_timeout() {
        let mut rng = Rng::new([1; 32]);
        let identity = |at: u8| Identity::new(NodeId::from_bytes([at; 16]), 1);
        let timeout = Duration::from_millis(300);
        let mut table = Table::new(ClusterKey::new(""), &mut rng, identity(0), 0_u64, timeout);
        let [a, b] = [1, 2].map(|at| {
            let record =
                Record { member: identity(at), incarnation: 0, claim: Claim::Alive, addr: at.into(), profile: 0 };
            table.insert(&record, Status::Alive)
        });
        assert_eq!([table.response_timeout(a), table.typical_response_timeout()], [timeout; 2]);
        assert_eq!(table.round_trip(a), timeout / 3);
        (0..50).for_each(|_| table.sample_path(a, Duration::from_millis(900)));
        assert_eq!([table.round_trip(b), table.typical_round_trip()], [Duration::from_millis(900); 2]);
        assert_eq!(table.response_timeout(b), table.response_timeout(a));
        (0..50).for_each(|_| table.sample_path(b, Duration::from_micros(100)));
        assert_eq!(table.round_trip(b), Duration::from_micros(100));
        assert_eq!(table.round_trip(a), Duration::from_millis(900));
    }
}
