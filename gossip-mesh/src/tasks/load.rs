//! Measures the processor load for workers that have a limit.

use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::{Duration, Instant};

use gossip_tasks::Skill;
use tokio::sync::mpsc;

use super::{Order, Queue};
use crate::error::{Error, Result};
use crate::transport::Address;

/// Duration of the measurement before a worker begins.
pub(super) const FIRST_SAMPLE: Duration = Duration::from_millis(250);
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// Processor time that was used, and the time that was there: of the machine, and of the container if it has a quota.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meter {
    began: Instant,
    times: [(f64, f64); 2],
    /// The load in percent. Each sample replaces half of it.
    load: Option<f64>,
}

impl Meter {
    pub(super) fn new(limit: u8) -> Result<Self> {
        if !(1..=100).contains(&limit) {
            return Err(Error::invalid(format!("the load limit must be a percentage from 1 to 100, not {limit}")));
        }
        let began = Instant::now();
        let unknown = || {
            Error::invalid("cannot read the processor load")
                .hint("a load limit needs /proc/stat, which is only available on Linux")
        };
        Ok(Self { began, times: times(began).ok_or_else(unknown)?, load: None })
    }

    pub(super) fn sample(&mut self) -> u8 {
        let now = times(self.began).unwrap_or(self.times);
        let shares = now.iter().zip(self.times).map(|(now, then)| (now.0 - then.0) / (now.1 - then.1));
        let sample = 100.0 * shares.filter(|share| share.is_finite()).fold(0.0, f64::max).min(1.0);
        self.times = now;
        self.load.insert(self.load.map_or(sample, |load| load.midpoint(sample))).round() as u8
    }
}

fn times(began: Instant) -> Option<[(f64, f64); 2]> {
    let read = |path: &Path| fs::read_to_string(path).ok();
    let allowed = read("/proc/self/status".as_ref()).and_then(|status| allowed_processors(&status));
    let machine = machine(&read("/proc/stat".as_ref())?, allowed.as_deref())?;
    Some([machine, tightest_quota(read, began.elapsed()).unwrap_or_default()])
}

/// Reads the line `Cpus_allowed_list: 0-3,8`.
fn allowed_processors(status: &str) -> Option<Vec<RangeInclusive<u32>>> {
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    list.trim().split(',').map(range).collect()
}

/// The times of the control group with the lowest quota: the process's own, or one above it.
fn tightest_quota(read: impl Fn(&Path) -> Option<String>, elapsed: Duration) -> Option<(f64, f64)> {
    let groups = read("/proc/self/cgroup".as_ref()).unwrap_or_default();
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/")).unwrap_or_default();
    let quotas = Path::new(own).ancestors().filter_map(|group| {
        let folder = Path::new("/sys/fs/cgroup").join(group);
        container(&read(&folder.join("cpu.max"))?, &read(&folder.join("cpu.stat"))?, elapsed)
    });
    quotas.min_by(|a, b| a.1.total_cmp(&b.1))
}

/// Sums the lines `cpu0 user nice system idle iowait irq softirq steal` of the allowed processors. If none of them is
/// listed, the line `cpu` of the whole machine counts.
fn machine(stat: &str, allowed: Option<&[RangeInclusive<u32>]>) -> Option<(f64, f64)> {
    let is_allowed = |line: &&str| {
        let number = line.strip_prefix("cpu").and_then(|rest| rest.split(' ').next()?.parse().ok());
        number.zip(allowed).is_some_and(|(number, ranges)| ranges.iter().any(|range| range.contains(&number)))
    };
    let processors = stat.lines().filter(is_allowed).filter_map(processor);
    processors.reduce(|sum, more| (sum.0 + more.0, sum.1 + more.1)).or_else(|| processor(stat.lines().next()?))
}

fn processor(line: &str) -> Option<(f64, f64)> {
    let ticks = line.split_whitespace().skip(1).take(8).map(|ticks| ticks.parse().ok());
    let ticks: Vec<f64> = ticks.collect::<Option<_>>()?;
    let all: f64 = ticks.iter().sum();
    Some((all - ticks.get(3)? - ticks.get(4)?, all))
}

