//! Network coordinates, which place members in a space where distance predicts round-trip time.
//!
//! The algorithm is Vivaldi (Dabek et al., SIGCOMM 2004) with three dimensions and a height (§5.4). It uses fixed-point
//! arithmetic, so that results are identical on all machines.

use core::num::NonZeroU8;
use core::time::Duration;

use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::wire::membership::{Coordinate, Ping};

/// Nanoseconds per unit on an axis of [`Coordinate::position`].
const AXIS: i64 = 16_000;
/// The scale of [`Coordinate::height`]. The height in nanoseconds is the square of that field multiplied by this value.
const HEIGHT: u64 = 8_000;
/// The fixed-point representation of 1.0 for errors and weights.
const ONE: i64 = 1 << 16;
/// The wire representation of an error of 1.0.
const ERROR: i64 = 255;
/// The highest error, in its wire representation, at which a coordinate is considered reliable. It corresponds to 25 %
/// of the round-trip time.
const MAX_RELIABLE_ERROR: u8 = 64;
/// Limits how far one sample moves the coordinate: at most the deviation (measured minus predicted round-trip time)
/// divided by this value. It is the inverse of Vivaldi's `c_c` (§2.5). The step is larger than in the paper, because
/// the round-trip times are already smoothed.
const STEP_DIVISOR: i64 = 2;
/// Limits how far one sample moves the error estimate. It is the inverse of the constant `c_e` in Vivaldi.
const ERROR_DIVISOR: i64 = 4;
/// A sample's deviation is clamped to this many nanoseconds, so one sample moves the coordinate by at most half of this
/// value.
const MAX_DEVIATION: i64 = 50_000_000;
/// The coordinate is included in the ack for one heartbeat ping in this many. It is always included in the ack for a
/// ping to a random member (every fifth ping), so overall one ack in four carries it.
const SEND_EVERY: u32 = 16;
/// A node with fewer samples than this includes its coordinate in every ack.
const WARM_UP_SAMPLES: u8 = 64;
/// The range to which round-trip samples are clamped, in nanoseconds.
const RTT: (i64, i64) = (1_000, 2_000_000_000);
/// The initial height in nanoseconds.
const FIRST_HEIGHT: i64 = 1_000_000;
/// The minimum height, which is nonzero because a height of zero could never grow.
const MIN_HEIGHT: i64 = HEIGHT as i64;
const MAX_HEIGHT: i64 = 255 * 255 * HEIGHT as i64;
/// Each sample pulls the position towards the origin by one part in this many, which keeps the whole system from
/// drifting.
const GRAVITY: i64 = 4096;

/// A member's coordinate at wire precision. It occupies eight bytes, even inside an `Option`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PackedCoordinate {
    position: [i16; 3],
    height: u8,
    error: NonZeroU8,
}

const _: () = assert!(size_of::<Option<PackedCoordinate>>() == 8);

impl PackedCoordinate {
    fn of(coordinate: Coordinate) -> Self {
        let Coordinate { position, height, error } = coordinate;
        Self { position, height, error: NonZeroU8::new(error).unwrap_or(NonZeroU8::MIN) }
    }

    fn nanos(self) -> [i64; 3] {
        self.position.map(|axis| i64::from(axis) * AXIS)
    }

    fn height(self) -> i64 {
        i64::from(self.height).pow(2) * HEIGHT as i64
    }

    /// Whether estimates from this coordinate are reliable.
    pub(super) fn is_reliable(self) -> bool {
        self.error.get() <= MAX_RELIABLE_ERROR
    }

    /// Estimates the round-trip time between two coordinates.
    pub(in crate::membership) fn round_trip(self, other: Self) -> Duration {
        let nanos = length(difference(self.nanos(), other.nanos())) + self.height() + other.height();
        Duration::from_nanos(nanos.unsigned_abs())
    }
}

/// This node's own coordinate, at higher precision than on the wire.
#[derive(Debug)]
pub(in crate::membership) struct Coordinates {
    /// Position in nanoseconds.
    at: [i64; 3],
    height: i64,
    error: i64,
    /// Number of samples so far, saturating at 255.
    samples: u8,
    /// The member whose round-trip time was measured last. When its coordinate arrives, the coordinate and that
    /// round-trip time form one sample.
    measured: Option<MemberIndex>,
    /// The coordinate at wire precision.
    packed: PackedCoordinate,
}

impl Coordinates {
    pub(in crate::membership) fn new() -> Self {
        let (at, height, error) = ([0; 3], FIRST_HEIGHT, ONE);
        Self { at, height, error, samples: 0, measured: None, packed: pack(at, height, error) }
    }

