//! Answers of the agent match its OpenAPI document, and commands read those of other versions.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;

use crate::sized;
use crate::support::schema::{fits, fits_at};
use crate::support::{Site, gossip};
use serde_json::{Value, json};

#[test]
fn every_answer_fits_its_schema() {
    let site = Site::new();
    let ring = site.arg("ring");
    gossip(&["keygen", &ring]).ok();
    let sealed = ["--http", "127.0.0.1:0", "--data-dir", &site.arg("data"), "--keyring", &ring];
    let agent = site.start("a", &sealed);
    let other = site.start("b", &["--tag", "role=web", "--keyring", &ring]);
    let document = agent.http_get("/openapi.json").json();
    assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(
        document["components"]["schemas"]["Config"]["properties"]["kv"]["properties"]["max_value"]["type"],
        "integer"
    );
    let entries = json!({ "entries": [["x", "1"], ["y", "2"]] });
    let calls = [
        ("post", "/v1/join", "", json!({ "contacts": [other.addr()] })),
        ("put", "/v1/key", "", json!({ "key": "k", "value": "v", "own": true })),
        ("put", "/v1/key", "", json!({ "key": "w", "value": "v", "wait": "all", "timeout_ms": 20_000 })),
        ("put", "/v1/key", "", json!({ "key": "e", "value": "v", "expires_ms": 60_000 })),
        ("post", "/v1/key", "", json!({ "key": "n", "change": { "type": "counter", "value": 5 } })),
        ("post", "/v1/key", "", json!({ "key": "s", "change": { "type": "set", "value": { "add": ["x"] } } })),
        ("post", "/v1/key", "", json!({ "key": "f", "change": { "type": "flag", "value": false } })),
        (
            "post",
            "/v1/key",
            "",
            json!({ "key": "m", "change": { "type": "map", "value": {
            "n": { "type": "max", "value": 5 }, "t": { "type": "register", "value": "x" }, "gone": null,
        } } }),
        ),
        ("post", "/v1/key", "", json!({ "key": "q", "change": { "type": "sketch", "value": 7 } })),
        ("post", "/v1/keys", "", entries),
        ("post", "/v1/publish", "", json!({ "topic": "t", "payload": "p" })),
        ("post", "/v1/messages", "", json!({ "topic": "t", "payloads": ["p", "q"] })),
        ("post", "/v1/send", "", json!({ "to": "a", "data_hex": "00ff" })),
        ("post", "/v1/reachability", "", json!({})),
        ("post", "/v1/diff", "", json!({ "member": "b" })),
        ("get", "/v1/key", "?key=x", Value::Null),
        ("get", "/v1/key", "?key=e", Value::Null),
        ("get", "/v1/key", "?key=m", Value::Null),
        ("get", "/v1/keys", "", Value::Null),
        ("get", "/v1/keys", "?limit=1", Value::Null),
        ("get", "/v1/members", "?all=true", Value::Null),
        ("get", "/v1/members", "?why=", Value::Null),
        ("get", "/v1/rtt", "", Value::Null),
        ("get", "/v1/rtt", "?from=b&to=a", Value::Null),
        ("get", "/v1/status", "", Value::Null),
        ("put", "/v1/aggregates", "", json!({ "name": "load", "value": 0.5 })),
        ("put", "/v1/aggregates", "", json!({ "name": "version", "value": "1.2" })),
        ("get", "/v1/aggregates", "?name=load&by=role&quantile=0.5&top=1", Value::Null),
        ("get", "/v1/aggregates", "?name=version", Value::Null),
        ("get", "/v1/aggregates", "", Value::Null),
        ("delete", "/v1/aggregates", "?name=load", Value::Null),
        ("get", "/v1/keyring", "", Value::Null),
        ("get", "/v1/info", "", Value::Null),
        ("get", "/v1/report", "", Value::Null),
        ("get", "/v1/config", "", Value::Null),
        ("get", "/openapi.json", "", Value::Null),
        ("put", "/v1/committee", "", json!({ "members": ["a"] })),
        ("get", "/v1/committee", "", Value::Null),
        ("get", "/v1/committee/locks", "", Value::Null),
        ("post", "/v1/committee/propose", "", json!({ "text": "t" })),
        ("post", "/v1/committee/vote", "", json!({ "id": 1, "yes": true })),
        ("get", "/v1/committee/decisions", "?id=1", Value::Null),
        ("put", "/v1/committee/key", "", json!({ "key": "k", "value": "v", "if_version": 0 })),
        ("get", "/v1/committee/key", "?key=k", Value::Null),
        ("get", "/v1/committee/keys", "", Value::Null),
        ("delete", "/v1/committee/key", "?key=k", Value::Null),
        ("post", "/v1/tasks", "", json!({ "can": "gpu", "data": "x" })),
        ("get", "/v1/tasks", "", Value::Null),
        ("get", "/v1/tasks/workers", "", Value::Null),
        ("delete", "/v1/key", "?key=x", Value::Null),
        ("delete", "/v1/keys", "?prefix=y&wait=all&timeout_ms=20000", Value::Null),
        ("delete", "/v1/keys", "?prefix=none", Value::Null),
        ("post", "/v1/leave", "", Value::Null),
    ];
    for (method, path, query, body) in calls {
        let answer = agent.http_json(&method.to_uppercase(), &format!("{path}{query}"), &body);
        assert_eq!(answer.status, 200, "{method} {path}: {answer:?}");
        fits(&document, method, path, "application/json", &answer.json());
        if !body.is_null() {
            let request =
                format!("/paths/{}/{method}/requestBody/content/application~1json/schema", path.replace('/', "~1"));
            fits_at(&document, &request, &body);
        }
    }
}

