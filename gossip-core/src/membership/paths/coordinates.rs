//! Network coordinates: positions in a space whose distances are round trips. The method is Vivaldi (Dabek et al.,
//! SIGCOMM 2004) in three dimensions with a height (§5.4). Integers give the same results on all machines.

use core::num::NonZeroU8;
use core::time::Duration;

use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::wire::membership::{Coordinate, Ping};

/// Nanoseconds per unit on an axis of [`Coordinate::position`].
const AXIS: i64 = 16_000;
/// Nanoseconds per unit of the square of [`Coordinate::height`].
const HEIGHT: u64 = 8_000;
/// The value 1 of errors and weights, in fixed point.
const ONE: i64 = 1 << 16;
/// The value 1 of an error in a packet, in fixed point.
const ERROR: i64 = 255;
/// Largest error in a packet at which others may rely on the coordinate: a quarter of the round trip.
const CERTAIN: u8 = 64;
/// A sample moves the coordinate by at most its deviation divided by this: the inverse of Vivaldi's c_c (§2.5). The
/// step is larger than there, because the round trips are smoothed already.
const MOVE: i64 = 2;
/// The same for the error: the inverse of c_e.
const LEARN: i64 = 4;
/// Largest deviation of a sample, in nanoseconds. A sample moves the coordinate by half of this at most.
const MAX_OFF: i64 = 50_000_000;
/// One answer in this many to promised pings carries the coordinate. With the random pings, that is one answer in four.
const TELL_EVERY: u32 = 16;
/// A node that has taken fewer samples than this sends its coordinate with each answer.
const BEGINNER: u8 = 64;
/// Range of round trips, in nanoseconds. Samples are clamped to it.
const RTT: (i64, i64) = (1_000, 2_000_000_000);
/// Height of a new node.
const FIRST_HEIGHT: i64 = 1_000_000;
/// Minimum height. A height of zero could not grow.
const MIN_HEIGHT: i64 = HEIGHT as i64;
const MAX_HEIGHT: i64 = 255 * 255 * HEIGHT as i64;
/// One part in this many of the position is given up at each sample, so that all members together do not drift away.
const GRAVITY: i64 = 4096;

/// A member's coordinate as it is sent. It takes eight bytes, even in an `Option`.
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
    pub(super) fn is_certain(self) -> bool {
        self.error.get() <= CERTAIN
    }

    /// Estimates the round trip between two coordinates.
    pub(in crate::membership) fn round_trip(self, other: Self) -> Duration {
        let nanos = length(between(self.nanos(), other.nanos())) + self.height() + other.height();
        Duration::from_nanos(nanos.unsigned_abs())
    }
}

/// This node's own coordinate, more precise than it is sent.
#[derive(Debug)]
pub(in crate::membership) struct Coordinates {
    /// Position in nanoseconds.
    at: [i64; 3],
    height: i64,
    error: i64,
    /// Number of samples taken, up to 255.
    moves: u8,
    /// Member whose round trip was measured last. Its next coordinate is a sample.
    measured: Option<MemberIndex>,
    /// The coordinate as it is sent.
    packed: PackedCoordinate,
}

impl Coordinates {
    pub(in crate::membership) fn new() -> Self {
        let (at, height, error) = ([0; 3], FIRST_HEIGHT, ONE);
        Self { at, height, error, moves: 0, measured: None, packed: pack(at, height, error) }
    }

    /// Whether the answer to this ping carries the coordinate. A random ping always gets it, because its sender may not
    /// ping again soon.
    pub(in crate::membership) fn is_due_in_ack(&self, ping: Ping) -> bool {
        ping.promise == 0 || ping.probe.number % TELL_EVERY == 0 || self.moves < BEGINNER
    }

    /// Notes that the round trip to this member was just measured.
    pub(in crate::membership) fn mark_rtt_measured(&mut self, index: MemberIndex) {
        self.measured = Some(index);
    }

    /// Moves this node to where its round trip to another member suggests, and further if the other one is surer of its
    /// coordinate (§2.4). `way` gives the direction if both are at the same place.
    fn sample(&mut self, other: PackedCoordinate, rtt: Duration, way: u32) {
        let rtt = i64::try_from(rtt.as_nanos()).unwrap_or(RTT.1).clamp(RTT.0, RTT.1);
        let mut apart = between(self.at, other.nanos());
        let mut distance = length(apart);
        let off = rtt - (distance + self.height + other.height());
        let wrong = (off.abs() * ONE / rtt).min(ONE);
        // A member whose coordinate contradicts the measurement is less sure of it than it says.
        let theirs = (i64::from(other.error.get()) * ONE / ERROR).max(wrong / 2);
        self.moves = self.moves.saturating_add(1);
        let weight = self.error * ONE / (self.error + theirs);
        self.error += (wrong - self.error) * weight / ONE / LEARN;
        self.error = self.error.clamp(ONE / ERROR, ONE);
        if distance < AXIS {
            apart = [0, 10, 20].map(|shift| (i64::from(way >> shift & 0x3ff) - 0x200) * AXIS);
            distance = length(apart).max(1);
        }
        let step = off.clamp(-MAX_OFF, MAX_OFF) * weight / ONE / MOVE;
        let heights = self.height + other.height();
        for (axis, apart) in self.at.iter_mut().zip(apart) {
            *axis += step * apart / (distance + heights);
            *axis = (*axis - *axis / GRAVITY).clamp(i64::from(i16::MIN) * AXIS, i64::from(i16::MAX) * AXIS);
        }
        self.height = (self.height + step * heights / (distance + heights)).clamp(MIN_HEIGHT, MAX_HEIGHT);
        self.packed = pack(self.at, self.height, self.error);
    }

