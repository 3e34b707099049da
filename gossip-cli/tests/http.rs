//! API on a TCP port: the same as on the socket, but closed to web pages and, unless allowed, to other machines.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::support::{Agent, Site};
use serde_json::json;

fn start(site: &Site) -> Agent {
    site.start("a", &["--http", "127.0.0.1:0"])
}

#[test]
fn a_port_answers_as_the_socket_does() {
    let site = Site::new();
    let agent = start(&site);
    let written = agent.http_json("PUT", "/v1/key", &json!({ "key": "k", "value": "v" }));
    assert_eq!((written.status, written.kind.as_str()), (200, "application/json"));
    assert_eq!(agent.run(&["get", "k"]).ok().stdout, "v\n");
    assert_eq!(agent.http_get("/v1/key?key=k").json(), agent.ask(&["get", "k"]));
    assert_eq!(agent.ask(&["info"])["http"], agent.ready["http"]);
    assert_eq!(agent.http("DELETE", "/v1/key?key=k", &[("X-Gossip-Request", "1")], "").status, 200);
    let missing = agent.http_get("/v1/key?key=k");
    assert_eq!((missing.status, &missing.json()["exit"]), (404, &1.into()));
}

#[test]
fn a_web_page_can_neither_write_nor_read_and_that_is_counted() {
    let site = Site::new();
    let agent = start(&site);
    let (body, json) = (r#"{"key": "k", "value": "v"}"#, ("Content-Type", "application/json"));
    for headers in [&[][..], &[("Content-Type", "text/plain")], &[json, ("Origin", "http://example.net")]] {
        let answer = agent.http("PUT", "/v1/key", headers, body);
        assert_eq!(answer.status, 403, "{headers:?}");
        assert!(answer.json()["hint"].is_string());
    }
    assert_eq!(agent.http("GET", "/v1/keys", &[("Host", "rebound.example.net")], "").status, 403);
    assert_eq!(agent.http("POST", "/v1/leave", &[], "").status, 403);
    assert_eq!(agent.run(&["get", "k"]).code, 1);
    let refused = agent.ask(&["info"])["http_refused"].clone();
    assert_eq!(refused, json!({ "origin": 1, "host": 1, "unmarked": 3, "too_many_connections": 0 }));
}

#[test]
fn no_page_takes_messages_out_of_the_inbox() {
    let site = Site::new();
    let agent = start(&site);
    agent.run_with_input(&["send", "a"], "for me").ok();
    let (target, old) = ("/v1/inbox?count=1", ("User-Agent", "Mozilla/5.0 (X11; Linux x86_64)"));
    let image = [("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Mode", "no-cors")];
    for headers in [&image[..], &[old], &[("Referer", "http://example.net/")]] {
        assert_eq!(agent.http("GET", target, headers, "").status, 403, "{headers:?}");
    }
    assert_eq!(agent.http("HEAD", target, &[], "").status, 200);
    assert!(agent.run(&["inbox", "--count", "1"]).ok().stdout.contains("for me"));
}

#[test]
fn methods_are_as_http_has_them() {
    let site = Site::new();
    let agent = start(&site);
    let (get, head) = (agent.http_get("/v1/config"), agent.http("HEAD", "/v1/config", &[], ""));
    assert_eq!((head.status, &head.kind, head.body.as_str()), (200, &get.kind, ""));
    let wrong = agent.http("PATCH", "/v1/key", &[("X-Gossip-Request", "1")], "");
    assert_eq!((wrong.status, wrong.field("allow")), (405, Some("GET, HEAD, PUT, POST, DELETE")));
}

#[test]
fn a_client_that_has_ended_its_side_gets_its_answer() {
    let site = Site::new();
    let agent = start(&site);
    let name = "a-name-with-more-than-63-letters-is-invalid-so-no-server-is-asked-for-it";
    let body = json!({ "contacts": [name] }).to_string();
    let head = format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n", body.len());
    for request in [format!("POST /v1/join HTTP/1.1\r\n{head}\r\n{body}"), "GET /v1/info HTTP/1.0\r\n\r\n".into()] {
        let mut stream = agent.connect();
        stream.write_all(request.as_bytes()).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.") && answer.trim_end().ends_with('}'), "{answer:?}");
    }
    let mut stream = agent.connect();
    stream.write_all(format!("POST /v1/join HTTP/1.1\r\n{head}\r\n{{").as_bytes()).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("ended inside the body"), "{answer:?}");
}

#[test]
fn an_address_that_other_machines_reach_must_be_allowed() {
    let site = Site::new();
    site.agent_that_fails("a", &["--http", "0.0.0.0:0"]).refused(2, &["--http 0.0.0.0:0", "--http-allow-remote"]);
    let agent = site.start("b", &["--http", "0.0.0.0:0", "--http-allow-remote"]);
    assert!(agent.log().contains("without a password"), "{}", agent.log());
}

#[test]
fn a_port_in_use_is_refused_by_address() {
    let site = Site::new();
    let agent = start(&site);
    let addr = agent.ready["http"].as_str().unwrap();
    site.agent_that_fails("b", &["--http", addr]).refused(1, &[addr, "hint"]);
}

