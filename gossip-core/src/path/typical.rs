//! Estimates the round-trip time (RTT) to a typical member, which serves as the default for unmeasured paths.

use core::time::Duration;

use super::RoundTrip;

/// Number of samples over which jitter is averaged.
const JITTER_SAMPLES: u32 = 16;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Typical {
    /// The estimate across all members.
    measured: RoundTrip,
    /// The estimate for the faster half of the members, which largely ignores those that often stall or lag.
    prompt: RoundTrip,
    /// The estimate used before the first sample.
    start: RoundTrip,
    /// The variation between RTT samples of the same member, averaged over all members.
    jitter: Duration,
    jitter_samples: u32,
}

impl Typical {
    /// Creates an estimate whose initial timeout is `probe_timeout`.
    pub(crate) fn new(probe_timeout: Duration) -> Self {
        Self {
            measured: RoundTrip::default(),
            prompt: RoundTrip::default(),
            start: RoundTrip::new(probe_timeout / 3),
            jitter: Duration::ZERO,
            jitter_samples: 0,
        }
    }

    /// Adds an RTT sample to both the typical estimate and the member's own `path`.
    pub(crate) fn sample(&mut self, path: &mut RoundTrip, rtt: Duration) {
        let before = self.measured;
        self.measured.sample(rtt);

        // Cap the sample for `prompt` below that estimate's own timeout, so that the estimate rises only after many
        // consecutive slow responses.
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

    /// Resets the RTT estimates to a single sample.
    pub(crate) fn reset(&mut self, rtt: Duration) {
        self.measured = RoundTrip::new(rtt);
        self.prompt = self.measured;
    }

    pub(crate) fn round_trip(&self) -> RoundTrip {
        if self.measured.is_measured() { self.measured } else { self.start }
    }

    /// Returns the RTT estimate for the faster half of the members.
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
    fn stalling_members_do_not_inflate_the_prompt_estimate() {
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
