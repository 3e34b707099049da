//! Health checks and metrics for a member.

pub use gossip_handle::Metrics;
use gossip_member::query::Dropped;
pub use gossip_member::{DiskStats, Kind, Limit, Problem};

use crate::internal::MeshExt as _;
use crate::mesh::{Mesh, Shared};
use crate::transport::Address;

/// The state of the data directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DiskState {
    /// Total size of the files, in bytes.
    pub bytes: u64,
    /// The reason why writes are currently rejected, if they are.
    pub refusal: Option<String>,
    /// Write statistics.
    pub stats: DiskStats,
}

/// Load statistics for query and request handlers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QueryStats {
    /// Number of running handlers.
    pub running: usize,
    /// Number of requests waiting for a handler.
    pub waiting: usize,
    /// Number of requests rejected because the queue was full.
    pub refused: u64,
    /// Number of dropped requests and replies, by reason.
    pub dropped: Vec<(&'static str, u64)>,
}

/// # Health and metrics
impl<P: Address> Mesh<P> {
    /// Returns the current problems of this member and its cluster, as shown by `gossip status`. The list is empty if
    /// everything is healthy.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// for problem in mesh.problems() {
    ///     eprintln!("{}; next: {}", problem.message, problem.next);
    /// }
    /// # Ok(()) });
    /// ```
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = self.shared.all_problems();
        problems.retain(|problem| !problem.is_implied);
        problems
    }

    /// Returns the limits that normal operation can reach, with their current usage. A limit is also reported among the
    /// [problems](Self::problems) once usage reaches 80 %.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// for limit in mesh.limits() {
    ///     println!("{} of {} {}", limit.used, limit.max, limit.unit);
    /// }
    /// # Ok(()) });
    /// ```
    pub fn limits(&self) -> Vec<Limit> {
        let mut limits = self.with(|services, node, now| services.limits(node, now));
        limits.extend(self.shared.outer_limits());
        limits
    }

    /// Returns the state of the data directory, if there is one.
    pub fn disk(&self) -> Option<DiskState> {
        let bytes = self.shared.disk.files()?.bytes();
        self.shared.with_disk_space_checked(|services, _, _| {
            Some(DiskState {
                bytes,
                refusal: services.disk_refusal().map(|reason| self.shared.disk_failure(reason.into())),
                stats: services.disk_stats()?,
            })
        })
    }

    /// Returns the counters of queries and requests.
    pub fn query_stats(&self) -> QueryStats {
        let refused = self.shared.queries.refused();
        self.with(|services, _, _| {
            let queries = services.queries();
            let ((running, waiting), dropped) =
                (queries.load(), Dropped::ALL.map(|why| (why.name(), queries.dropped(why))));
            QueryStats { running, waiting, refused, dropped: dropped.into() }
        })
    }

    /// Returns all of the member's metrics, using the same names as an agent. Add any application metrics, then call
    /// [`Metrics::into_text`] to get the Prometheus text format.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// let page: String = mesh.metrics().into_text();
    /// assert!(page.contains("gossip_members"));
    /// # Ok(()) });
    /// ```
    pub fn metrics(&self) -> Metrics {
        let mut page = self.handle().metrics();
        queries(&mut page, &self.query_stats());
        #[cfg(feature = "tasks")]
        self.with(|services, _, now| {
            tasks(&mut page, services.tasks());
            load(&mut page, services.tasks(), now);
        });
        #[cfg(feature = "tasks")]
        skills(&mut page, &self.tasks_by_skill());
        #[cfg(feature = "committee")]
        self.committee().with(|layer, node, _| committee(&mut page, layer, layer.spare(node)));
        limits(&mut page, &self.limits());
        let problems = self.shared.all_problems();
        page.family("problems", "gauge", "Problems that `gossip status` shows or implies, by reason.");
        for kind in Kind::ALL {
            page.sample("problems", &[("reason", kind.name())], problems.iter().filter(|it| it.kind == *kind).count());
        }
        self.disk().inspect(|state| disk(&mut page, state));
        page
    }
}

