//! A success means what was asked, and an unknown outcome is `unconfirmed`, in HTTP, the CLI, Python and MCP alike.

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::mcp::Session;
use crate::support::client::Client;
use crate::support::{Agent, Site};

/// One request in the form of each interface that offers it.
struct Request {
    /// The method, the target and the body.
    http: Option<[&'static str; 3]>,
    cli: &'static str,
    python: Option<&'static str>,
    /// The tool and its arguments.
    mcp: Option<[&'static str; 2]>,
}

const MAJORITY: Request = Request {
    http: Some(["PUT", "/v1/key", r#"{"key": "k", "value": "v", "wait": "majority", "timeout_ms": 100}"#]),
    cli: "set k v --wait majority --timeout 100ms",
    python: Some("mesh.api.call('PUT /v1/key', key='k', value='v', wait='majority', timeout_ms=100)"),
    mcp: None,
};
const COVERAGE: Request = Request {
    http: Some(["POST", "/v1/publish", r#"{"topic": "t", "payload": "p", "wait_coverage": 1, "timeout_ms": 100}"#]),
    cli: "publish t --text p --wait-coverage 1 --timeout 100ms",
    python: None,
    mcp: None,
};
const SEND: Request = Request {
    http: Some(["POST", "/v1/send", r#"{"to": "b", "data": "hello"}"#]),
    cli: "send b --text hello",
    python: Some("mesh.send('b', 'hello')"),
    mcp: Some(["send_message", r#"{"to": "b", "text": "hello"}"#]),
};
const QUERY: Request = Request {
    http: None,
    cli: "query name --timeout 1s",
    python: Some("mesh.query('name', timeout=1)"),
    mcp: Some(["ask", r#"{"question": "name", "wait_seconds": 1}"#]),
};
const FAILING_QUERY: Request = Request {
    http: None,
    cli: "query fail --timeout 50s",
    python: Some("mesh.query('fail', timeout=50)"),
    mcp: Some(["ask", r#"{"question": "fail", "wait_seconds": 50}"#]),
};

/// Awaits each argument, and prints the exception's class and kind.
const PYTHON_PROGRAM: &str = "
import asyncio, sys
from gossip_mesh import Error, Mesh

async def main():
    mesh = await Mesh.connect(sys.argv[1])
    for expression in sys.argv[2:]:
        try:
            await eval(expression)
            print('ok')
        except Error as error:
            print(type(error).__name__, error.kind)
    await mesh.close()

asyncio.run(main())
";

/// Requires that each request fails with this kind in every interface.
fn check(agent: &Agent, requests: &[Request], kind: &str) {
    let (exit_code, exception) = if kind == "unconfirmed" { (4, "Unconfirmed") } else { (1, "Error") };
    let mut session = Session::new(socket(agent));
    for request in requests {
        if let Some([method, target, body]) = request.http {
            let (status, error) = send(agent, method, target, body);
            assert_eq!((status, error["kind"].as_str()), (409, Some(kind)), "{target}: {error}");
        }
        let ended = agent.run(&["--json"].into_iter().chain(request.cli.split(' ')).collect::<Vec<_>>());
        let error: Value = serde_json::from_str(&ended.stderr).unwrap_or_default();
        assert_eq!((ended.code, error["kind"].as_str()), (exit_code, Some(kind)), "{}: {ended:?}", request.cli);
        if let Some([tool, arguments]) = request.mcp {
            let arguments: Value = serde_json::from_str(arguments).unwrap();
            let result = session.ask("tools/call", &json!({ "name": tool, "arguments": arguments }));
            assert_eq!((&result["isError"], result["_meta"]["kind"].as_str()), (&json!(true), Some(kind)), "{result}");
        }
    }

    if lacks(Need::Program("python3")) {
        return;
    }
    let expressions: Vec<&str> = requests.iter().filter_map(|request| request.python).collect();
    let output = child_command("python3")
        .args(["-B", "-c", PYTHON_PROGRAM, socket(agent)])
        .args(&expressions)
        .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../python/src"))
        .output()
        .unwrap();
    let expected = format!("{exception} {kind}\n").repeat(expressions.len());
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{}", String::from_utf8_lossy(&output.stderr));
}

fn socket(agent: &Agent) -> &str {
    agent.ready["socket"].as_str().unwrap()
}

fn send(agent: &Agent, method: &str, target: &str, body: &str) -> (u16, Value) {
    Client::new(socket(agent).as_ref()).unwrap().send(method, target, body).unwrap()
}

/// Writes a key through MCP, which must succeed.
fn write_key(agent: &Agent) -> Value {
    let call = json!({ "name": "write_key", "arguments": { "key": "k", "value": "v" } });
    let mut result = Session::new(socket(agent)).ask("tools/call", &call);
    assert_eq!(result["isError"], false, "{result}");
    result["structuredContent"].take()
}

/// Starts `a` and `b`. The handler of the query `fail` succeeds only on `a`.
fn pair(site: &Site) -> (Agent, Agent) {
    let a = site.start("a", &["--on-query", "name=echo a", "--on-query", "fail=echo fine"]);
    let b = site.start("b", &["--join", a.addr(), "--on-query", "name=echo b", "--on-query", "fail=exit 1"]);
    for agent in [&a, &b] {
        agent.ask(&["status", "--ready"]);
        agent.wait_for_alive(&["a", "b"]);
    }
    (a, b)
}

#[test]
fn requests_that_wait_for_a_frozen_member_are_unconfirmed() {
    let site = Site::new();
    site.file("gossip.toml", "preset = 'local'\nmembership.suspicion.patience = '10m'\ndirect.timeout = '500ms'");
    let (a, b) = pair(&site);
    b.signal(Signal::STOP);
    check(&a, &[MAJORITY, COVERAGE, SEND, QUERY], "unconfirmed");

    // The error comes with the usual answer.
    let increment = json!({ "key": "n", "change": { "type": "counter", "value": 5 }, "wait": "1", "timeout_ms": 1 });
    let (status, error) = send(&a, "POST", "/v1/key", &increment.to_string());
    assert_eq!((status, &error["value"], &error["acks"]["missing"]), (409, &json!(5), &json!(["b"])));
    let written = write_key(&a);
    assert_eq!(written["acks"]["missing"], json!(["b"]));
}

#[test]
fn requests_that_need_a_member_that_is_down_fail_without_effect() {
    let site = Site::with_failure_detection();
    let (a, b) = pair(&site);
    b.kill();
    a.poll("the failure", |agent| agent.status_of("b").filter(|status| status == "down"));
    check(&a, &[MAJORITY, SEND], "failed");
    a.run(&["get", "k"]).refused(1, &["no key"]);
    check(&a, &[COVERAGE], "unconfirmed");

    let written = write_key(&a);
    assert!(written["note"].as_str().unwrap().contains("majority"), "{written}");
    assert_eq!(a.ask(&["get", "k"])["value"], "v");
}

#[test]
fn one_failed_handler_fails_a_query_that_keeps_its_answers() {
    let site = Site::new();
    let (a, _b) = pair(&site);
    check(&a, &[FAILING_QUERY], "failed");
    assert_eq!(a.run(&["query", "fail", "--timeout", "50s"]).stdout, "a: fine\n");
    a.run(&["query", "name", "--timeout", "50s"]).ok();
}

#[test]
fn a_write_whose_agent_crashes_is_unconfirmed() {
    let site = Site::new();
    let (a, b) = pair(&site);
    b.signal(Signal::STOP);
    let ended = std::thread::scope(|scope| {
        let command = scope.spawn(|| a.run(&["incr", "orders", "--wait", "1", "--timeout", "60s"]));
        a.poll("the increment", |agent| agent.try_get("/v1/key?key=orders"));
        a.signal(Signal::KILL);
        command.join().unwrap()
    });
    ended.refused(4, &["may have taken effect"]);
    a.run(&["incr", "orders"]).refused(3, &["no agent"]);
}
