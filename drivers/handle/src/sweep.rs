//! Removes the entries of dropped readers in amortised constant time.

use std::sync::Weak;

/// Schedules the sweeps of a collection whose entries can be abandoned without notice. Sweeping on each insertion would
/// make it quadratic to open many readers.
#[derive(Debug, Default)]
pub struct Sweeper {
    insertions_left: usize,
}

impl Sweeper {
    /// Call this before each insertion. If a sweep is due, it calls `sweep`, which returns the number of entries left.
    /// Until the next sweep, the collection then grows by at most an eighth.
    pub fn sweep_if_due(&mut self, sweep: impl FnOnce() -> usize) {
        self.insertions_left = self.insertions_left.checked_sub(1).unwrap_or_else(|| sweep() / 8);
    }

    /// Like [`Sweeper::sweep_if_due`], for a list of weak references.
    pub fn sweep_weak<T>(&mut self, entries: &mut Vec<Weak<T>>) {
        self.sweep_if_due(|| {
            entries.retain(|entry| entry.strong_count() > 0);
            entries.len()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_insertion_visits_a_constant_number_of_entries_on_average() {
        let mut sweeper = Sweeper::default();
        let mut visited = 0;
        for len in 0..10_000 {
            sweeper.sweep_if_due(|| {
                visited += len;
                len
            });
        }
        assert!(visited < 10 * 10_000, "{visited}");
    }

    #[test]
    fn abandoned_entries_stay_below_an_eighth() {
        let mut sweeper = Sweeper::default();
        let mut abandoned = 0;
        for _ in 0..10_000 {
            sweeper.sweep_if_due(|| {
                abandoned = 0;
                800
            });
            abandoned += 1;
            assert!(abandoned <= 101);
        }
    }
}