    /// Notes a member's coordinate. This node moves only if it came with the answer to its own ping.
    pub(in crate::membership) fn learn<P: Peer>(
        &mut self,
        table: &mut Table<P>,
        index: MemberIndex,
        coordinate: Coordinate,
    ) {
        let place = PackedCoordinate::of(coordinate);
        let notes = table.notes_mut(index);
        notes.place = Some(place);
        let measured = self.measured.take_if(|measured| *measured == index);
        if let Some(rtt) = notes.rtt.smoothed().filter(|_| measured.is_some()) {
            let way = table.row(index).short ^ table.row(ME).short;
            self.sample(place, rtt, way);
            table.notes_mut(ME).place = Some(self.packed);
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
        // `at` is kept within the range of the result.
        position: at.map(|axis| ((axis + AXIS / 2).div_euclid(AXIS)).min(i64::from(i16::MAX)) as i16),
        height: ((height as u64 * 4 / HEIGHT).isqrt().div_ceil(2)).min(255) as u8,
        error: NonZeroU8::new((error * ERROR / ONE).min(ERROR) as u8).unwrap_or(NonZeroU8::MIN),
    }
}

fn between(a: [i64; 3], b: [i64; 3]) -> [i64; 3] {
    [a[0] - b[0], a[1] - b[1], a[2] - b[2]]
}

/// Length of a vector between two coordinates. They are bounded, so its square does not overflow.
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

    fn place(position: [i16; 3], height: u8, error: u8) -> PackedCoordinate {
        PackedCoordinate::of(Coordinate { position, height, error })
    }

    #[test]
    fn three_that_measure_each_other_find_places_that_explain_it() {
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
    fn a_round_trip_is_distance_and_heights() {
        // Positions: 300 and 400 units of 16 µs make 500 units, or 8 ms. Heights: 10² and 20² units of 8 µs make 4 ms.
        let (a, b) = (place([300, 0, -5], 10, 1), place([0, 400, -5], 20, 1));
        assert_eq!(a.round_trip(b), Duration::from_millis(12));
        assert_eq!(b.round_trip(a), a.round_trip(b));
    }

    #[test]
    fn the_farthest_places_do_not_overflow_and_nobody_leaves_the_space() {
        let far = place([i16::MIN; 3], 255, 0);
        let mut own = Coordinates::new();
        for way in 0..2000 {
            own.sample(far, Duration::MAX, way);
        }
        assert!(own.packed.round_trip(far) < Duration::from_secs(3));
        for _ in 0..2000 {
            own.sample(place([i16::MAX; 3], 0, 1), Duration::ZERO, 7);
        }
        assert!(own.packed.round_trip(place([i16::MAX; 3], 0, 1)) < Duration::from_millis(10));
    }

    #[test]
    fn a_liar_moves_who_is_sure_of_its_place_by_little_and_nobody_by_more_than_the_step() {
        let mut sure = Coordinates::new();
        (0..100).for_each(|_| sample(&mut sure, place([625, 0, 0], 1, 26), 10));
        let before = sure.at;
        sample(&mut sure, place([i16::MAX; 3], 255, 0), 1);
        assert!(length(between(sure.at, before)) < 3 * MS as i64, "{:?}", sure.at);
        let mut new = Coordinates::new();
        sample(&mut new, place([i16::MAX; 3], 255, 0), 1);
        assert!(length(new.at) <= MAX_OFF / MOVE, "{:?}", new.at);
    }

    #[test]
    fn two_at_one_place_part() {
        let mut own = Coordinates::new();
        (0..50).for_each(|_| sample(&mut own, place([0; 3], 0, 26), 30));
        let estimate = own.packed.round_trip(place([0; 3], 0, 26));
        assert!((25..35).contains(&estimate.as_millis()), "{estimate:?}");
    }

    #[test]
    fn a_place_travels_to_the_nearest_unit() {
        let own = Coordinates { packed: pack([-8_001, 24_001, 0], 8_000 * 9 + 100, ONE / 2), ..Coordinates::new() };
        assert_eq!(own.coordinate(), Coordinate { position: [-1, 2, 0], height: 3, error: 127 });
    }

    #[test]
    fn one_answer_of_four_tells_a_place_if_one_ping_of_five_is_random() {
        let probe = |number| crate::wire::membership::Probe { number, fingerprint: 0 };
        let mut own = Coordinates::new();
        assert!(own.is_due_in_ack(Ping { probe: probe(1), promise: 1 }), "a beginner");
        own.moves = BEGINNER;
        let told = (0..1600).filter(|n| own.is_due_in_ack(Ping { probe: probe(*n), promise: u16::from(n % 5 > 0) }));
        assert_eq!(told.count(), 400);
    }
}
