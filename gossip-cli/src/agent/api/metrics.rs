//! `/metrics` for Prometheus: those of the member, and the agent's own.

use std::sync::atomic::Ordering::Relaxed;

use gossip_handle::Metrics;
use gossip_member::Kind;

use super::answer::Answer;
use super::guard::Refusal;
use super::state::State;
use crate::agent::hooks::Outcome;
use crate::agent::member::DiskState;
use crate::agent::tasks::counts;

pub(super) fn show(state: &State) -> Answer {
    let mut page = Metrics::default();
    page.family("build_info", "gauge", "The agent's version; always 1.");
    page.sample("build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
    let help = "Start time of the agent, in seconds since the Unix epoch.";
    page.gauge("process_start_time_seconds", help, state.started_unix.as_secs_f64());
    state.handle.with(|node, _| page.node(node));
    page.transport(&state.handle.transport());
    agent(&mut page, state);
    tasks(&mut page, state);
    problems(&mut page, state);
    if let Some(state) = state.member.disk() {
        disk(&mut page, &state);
    }
    Answer::Text(Metrics::CONTENT_TYPE, page.into_text())
}

fn agent(page: &mut Metrics, state: &State) {
    page.family("handler_runs_total", "counter", "Runs of event handlers, by result.");
    for outcome in Outcome::ALL {
        page.sample("handler_runs_total", &[("result", outcome.name())], state.hooks.ended(outcome));
    }
    page.counter(
        "handler_events_dropped_total",
        "Events dropped because too many waited for a handler.",
        state.hooks.dropped(),
    );
    page.gauge("handlers_running", "Event handlers that are running.", state.hooks.running());
    page.gauge("handler_events_waiting", "Events that are waiting for a handler.", state.hooks.waiting());
    let handlers = state.queries.handlers();
    page.family("query_handler_runs_total", "counter", "Runs of query handlers, by result.");
    for outcome in Outcome::ALL {
        page.sample("query_handler_runs_total", &[("result", outcome.name())], handlers.ended(outcome));
    }
    page.family("query_dropped_total", "counter", "Questions and replies of queries that were dropped, by reason.");
    page.sample("query_dropped_total", &[("reason", "too_many_waiting")], handlers.dropped());
    for (why, count) in state.queries.dropped() {
        page.sample("query_dropped_total", &[("reason", why)], count);
    }
    page.gauge("query_handlers_running", "Query handlers that are running.", handlers.running());
    page.gauge("queries_waiting", "Queries that are waiting for a handler.", handlers.waiting());
    page.family("config_reloads_total", "counter", "Reloads of the configuration, by result.");
    for (result, count) in [("succeeded", &state.reloads.succeeded), ("failed", &state.reloads.failed)] {
        page.sample("config_reloads_total", &[("result", result)], count.load(Relaxed));
    }
    page.family("http_refused_total", "counter", "Requests and connections that were refused unread, by reason.");
    for refusal in Refusal::ALL {
        page.sample("http_refused_total", &[("reason", refusal.name())], state.http.count(refusal));
    }
}

fn tasks(page: &mut Metrics, state: &State) {
    let counts = state.tasks.with(|tasks, _, _| counts(tasks));
    let (gauges, counters) = counts.split_at(2);
    let (started, ended) = counters.split_at(2);
    for ((name, value), help) in gauges.iter().zip(["Tasks that wait here for a worker.", "Tasks that run here."]) {
        page.gauge(&format!("tasks_{name}"), help, value);
    }
    for ((name, value), help) in started.iter().zip(["Tasks that started here.", "Tasks that were submitted here."]) {
        page.counter(&format!("tasks_{name}_total"), help, value);
    }
    page.family("tasks_ended_total", "counter", "Tasks from here that have ended, by result.");
    for (name, value) in ended {
        page.sample("tasks_ended_total", &[("result", name)], value);
    }
}

fn problems(page: &mut Metrics, state: &State) {
    let problems = state.member.problems();
    page.family("problems", "gauge", "Problems that `gossip status` shows, by reason.");
    for kind in Kind::ALL {
        page.sample("problems", &[("reason", kind.name())], problems.iter().filter(|it| it.kind == *kind).count());
    }
}

fn disk(page: &mut Metrics, disk: &DiskState) {
    page.gauge("disk_bytes", "Size of the files in the data folder, in bytes.", disk.bytes);
    page.gauge("disk_writes_waiting", "Local writes that are waiting for the disk.", disk.stats.waiting);
    page.gauge(
        "disk_refusing",
        "1 if writes are refused because the disk does not accept them, otherwise 0.",
        u8::from(disk.refusal.is_some()),
    );
    page.counter(
        "disk_commits_total",
        "Writes to the journal, each with all local writes that were waiting.",
        disk.stats.commits,
    );
    page.counter("disk_snapshots_total", "Snapshots written.", disk.stats.snapshots);
}
