//! The members that stay up during a rolling restart never answer `incomplete`, and never refuse a quorum.

use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;
use serde_json::json;

use crate::support::client::Client;
use crate::support::{Agent, Site};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Sends requests that depend on complete keys or on a quorum.
fn send_requests(agent: &Agent, new_key: &str) {
    let conditional = json!({ "key": new_key, "value": "v", "if_absent": true }).to_string();
    let acknowledged = json!({ "key": "last", "value": new_key, "wait": "majority", "timeout_ms": 60_000 }).to_string();
    let requests = [
        ("GET", "/v1/key?key=missing", "", 404),
        ("GET", "/v1/keys?prefix=last", "", 200),
        ("GET", "/v1/members?name=a", "", 200),
        ("GET", "/v1/committee/locks", "", 200),
        ("PUT", "/v1/key", conditional.as_str(), 200),
        ("PUT", "/v1/key", acknowledged.as_str(), 200),
    ];
    let mut client = Client::new(agent.ready["socket"].as_str().unwrap().as_ref()).unwrap();
    for (method, target, body, expected) in requests {
        let (status, response) = client.send(method, target, body).unwrap();
        assert_eq!(status, expected, "{method} {target} {body} on {}: {response}", agent.name);
    }
}

/// Sets its flag when dropped, so that a panic ends the load too.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn members_that_stay_up_answer_every_request() {
    let site = Site::new();
    let start = |name: &str, more: &[&str]| site.start(name, &[&["--data-dir", &site.arg(name)][..], more].concat());
    let mut agents = vec![start("a", &[])];
    for name in &NAMES[1..] {
        agents.push(start(name, &["--join", agents[0].addr()]));
    }
    for agent in &agents {
        agent.ask(&["status", "--ready"]);
        agent.wait_for_alive(&NAMES);
    }
    agents[0].run(&["committee", "a", "b", "c"]).ok();
    for agent in &agents {
        agent.poll("the committee", |agent| (agent.get("/v1/committee")["mode"] == "normal").then_some(()));
    }

    for name in NAMES {
        let mut old = agents.remove(0);
        let is_done = AtomicBool::new(false);
        let new = std::thread::scope(|scope| {
            scope.spawn(|| {
                for (number, agent) in agents.iter().cycle().enumerate() {
                    send_requests(agent, &format!("{name}/{number}"));
                    if is_done.load(Ordering::Relaxed) && number >= agents.len() {
                        break;
                    }
                }
            });

            let _stop = Stop(&is_done);
            old.signal(Signal::TERM);
            assert_eq!(old.ended(), 0);
            let new = start(name, &["--bind", old.addr(), "--join", agents[0].addr()]);
            new.ask(&["status", "--ready"]);
            new
        });
        agents.push(new);
    }
}
