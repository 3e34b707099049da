//! The owner's statistics on each worker's runs.

use core::time::Duration;

use gossip_core::Instant;

/// Half-life of the run counts.
const HALF_LIFE: Duration = Duration::from_secs(600);
/// One task in the fixed-point unit of the counts.
const ONE: u32 = 1 << 10;

/// The outcome of a run, as seen by the task's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunOutcome {
    /// Succeeded after this time.
    Done(Duration),
    Failed,
    Lost,
}

/// Statistics on a worker's runs for this member. The counts decay with a half-life of ten minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    done: u32,
    failed: u32,
    lost: u32,
    took: Duration,
    faded: Instant,
}

impl Evidence {
    /// Number of tasks that the worker completed, in thousandths.
    pub fn done(&self) -> u32 {
        milli(self.done)
    }

    /// Number of tasks that failed on the worker, in thousandths.
    pub fn failed(&self) -> u32 {
        milli(self.failed)
    }

    /// Number of tasks that were lost with the worker, in thousandths.
    pub fn lost(&self) -> u32 {
        milli(self.lost)
    }

    /// Moving average of the time from a task's start to its result, or zero if there has been none.
    pub fn took(&self) -> Duration {
        self.took
    }

    pub(crate) fn record(&mut self, now: Instant, outcome: RunOutcome) {
        let halvings = now.since(self.faded).as_secs() / HALF_LIFE.as_secs();
        // The first half-life starts with the first outcome, regardless of the clock's origin.
        if halvings > 0 || *self == Self::default() {
            for count in [&mut self.done, &mut self.failed, &mut self.lost] {
                *count = count.checked_shr(u32::try_from(halvings).unwrap_or(u32::MAX)).unwrap_or(0);
            }
            self.faded = now;
        }
        let count = match outcome {
            RunOutcome::Done(took) => {
                self.took = if self.took.is_zero() { took } else { (self.took * 4 + took) / 5 };
                &mut self.done
            }
            RunOutcome::Failed => &mut self.failed,
            RunOutcome::Lost => &mut self.lost,
        };
        *count = count.saturating_add(ONE);
    }
}

fn milli(count: u32) -> u32 {
    u32::try_from(u64::from(count) * 1000 / u64::from(ONE)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn experience_fades() {
        let mut evidence = Evidence::default();
        let later = Instant::ZERO + HALF_LIFE;
        (0..4).for_each(|_| evidence.record(Instant::ZERO, RunOutcome::Lost));
        evidence.record(later, RunOutcome::Done(Duration::from_secs(1)));
        assert_eq!((evidence.done(), evidence.lost()), (1000, 2000));
    }

    #[test]
    fn experience_fades_alike_on_any_clock() {
        let (mut evidence, start) = (Evidence::default(), Instant::ZERO + HALF_LIFE * 9 / 10);
        evidence.record(start, RunOutcome::Lost);
        evidence.record(start + HALF_LIFE / 2, RunOutcome::Lost);
        assert_eq!(evidence.lost(), 2000);
    }
}
