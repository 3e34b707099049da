//! Loss in bursts by the Gilbert-Elliott model: each path alternates between a good and a bad state.

use std::collections::HashMap;

use gossip_core::Instant;

use crate::random::{Random, Stream};
use crate::scenario::spec::Bursts as Spec;

#[derive(Debug)]
pub(super) struct Bursts {
    spec: Spec,
    random: Random,
    /// By path, in one direction. Looked up only.
    paths: HashMap<(usize, usize), PathState>,
}

/// The state of a path at the time of its last packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PathState {
    at: Instant,
    is_bad: bool,
}

impl Bursts {
    pub(super) fn new(spec: &Spec, seed: u64) -> Self {
        Self { spec: spec.clone(), random: Random::new(seed, Stream::Bursts), paths: HashMap::new() }
    }

    /// Whether a packet is lost in a burst.
    pub(super) fn loses(&mut self, now: Instant, from: usize, to: usize) -> bool {
        let state = self.draw_state(now, self.state(from, to));
        self.paths.insert((from, to), state);
        self.is_lost(state)
    }

    pub(super) fn state(&self, from: usize, to: usize) -> Option<PathState> {
        self.paths.get(&(from, to)).copied()
    }

    /// Whether a packet that is sent at a later time will be lost. Only the caller's copy of the path's state advances.
    pub(super) fn will_lose(&mut self, at: Instant, state: &mut Option<PathState>) -> bool {
        let next = self.draw_state(at, *state);
        *state = Some(next);
        self.is_lost(next)
    }

    fn draw_state(&mut self, at: Instant, last: Option<PathState>) -> PathState {
        let (good, bad) = (self.spec.every.as_secs_f64(), self.spec.lasts.as_secs_f64());
        let share = bad / (good + bad);
        // Both states end at constant rates, so the influence of the last known state decays exponentially.
        let likely = last.map_or(share, |last| {
            let passed = at.since(last.at).as_secs_f64();
            share + (f64::from(u8::from(last.is_bad)) - share) * (-passed * (1.0 / good + 1.0 / bad)).exp()
        });
        PathState { at, is_bad: self.random.chance(likely) }
    }

    fn is_lost(&mut self, state: PathState) -> bool {
        state.is_bad && self.random.chance(self.spec.loss)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn losses_come_in_bursts_that_last_and_return_as_said() {
        let spec = Spec { loss: 1.0, lasts: Duration::from_millis(200), every: Duration::from_millis(1800) };
        let mut bursts = Bursts::new(&spec, 1);
        let step_ms = crate::sized(5, 1);
        let times = (0..1_000_000).step_by(step_ms).map(|at| Instant::from_micros(at * 1000));
        let lost = times.map(|at| bursts.loses(at, 0, 1)).collect::<Vec<_>>();
        let share = lost.iter().filter(|lost| **lost).count() as f64 / lost.len() as f64;
        assert!((share - 0.1).abs() < 0.02, "{share}");
        let begun = lost.windows(2).filter(|pair| !pair[0] && pair[1]).count() as f64;
        let length = share * (lost.len() * step_ms) as f64 / begun;
        assert!((length - 200.0).abs() < 30.0, "{length} ms");
    }

    #[test]
    fn a_later_packet_may_pass_while_the_burst_goes_on_for_those_sent_now() {
        let spec = Spec { loss: 1.0, lasts: Duration::from_secs(1), every: Duration::from_secs(9) };
        let mut bursts = Bursts::new(&spec, 1);
        let to = (0..).find(|to| bursts.loses(Instant::ZERO, 0, *to)).unwrap();
        let state = bursts.state(0, to);
        let later = Instant::ZERO + Duration::from_secs(20);
        let lost = (0..1000).filter(|_| bursts.will_lose(later, &mut state.clone())).count();
        assert!((60..140).contains(&lost), "{lost}");
        assert!(bursts.loses(Instant::ZERO, 0, to));
    }

    #[test]
    fn each_path_has_its_own() {
        let spec = Spec { loss: 1.0, lasts: Duration::from_secs(1), every: Duration::from_secs(1) };
        let mut bursts = Bursts::new(&spec, 1);
        let fates = (0..64).map(|to| bursts.loses(Instant::ZERO, 0, to)).filter(|lost| *lost).count();
        assert!((16..48).contains(&fates), "{fates}");
    }
}
