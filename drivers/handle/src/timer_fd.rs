//! A Linux timer that can be moved without waking a thread. A node moves its deadline several times for each message.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use rustix::process::{Resource, getrlimit};
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

/// Maximum number of open timers in a process, so that a program with many nodes does not run out of descriptors.
const MAX_OPEN: usize = 4;
/// Number of descriptors that must remain below the process's limit. Sockets need them more than a timer does.
const MIN_SPARE_DESCRIPTORS: u64 = 64;
/// Minimum wait, matching the resolution of runtime timers. Zero would disarm the timer.
const MIN_WAIT: Duration = Duration::from_millis(1);

static OPEN: AtomicUsize = AtomicUsize::new(0);

/// A timer whose file descriptor becomes readable when it expires.
#[derive(Debug)]
pub struct TimerFd(OwnedFd);

impl TimerFd {
    /// Opens a disarmed timer. Returns `None` if the process has no descriptor to spare, in which case the caller must
    /// use another kind of timer.
    pub fn open() -> Option<Self> {
        let fd = rustix::time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC).ok()?;
        // The system assigns the lowest free number, so all numbers below this one are in use.
        let in_use = u64::try_from(fd.as_raw_fd()).ok()? + 1;
        if getrlimit(Resource::Nofile).current.is_some_and(|limit| limit < in_use + MIN_SPARE_DESCRIPTORS) {
            return None;
        }
        OPEN.try_update(Relaxed, Relaxed, |open| (open < MAX_OPEN).then_some(open + 1)).ok()?;
        Some(Self(fd))
    }

    /// Arms the timer, and discards an expiry that has not been read.
    ///
    /// # Errors
    /// Returns the error of the system call.
    pub fn set(&self, at: Instant) -> io::Result<()> {
        let wait = at.saturating_duration_since(Instant::now()).max(MIN_WAIT);
        let it_value = Timespec::try_from(wait).map_err(io::Error::other)?;
        let time = Itimerspec { it_interval: Timespec::default(), it_value };
        rustix::time::timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &time)?;
        Ok(())
    }

    /// Blocks until the timer expires.
    ///
    /// # Errors
    /// Returns the error of the system call.
    pub fn wait(&self) -> io::Result<()> {
        rustix::io::retry_on_intr(|| rustix::io::read(&self.0, &mut [0_u8; 8]))?;
        Ok(())
    }
}

impl AsRawFd for TimerFd {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl Drop for TimerFd {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_only_a_few_timers_at_a_time() {
        let mut timers: Vec<_> = std::iter::from_fn(TimerFd::open).take(100).collect();
        assert_eq!(timers.len(), MAX_OPEN);

        timers.pop();
        let timer = TimerFd::open().expect("a closed timer can be replaced");
        // A deadline in the past must not disarm the timer.
        timer.set(Instant::now()).unwrap();
        timer.wait().unwrap();
    }
}
