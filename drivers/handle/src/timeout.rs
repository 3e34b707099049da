//! The upper limit of the adapters' timeouts.

use std::time::Duration;

/// About 30 years, which every platform can add to an `Instant`.
const MAX_TIMEOUT: Duration = Duration::from_secs(30 * 365 * 86_400);

/// Limits a configured timeout, so that adding it to the current time cannot overflow.
///
/// Applications write `Duration::MAX` for "never". An adapter calls this once for each of its own durations when it is
/// created. The node's durations need no clamping, because they are validated.
pub fn clamp_timeout(timeout: Duration) -> Duration {
    timeout.min(MAX_TIMEOUT)
}
