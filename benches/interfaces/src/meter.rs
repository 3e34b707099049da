//! Reads the CPU time of the process.

use std::time::Duration;

use crate::Result;

/// Interval at which [`until`] checks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the CPU time that `job` takes for each of its `units`, in microseconds.
pub(crate) async fn cost(units: usize, job: impl Future<Output = Result>) -> Result<f64> {
    let before = cpu_time()?;
    job.await?;
    Ok((cpu_time()? - before).as_secs_f64() * 1e6 / units as f64)
}

/// Returns the CPU time of one of `count` consecutive steps, in microseconds.
pub(crate) async fn cost_of_each(count: usize, mut step: impl AsyncFnMut(usize) -> Result) -> Result<f64> {
    cost(count, async {
        for number in 0..count {
            step(number).await?;
        }
        Ok(())
    })
    .await
}

pub(crate) async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails unless an operation has returned the expected number of things.
pub(crate) fn expect_count(found: usize, expected: usize) -> Result {
    if found == expected { Ok(()) } else { Err(format!("expected {expected}, found {found}").into()) }
}

#[cfg(unix)]
fn cpu_time() -> Result<Duration> {
    Ok(rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into()?)
}

#[cfg(not(unix))]
fn cpu_time() -> Result<Duration> {
    Err("measuring CPU time requires Unix".into())
}
