//! Payloads as raw request bodies, and as raw bytes in the stream of events.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use serde_json::Value;

use crate::support::schema::fits;
use crate::support::{Agent, Site};

const MARK: (&str, &str) = ("X-Gossip-Request", "1");
const MIN_RAW: usize = 64 << 10;

/// Sends an HTTP/1.0 request, whose response has no chunks. Returns the reader of the response's body.
fn open(agent: &Agent, method: &str, target: &str, body: &[u8]) -> BufReader<TcpStream> {
    let mut stream = agent.connect();
    let head = format!("{method} {target} HTTP/1.0\r\nX-Gossip-Request: 1\r\nContent-Length: {}\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();

    let mut reader = BufReader::new(stream);
    let head: Vec<_> = reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
    assert!(head[0].ends_with("200 OK"), "{head:?}");
    reader
}

fn next_line(reader: &mut BufReader<TcpStream>) -> Value {
    serde_json::from_str(&reader.lines().next().unwrap().unwrap()).unwrap()
}

fn payload_in(line: &Value) -> Vec<u8> {
    match line["payload_hex"].as_str() {
        Some(digits) => gossip_api::digits::read(digits).unwrap(),
        None => line["payload"].as_str().unwrap().into(),
    }
}

#[test]
fn a_raw_body_reaches_raw_and_json_readers_unchanged() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let document = agent.http_get("/openapi.json").json();
    let mut raw = open(&agent, "GET", "/v1/events?kind=message&raw=true", b"");
    let mut json = open(&agent, "GET", "/v1/events?kind=message", b"");
    assert_eq!([&next_line(&mut raw)["event"], &next_line(&mut json)["event"]], ["start"; 2]);

    // A raw body must not be taken for JSON, which would have too many values.
    let binary = |len| b"\xff\n,[".iter().copied().cycle().take(len).collect::<Vec<u8>>();
    for payload in [binary(MIN_RAW), Vec::new(), binary(MIN_RAW - 1), vec![b'"'; MIN_RAW], binary(600_000), binary(1)] {
        let published = next_line(&mut open(&agent, "POST", "/v1/publish/raw?topic=a%26b&class=bulk", &payload));
        fits(&document, "post", "/v1/publish/raw", "application/json", &published);
        assert!(payload_in(&next_line(&mut json)) == payload);

        let line = next_line(&mut raw);
        fits(&document, "get", "/v1/events", "application/x-ndjson", &line);
        assert_eq!((&line["topic"], &line["version"]), (&"a&b".into(), &published["version"]));
        if payload.len() < MIN_RAW {
            assert!(payload_in(&line) == payload);
        } else {
            assert_eq!(line["payload_len"], payload.len());
            let mut received = vec![0; payload.len()];
            raw.read_exact(&mut received).unwrap();
            assert!(received == payload);
        }
    }
}

#[test]
fn a_raw_body_reaches_an_inbox_unchanged() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    assert_eq!(next_line(&mut open(&agent, "POST", "/v1/send/raw?to=a", b"\0\xff"))["delivered"], true);
    let mut inbox = open(&agent, "GET", "/v1/inbox?count=1", b"");
    next_line(&mut inbox);
    assert_eq!(next_line(&mut inbox)["data_hex"], "00ff");
}

#[test]
fn raw_requests_are_checked_like_their_json_forms() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let huge = "x".repeat(2 << 20);
    for (target, body, status, reason) in [
        ("/v1/publish/raw", "x", 400, "`topic` is missing"),
        ("/v1/publish/raw?topic=%40gossip/query", "x", 400, "reserved"),
        ("/v1/publish/raw?topic=t&class=slow", "x", 400, "`class` is invalid"),
        ("/v1/publish/raw?topic=t&expires_ms=0", "x", 400, "must be at least 1"),
        ("/v1/publish/raw?topic=t&timeout_ms=5", "x", 400, "needs `wait_coverage`"),
        ("/v1/publish/raw?topic=t", &huge, 413, "at most 1048576 bytes"),
        ("/v1/send/raw?to=a", &huge, 413, "too large"),
    ] {
        let answer = agent.http("POST", target, &[MARK], body);
        assert!(answer.status == status && answer.body.contains(reason), "{target}: {answer:?}");
    }
    let unmarked = agent.http("POST", "/v1/publish/raw?topic=t", &[("Content-Type", "text/plain")], "x");
    assert_eq!(unmarked.status, 403);
}
