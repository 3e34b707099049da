//! Exponential backoff.

use core::time::Duration;

/// Returns `first` doubled once per previous attempt, at most `max_doublings` times. Saturates on overflow.
pub fn backoff(first: Duration, tries: impl Into<u32>, max_doublings: impl Into<u32>) -> Duration {
    let doublings = tries.into().min(max_doublings.into());
    first.saturating_mul(1_u32.checked_shl(doublings).unwrap_or(u32::MAX))
}

/// Doubles the delay `last`, up to `longest`. Use this if you track the last delay rather than an attempt count.
pub fn doubled(last: Duration, longest: Duration) -> Duration {
    backoff(last, 1_u8, 1_u8).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_doubles_up_to_its_limit() {
        let waits = [0_u8, 1, 2, 3, 200].map(|tries| backoff(Duration::from_secs(3), tries, 2_u8).as_secs());
        assert_eq!(waits, [3, 6, 12, 12, 12]);
        assert_eq!(backoff(Duration::MAX, 99_u8, 99_u8), Duration::MAX);
        assert_eq!([3, 7].map(|last| doubled(Duration::from_secs(last), Duration::from_secs(9)).as_secs()), [6, 9]);
    }
}