    /// Whether the ack to this ping should carry the coordinate. If the ping is not a heartbeat, the ack always does,
    /// because the sender may not ping this node again soon.
    pub(in crate::membership) fn is_due_in_ack(&self, ping: Ping) -> bool {
        ping.promise == 0 || ping.probe.number.is_multiple_of(SEND_EVERY) || self.samples < WARM_UP_SAMPLES
    }

    /// Records that the round-trip time to this member has just been measured.
    pub(in crate::membership) fn mark_rtt_measured(&mut self, index: MemberIndex) {
        self.measured = Some(index);
    }

    /// Updates this node's coordinate with a round-trip sample, giving it more weight if the peer's error is lower
    /// (§2.4). `direction_seed` seeds the direction if both nodes have the same position.
    fn sample(&mut self, other: PackedCoordinate, rtt: Duration, direction_seed: u32) {
        let rtt = i64::try_from(rtt.as_nanos()).unwrap_or(RTT.1).clamp(RTT.0, RTT.1);
        let mut offset = difference(self.at, other.nanos());
        let mut distance = length(offset);
        let deviation = rtt - (distance + self.height + other.height());
        let sample_error = (deviation.abs() * ONE / rtt).min(ONE);
        // If the peer's coordinate contradicts the measurement, assume a higher error than it reports.
        let theirs = (i64::from(other.error.get()) * ONE / ERROR).max(sample_error / 2);
        self.samples = self.samples.saturating_add(1);
        let weight = self.error * ONE / (self.error + theirs);
        self.error += (sample_error - self.error) * weight / ONE / ERROR_DIVISOR;
        self.error = self.error.clamp(ONE / ERROR, ONE);
        if distance < AXIS {
            offset = [0, 10, 20].map(|shift| (i64::from(direction_seed >> shift & 0x3ff) - 0x200) * AXIS);
            distance = length(offset).max(1);
        }
        let step = deviation.clamp(-MAX_DEVIATION, MAX_DEVIATION) * weight / ONE / STEP_DIVISOR;
        let heights = self.height + other.height();
        for (axis, offset) in self.at.iter_mut().zip(offset) {
            *axis += step * offset / (distance + heights);
            *axis = (*axis - *axis / GRAVITY).clamp(i64::from(i16::MIN) * AXIS, i64::from(i16::MAX) * AXIS);
        }
        self.height = (self.height + step * heights / (distance + heights)).clamp(MIN_HEIGHT, MAX_HEIGHT);
        self.packed = pack(self.at, self.height, self.error);
    }

    /// Stores a member's coordinate. This node updates its own coordinate only if the member's coordinate arrived with
    /// the ack to one of this node's pings.
    pub(in crate::membership) fn learn<P: Peer>(
        &mut self,
        table: &mut Table<P>,
        index: MemberIndex,
        coordinate: Coordinate,
    ) {
        let packed = PackedCoordinate::of(coordinate);
        let state = table.state_mut(index);
        state.coordinate = Some(packed);
        let measured = self.measured.take_if(|measured| *measured == index);
        if let Some(rtt) = state.rtt.smoothed().filter(|_| measured.is_some()) {
            let direction_seed = table.row(index).short ^ table.row(ME).short;
            self.sample(packed, rtt, direction_seed);
            table.state_mut(ME).coordinate = Some(self.packed);
        }
    }

    /// Returns the coordinate to send.
    pub(in crate::membership) fn coordinate(&self) -> Coordinate {
        let PackedCoordinate { position, height, error } = self.packed;
        Coordinate { position, height, error: error.get() }
    }
}

fn pack(at: [i64; 3], height: i64, error: i64) -> PackedCoordinate {
    PackedCoordinate {
        // `at` is clamped elsewhere, so the cast cannot overflow.
        position: at.map(|axis| ((axis + AXIS / 2).div_euclid(AXIS)).min(i64::from(i16::MAX)) as i16),
        height: ((height as u64 * 4 / HEIGHT).isqrt().div_ceil(2)).min(255) as u8,
        error: NonZeroU8::new((error * ERROR / ONE).min(ERROR) as u8).unwrap_or(NonZeroU8::MIN),
    }
}

fn difference(a: [i64; 3], b: [i64; 3]) -> [i64; 3] {
    [a[0] - b[0], a[1] - b[1], a[2] - b[2]]
}