impl<P: Address> Shared<P> {
    /// The problems, with those that others imply.
    pub(crate) fn all_problems(&self) -> Vec<Problem> {
        let mut problems = self.with_disk_space_checked(|services, node, now| services.all_problems(node, now));
        self.disk.backlog.explain(self.runtime.now(), &mut problems);
        for limit in self.outer_limits() {
            problems.extend(limit.problem(&problems));
        }
        problems
    }

    /// The limits that the member's state machine cannot see.
    fn outer_limits(&self) -> impl Iterator<Item = Limit> {
        self.disk_limit().into_iter().chain(self.gauges.limits())
    }

    /// A file is replaced by a whole new one, so the data directory needs up to twice its size.
    fn disk_limit(&self) -> Option<Limit> {
        let (used, free) = self.disk.files()?.used_and_free_bytes()?;
        let usage = (used.saturating_mul(2), used.saturating_add(free));
        let limit = Limit::new("disk_bytes", "bytes for the data directory and its next rewrite", usage)
            .with_effect("snapshots may fail, and the journals will then fill the disk")
            .with_way_back("free space on the disk that holds the data directory, or enlarge the disk")
            .with_failure(Kind::Disk);
        Some(limit)
    }
}

/// The label is `reason`, as in the metrics of refusals.
fn limits(page: &mut Metrics, limits: &[Limit]) {
    page.family("limit_used", "gauge", "Current usage of each limit that can be reached in normal use.");
    for limit in limits {
        page.sample("limit_used", &[("reason", limit.name)], limit.used);
    }
    page.family("limit_max", "gauge", "Amount at which each of these limits is reached.");
    for limit in limits {
        page.sample("limit_max", &[("reason", limit.name)], limit.max);
    }
}

fn queries(page: &mut Metrics, stats: &QueryStats) {
    page.family("query_dropped_total", "counter", "Query requests and replies that were dropped, by reason.");
    for (why, count) in [("too_many_waiting", stats.refused)].iter().chain(&stats.dropped) {
        page.sample("query_dropped_total", &[("reason", why)], count);
    }
    page.gauge("query_handlers_running", "Query handlers that are running.", stats.running);
    page.gauge("queries_waiting", "Queries that are waiting for a handler.", stats.waiting);
}

#[cfg(feature = "tasks")]
fn tasks(page: &mut Metrics, tasks: &gossip_tasks::Tasks) {
    let count = tasks.counters();
    page.gauge("tasks_waiting", "Tasks on this member that are waiting for a worker.", tasks.waiting());
    page.gauge("tasks_running", "Tasks that are running on this member.", tasks.running());
    page.counter("tasks_started_total", "Tasks started on this member.", count.started);
    page.counter("tasks_submitted_total", "Tasks submitted on this member.", count.submitted);
    page.family("tasks_ended_total", "counter", "Tasks submitted on this member that have ended, by result.");
    let ended = [
        ("done", count.done),
        ("failed", count.failed),
        ("lost", count.lost),
        ("cancelled", count.cancelled),
        ("expired", count.expired),
    ];
    for (result, count) in ended {
        page.sample("tasks_ended_total", &[("result", result)], count);
    }
}

#[cfg(feature = "tasks")]
fn skills(page: &mut Metrics, rows: &[crate::tasks::SkillSummary]) {
    page.family("skill_tasks", "gauge", "Tasks that this member owns and remembers, by skill and state.");
    for row in rows {
        let counts = [
            ("due", row.due),
            ("delayed", row.delayed),
            ("running", row.running),
            ("failed", row.failed),
            ("done", row.done),
        ];
        for (state, count) in counts {
            page.sample("skill_tasks", &[("skill", &row.skill), ("state", state)], count);
        }
    }
    page.family("skill_oldest_wait_seconds", "gauge", "Longest time for which a task has been due, by skill.");
    for row in rows {
        let seconds = row.oldest_wait.unwrap_or_default().as_secs_f64();
        page.sample("skill_oldest_wait_seconds", &[("skill", &row.skill)], seconds);
    }
}

