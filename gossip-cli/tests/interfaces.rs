//! Rust, HTTP, the CLI, Python and MCP give the same kind of answer in the same situation.
//!
//! To cover another request, add it to [`REQUESTS`]. To cover another situation, add a test that sets it up for an
//! agent and for a `Mesh`, and lists the expected kind of answer to each request.

use std::net::UdpSocket;

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};
use gossip_core::kv::{Expect, KvError, Quorum, Scope, WriteOptions};
use gossip_mesh::{Bytes, ErrorKind, Mesh};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::mcp::Session;
use crate::support::client::Client;
use crate::support::{Agent, Site};

/// The exit code and the HTTP status of each kind of answer.
const KINDS: [(&str, i32, u16); 4] =
    [("ok", 0, 200), ("not_found", 1, 404), ("conflict", 7, 412), ("incomplete", 9, 503)];

/// One request in the form of each interface that offers it. The member has the key `known`.
struct Request {
    name: &'static str,
    rust: Option<fn(&Mesh) -> &'static str>,
    /// The method, the target and the body.
    http: [&'static str; 3],
    cli: &'static str,
    /// An expression, whose value is `None` or `False` if nothing was found.
    python: Option<&'static str>,
    /// The tool and its arguments.
    mcp: Option<[&'static str; 2]>,
}

#[expect(clippy::disallowed_methods, reason = "the rule is for the agent, and this is a library user")]
const REQUESTS: &[Request] = &[
    Request {
        name: "set",
        rust: Some(|mesh| of_kv(mesh.handle().set(Scope::Shared, b"plain", b"1"))),
        http: ["PUT", "/v1/key", r#"{"key": "plain", "value": "1"}"#],
        cli: "set plain 1",
        python: Some("mesh.set('plain', 1) or True"),
        mcp: Some(["write_key", r#"{"key": "plain", "value": "1"}"#]),
    },
    Request {
        name: "set on a majority",
        rust: Some(|mesh| of_kv(mesh.handle().with(|node, now| node.kv_mut(now).check_await(Quorum::Majority)))),
        http: ["PUT", "/v1/key", r#"{"key": "plain", "value": "1", "wait": "majority"}"#],
        cli: "set plain 1 --wait majority",
        python: Some("mesh.set('plain', 1, wait='majority') or True"),
        mcp: None,
    },
    Request {
        name: "get known",
        rust: Some(|mesh| of_read(mesh.keys("").get("known"))),
        http: ["GET", "/v1/key?key=known", ""],
        cli: "get known",
        python: Some("mesh.get('known')"),
        mcp: None,
    },
    Request {
        name: "get missing",
        rust: Some(|mesh| of_read(mesh.keys("").get("missing"))),
        http: ["GET", "/v1/key?key=missing", ""],
        cli: "get missing",
        python: Some("mesh.get('missing')"),
        mcp: None,
    },
    Request {
        name: "get missing locally",
        rust: Some(|mesh| of_read(Ok(mesh.handle().get(Scope::Shared, b"missing")))),
        http: ["GET", "/v1/key?key=missing&local=true", ""],
        cli: "get missing --local",
        python: Some("mesh.get('missing', local=True)"),
        mcp: None,
    },
    Request {
        name: "delete missing",
        rust: Some(|mesh| of_kv(mesh.handle().delete(Scope::Shared, b"missing"))),
        http: ["DELETE", "/v1/key?key=missing", ""],
        cli: "delete missing",
        python: Some("mesh.delete('missing')"),
        mcp: Some(["write_key", r#"{"key": "missing"}"#]),
    },
    Request {
        name: "set if absent",
        rust: Some(|mesh| {
            let options = WriteOptions { expect: Some(Expect::Absent), ..WriteOptions::default() };
            of_kv(mesh.handle().set_with(Scope::Shared, b"known", b"2", &options))
        }),
        http: ["PUT", "/v1/key", r#"{"key": "known", "value": "2", "if_absent": true}"#],
        cli: "set known 2 --if-absent",
        python: None,
        mcp: Some(["write_key", r#"{"key": "known", "value": "2", "if_absent": true}"#]),
    },
    Request {
        name: "list",
        rust: Some(|mesh| of_read(mesh.keys("").list().map(Some))),
        http: ["GET", "/v1/keys", ""],
        cli: "list",
        python: Some("mesh.items()"),
        mcp: Some(["read_keys", r#"{"prefix": ""}"#]),
    },
    Request {
        name: "list locally",
        rust: Some(|mesh| of_read(Ok(mesh.handle().keys(Scope::Shared, b"").pop()))),
        http: ["GET", "/v1/keys?local=true", ""],
        cli: "list --local",
        python: Some("mesh.items(local=True)"),
        mcp: None,
    },
    Request {
        name: "aggregate",
        rust: Some(|mesh| of_read(mesh.aggregate("load"))),
        http: ["GET", "/v1/aggregates?name=load", ""],
        cli: "aggregate sum load",
        python: None,
        mcp: Some(["health", r#"{"aggregate": "load"}"#]),
    },
    Request {
        name: "members",
        rust: Some(|mesh| of_read(Ok(mesh.members().list().pop()))),
        http: ["GET", "/v1/members", ""],
        cli: "members",
        python: Some("mesh.members()"),
        mcp: Some(["members", "{}"]),
    },
    Request {
        name: "members by tag",
        rust: None,
        http: ["GET", "/v1/members?tag=role%3Dweb", ""],
        cli: "members --tag role=web",
        python: Some("mesh.members(tags={'role': 'web'})"),
        mcp: Some(["members", r#"{"tags": ["role=web"]}"#]),
    },
];

/// Evaluates each argument, and prints the kind of its answer.
const PYTHON_PROGRAM: &str = "
import sys
from gossip_mesh import Conflict, Incomplete
from gossip_mesh.blocking import Mesh

with Mesh.connect(sys.argv[1]) as mesh:
    for expression in sys.argv[2:]:
        try:
            value = eval(expression)
            print('not_found' if value is None or value is False else 'ok')
        except (Conflict, Incomplete) as error:
            print(type(error).__name__.lower())
";

#[test]
fn a_member_that_is_ready_answers_everything() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let runtime = Runtime::new().unwrap();
    let mesh = runtime.block_on(Mesh::builder("b").bind("127.0.0.1:0").start()).unwrap();
    runtime.block_on(mesh.ready()).unwrap();

    let expected = [
        ("set", "ok"),
        ("set on a majority", "ok"),
        ("get known", "ok"),
        ("get missing", "not_found"),
        ("get missing locally", "not_found"),
        ("delete missing", "not_found"),
        ("set if absent", "conflict"),
        ("list", "ok"),
        ("list locally", "ok"),
        ("aggregate", "not_found"),
        ("members", "ok"),
        ("members by tag", "ok"),
    ];
    check(&agent, &mesh, &expected);
}

#[test]
fn a_new_member_without_a_contact_answers_only_what_it_knows() {
    let site = Site::new();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let contact = socket.local_addr().unwrap().to_string();
    let agent = site.start("a", &["--join", &contact]);
    let runtime = Runtime::new().unwrap();
    let mesh = runtime.block_on(Mesh::builder("b").bind("127.0.0.1:0").join([&contact]).start()).unwrap();

    let expected = [
        ("set", "ok"),
        ("set on a majority", "incomplete"),
        ("get known", "ok"),
        ("get missing", "incomplete"),
        ("get missing locally", "not_found"),
        ("delete missing", "incomplete"),
        ("set if absent", "incomplete"),
        ("list", "incomplete"),
        ("list locally", "ok"),
        ("aggregate", "incomplete"),
        ("members", "ok"),
        ("members by tag", "incomplete"),
    ];
    check(&agent, &mesh, &expected);
}

/// Puts the named requests to every interface. `agent` and `mesh` must be in the same situation.
fn check(agent: &Agent, mesh: &Mesh, expected: &[(&str, &str)]) {
    agent.set("known", "1");
    mesh.handle().set_bytes(Scope::Shared, b"known", Bytes::from("1")).unwrap();
    let socket = agent.ready["socket"].as_str().unwrap();
    let mut session = Session::new(socket);
    let mut in_python = Vec::new();

    for &(name, kind) in expected {
        let request = REQUESTS.iter().find(|request| request.name == name).expect("a known request");
        let &(_, exit_code, status) = KINDS.iter().find(|(of, ..)| *of == kind).expect("a known kind");
        if let Some(call) = request.rust {
            assert_eq!(call(mesh), kind, "{name} in Rust");
        }

        let [method, target, body] = request.http;
        let (found_status, response) = Client::new(socket.as_ref()).unwrap().send(method, target, body).unwrap();
        assert_eq!((found_status, kind_in(&response)), (status, kind), "{name} over HTTP: {response}");

        let ended = agent.run(&request.cli.split(' ').chain(["--json"]).collect::<Vec<_>>());
        let error: Value = serde_json::from_str(&ended.stderr).unwrap_or_default();
        assert_eq!((ended.code, kind_in(&error)), (exit_code, kind), "{name} in the CLI: {}", ended.stderr);

        if let Some([tool, arguments]) = request.mcp {
            let arguments: Value = serde_json::from_str(arguments).unwrap();
            let result = session.ask("tools/call", &json!({ "name": tool, "arguments": arguments }));
            let found = (result["isError"] == true, kind_in(&result["_meta"]));
            assert_eq!(found, (kind != "ok", kind), "{name} in MCP: {result}");
        }
        in_python.extend(request.python.map(|expression| (expression, kind)));
    }
    session.end();
    check_python(socket, &in_python);
}

/// Uses one process for all expressions, because Python starts slowly.
fn check_python(socket: &str, expected: &[(&str, &str)]) {
    if lacks(Need::Program("python3")) {
        return;
    }
    let expressions = expected.iter().map(|(expression, _)| *expression);
    let output = child_command("python3")
        .args(["-B", "-c", PYTHON_PROGRAM, socket])
        .args(expressions.clone())
        .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../python/src"))
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let found: Vec<_> = expressions.zip(printed.lines()).collect();
    assert_eq!(found, expected, "{}", String::from_utf8_lossy(&output.stderr));
}

fn kind_in(error: &Value) -> &str {
    error["kind"].as_str().unwrap_or("ok")
}

fn of_read<T>(result: gossip_mesh::Result<Option<T>>) -> &'static str {
    match result.map_err(|error| error.kind) {
        Ok(Some(_)) => "ok",
        Ok(None) => "not_found",
        Err(ErrorKind::Incomplete) => "incomplete",
        Err(other) => panic!("an unexpected error: {other:?}"),
    }
}

fn of_kv<T>(result: Result<T, KvError>) -> &'static str {
    match result.map(drop) {
        Ok(()) => "ok",
        Err(KvError::NotFound) => "not_found",
        Err(KvError::Changed { .. }) => "conflict",
        Err(KvError::Incomplete) => "incomplete",
        Err(other) => panic!("an unexpected error: {other:?}"),
    }
}