/// Returns the Euclidean length of a vector. Coordinates are bounded, so the squares cannot overflow.
fn length(vector: [i64; 3]) -> i64 {
    vector.iter().map(|axis| axis.unsigned_abs().pow(2)).sum::<u64>().isqrt() as i64
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const MS: u64 = 1_000_000;

    fn sample(own: &mut Coordinates, other: PackedCoordinate, ms: u64) {
        own.sample(other, Duration::from_millis(ms), 0x1234_5678);
    }

    fn packed_at(position: [i16; 3], height: u8, error: u8) -> PackedCoordinate {
        PackedCoordinate::of(Coordinate { position, height, error })
    }

    #[test]
    fn three_nodes_converge_on_their_round_trip_times() {
        let rtt = [[0, 20, 50], [20, 0, 40], [50, 40, 0]];
        let mut nodes: Vec<Coordinates> = (0..3).map(|_| Coordinates::new()).collect();
        for round in 0..300_u32 {
            for a in 0..3 {
                let b = (a + 1 + round as usize % 2) % 3;
                let other = nodes[b].packed;
                nodes[a].sample(other, Duration::from_millis(rtt[a][b]), 0x9e37_79b9_u32.rotate_left(a as u32));
            }
        }
        for (a, b) in [(0, 1), (0, 2), (1, 2)] {
            let estimate = nodes[a].packed.round_trip(nodes[b].packed).as_micros() as i64;
            assert!((estimate - rtt[a][b] as i64 * 1000).abs() < 2000, "{a} to {b}: {estimate} µs");
        }
    }

    #[test]
    fn round_trip_is_distance_plus_heights() {
        // Positions: 300 and 400 units of 16 µs make 500 units, or 8 ms. Heights: 10² and 20² units of 8 µs make 4 ms.
        let (a, b) = (packed_at([300, 0, -5], 10, 1), packed_at([0, 400, -5], 20, 1));
        assert_eq!(a.round_trip(b), Duration::from_millis(12));
        assert_eq!(b.round_trip(a), a.round_trip(b));
    }

    #[test]
    fn extreme_coordinates_do_not_overflow() {
        let far = packed_at([i16::MIN; 3], 255, 0);
        let mut own = Coordinates::new();
        for direction_seed in 0..2000 {
            own.sample(far, Duration::MAX, direction_seed);
        }
        assert!(own.packed.round_trip(far) < Duration::from_secs(3));
        for _ in 0..2000 {
            own.sample(packed_at([i16::MAX; 3], 0, 1), Duration::ZERO, 7);
        }
        assert!(own.packed.round_trip(packed_at([i16::MAX; 3], 0, 1)) < Duration::from_millis(10));
    }

    #[test]
    fn false_coordinate_has_a_bounded_effect() {
        let mut sure = Coordinates::new();
        (0..100).for_each(|_| sample(&mut sure, packed_at([625, 0, 0], 1, 26), 10));
        let before = sure.at;
        sample(&mut sure, packed_at([i16::MAX; 3], 255, 0), 1);
        assert!(length(difference(sure.at, before)) < 3 * MS as i64, "{:?}", sure.at);
        let mut new = Coordinates::new();
        sample(&mut new, packed_at([i16::MAX; 3], 255, 0), 1);
        assert!(length(new.at) <= MAX_DEVIATION / STEP_DIVISOR, "{:?}", new.at);
    }

    #[test]
    fn nodes_at_the_same_position_move_apart() {
        let mut own = Coordinates::new();
        (0..50).for_each(|_| sample(&mut own, packed_at([0; 3], 0, 26), 30));
        let estimate = own.packed.round_trip(packed_at([0; 3], 0, 26));
        assert!((25..35).contains(&estimate.as_millis()), "{estimate:?}");
    }

    #[test]
    fn packing_rounds_to_the_nearest_unit() {
        let own = Coordinates { packed: pack([-8_001, 24_001, 0], 8_000 * 9 + 100, ONE / 2), ..Coordinates::new() };
        assert_eq!(own.coordinate(), Coordinate { position: [-1, 2, 0], height: 3, error: 127 });
    }

    #[test]
    fn one_ack_in_four_carries_the_coordinate() {
        let probe = |number| crate::wire::membership::Probe { number, fingerprint: 0 };
        let mut own = Coordinates::new();
        assert!(own.is_due_in_ack(Ping { probe: probe(1), promise: 1 }), "a beginner");
        own.samples = WARM_UP_SAMPLES;
        let sent = (0..1600).filter(|n| own.is_due_in_ack(Ping { probe: probe(*n), promise: u16::from(n % 5 > 0) }));
        assert_eq!(sent.count(), 400);
    }
}