fn container(max: &str, stat: &str, elapsed: Duration) -> Option<(f64, f64)> {
    let (quota, period) = max.trim().split_once(' ')?;
    let processors = quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?;
    let used: f64 = stat.lines().find_map(|line| line.strip_prefix("usage_usec "))?.parse().ok()?;
    Some((used / 1e6, processors * elapsed.as_secs_f64()))
}

impl<P: Address> Queue<P> {
    /// Like [`Queue::work`], for a worker that stops accepting tasks above a CPU load, in percent. It resumes below 30.
    ///
    /// # Errors
    /// Returns an error if the limit is not 1 to 100, the system does not report its load, or the key with the skills
    /// cannot be written.
    pub async fn work_below(
        &self,
        skills: &[Skill],
        slots: u16,
        limit: u8,
    ) -> Result<(u64, mpsc::UnboundedReceiver<Order>)> {
        let mut meter = Meter::new(limit)?;
        self.0.runtime.sleep(FIRST_SAMPLE).await;
        // The slots open once the seat knows whether it is hot.
        let (seat, orders) = self.work(skills, Some(0)).map_err(|error| Error::of_key("work", error))?;
        self.report_load(seat, meter.sample(), limit);
        if let Err(error) = self.set_slots(seat, slots) {
            self.stop_work(seat);
            return Err(Error::of_key("work", error));
        }
        self.follow_load(seat, meter, limit);
        Ok((seat, orders))
    }

    /// Reports the load to a seat for as long as it exists.
    pub(super) fn follow_load(&self, seat: u64, mut meter: Meter, limit: u8) {
        let queue = self.clone();
        self.0.runtime.spawn(Box::pin(async move {
            loop {
                queue.0.runtime.sleep(INTERVAL).await;
                if queue.0.handle.is_closed() || !queue.report_load(seat, meter.sample(), limit) {
                    return;
                }
            }
        }));
    }

    /// Returns whether the seat exists.
    fn report_load(&self, seat: u64, load: u8, limit: u8) -> bool {
        let reported = self.with(|tasks, node, now| tasks.handle_load(node, now, seat, load, limit));
        reported.inspect_err(|error| warn!("cannot advertise the load of a worker: {error}")) != Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_is_no_load_and_a_quota_is_the_whole_of_a_container() {
        assert_eq!(machine("cpu  10 1 4 70 10 0 0 5 9 9\ncpu0 1 2 3 4 5", None), Some((20.0, 100.0)));
        assert_eq!(machine("cpu 1 2", None), None);
        let (stat, elapsed) = ("usage_usec 3000000\nuser_usec 1", Duration::from_secs(8));
        assert_eq!(container("50000 100000\n", stat, elapsed), Some((3.0, 4.0)));
        assert_eq!(container("max 100000\n", stat, elapsed), None);
    }

    #[test]
    fn only_the_allowed_processors_count() {
        let stat = "cpu  30 0 0 270 0\ncpu0 0 0 0 100 0\ncpu1 10 0 0 90 0\ncpu2 20 0 0 80 0\nintr 1";
        let allowed = allowed_processors("Name:\tx\nCpus_allowed_list:\t1-2,8\n");
        assert_eq!(machine(stat, allowed.as_deref()), Some((30.0, 200.0)));
    }

    #[cfg(unix)]
    #[test]
    fn the_lowest_quota_of_the_nested_groups_counts() {
        let read = |path: &Path| match path.to_str()? {
            "/proc/self/cgroup" => Some("0::/system.slice/work.service\n".into()),
            "/sys/fs/cgroup/cpu.max" => Some("400000 100000".into()),
            "/sys/fs/cgroup/system.slice/cpu.max" => Some("50000 100000".into()),
            "/sys/fs/cgroup/system.slice/work.service/cpu.max" => Some("max 100000".into()),
            _ => Some("usage_usec 3000000".into()),
        };
        assert_eq!(tightest_quota(read, Duration::from_secs(8)), Some((3.0, 4.0)));
    }
}
