//! `gossip reachability` finds the links between members that do not work.

use crate::support::relay::Relay;
use crate::support::{Agent, Site, with_growing_timeout};
use gossip_adapter_tokio_udp::{Config, Options, bind};
use serde_json::{Value, json};

/// Runs `gossip reachability`, and returns its answer and its exit code.
fn found(agent: &Agent, timeout: &str) -> (Value, i32) {
    let ended = agent.run(&["--json", "reachability", "--timeout", timeout]);
    (ended.json(), ended.code)
}

/// Runs `gossip reachability` with the shortest timeout that gives this exit code and the expected answer.
#[track_caller]
fn finds(agent: &Agent, code: i32, is_expected: impl Fn(&Value) -> bool) {
    with_growing_timeout(1000, |timeout| {
        let (answer, exit) = found(agent, timeout);
        if exit == code && is_expected(&answer) { Ok(()) } else { Err((&agent.name, exit, answer)) }
    });
}

#[test]
fn members_that_all_hear_each_other_are_said_to() {
    let site = Site::new();
    let first = site.start("a", &[]);
    let others = ["b", "c", "d"].map(|name| site.start(name, &["--join", first.addr()]));
    let names = ["a", "b", "c", "d"];
    [&first].into_iter().chain(&others).for_each(|agent| agent.wait_for_alive(&names));
    let (answer, code) = found(&others[0], "20s");
    assert_eq!((code, &answer["reachable"], &answer["working"]), (0, &true.into(), &12.into()), "{answer}");
    assert_eq!((&answer["asked"], &answer["answered"], &answer["sampled"]), (&4.into(), &4.into(), &false.into()));
    let text = first.run(&["reachability"]).ok().stdout;
    assert_eq!(text, "everybody is reachable: asked 4, answered 4, working links 12\n");
}

#[test]
fn ports_that_forward_only_udp_fail_the_test() {
    let site = Site::new();
    let (relay, _listeners) = Relay::with_silent_tcp(2);
    let first = relay.start_with_options(&site, 0, "a", &[]);
    let second = relay.start_with_options(&site, 1, "b", &[]);
    [&first, &second].iter().for_each(|agent| agent.wait_for_alive(&["a", "b"]));
    finds(&first, 1, |answer| answer["working"] == 2 && answer["tcp_broken"][0]["back"] == false);

    with_growing_timeout(1000, |timeout| {
        let ended = second.run(&["reachability", "--timeout", timeout]);
        let is_explained = ended.stdout.contains("TCP is blocked") && ended.stderr.contains("hint: allow TCP");
        if is_explained && ended.code == 1 { Ok(()) } else { Err((ended.stdout, ended.stderr)) }
    });
}

#[test]
fn a_member_without_tcp_passes_and_is_named_as_not_tested() {
    let site = Site::new();
    let first = site.start("a", &[]);
    let others =
        [site.start("b", &["--join", first.addr()]), site.start("c", &["--join", first.addr(), "--no-stream"])];
    [&first].into_iter().chain(&others).for_each(|agent| agent.wait_for_alive(&["a", "b", "c"]));
    let untested = json!([{ "member": "c", "reason": "disabled" }]);
    finds(&others[1], 0, |answer| answer["tcp_working"] == 2 && answer["tcp_untested"] == untested);
    let notes = first.run(&["reachability", "--timeout", "20s"]).ok().stderr;
    assert_eq!(notes, "TCP was not tested for c: configured without TCP\nworking TCP connections: 2\n");
}

#[test]
fn a_named_node_of_an_adapter_is_shown_by_its_name_and_is_reachable() {
    let site = Site::new();
    let cluster = site.folder.path().file_name().unwrap().display().to_string();
    let agent = site.start("a", &["--cluster", &cluster]);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let options = Options::named("web-1", Config { cluster, ..Config::local() });
    let node = runtime.block_on(bind("127.0.0.1:0".parse().unwrap(), options)).unwrap();
    runtime.block_on(node.handle().join(agent.addr().parse().unwrap())).unwrap();
    agent.wait_for_alive(&["a", "web-1"]);
    finds(&agent, 0, |answer| answer["unheard"] == json!([]) && answer["silent"] == json!(["web-1"]));
    finds(&agent, 0, |answer| answer["tcp_untested"].as_array().unwrap().iter().any(|it| it["reason"] == "no_report"));
}

#[test]
fn a_killed_agent_is_named_as_unreachable_before_and_after_it_is_held_down() {
    let site = Site::with_failure_detection();
    let first = site.start("a", &[]);
    let [second, third] = ["b", "c"].map(|name| site.start(name, &["--join", first.addr()]));
    [&first, &second].iter().for_each(|agent| agent.wait_for_alive(&["a", "b", "c"]));
    third.kill();
    finds(&first, 1, |answer| {
        let named = ["unheard", "down"].iter().filter(|list| answer[list] == json!(["c"])).count();
        named == 1 && answer["answered"] == 2
    });
    first.poll("c down", |agent| (agent.status_of("c").as_deref() == Some("down")).then_some(()));
    finds(&first, 1, |answer| answer["down"] == json!(["c"]) && answer["unheard"] == json!([]));
    let ended = first.run(&["reachability", "--timeout", "2s"]);
    assert_eq!(ended.code, 1);
    assert!(ended.stdout.contains("unreachable: it is held down"), "{}", ended.stdout);
    assert!(ended.stderr.contains("not everybody") && ended.stderr.contains("force-leave"), "{}", ended.stderr);
}

#[test]
fn a_link_that_carries_in_one_direction_is_named_with_its_direction_wherever_it_is_asked() {
    let site = Site::with_failure_detection();
    let relay = Relay::new(3);
    let agents = relay.start(&site, &["a", "b", "c"]);
    agents.iter().for_each(|agent| agent.wait_for_alive(&["a", "b", "c"]));
    relay.cut(0, 1);

    // The question comes from a member outside the broken link, then from its receiver, then from its sender.
    for agent in [&agents[2], &agents[1], &agents[0]] {
        let expected = json!([{ "from": "a", "to": "b", "back": true }]);
        finds(agent, 1, |answer| answer["broken"] == expected && answer["answered"] == 3);
    }
}

#[test]
fn a_wrong_time_and_missing_lanes_are_refused() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["reachability", "--timeout", "2h"]).refused(2, &["100 ms and 60 s"]);
    site.file("gossip.toml", "preset = \"local\"\n[direct]\nenabled = false\n");
    let deaf = site.start("b", &[]);
    deaf.run(&["reachability"]).refused(1, &["direct.enabled"]);
    assert_eq!(
        agent.run(&["reachability"]).ok().stdout,
        "everybody is reachable: asked 1, answered 1, working links 0\n"
    );
}
