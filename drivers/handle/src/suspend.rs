//! Measures how long the machine has been suspended. `std::time::Instant` excludes that time, but leases and TTLs must
//! include it.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Differences between the two clocks below this many milliseconds are noise from reading them sequentially.
const NOISE: u64 = 20;

/// Returns the time that the machine was suspended since this function was first called. It never decreases. Add it to
/// [`Instant::now`] for a clock that runs during a suspend. It stays zero on systems other than Unix.
pub fn suspended() -> Duration {
    static ORIGIN: OnceLock<(Instant, Duration)> = OnceLock::new();
    static MILLIS: crate::AtomicU64 = crate::AtomicU64::new(0);
    // With this order of reads, a delay between two of them cannot be mistaken for a suspend.
    let (started, booted) = *ORIGIN.get_or_init(|| (Instant::now(), since_boot()));
    let millis = since_boot().saturating_sub(booted).saturating_sub(started.elapsed()).as_millis() as u64;
    if millis > MILLIS.load(Relaxed) + NOISE {
        MILLIS.fetch_max(millis, Relaxed);
    }
    Duration::from_millis(MILLIS.load(Relaxed))
}

#[cfg(unix)]
fn since_boot() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = ClockId::Boottime;
    // On macOS this clock keeps running during suspend, and the standard library uses a different one.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

#[cfg(not(unix))]
fn since_boot() -> Duration {
    Duration::ZERO
}
