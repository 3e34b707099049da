//! Readiness, configuration reloads, and the reporting of unfinished work at shutdown.

use std::net::UdpSocket;

use serde_json::json;

use crate::support::schema::fits;
use crate::support::{Site, gossip};

#[test]
fn an_agent_that_has_not_joined_is_live_but_not_ready_and_says_so_in_its_answers() {
    let site = Site::with_failure_detection();
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let contact = silent.local_addr().unwrap().to_string();
    let token = site.file("token", "0123456789abcdef0123456789abcdef");
    std::fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let agent = site.start("a", &["--join", &contact, "--http", "127.0.0.1:0", "--http-token-file", &token]);
    assert_eq!(["/livez", "/readyz", "/v1/status"].map(|path| agent.http_get(path).status), [200, 503, 401]);
    assert_eq!(agent.http_get("/readyz").json()["kind"], "not_ready");
    // The command gives the agent only a second to respond.
    let readiness = || {
        agent.poll("a response", |agent| {
            Some(agent.run(&["status", "--ready", "--timeout", "0"]))
                .filter(|it| !it.stderr.contains("the agent does not answer"))
        })
    };
    readiness().refused(1, &["a contact"]);
    agent.run(&["get", "key"]).refused(9, &["has not joined yet"]);
    assert!(agent.run(&["members"]).ok().stderr.contains("has not joined yet"));
    agent.poll("the log names the problem", |agent| agent.log().contains("has begun").then_some(()));

    let other = site.start("b", &[]);
    other.ask(&["set", "key", "value"]);
    other.ask(&["join", agent.addr()]);
    readiness().refused(1, &["not ready"]);
    agent.ask(&["join", other.addr()]);
    assert_eq!(agent.ask(&["status", "--ready"]), json!({ "phase": "ready" }));
    assert_eq!(agent.ask(&["get", "key"])["value"], "value");
    assert_eq!(agent.http_get("/readyz").status, 200);
}

#[test]
fn the_wait_for_ready_may_begin_before_the_agent() {
    let site = Site::new();
    let socket = site.arg("a.sock");
    gossip(&["--socket", &socket, "status", "--ready", "--timeout", "50ms"]).refused(3, &["no agent"]);
    let waiter = std::thread::spawn(move || gossip(&["--socket", &socket, "status", "--ready"]));
    let _agent = site.start("a", &[]);
    waiter.join().unwrap().ok();
}

#[test]
fn a_reload_tells_its_changes_and_its_failure() {
    let site = Site::new();
    site.file("gossip.toml", "");
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    site.file("gossip.toml", "[agent]\ncommittee = 3\ntags = { role = 'web' }");
    let answer = agent.ask(&["reload"]);
    assert_eq!(answer, json!({ "changed": ["agent.tags.role"], "needs_restart": ["agent.committee"] }));
    fits(&agent.http_get("/openapi.json").json(), "post", "/v1/reload", "application/json", &answer);

    site.file("gossip.toml", "[agent]\ncommittee = 0");
    agent.run(&["reload"]).refused(2, &["was not changed", "agent.committee"]);
    assert_eq!(agent.info()["tags"]["role"], "web");
}

#[test]
fn a_leave_tells_what_no_other_member_has() {
    let site = Site::with_failure_detection();
    let other = site.start("a", &[]);
    let agent = site.start("b", &["--join", other.addr()]);
    agent.ask(&["status", "--ready"]);
    other.kill();
    agent.ask(&["publish", "news", "--text", "lost"]);
    let owed = json!({ "kind": "messages", "count": 1, "text": "1 published message" });
    assert!(agent.ask(&["leave"])["owed"].as_array().unwrap().contains(&owed));
    assert!(agent.log().contains("not handed over to another member: 1 published message"));
}
