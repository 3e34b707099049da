//! Records the last 24 hours for `gossip report`. With a data directory they survive a restart.

mod history;
mod problems;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gossip_api::current::{Counters, Report, millis};
use gossip_core::Status;
use gossip_core::internal::NodeExt as _;
use gossip_mesh::Mesh;
use gossip_mesh::health::{Kind, Problem};
use gossip_mesh::internal::CommitteeExt as _;
use gossip_mesh::internal::tasks::MeshTasksExt as _;
use history::{History, Sample};
use problems::{Severity, Sighting};

/// Time between two samples. A shorter problem may be missed.
const SAMPLE_EVERY: Duration = Duration::from_secs(5);
/// Time between two writes of the file. A crash loses at most this much of the report.
const SAVE_EVERY: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(super) struct Recorder {
    mesh: Mesh,
    folder: Option<PathBuf>,
    started: Instant,
    history: Arc<Mutex<History>>,
}

impl Recorder {
    pub(super) fn new(mesh: &Mesh, folder: Option<&Path>) -> Self {
        let history = Arc::new(Mutex::new(History::new(folder.map(read).unwrap_or_default())));
        Self { mesh: mesh.clone(), folder: folder.map(Path::to_path_buf), started: Instant::now(), history }
    }

    /// Takes samples until the member ends.
    pub(super) async fn run(self) {
        let mut saved = Instant::now();
        loop {
            self.record(|_| ());
            if saved.elapsed() >= SAVE_EVERY {
                saved = Instant::now();
                let recorder = self.clone();
                super::blocking::unblock(move || recorder.save()).await;
            }
            if tokio::time::timeout(SAMPLE_EVERY, self.mesh.stopped()).await.is_ok() {
                return;
            }
        }
    }

    /// The report up to this moment.
    pub(super) fn report(&self) -> Report {
        self.record(|history| history.report(self.mesh.name()))
    }

    /// Writes the report to the data directory. It blocks.
    pub(super) fn save(&self) {
        let Some(folder) = &self.folder else { return };
        let bytes = serde_json::to_vec(&self.report()).unwrap_or_default();
        if let Err(error) = gossip_store::report::write(folder, &bytes) {
            tracing::warn!("{error}; recent hours may be missing from `gossip report` after a restart");
        }
    }

    fn record<R>(&self, read: impl FnOnce(&History) -> R) -> R {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.add(self.sample());
        read(&history)
    }

    fn sample(&self) -> Sample {
        let unix_ms = millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
        let mut problems = self.mesh.problems();
        // An ordinary start or stop is no incident.
        problems.retain(|problem| match problem.kind {
            Kind::Joining => self.started.elapsed() >= SAMPLE_EVERY,
            kind => !matches!(kind, Kind::Draining | Kind::Stopped),
        });
        let counters = self.counters();
        self.mesh.handle().inspect(|node, now| {
            let sighting = |problem: Problem| Sighting {
                kind: problem.kind.name(),
                text: problem.message,
                severity: Severity { is_failure: problem.is_failure, extent: problem.extent },
                from_ms: unix_ms.saturating_sub(problem.since.map_or(0, |since| millis(now.since(since)))),
            };
            Sample {
                unix_ms,
                uptime_ms: millis(self.started.elapsed()),
                alive: node.members().iter().filter(|member| member.status == Status::Alive).count(),
                counters,
                problems: problems.into_iter().map(sighting).collect(),
            }
        })
    }

    fn counters(&self) -> Counters {
        let tasks = self.mesh.task_queue().inspect(|view| *view.tasks().counters());
        let height = self.mesh.committee().inspect(|layer, _| layer.moment().height);
        let seat = self.mesh.committee().inspect(|layer, _| layer.stats().clone());
        let counts = self.mesh.handle().inspect(|node, _| {
            let stats = node.stats();
            [
                ("bytes_sent", stats.bytes_sent),
                ("bytes_received", stats.bytes_received),
                ("suspicions", stats.suspicions),
                ("verdicts", stats.verdicts),
                ("refutations", stats.refutations),
                ("paused_ms", millis(node.paused().saturating_add(node.slept()))),
                ("key_changes", node.kv().revision()),
                ("message_gaps", stats.broadcast_gaps),
                ("direct_delivered", stats.direct_delivered),
                ("direct_failed", stats.direct_failed),
                ("direct_received", stats.direct_received),
                ("tasks_submitted", tasks.submitted),
                ("tasks_done", tasks.done),
                ("tasks_not_done", tasks.failed + tasks.lost + tasks.expired),
                ("tasks_repeated", tasks.again),
                ("tasks_started", tasks.started),
            ]
        });

        let mut counters: Counters = counts.into_iter().map(|(name, count)| (name.into(), count)).collect();
        counters.extend((height > 0).then(|| ("decisions".into(), height)));
        let task_limits = gossip_tasks::Counters::LIMITS.into_iter().zip(tasks.done_within);
        add_times(&mut counters, "task_time", tasks.done, tasks.done_time, task_limits);
        let decision_limits = gossip_committee::Stats::LIMITS.into_iter().zip(seat.within);
        add_times(&mut counters, "decision_time", seat.decisions, seat.time, decision_limits);
        counters
    }
}

/// Adds a histogram as counters, which can be summed over hours. `within` has the count for each limit in milliseconds.
fn add_times(counters: &mut Counters, name: &str, count: u64, sum: Duration, within: impl Iterator<Item = (u64, u64)>) {
    counters.insert(format!("{name}_count"), count);
    counters.insert(format!("{name}_sum_us"), u64::try_from(sum.as_micros()).unwrap_or(u64::MAX));
    counters.extend(within.map(|(limit, count)| (format!("{name}_within_ms_{limit}"), count)));
}

/// Reads the report of the last run. Nothing depends on it, so damage does not keep the agent from starting.
fn read(folder: &Path) -> Report {
    let read = gossip_store::report::read(folder, |bytes| serde_json::from_slice(bytes));
    read.inspect_err(|error| tracing::warn!("{error}; `gossip report` starts with an empty history"))
        .ok()
        .flatten()
        .unwrap_or_default()
}
