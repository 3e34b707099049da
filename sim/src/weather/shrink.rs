//! Shrinks a failing scenario by removing conditions for as long as the failure still reproduces.

use super::conditions::Event;
use super::{Conditions, Examination, examine};

/// Maximum number of runs for shrinking.
const RUNS: usize = 24;
/// The same for whole members, whose runs are shorter and have more events.
const MEMBER_RUNS: usize = 60;

impl Examination {
    /// Returns the smallest network found that still breaks the worst bound of this one, or also ends with an error.
    #[must_use]
    pub fn shrink(&self) -> Self {
        let mut smallest = self.clone();
        let mut runs = 0;
        let mut changed = true;
        while std::mem::take(&mut changed) {
            let mut step = 0;
            while let Some(smaller) = smaller(&smallest.conditions, step) {
                if runs == if self.conditions.member.is_empty() { RUNS } else { MEMBER_RUNS } {
                    return smallest;
                }
                if smaller.scenario().is_err() {
                    // An event names more nodes than are left.
                    step += 1;
                    continue;
                }
                runs += 1;
                let examined = examine(smaller, &mut |_| ());
                if self.is_found_in(&examined) {
                    (smallest, changed) = (examined, true);
                } else {
                    step += 1;
                }
            }
        }
        smallest
    }

    fn is_found_in(&self, other: &Self) -> bool {
        match (&self.outcome, &other.outcome) {
            // The errors of whole members begin with the name of the part.
            (Err(found), Err(error)) => {
                self.conditions.member.is_empty() || found.what.split(':').next() == error.what.split(':').next()
            }
            (Ok(_), Ok(bounds)) => {
                let worst = self.worst().map(|worst| worst.metric);
                bounds.iter().any(|bound| !bound.holds() && Some(bound.metric) == worst)
            }
            _ => false,
        }
    }
}

/// Returns the conditions without one of them. `None` if there is nothing more to remove.
fn smaller(of: &Conditions, mut step: usize) -> Option<Conditions> {
    let mut smaller = of.clone();
    if step < smaller.events.len() {
        // An outage is two events. Without its end it would be another finding.
        let is_loss = |event: &Event| event.what.starts_with("loss");
        if is_loss(&smaller.events.remove(step)) {
            smaller.events.retain(|event| !is_loss(event));
        }
        return Some(smaller);
    }
    step -= smaller.events.len();
    let tables = [&mut smaller.network, &mut smaller.driver, &mut smaller.config, &mut smaller.join];
    let mut removed = false;
    for table in tables {
        if !removed && step < table.len() {
            table.remove(step);
            removed = true;
        } else if !removed {
            step -= table.len();
        }
    }
    if removed {
        return Some(smaller);
    }
    let is_smaller = match step {
        0 => {
            smaller.nodes /= 4;
            smaller.nodes >= 2
        }
        1 => {
            smaller.nodes /= 2;
            smaller.nodes >= 2
        }
        2 => std::mem::replace(&mut smaller.preset, "lan") != "lan",
        _ => return None,
    };
    // Skip a step that changes nothing.
    if is_smaller { Some(smaller) } else { self::smaller(of, of.conditions() + step + 1) }
}

impl Conditions {
    /// Number of conditions that can be removed one by one.
    fn conditions(&self) -> usize {
        self.events.len() + self.network.len() + self.driver.len() + self.config.len() + self.join.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::weather::draw;

    #[test]
    fn each_step_takes_one_condition_away_and_they_come_to_an_end() {
        for seed in 0..100 {
            let drawn = draw(seed);
            let steps = (0..).map_while(|step| smaller(&drawn, step)).collect::<Vec<_>>();
            assert!(steps.len() >= drawn.conditions() && steps.len() <= drawn.conditions() + 3);
            for smaller in steps {
                assert!(smaller != drawn, "{smaller}");
                let losses = smaller.events.iter().filter(|event| event.what.starts_with("loss")).count();
                assert_eq!(losses % 2, 0, "each outage ends: {smaller}");
            }
        }
    }
}
