//! `/metrics` for Prometheus. There are no labels for peers: a large cluster has too many.

use std::sync::atomic::Ordering::Relaxed;

use gossip_core::Status;
use gossip_member::Kind;

use super::aggregates;
use super::answer::Answer;
use super::counters::{COUNTERS, TRANSPORT};
use super::guard::Refusal;
use super::members::status_of;
use super::prometheus::Page;
use super::state::State;
use crate::agent::hooks::Outcome;
use crate::agent::member::DiskState;
use crate::agent::tasks::counts;

pub(super) fn show(state: &State) -> Answer {
    let mut page = Page::default();
    page.family("build_info", "gauge", "The agent's version; always 1.");
    page.sample("build_info", Some(("version", env!("CARGO_PKG_VERSION"))), 1);
    page.family("process_start_time_seconds", "gauge", "Start time of the agent, in seconds since the Unix epoch.");
    page.sample("process_start_time_seconds", None, state.started_unix.as_secs_f64());
    node(&mut page, state);
    agent(&mut page, state);
    tasks(&mut page, state);
    problems(&mut page, state);
    if let Some(state) = state.member.disk() {
        disk(&mut page, &state);
    }
    page.into_answer()
}

fn node(page: &mut Page, state: &State) {
    state.handle.with(|node, _| {
        let (members, kv, broadcasts) = (node.members(), node.kv(), node.broadcasts());
        page.family("members", "gauge", "Members in the table, by status.");
        for status in [Status::Alive, Status::Suspect, Status::Down, Status::Left] {
            let count = members.iter().filter(|member| member.status == status).count();
            page.sample("members", Some(("status", status_of(status).name())), count);
        }
        page.gauge("kv_entries", "Keys in the map.", kv.len());
        page.gauge("kv_tombstones", "Deleted keys that are still remembered.", kv.tombstones());
        let monitor = node.monitor();
        let (holding, known) = monitor.holding();
        page.gauge("convergence_members", "Members that can hold the map: all but those that left.", known);
        page.gauge("convergence_holding", "Members that have all writes, as far as this one knows.", holding);
        page.gauge(
            "convergence_oldest_seconds",
            "How long the oldest write has been missing on a member; 0 if none is missing.",
            monitor.oldest().unwrap_or_default().as_secs_f64(),
        );
        page.gauge(
            "staleness_seconds",
            "Maximum age of the state that this member reads.",
            monitor.staleness().as_secs_f64(),
        );
        if let Some(coverage) = broadcasts.coverage() {
            page.gauge(
                "broadcast_coverage",
                "Share of the other members that have the messages of the last minutes, from a sample.",
                coverage.estimate(),
            );
        }
        page.gauge("direct_pending", "Direct messages that wait for an acknowledgement.", node.directs().pending());
        page.gauge(
            "broadcast_history_messages",
            "Broadcast messages kept for members that missed them.",
            broadcasts.history_len(),
        );
        page.gauge(
            "broadcast_history_bytes",
            "Size of the kept broadcast messages in bytes.",
            broadcasts.history_bytes(),
        );
        aggregates::metrics(node, page);
        page.counters(COUNTERS, node.stats());
    });
    let transport = state.handle.transport();
    page.gauge("connections", "Open connections of the stream lane.", transport.connections);
    page.counters(TRANSPORT, &transport);
}

fn agent(page: &mut Page, state: &State) {
    page.family("handler_runs_total", "counter", "Runs of event handlers, by result.");
    for outcome in Outcome::ALL {
        page.sample("handler_runs_total", Some(("result", outcome.name())), state.hooks.ended(outcome));
    }
    page.family("handler_events_dropped_total", "counter", "Events dropped because too many waited for a handler.");
    page.sample("handler_events_dropped_total", None, state.hooks.dropped());
    page.gauge("handlers_running", "Event handlers that are running.", state.hooks.running());
    page.gauge("handler_events_waiting", "Events that are waiting for a handler.", state.hooks.waiting());
    let handlers = state.queries.handlers();
    page.family("query_handler_runs_total", "counter", "Runs of query handlers, by result.");
    for outcome in Outcome::ALL {
        page.sample("query_handler_runs_total", Some(("result", outcome.name())), handlers.ended(outcome));
    }
    page.family("query_dropped_total", "counter", "Questions and replies of queries that were dropped, by reason.");
    page.sample("query_dropped_total", Some(("reason", "too_many_waiting")), handlers.dropped());
    for (why, count) in state.queries.dropped() {
        page.sample("query_dropped_total", Some(("reason", why)), count);
    }
    page.gauge("query_handlers_running", "Query handlers that are running.", handlers.running());
    page.gauge("queries_waiting", "Queries that are waiting for a handler.", handlers.waiting());
    page.family("config_reloads_total", "counter", "Reloads of the configuration, by result.");
    for (result, count) in [("succeeded", &state.reloads.succeeded), ("failed", &state.reloads.failed)] {
        page.sample("config_reloads_total", Some(("result", result)), count.load(Relaxed));
    }
    page.family("http_refused_total", "counter", "Requests and connections that were refused unread, by reason.");
    for refusal in Refusal::ALL {
        page.sample("http_refused_total", Some(("reason", refusal.name())), state.http.count(refusal));
    }
}

fn tasks(page: &mut Page, state: &State) {
    let counts = state.tasks.with(|tasks, _, _| counts(tasks));
    let (gauges, counters) = counts.split_at(2);
    let (started, ended) = counters.split_at(2);
    for ((name, value), help) in gauges.iter().zip(["Tasks that wait here for a worker.", "Tasks that run here."]) {
        page.gauge(&format!("tasks_{name}"), help, value);
    }
    for ((name, value), help) in started.iter().zip(["Tasks that started here.", "Tasks that were submitted here."]) {
        page.family(&format!("tasks_{name}_total"), "counter", help);
        page.sample(&format!("tasks_{name}_total"), None, value);
    }
    page.family("tasks_ended_total", "counter", "Tasks from here that have ended, by result.");
    for (name, value) in ended {
        page.sample("tasks_ended_total", Some(("result", name)), value);
    }
}

fn problems(page: &mut Page, state: &State) {
    let problems = state.member.problems();
    page.family("problems", "gauge", "Problems that `gossip status` shows, by reason.");
    for kind in Kind::ALL {
        page.sample("problems", Some(("reason", kind.name())), problems.iter().filter(|it| it.kind == *kind).count());
    }
}

fn disk(page: &mut Page, disk: &DiskState) {
    page.gauge("disk_bytes", "Size of the files in the data folder, in bytes.", disk.bytes);
    page.gauge("disk_writes_waiting", "Local writes that are waiting for the disk.", disk.stats.waiting);
    page.gauge(
        "disk_refusing",
        "1 if writes are refused because the disk does not accept them, otherwise 0.",
        u8::from(disk.refusal.is_some()),
    );
    page.family(
        "disk_commits_total",
        "counter",
        "Writes to the journal, each with all local writes that were waiting.",
    );
    page.sample("disk_commits_total", None, disk.stats.commits);
    page.family("disk_snapshots_total", "counter", "Snapshots written.");
    page.sample("disk_snapshots_total", None, disk.stats.snapshots);
}
