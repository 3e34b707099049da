//! What an agent reports as events when it first sees the state of a committee.

use std::time::{Duration, Instant};

use crate::support::{Agent, Lines, Site, until};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Starts an agent that is the only seat of a committee. Proposal 1 is accepted, and proposal 2 is open.
fn seat_with_proposals(site: &Site, args: &[&str]) -> Agent {
    let seat = site.start("a", args);
    seat.run(&["committee", "a"]).ok();
    propose(&seat);
    seat.run(&["vote", "1", "yes"]).ok();
    propose(&seat);
    seat
}

fn propose(agent: &Agent) {
    agent.run_with_input(&["propose", "-"], "move the rack").ok();
}

/// Opens a stream of decisions, and waits until it has begun.
fn decisions(agent: &Agent) -> Lines {
    let events = agent.stream(&["events", "--only", "decision"]);
    events.next("the start", |event| event["event"] == "start");
    events
}

/// Returns the proposal and the outcome of the next event.
#[track_caller]
fn next(events: &Lines) -> Value {
    let event = events.next("a decision", |_| true);
    json!([event["id"], event["outcome"]])
}

/// Returns a handler that appends the events of one kind to a file.
fn handler(site: &Site, kind: &str) -> String {
    format!("{kind}=cat >> '{}'", site.arg("handled"))
}

/// Waits for the first event that the [`handler`] receives.
fn first_handled(site: &Site) -> Value {
    let handled = || std::fs::read_to_string(site.path("handled")).unwrap_or_default();
    until("the handler's output", || handled().contains('\n'));
    serde_json::from_str(handled().lines().next().unwrap()).unwrap()
}

#[test]
fn an_agent_that_finds_a_committee_reports_its_open_proposals_and_no_old_outcome() {
    let site = Site::new();
    let seat = seat_with_proposals(&site, &[]);
    let newcomer = site.start("b", &[]);
    let events = decisions(&newcomer);

    newcomer.ask(&["join", seat.addr()]);
    assert_eq!(next(&events), json!([2, "open"]));
    seat.run(&["vote", "2", "no"]).ok();
    assert_eq!(next(&events), json!([2, "rejected"]));
}

#[test]
fn a_stream_waits_for_the_committee_and_reports_open_proposals_if_it_began_without_it() {
    let site = Site::new();
    let seat = seat_with_proposals(&site, &[]);
    let args = ["--data-dir", &site.arg("b.data"), "--join", seat.addr()];
    let mut other = site.start("b", &args);
    other.run(&["committee"]).ok();
    other.signal(Signal::TERM);
    other.ended();

    // The restarted agent knows of the committee from its disk, but cannot get the state.
    seat.signal(Signal::STOP);
    let other = site.start("b", &args);
    let asked = Instant::now();
    let events = decisions(&other);
    assert!(asked.elapsed() >= Duration::from_secs(1), "the stream began without waiting for the committee");
    seat.signal(Signal::CONT);
    assert_eq!(next(&events), json!([2, "open"]));
}

#[test]
fn a_restarted_seat_runs_its_handler_only_for_new_proposals() {
    let site = Site::new();
    let data = site.arg("a.data");
    let mut seat = seat_with_proposals(&site, &["--data-dir", &data]);
    seat.signal(Signal::TERM);
    seat.ended();

    let seat = site.start("a", &["--data-dir", &data, "--on-event", &handler(&site, "decision")]);
    propose(&seat);
    let first = first_handled(&site);
    assert_eq!((&first["id"], &first["outcome"]), (&json!(3), &json!("open")));
}

#[test]
fn all_proposals_of_a_restored_committee_are_reported() {
    let site = Site::new();
    let seat = seat_with_proposals(&site, &[]);
    let other = site.start("b", &["--join", seat.addr()]);
    let events = decisions(&other);
    propose(&seat);
    events.next("the last proposal of the old committee", |event| event["id"] == 3);

    let snapshot = site.arg("snapshot");
    seat.run(&["snapshot", "save", &snapshot]).ok();
    other.signal(Signal::STOP);
    seat.run(&["snapshot", "restore", "--force", &snapshot]).ok();
    propose(&seat);
    seat.run(&["vote", "1", "yes"]).ok();
    propose(&seat);
    other.signal(Signal::CONT);
    assert_eq!([next(&events), next(&events)], [json!([1, "accepted"]), json!([2, "open"])]);
}

#[test]
fn a_restarted_seat_gives_its_handler_the_name_of_the_leader() {
    let site = Site::new();
    let leader = site.start("a", &["--data-dir", &site.arg("a.data")]);
    let args = ["--data-dir", &site.arg("b.data"), "--join", leader.addr()];
    let mut seat = site.start("b", &args);
    leader.wait_for_alive(&["a", "b"]);
    leader.run(&["committee", "a", "b"]).ok();
    let election = leader.stream(&["elect", "primary"]);
    election.next("the role", |line| line["event"] == "granted");
    seat.run(&["locks"]).ok();
    seat.signal(Signal::TERM);
    seat.ended();

    let handler = handler(&site, "leader");
    leader.signal(Signal::STOP);
    let _seat = site.start("b", &[&args[..], &["--on-event", &handler]].concat());
    leader.signal(Signal::CONT);
    assert_eq!(first_handled(&site)["leader"], "a");
}
