//! An overloaded agent rejects blocking requests with a reason, but still serves the requests that unblock them.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread;

use serde_json::{Value, json};

use crate::support::client::{Client, call, request};
use crate::support::{Agent, PATIENCE, Site, command};

fn start_with_few_files(site: &Site) -> Agent {
    let args = site.agent_args("a", &["--http=127.0.0.1:0"]);
    Agent::spawn_by(site, "a", &["sh", "-c", "ulimit -n 128; exec \"$@\"", "sh"], &args)
}

fn send(site: &Site, text: &str) -> UnixStream {
    let mut stream = UnixStream::connect(site.path("a.sock")).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

fn status_of(mut stream: impl io::Read) -> String {
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start[9..]).into()
}

#[test]
fn waits_leave_room_for_workers_results_and_the_status() {
    let site = Site::new();
    let agent = start_with_few_files(&site);
    let waits = (0..128).map(|_| send(&site, &request("GET", "/v1/events", "")));
    let waits: Vec<_> = waits.take_while(|wait| status_of(wait) == "200").collect();

    agent.run(&["events"]).refused(6, &["overloaded", "open files"]);
    assert_eq!(agent.http_get("/v1/events").json()["kind"], "busy");
    assert!(agent.run(&["status"]).stdout.contains("`client_files` is reached"));
    assert!(agent.http_get("/metrics").body.contains("gossip_http_refused_total{reason=\"overloaded\"} 3"));

    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let submit = ["submit", "--can", "echo", "--wait"];
    assert_eq!(agent.run_with_input(&submit, "x").ok().stdout.trim(), "x");
    assert_eq!(agent.run_with_input(&[&submit[..], &["--each-line"]].concat(), "y\n").ok().stdout.trim(), "y");
    agent.poll("the warning in the log", |agent| agent.log().contains("client_files").then_some(()));

    drop(waits);
    agent.poll("room", |_| (status_of(send(&site, &request("GET", "/v1/events", ""))) == "200").then_some(()));
}

#[test]
fn idle_and_half_sent_connections_make_room_and_are_told_why() {
    for text in ["", "GET /v1/in", "POST /v1/tasks/ends HTTP/1.1\r\ncontent-length: 9\r\n\r\n{"] {
        let site = Site::new();
        let agent = start_with_few_files(&site);
        let stuck: Vec<_> = (0..120).map(|_| send(&site, text)).collect();
        agent.run(&["set", "k", "v"]).ok();
        assert_eq!(agent.http_get("/livez").status, 200);
        assert_eq!(status_of(&stuck[0]), "503");
    }
}

#[test]
fn a_refusal_reaches_a_client_that_first_sends_a_long_body() {
    let site = Site::new();
    let agent = site.start("a", &["--http=127.0.0.1:0", "--app-socket", &site.arg("app.sock")]);
    let body = "x".repeat(8 << 20);
    let mut client = Client::new(&site.path("app.sock")).unwrap();
    for (target, status) in [("/v1/snapshot/restore", 403), ("/v1/nothing", 404), ("/v1/info", 405)] {
        assert_eq!(client.send("POST", target, &body).unwrap().0, status);
    }

    let mut port = agent.connect();
    port.write_all(
        format!("PUT /v1/key HTTP/1.1\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )
    .unwrap();
    assert_eq!(status_of(port), "403");
}

#[test]
fn a_worker_repeats_parts_and_results_whose_connections_fail() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let relay = UnixListener::bind(site.path("relay.sock")).unwrap();
    let socket = site.path("a.sock");
    thread::spawn(move || {
        let mut to_drop = vec![b"POST /v1/tasks/part", b"POST /v1/tasks/ends"];
        for mut client in relay.incoming().flatten() {
            let mut start = [0; 19];
            if client.read_exact(&mut start).is_err() || to_drop.extract_if(.., |it| **it == start).count() > 0 {
                continue;
            }
            let Ok(mut server) = UnixStream::connect(&socket) else { return };
            server.write_all(&start).unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let mut from = from.try_clone().unwrap();
                let mut to = to.try_clone().unwrap();
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
        }
    });

    let work = ["--socket", &site.arg("relay.sock"), "work", "--can", "echo", "--stream", "--", "cat"];
    let mut worker = command(&work).spawn().unwrap();
    let ended = agent.run(&["submit", "--can", "echo", "--text", "x", "--retries", "0", "--timeout", "2m", "--wait"]);
    worker.kill().unwrap();
    worker.wait().unwrap();
    assert_eq!(ended.ok().stdout.trim(), "x");
}

/// Opens a stream, and returns its events. HTTP/1.0 has no chunks, so each event is one line.
fn events(site: &Site, target: &str, body: &Value) -> impl Iterator<Item = Value> + use<> {
    let stream = send(site, &request("POST", target, &body.to_string()).replacen("HTTP/1.1", "HTTP/1.0", 1));
    BufReader::new(stream).lines().filter_map(|line| serde_json::from_str(&line.unwrap()).ok())
}

#[test]
fn a_paused_reader_of_results_gets_the_output_of_a_task_that_fails_meanwhile() {
    const LEN: usize = 2_000_000;
    let site = Site::new();
    // On one thread, the paused stream has been served by the time that the active one has received everything.
    let _agent = Agent::spawn_by(&site, "a", &["env", "TOKIO_WORKER_THREADS=1"], &site.agent_args("a", &[]));
    let post = |target, body: Value| call(&site.path("a.sock"), "POST", target, &body.to_string());
    let mut orders = events(&site, "/v1/tasks/work", &json!({"can": ["job"], "slots": 1}));
    post("/v1/tasks", json!({"can": "job", "data": "input", "retries": 0}));
    let task = orders.find_map(|order| order.get("task").cloned()).unwrap();

    let follow = || {
        let mut results = events(&site, "/v1/tasks/results", &json!({"tasks": [task]}));
        assert_eq!(results.next().unwrap()["event"], "start");
        results.map_while(|event| event["part"]["data"].as_str().map(str::len)).scan(0, |received, len| {
            *received += len;
            Some(*received)
        })
    };
    let paused = follow();
    let mut active = follow();
    post("/v1/tasks/part", json!({"task": task, "data": "x".repeat(LEN)}));
    assert!(active.any(|received| received == LEN));

    post("/v1/tasks/end", json!({"task": task, "error": "failed"}));
    assert_eq!(paused.last(), Some(LEN));
}
