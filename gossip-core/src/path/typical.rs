//! The path to a typical member. It stands in for the paths that were not measured yet.

use core::time::Duration;

use super::RoundTrip;

/// Number of samples that count for the jitter.
const JITTER_SAMPLES: u32 = 16;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Typical {
    /// Measured over the answers of all members.
    measured: RoundTrip,
    /// The same for the faster half of the members: those that often stop or read late hardly count.
    prompt: RoundTrip,
    /// Used until an answer was measured.
    start: RoundTrip,
    /// How much the round trips to one member differ, as the mean over all members.
    jitter: Duration,
    jitter_samples: u32,
}

impl Typical {
    /// Before any measurement, an answer is awaited for the configured timeout.
    pub(crate) fn new(probe_timeout: Duration) -> Self {
        Self {
            measured: RoundTrip::default(),
            prompt: RoundTrip::default(),
            start: RoundTrip::new(probe_timeout / 3),
            jitter: Duration::ZERO,
            jitter_samples: 0,
        }
    }

    /// Adds the round trip of an answer to the typical path, and to the path that it took.
    pub(crate) fn sample(&mut self, path: &mut RoundTrip, rtt: Duration) {
        let before = self.measured;
        self.measured.sample(rtt);

        // A high sample counts as less than the timeout, so the estimate rises only if many answers in a row are slow.
        let most = self.prompt.smoothed().map(|usual| usual + self.prompt.timeout().saturating_sub(usual) * 2 / 5);
        self.prompt.sample(most.map_or(rtt, |most| rtt.min(most)));

        let Some(usual) = path.smoothed() else {
            *path = RoundTrip::with_unknown_variation(rtt);
            return;
        };
        *path = path.with_default_variation(before);
        path.sample(rtt);

        self.jitter_samples = (self.jitter_samples + 1).min(JITTER_SAMPLES);
        let earlier = self.jitter * (self.jitter_samples - 1);
        self.jitter = (earlier + rtt.abs_diff(usual).min(usual)) / self.jitter_samples;
    }

    /// Replaces the estimates by those of one answer.
    pub(crate) fn reset(&mut self, rtt: Duration) {
        self.measured = RoundTrip::new(rtt);
        self.prompt = self.measured;
    }

    pub(crate) fn round_trip(&self) -> RoundTrip {
        if self.measured.is_measured() { self.measured } else { self.start }
    }

    /// The round trip to the faster half of the members.
    pub(crate) fn prompt_round_trip(&self) -> RoundTrip {
        if self.prompt.is_measured() { self.prompt } else { self.start }
    }

    pub(crate) fn jitter(&self) -> Duration {
        self.jitter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_stop_now_and_then_do_not_delay_the_news_of_others() {
        let mut typical = Typical::new(Duration::from_millis(300));
        let mut timeouts = |slow: u64| {
            for answer in 0..200 {
                let rtt = if answer % 10 < slow { 8_000 } else { 40 + answer % 7 };
                typical.sample(&mut RoundTrip::default(), Duration::from_millis(rtt));
            }
            [typical.prompt, typical.measured].map(|path| path.timeout().as_millis())
        };
        assert!(timeouts(0).into_iter().all(|timeout| timeout < 100));
        let [prompt, measured] = timeouts(2);
        assert!(prompt < 100 && measured > 500, "{prompt} and {measured} ms");
        assert!(timeouts(10)[0] > 8_000, "a path that became slow is followed");
    }
}