#[cfg(feature = "tasks")]
fn load(page: &mut Metrics, tasks: &mut gossip_tasks::Tasks, now: gossip_core::Instant) {
    let load = tasks.load(now);
    let used = (tasks.running() as f64 / f64::from(load.slots.max(1))).min(1.0);
    page.gauge("task_slots", "Worker slots on this member.", load.slots);
    page.gauge("task_slots_used_ratio", "Fraction of this member's slots that are in use.", used);
    let help = "Difference between the busiest and the least busy worker in the fraction of slots running this \
                member's tasks.";
    page.gauge("task_slots_spread", help, load.spread);
    page.gauge("task_workers", "Live members with a worker.", load.workers);
    page.gauge("task_workers_hot", "Workers that are not accepting tasks because of their CPU load.", load.hot);
    page.gauge(
        "task_workers_avoided",
        "Workers that this member avoids because they returned wrong results.",
        load.avoided,
    );
    let help = "This member's tasks that started elsewhere while one of their workers was above its CPU load limit.";
    page.counter("tasks_moved_total", help, tasks.counters().moved);
}

/// A cluster without a committee has none of these.
#[cfg(feature = "committee")]
fn committee(
    page: &mut Metrics,
    layer: &gossip_committee::Committee<gossip_committee::registry::Registry>,
    spare: Option<usize>,
) {
    let (seats, stats) = (layer.seats(), layer.stats());
    if seats.is_empty() {
        return;
    }
    page.gauge("committee_seats", "Number of seats in the committee.", seats.len());
    let help = "Seats that can still fail before the committee becomes read-only; -1 if it already is.";
    page.gauge("committee_spare_seats", help, spare.map_or_else(|| "-1".into(), |spare| spare.to_string()));
    page.gauge("committee_height", "Number of the latest decision known to this member.", layer.moment().height);
    page.counter("committee_decisions_total", "Decisions that this seat took part in.", stats.decisions);
    page.counter(
        "committee_rounds_total",
        "Consensus rounds used for the decisions that this seat took part in.",
        stats.rounds,
    );
    page.family(
        "committee_decide_seconds",
        "histogram",
        "Time from the start of a consensus instance to its decision.",
    );
    for (limit, count) in gossip_committee::Stats::LIMITS.into_iter().zip(stats.within) {
        let limit = std::time::Duration::from_millis(limit).as_secs_f64().to_string();
        page.sample("committee_decide_seconds_bucket", &[("le", &limit)], count);
    }
    page.sample("committee_decide_seconds_bucket", &[("le", "+Inf")], stats.decisions);
    page.sample("committee_decide_seconds_sum", &[], stats.time.as_secs_f64());
    page.sample("committee_decide_seconds_count", &[], stats.decisions);
    if let Some(lowest) = seats.iter().filter_map(|seat| layer.participation(*seat)).min_by(f64::total_cmp) {
        page.gauge(
            "committee_participation",
            "Fraction of recent decisions in which the least active seat voted.",
            lowest,
        );
    }
}

fn disk(page: &mut Metrics, disk: &DiskState) {
    page.gauge("disk_bytes", "Size of the files in the data directory, in bytes.", disk.bytes);
    page.gauge("disk_writes_waiting", "Local writes that are waiting for the disk.", disk.stats.waiting);
    let help = "1 if writes are refused because the disk does not accept them, otherwise 0.";
    page.gauge("disk_refusing", help, u8::from(disk.refusal.is_some()));
    let help = "Writes to the journal, each containing all key changes since the previous write.";
    page.counter("disk_commits_total", help, disk.stats.commits);
    page.counter("disk_snapshots_total", "Snapshots written.", disk.stats.snapshots);
}
