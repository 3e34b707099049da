//! The server copes with the habits of real clients and SDKs.

use std::io::Write as _;

use serde_json::{Value, json};

use super::{Session, one};
use crate::support::{Site, gossip_with_input};

/// Calls `write_key` with a value that is given as raw JSON, and returns the response.
fn write_raw(session: &mut Session, value: &[u8]) -> Value {
    let head = br#"{"jsonrpc":"2.0","id":"raw","method":"tools/call","params":{"name":"write_key","arguments":"#;
    session.input.write_all(&[head, &br#"{"key":"k","value":"#[..], value, b"}}}\n"].concat()).unwrap();
    let response = session.read();
    assert_eq!(response["id"], "raw", "{response}");
    response
}

#[test]
fn half_a_character_is_replaced_and_whole_ones_are_kept() {
    let site = Site::new();
    let (_agent, mut session) = one(&site, &[]);
    let cases: [(&[u8], &str); 6] = [
        (br#""ok \ud83d""#, "ok \u{fffd}"),
        (br#""\uDE00 ok""#, "\u{fffd} ok"),
        (br#""\ud83d\ud83d\ude00\u00e4""#, "\u{fffd}😀ä"),
        (br#""\ud83d\n""#, "\u{fffd}\n"),
        (br#""\\ud83d \\\ud83d""#, "\\ud83d \\\u{fffd}"),
        (b"\"ok \xf0\x9f\"", "ok \u{fffd}"),
    ];
    for (raw, expected) in cases {
        write_raw(&mut session, raw);
        assert_eq!(session.call("read_keys", &json!({ "prefix": "k" }))["entries"][0]["value"], expected);
    }
}

#[test]
fn a_malformed_request_gets_an_error_and_other_malformed_lines_get_nothing() {
    let site = Site::new();
    let mut session = Session::new(&site.arg("nobody.sock"));
    let nested = "[".repeat(200) + &"]".repeat(200);
    for raw in ["NaN", "1e999", "\"\t\"", r#""\ud8""#, r#""\ä""#, &nested] {
        assert_eq!(write_raw(&mut session, raw.as_bytes())["error"]["code"], -32700, "{raw}");
    }
    writeln!(session.input, r#"{{"jsonrpc":"2.0","method":7,"id":9}}"#).unwrap();
    let response = session.read();
    assert_eq!((&response["id"], &response["error"]["code"]), (&json!(9), &json!(-32600)));

    for line in ["", "hello \\", r#"{"method":"notifications/other","params":1}"#, r#"{"id":1,"error":NaN}"#] {
        writeln!(session.input, "{line}").unwrap();
    }
    assert_eq!(session.ask("ping", &json!({})), json!({}));
}

#[test]
fn zero_seconds_mean_no_expiry_and_never_delete() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    session.call("write_key", &json!({ "key": "k", "value": "v", "expires_seconds": 0 }));
    session.fail("write_key", &json!({ "key": "k", "expires_seconds": 0 }));
    session.fail("write_key", &json!({ "key": "k", "value": null, "if_absent": false, "expires_seconds": 0 }));
    assert_eq!(agent.run(&["get", "k"]).ok().stdout, "v\n");
    let entry = agent.get("/v1/key?key=k").to_string();
    assert!(!entry.contains("expires"), "{entry}");
}

#[test]
fn no_schema_has_a_boolean_subschema_and_each_tool_rejects_unknown_arguments() {
    let site = Site::new();
    let mut session = Session::new(&site.arg("nobody.sock"));
    for tool in session.ask("tools/list", &json!({}))["tools"].as_array().unwrap() {
        assert!(!tool["inputSchema"].to_string().contains("additionalProperties"), "{tool}");
        let refusal = session.fail(tool["name"].as_str().unwrap(), &json!({ "mistyped": 1 }));
        assert!(refusal.contains("unknown field `mistyped`"), "{refusal}");
    }
}

#[test]
fn a_client_may_leave_after_discovery_but_not_without_a_request() {
    let site = Site::new();
    let args = ["--socket", &site.arg("nobody.sock"), "mcp"];
    let meta = json!({
        "io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientCapabilities": {},
        "io.modelcontextprotocol/clientInfo": { "name": "test", "version": "1" },
    });
    let request = json!({ "jsonrpc": "2.0", "id": 1, "method": "server/discover", "params": { "_meta": meta } });
    assert!(gossip_with_input(&args, format!("{request}\n")).ok().stdout.contains("supportedVersions"));
    gossip_with_input(&args, "").refused(1, &["gossip help mcp"]);
}

#[test]
fn a_client_that_starts_a_session_for_each_call_is_told_to_keep_one_open() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    agent.run(&["submit", "--can", "review", "--text", "diff"]).ok();
    let task = session.event(&["review"], "run")["task"].take();
    session.end();

    let mut session = Session::new(&site.arg("a.sock"));
    agent.poll("the end of the run", |agent| agent.get("/v1/tasks/workers")["workers"].get(0).is_none().then_some(()));
    let refusal = session.fail("finish_task", &json!({ "task": task, "result": "fine" }));
    assert!(refusal.contains("keep one session open"), "{refusal}");
}
