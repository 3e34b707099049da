//! Timers on tokio.

#[cfg(target_os = "linux")]
mod kernel;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use gossip_udp::runtime::Timer;
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep_until};

pub(crate) struct SleepUntil {
    at: Instant,
    sleep: Pin<Box<Sleep>>,
    runtime: Handle,
    /// Replaces `sleep` if it is present.
    #[cfg(target_os = "linux")]
    kernel: Option<kernel::KernelTimer>,
}

impl SleepUntil {
    pub(crate) fn new(runtime: &Handle, at: Instant) -> Self {
        Self {
            at,
            sleep: Box::pin(sleep_until(to_tokio_instant(at))),
            runtime: runtime.clone(),
            #[cfg(target_os = "linux")]
            kernel: None,
        }
    }

    /// Switches to a timer of the kernel, if one is available.
    #[cfg(target_os = "linux")]
    pub(crate) fn prefer_kernel(mut self) -> Self {
        self.kernel = kernel::KernelTimer::open();
        self.reset(self.at);
        self
    }
}

/// Converts a deadline from the system clock to tokio's clock. With paused time, tokio's clock runs ahead, so an
/// unconverted deadline would always have expired.
fn to_tokio_instant(at: Instant) -> tokio::time::Instant {
    let rest = at.saturating_duration_since(Instant::now());
    tokio::time::Instant::now() + rest
}

impl Timer for SleepUntil {
    fn reset(&mut self, at: Instant) {
        #[cfg(target_os = "linux")]
        {
            self.kernel.take_if(|kernel| !kernel.try_reset(at));
            if self.kernel.is_some() {
                return;
            }
        }
        if at != self.at || self.sleep.is_elapsed() {
            self.at = at;
            // `UdpNode::shutdown` may be awaited outside the runtime.
            let _context = self.runtime.enter();
            // After `Sleep::reset` to a later time, tokio would still wake the thread at the earlier one.
            self.sleep.set(sleep_until(to_tokio_instant(at)));
        }
    }

    fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        #[cfg(target_os = "linux")]
        if let Some(kernel) = &mut self.kernel {
            return kernel.poll_due(cx);
        }
        self.sleep.as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;
    use std::time::Duration;

    use tokio::runtime::Builder;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    async fn due(timer: &mut SleepUntil) {
        poll_fn(|cx| timer.poll_due(cx)).await;
    }

    fn is_due(timer: &mut SleepUntil) -> bool {
        timer.poll_due(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_timer_can_be_reset_outside_its_runtime() {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let mut timer = runtime.block_on(async { SleepUntil::new(runtime.handle(), Instant::now() + HOUR) });
        timer.reset(Instant::now());
        runtime.block_on(due(&mut timer));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_kernel_timer_is_due_from_each_deadline_until_it_is_reset() {
        let mut timer = SleepUntil::new(&Handle::current(), Instant::now()).prefer_kernel();
        for micros in [0, 0, 300, 1000, 2500] {
            let at = Instant::now() + Duration::from_micros(micros);
            timer.reset(at);
            due(&mut timer).await;
            assert!(Instant::now() >= at && is_due(&mut timer));

            timer.reset(Instant::now() + HOUR);
            assert!(!is_due(&mut timer));
        }
        assert!(timer.kernel.is_some());
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn an_unobserved_expiry_does_not_count_for_a_later_deadline() {
        let mut timer = SleepUntil::new(&Handle::current(), Instant::now()).prefer_kernel();
        let mut later = SleepUntil::new(&Handle::current(), Instant::now() + Duration::from_millis(3));
        due(&mut later).await;

        timer.reset(Instant::now() + HOUR);
        assert!(!is_due(&mut timer));
        timer.reset(Instant::now());
        due(&mut timer).await;
    }

    #[cfg(all(target_os = "linux", feature = "testing"))]
    #[tokio::test]
    async fn paused_time_advances_to_the_deadline_of_a_kernel_timer() {
        let mut timer = SleepUntil::new(&Handle::current(), Instant::now()).prefer_kernel();
        tokio::time::pause();
        timer.reset(Instant::now() + HOUR);
        tokio::time::timeout(HOUR * 2, due(&mut timer)).await.expect("the earlier deadline comes first");
    }
}