#[test]
fn lists_without_a_majority_fit_their_schemas() {
    let site = Site::with_failure_detection();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let other = site.start("b", &["--join", agent.addr()]);
    agent.wait_for_alive(&["b"]);
    agent.run(&["committee", "a", "b"]).ok();
    other.kill();
    agent.poll("b down", |agent| (agent.status_of("b")? == "down").then_some(()));

    let document = agent.http_get("/openapi.json").json();
    for path in ["/v1/committee/locks", "/v1/committee/decisions", "/v1/committee/keys"] {
        let list = agent.poll("a stale list", |agent| {
            Some(agent.http_get(&format!("{path}?local=true")).json()).filter(|it| it["stale"] == true)
        });
        fits(&document, "get", path, "application/json", &list);
    }
}

#[test]
fn every_line_of_a_batch_fits_its_schema() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let _worker = agent.stream(&["work", "--can", "x", "--", "cat"]);
    let task = json!({ "can": "x", "data": "x", "idempotency_key": "k" });
    let request = json!({ "tasks": [task, task, { "can": "?" }], "wait": true, "details": true });
    let body = agent.http_json("POST", "/v1/tasks/batch", &request).body;

    // The other lines are the lengths of chunks.
    let objects = body.lines().filter(|line| line.starts_with('{'));
    let lines: Vec<Value> = objects.map(|line| serde_json::from_str(line).unwrap()).collect();
    let document = agent.http_get("/openapi.json").json();
    for line in &lines {
        fits(&document, "post", "/v1/tasks/batch", "application/x-ndjson", line);
    }
    assert_eq!((lines.len(), &lines[0]["kind"]), (5, &json!("invalid")));
    let duplicates: Vec<_> = lines.iter().filter(|line| line["duplicate"] == true).map(|line| &line["index"]).collect();
    assert_eq!(duplicates, [1]);
}

/// The document follows from the types, so it would lack such a field.
#[test]
fn no_handler_adds_a_field_to_json() {
    let mut paths = vec![std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/agent/api")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if !path.ends_with("status/openapi.rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            assert!(!source.contains("\"] = ") && !source.contains("as_object_mut"), "{}", path.display());
        }
    }
}

#[test]
fn every_event_fits_its_schema() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let document = agent.http_get("/openapi.json").json();
    let events = agent.stream(&["events"]);
    let check = |what: &str| {
        let event = events.next(what, |event| {
            fits(&document, "get", "/v1/events", "application/x-ndjson", event);
            event["event"] == what
        });
        assert_eq!(event["event"], what);
    };
    check("start");
    let other = site.start("b", &[]);
    agent.ask(&["join", other.addr()]);
    check("join");
    agent.run(&["set", "k", "v"]).ok();
    check("key");
    agent.run(&["add", "s", "x"]).ok();
    check("key");
    agent.run(&["publish", "t", "--text", "p"]).ok();
    check("message");
    agent.signal(rustix::process::Signal::HUP);
    check("reload");
    agent.run(&["leave"]).ok();
    check("left");
}

