//! `/metrics` for Prometheus: those of the member, and the agent's own.

use std::sync::atomic::Ordering::Relaxed;

use gossip_handle::Metrics;

use crate::agent::api::http::answer::Answer;
use crate::agent::api::http::guard::Refusal;
use crate::agent::api::state::State;
use crate::agent::hooks::Outcome;

pub(crate) fn show(state: &State) -> Answer {
    let mut page = state.mesh.metrics();
    page.family("build_info", "gauge", "The agent's version; always 1.");
    page.sample("build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
    let help = "Start time of the agent, in seconds since the Unix epoch.";
    page.gauge("process_start_time_seconds", help, state.started_unix.as_secs_f64());
    agent(&mut page, state);
    Answer::Text(Metrics::CONTENT_TYPE, page.into_text())
}

fn agent(page: &mut Metrics, state: &State) {
    page.family("handler_runs_total", "counter", "Runs of event handlers, by result.");
    for outcome in Outcome::ALL {
        page.sample("handler_runs_total", &[("result", outcome.name())], state.hooks.ended(outcome));
    }
    page.counter(
        "handler_events_dropped_total",
        "Events dropped because the handler queue was full.",
        state.hooks.dropped(),
    );
    page.gauge("handlers_running", "Event handlers that are running.", state.hooks.running());
    page.gauge("handler_events_waiting", "Events that are waiting for a handler.", state.hooks.waiting());
    page.family("query_handler_runs_total", "counter", "Runs of query handlers, by result.");
    for outcome in Outcome::ALL {
        page.sample("query_handler_runs_total", &[("result", outcome.name())], state.queries.ended(outcome));
    }
    page.family("config_reloads_total", "counter", "Reloads of the configuration, by result.");
    for (result, count) in [("succeeded", &state.reloads.succeeded), ("failed", &state.reloads.failed)] {
        page.sample("config_reloads_total", &[("result", result)], count.load(Relaxed));
    }
    page.family(
        "http_refused_total",
        "counter",
        "Requests and connections that were rejected without being read, by reason.",
    );
    for refusal in Refusal::ALL {
        page.sample("http_refused_total", &[("reason", refusal.name())], state.http.count(refusal));
    }
}
