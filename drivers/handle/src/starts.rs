//! Gives each start from cloned options a new generation. Other members would drop messages from a reused one.

use std::sync::{Arc, Mutex, PoisonError};

use gossip_core::Identity;

use crate::shared::system_date;

/// Number of ids whose last start is remembered.
const MAX_IDS: usize = 1024;

/// Assigns a new generation and seed to each node that is started from one set of options or its clones.
///
/// Other members drop the messages of a node that reuses a generation. If your adapter's options can be cloned, keep a
/// `Starts` in them, and pass the result of [`Starts::next`] to `Node::new`. Clones share their history.
#[derive(Clone)]
pub struct Starts {
    /// The initial seed and generation of the options, unless the application chose them.
    drawn_seed: [u8; 32],
    date: Option<u64>,
    history: Arc<Mutex<History>>,
}

#[derive(Default)]
struct History {
    count: u64,
    /// For the last start of each id, the identity in its options and the generation that it was assigned. Oldest
    /// first.
    last: Vec<(Identity, u64)>,
}

impl Starts {
    /// Creates an empty history. `drawn_seed` is the random seed that the options have by default, and `date` is their
    /// default generation if it was read from the system's clock. A seed that the application sets is used unchanged.
    pub fn new(drawn_seed: [u8; 32], date: Option<u64>) -> Self {
        Self { drawn_seed, date, history: Arc::default() }
    }

    /// Returns whether a generation is the one that was read from the system's clock.
    pub fn is_date(&self, generation: u64) -> bool {
        self.date == Some(generation)
    }

    /// Returns the identity and the seed for a start. The first start keeps both.
    pub fn next(&self, given: Identity, mut seed: [u8; 32]) -> (Identity, [u8; 32]) {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        if seed == self.drawn_seed {
            seed.iter_mut().zip(history.count.to_le_bytes()).for_each(|(byte, count)| *byte ^= count);
        }
        history.count += 1;

        let generation = match history.last.iter().find(|(earlier, _)| *earlier == given) {
            None => given.generation,
            Some((_, used)) => {
                let today = system_date().filter(|_| self.is_date(given.generation));
                used.saturating_add(1).max(today.unwrap_or(0))
            }
        };
        history.last.retain(|(earlier, _)| earlier.id != given.id);
        if history.last.len() == MAX_IDS {
            history.last.remove(0);
        }
        history.last.push((given, generation));
        (Identity::new(given.id, generation), seed)
    }
}

/// Omits the seed.
impl std::fmt::Debug for Starts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Starts").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;

    use super::*;

    #[test]
    fn only_a_repeated_identity_and_the_drawn_seed_change() {
        let starts = Starts::new([0; 32], None);
        let started =
            [("a", 5, 0), ("b", 5, 0), ("a", 5, 0), ("a", 5, 9), ("a", 3, 9)].map(|(name, generation, seed)| {
                let (identity, seed) = starts.next(Identity::new(NodeId::from_name(name), generation), [seed; 32]);
                (identity.generation, seed[0])
            });
        assert_eq!(started, [(5, 0), (5, 1), (6, 2), (7, 9), (3, 9)]);
    }
}