#[test]
fn what_is_not_there_or_too_long_is_refused() {
    let site = Site::new();
    let agent = start(&site);
    assert_eq!(agent.http_get("/v1/nothing").status, 404);
    assert_eq!(agent.http_json("PATCH", "/v1/key", &json!({})).status, 405);
    let long = json!({ "key": "k", "value": "x".repeat(1 << 20) });
    assert_eq!(agent.http_json("PUT", "/v1/key", &long).status, 413);
    assert_eq!(agent.http_json("PUT", "/v1/key", &json!({ "key": "k" })).status, 400);
}

/// Sends only the head of a write that waits for `100 Continue`.
fn announce_body(agent: &Agent, len: usize) -> TcpStream {
    let mut stream = agent.connect();
    let headers = "Host: localhost\r\nContent-Type: application/json\r\nExpect: 100-continue";
    write!(stream, "PUT /v1/key HTTP/1.1\r\n{headers}\r\nContent-Length: {len}\r\n\r\n").unwrap();
    stream
}

#[test]
fn excessive_body_is_rejected_instead_of_being_invited() {
    let site = Site::new();
    let agent = start(&site);
    for is_sent_anyway in [false, true] {
        let mut stream = announce_body(&agent, 8 << 20);
        if is_sent_anyway {
            stream.write_all(&vec![b' '; 8 << 20]).unwrap();
        }
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 413") && response.contains("connection: close"), "{response}");
    }
}

#[test]
fn acceptable_body_is_invited_and_keeps_its_connection() {
    let site = Site::new();
    let agent = start(&site);
    let body = json!({ "key": "k", "value": "v" }).to_string();
    let mut stream = announce_body(&agent, body.len());
    let mut interim = [0; 25];
    stream.read_exact(&mut interim).unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");

    write!(stream, "{body}GET /v1/key?key=k HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut responses = String::new();
    stream.read_to_string(&mut responses).unwrap();
    assert_eq!(responses.matches("HTTP/1.1 200").count(), 2, "{responses}");
}

#[test]
fn a_topic_that_begins_with_a_zero_byte_is_refused() {
    let site = Site::new();
    let agent = start(&site);
    let answer = agent.http_json("POST", "/v1/publish", &json!({ "topic": "\0kv", "payload": "p" }));
    assert_eq!(answer.status, 400);
    assert!(answer.json()["hint"].as_str().unwrap().contains("zero byte"));
}

#[test]
fn a_silent_connection_in_the_reserve_is_closed_and_the_others_are_served() {
    let site = Site::new();
    let agent = start(&site);
    let silent: Vec<TcpStream> = (0..64).map(|_| agent.connect()).collect();
    // The connection is closed or reset. Nothing can be read either way.
    assert!(!matches!(agent.connect().read(&mut [0]), Ok(1..)));
    assert_eq!(agent.ask(&["info"])["http_refused"]["too_many_connections"], 1);
    drop(silent);
    agent.poll("a connection free", |agent| {
        let mut stream = agent.connect();
        std::io::Write::write_all(&mut stream, b"GET /v1/info HTTP/1.0\r\n\r\n").ok()?;
        matches!(stream.read(&mut [0; 9]), Ok(9)).then_some(())
    });
}

#[test]
fn an_error_has_a_kind_over_http_and_in_the_json_of_a_command() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let of_get = |target| agent.http_get(target).json();
    let of_post = |target, body| agent.http_json("POST", target, &body).json();
    assert_eq!(of_get("/v1/key?key=missing")["kind"], "not_found");
    assert_eq!(of_get("/v1/nothing")["kind"], "unknown_request");
    assert_eq!(agent.http("GET", "/v1/members", &[("Origin", "http://example.net")], "").json()["kind"], "forbidden");
    for unknown in [of_get("/v1/members?colour=red"), of_post("/v1/join", serde_json::json!({ "colour": "red" }))] {
        assert_eq!([&unknown["kind"], &unknown["field"]], ["unknown_field", "colour"]);
    }
    assert_eq!(of_post("/v1/join", serde_json::json!({ "contacts": [] }))["kind"], "invalid");
    assert_eq!(of_post("/v1/join", serde_json::json!({ "contacts": [agent.addr()] }))["kind"], "own_address");
    let printed: serde_json::Value = serde_json::from_str(&agent.run(&["--json", "get", "missing"]).stderr).unwrap();
    assert_eq!((&printed["kind"], &printed["exit"]), (&"not_found".into(), &1.into()));
}

#[test]
fn an_integer_may_have_a_point_and_a_wrong_one_names_its_field() {
    let site = Site::new();
    let agent = start(&site);
    let submit = |body| agent.http_json("POST", "/v1/tasks", &body).json();
    let task = submit(json!({ "can": "v1.0", "data": "\"", "delay_ms": 60000.0, "priority": 3.0 }));
    assert_eq!((&task["can"], &task["priority"]), (&json!("v1.0"), &json!(3)), "{task}");
    assert_eq!(agent.http_get("/v1/tasks?limit=1.0").status, 200);
    for wrong in [1.5, -1.0, 1e300] {
        assert_eq!(
            submit(json!({ "can": "a", "delay_ms": wrong, "once": false }))["hint"],
            "check the field \"delay_ms\""
        );
    }
}