#[test]
fn every_change_fits_its_schema() {
    let site = Site::new();
    site.configure("[agent]\nwatch_history = 16\n");
    let agent = site.start("a", &["--http", "127.0.0.1:0", "--data-dir", &site.arg("data")]);
    let document = agent.http_get("/openapi.json").json();
    agent.run(&["set", "k", "v"]).ok();
    let changes = agent.stream(&["list", "--watch"]);
    let check = |what: &str, matches: &dyn Fn(&Value) -> bool| {
        changes.next(what, |line| {
            fits(&document, "get", "/v1/watch", "application/x-ndjson", line);
            line["event"] == what && matches(line)
        })
    };
    check("start", &|_| true);
    check("key", &|line| line["revision"].is_null());
    check("listed", &|line| line["entries"] == 1);
    agent.run(&["incr", "n"]).ok();
    check("key", &|line| line["type"] == "counter");
    agent.run(&["delete", "k"]).ok();
    check("key", &|line| line["deleted"] == true);
    changes.signal(rustix::process::Signal::STOP);
    let many: std::collections::BTreeMap<String, String> =
        (0..sized(1000, 6000)).map(|number| (format!("k{number}"), "v".repeat(900))).collect();
    agent.run(&["import", &site.file("many.json", serde_json::to_string(&many).unwrap())]).ok();
    changes.signal(rustix::process::Signal::CONT);
    check("lagged", &|_| true);
}

#[test]
fn every_line_of_an_inbox_and_of_a_query_fits_its_schema() {
    let site = Site::new();
    let handlers = ["--on-query", "good=echo x", "--on-query", "bad=exit 1"];
    let agent = site.start("a", &[&["--http", "127.0.0.1:0"], &handlers[..]].concat());
    let document = agent.http_get("/openapi.json").json();
    let check = |method: &str, path: &str, args: &[&str], last: &str| {
        let lines = agent.stream(args);
        lines.next(last, |line| {
            fits(&document, method, path, "application/x-ndjson", line);
            line["event"] == last
        });
    };
    for data in ["text", "\u{0}"] {
        agent.run_with_input(&["send", "a"], data).ok();
        check("get", "/v1/inbox", &["inbox", "--count", "1"], "direct");
    }
    for name in ["good", "bad", "none"] {
        check("post", "/v1/query", &["query", name], "end");
    }
}

#[test]
fn a_refusal_fits_its_schema() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let document = agent.http_get("/openapi.json").json();
    for target in ["/v1/key?key=none", "/v1/key", "/v1/none", "/v1/members?status=dead"] {
        let answer = agent.http_get(target);
        assert!(answer.status >= 400, "{target}: {answer:?}");
        fits_at(&document, "/components/schemas/Error", &answer.json());
    }
}

#[test]
fn the_document_is_valid_openapi_3_1_and_has_every_route() {
    let document = oas3::from_json(gossip_api::openapi(&json!({ "cluster": "" })).to_string()).unwrap();
    assert_eq!(document.validate_version().unwrap().to_string(), "3.1.1");
    assert_eq!(document.operations().count(), gossip_api::ROUTES.len());
    for (path, method, operation) in document.operations() {
        assert!(operation.summary.as_ref().is_some_and(|summary| !summary.is_empty()), "{method} {path}");
    }
}

/// Runs a command against a socket that answers one request with this status and body.
fn against(status: u16, body: &Value, args: &[&str]) -> crate::support::Ended {
    let site = Site::new();
    let listener = UnixListener::bind(site.arg("other.sock")).unwrap();
    let answer = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}\n", body.to_string().len() + 1);
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
        stream.write_all(answer.as_bytes()).unwrap();
    });
    gossip(&[&["--socket", &site.arg("other.sock")], args].concat())
}

#[test]
fn commands_read_answers_of_other_versions_and_pass_on_their_json() {
    let members = json!({ "members": [{ "name": "a", "status": "asleep", "mood": "calm" }], "epoch": 7 });
    let entry = json!({ "key": "k", "type": "list", "value": [[1.5]], "version": "v", "owner": null });
    let event = json!({ "event": "eclipse", "sun": 1 });
    for (answer, args, text) in [
        (&members, &["members"][..], "\na "),
        (&entry, &["get", "k"][..], "1.5"),
        (&event, &["events", "--count", "1"][..], "eclipse"),
    ] {
        assert!(against(200, answer, args).ok().stdout.contains(text), "{args:?}");
        assert_eq!(against(200, answer, &[args, &["--json"]].concat()).ok().stdout, format!("{answer}\n"));
    }
    let refusal = json!({ "error": "unknown parameter `skill`", "exit": 2, "kind": "unknown_field", "field": "skill" });
    let refused = against(400, &refusal, &["members", "--skill", "gpu"]);
    assert!(refused.code == 2 && refused.stderr.contains("the agent is too old"), "{refused:?}");
}
