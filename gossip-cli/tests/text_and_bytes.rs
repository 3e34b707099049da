//! Text stays text, and bytes stay bytes: in the map, in files, in lists.

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::process::{Child, Stdio};

use crate::sized;
use crate::support::{Agent, Site, gossip};
use gossip_conformance::child::child_command;
use serde_json::{Value, json};

/// Exports all keys, deletes them, and imports them again. Returns the export.
#[track_caller]
fn there_and_back(agent: &Agent) -> String {
    let exported = agent.run(&["export"]).ok().stdout;
    let listed = agent.ask(&["list"])["entries"].clone();
    for entry in listed.as_array().unwrap() {
        agent.call("DELETE", &format!("/v1/key?key={}", entry["key"].as_str().unwrap()), &Value::Null);
    }
    agent.run_with_input(&["import", "-"], &exported).ok();
    exported
}

#[test]
fn values_come_back_from_an_export_byte_for_byte() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let values: [&[u8]; 14] = [
        b"plain",
        b" 5",
        b"5\n",
        b"1234e56",
        b"9007199254740993",
        b"-0",
        b"\"quoted\"",
        b"\"5\"",
        b"{\n  \"a\": 1\n}\n",
        b"{\"$gossip\": 5}",
        b"",
        b"\0",
        b"\xef\xbb\xbfmark",
        b"0\x82\0\xff\n",
    ];
    for (number, value) in values.iter().enumerate() {
        agent.run_with_input(&["set", &format!("k{number}"), "-"], value).ok();
    }
    let exported = there_and_back(&agent);
    for (number, value) in values.iter().enumerate() {
        assert_eq!(agent.run(&["get", "--raw", &format!("k{number}")]).ok().bytes, *value, "{number} in {exported}");
    }
}

#[test]
fn values_of_all_types_come_back_from_an_export() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    for _ in 0..2 {
        agent.run(&["incr", "most", &i64::MAX.to_string()]).ok();
        agent.run(&["incr", "least", &i64::MIN.to_string()]).ok();
    }
    agent.run(&["set", "high", &i64::MIN.to_string(), "--type", "max"]).ok();
    agent.run(&["add", "set", "a\\b", "a\nb", "\u{202e}"]).ok();
    agent.run(&["add", "strict", "x", "--type", "strict-set"]).ok();
    agent.run(&["remove", "strict", "x", "--type", "strict-set"]).ok();
    agent.run_with_input(&["set", "map", "-", "--field", "photo"], b"\xff\0").ok();
    let value = |entry: &Value| json!([entry["key"], entry["type"], entry["value"], entry["value_hex"]]);
    let values = || agent.ask(&["list"])["entries"].as_array().unwrap().iter().map(value).collect::<Vec<_>>();
    let before = values();
    assert_eq!(before.len(), 6);
    // Repeated imports replace the values and do not add them up.
    for _ in 0..3 {
        there_and_back(&agent);
        assert_eq!(values(), before);
    }
    assert_eq!(agent.run(&["get", "most"]).ok().stdout, "18446744073709551614\n");
}

#[test]
fn a_file_of_the_released_version_is_read_and_written_again() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    // That version exported this file. It would import `b` with its quotes, and the other values like this one.
    let file = concat!(
        "{\n  \"a\": {\"x\":[1,2.50]},\n  \"b\": \"5\",\n  \"c\": 1234e56,\n  \"d\": \" 5x\",\n  \"e\": \"\",\n",
        "  \"f\": {\"$gossip\": {\"type\":\"register\",\"value\":\"{\\\"$gossip\\\":1}\"}},\n",
        "  \"g\": {\"$gossip\": {\"type\":\"counter\",\"value\":-5}},\n  \"h\": \"1e999\"\n}\n"
    );
    agent.run(&["import", &site.file("old.json", file)]).ok();
    let expected = ["{\"x\":[1,2.50]}", "5", "1234e56", " 5x", "", "{\"$gossip\":1}", "-5", "1e999"];
    for (key, value) in ["a", "b", "c", "d", "e", "f", "g", "h"].iter().zip(expected) {
        assert_eq!(agent.run(&["get", "--raw", key]).ok().stdout, value, "{key}");
    }
    // JSON tools would change the numbers of these two values, so an export now wraps them.
    let wrapped = |text: &str| format!("{{\"$gossip\": {}}}", json!({ "type": "register", "value": text }));
    let file = [expected[0], expected[2]].iter().fold(file.to_owned(), |file, text| file.replace(text, &wrapped(text)));
    assert_eq!(agent.run(&["export"]).ok().stdout, file.replace("\"5\"", "5"));
}

/// Reads and writes JSON as `jq` does: numbers are floats, and strings get their usual escapes.
fn through_a_tool(value: Value) -> Value {
    match value {
        Value::Number(number) => {
            let float = number.as_f64().unwrap();
            if float.fract() == 0.0 && float.abs() < 1e17 { (float as i64).into() } else { float.into() }
        }
        Value::Array(values) => values.into_iter().map(through_a_tool).collect(),
        Value::Object(fields) => fields.into_iter().map(|(name, value)| (name, through_a_tool(value))).collect(),
        other => other,
    }
}

#[test]
fn an_export_survives_a_json_tool() {
    let site = Site::new();
    let (agent, other) = (site.start("a", &[]), site.start("b", &[]));
    let plain = ["8080", "-0.25", "9007199254740992", r#"{"a":[1,true,"\"\n"],"b":{"a":null}}"#];
    let changed =
        [r#""5""#, "1234e56", "1.0", "1.10", "-0", "9007199254740993", "0.00001", "[1E2]", r#"["\/"]"#, r#""\u0035""#];
    let texts = plain.iter().chain(&changed).chain(&[r#"{"a":1,"b":{},"a":2}"#, "[\"\x7f\"]"]);
    let file: Value = texts.map(|text| (*text, json!({ "$gossip": { "type": "register", "value": text } }))).collect();
    agent.run_with_input(&["import", "-"], file.to_string()).ok();
    agent.run(&["incr", "count", "9007199254740993"]).ok();
    agent.run(&["set", "high", &i64::MAX.to_string(), "--type", "max"]).ok();
    agent.run(&["set", "map", "-9007199254740993", "--type", "min", "--field", "low"]).ok();
    let exported = agent.run(&["export"]).ok();
    assert_eq!(exported.stdout.matches("$gossip").count(), changed.len() + 2 + 3, "{}", exported.stdout);
    other.run_with_input(&["import", "-"], format!("{:#}", through_a_tool(exported.json()))).ok();
    assert_eq!(other.run(&["list"]).ok().stdout, agent.run(&["list"]).ok().stdout);
}

#[test]
fn a_string_is_imported_as_its_text() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let file = r#"{"zip": "10115", "on": "true", "city": "Berlin", "port": 80, "list": ["1"], "quoted": "\"x\""}"#;
    let values = || ["zip", "on", "city", "port", "list", "quoted"].map(|key| agent.run(&["get", "--raw", key]).stdout);
    for args in [&["import", "-"][..], &["import", "-", "--plain-strings"]] {
        assert_eq!(agent.run_with_input(args, file).ok().stderr, "");
        assert_eq!(values(), ["10115", "true", "Berlin", "80", "[\"1\"]", "\"x\""]);
    }
}

#[test]
fn own_keys_come_back_to_their_owner_and_others_leave_them_out() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    a.run(&["set", "shared", "x"]).ok();
    a.run(&["set", "--own", "port", "80"]).ok();
    b.run(&["set", "--own", "port", "81"]).ok();
    a.poll("the key of b", |agent| agent.try_get("/v1/key?key=@b/port"));
    let exported = a.run(&["export", "--all"]).ok();
    assert_eq!(exported.json(), json!({ "@a/port": 80, "@b/port": 81, "shared": "x" }));
    assert_eq!(a.run(&["export", "--prefix", "@b/"]).ok().json(), json!({ "@b/port": 81 }));
    a.run(&["delete", "--own", "port"]).ok();
    for args in [&["import", "-"][..], &["import", "--own", "-"]] {
        let imported = a.run_with_input(args, &exported.stdout).ok();
        assert!(imported.stderr.contains("1 key was left out") && imported.stderr.contains("@b/port"), "{imported:?}");
        assert_eq!(a.run(&["get", "--own", "port"]).ok().stdout, "80\n");
    }
    assert_eq!(a.run(&["list", "@a/"]).ok().stdout, "@a/port\t80\n@a/shared\tx\n");
    a.run_with_input(&["import", "-"], "{\"x\": 1, \"@nobody/x\": 1}")
        .refused(2, &["@nobody/x", "nothing was imported"]);
}

#[test]
fn files_are_read_as_programs_save_them() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let text = "{\"n\": \"grün\"}\r\n";
    let utf_16: Vec<u8> = std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    for file in [utf_16, format!("\u{feff}{text}").into_bytes()] {
        agent.run(&["import", &site.file("f.json", file)]).ok();
        assert_eq!(agent.run(&["get", "n"]).ok().stdout, "grün\n");
        agent.run(&["delete", "n"]).ok();
    }
    // These are JSON Lines, as `gossip watch --json` and other commands print them.
    agent.run_with_input(&["import", "-", "--key", "id"], "{\"id\": 7, \"x\": 1}\n{\"id\": \"b\"}\n").ok();
    assert_eq!(agent.run(&["list"]).ok().stdout, "7\t{\"id\":7,\"x\":1}\nb\t{\"id\":\"b\"}\n");
    agent.run_with_input(&["import", "-"], "name,port\nweb,1\n").refused(2, &["JSON", "CSV", "nothing was imported"]);
    agent.run_with_input(&["import", "-"], b"{\"a\": \"gr\xfcn\"}").refused(2, &["0xfc", "UTF-8"]);
}

#[test]
fn an_import_that_is_refused_has_written_nothing() {
    let site = Site::new();
    site.configure("[kv]\nmax_entries = 500\n");
    let agent = site.start("a", &[]);
    // An import request holds 1 MiB.
    let count = sized(19, 30);
    let large = |last: &str| {
        let filler = "x".repeat(60_000);
        let entries: Vec<String> = (0..count).map(|number| format!("\"k{number}\": \"{filler}\"")).collect();
        format!("{{{}, {last}}}", entries.join(", "))
    };
    // The import takes two requests, and the second one is wrong.
    let elements = json!(vec!["y".repeat(60_000), "z".repeat(6_000)]);
    let set = format!("\"s\": {{\"$gossip\": {{\"type\": \"set\", \"value\": {elements}}}}}");
    for last in [set, format!("\"big\": \"{}\"", "y".repeat(65_537))] {
        agent
            .run_with_input(&["import", "-"], large(&last))
            .refused(2, &["at most 65536 bytes", "nothing was imported"]);
        assert_eq!(agent.run(&["list"]).ok().stdout, "");
    }
    let many: serde_json::Map<_, _> = (0..501).map(|number| (number.to_string(), Value::Null)).collect();
    agent.run_with_input(&["import", "-"], Value::from(many).to_string()).refused(1, &["at most 500 keys"]);
    assert_eq!(agent.run(&["list"]).ok().stdout, "");
    let imported = agent.run_with_input(&["--json", "import", "-"], large("\"last\": 1")).ok().json();
    assert_eq!((&imported["imported"], &imported["bytes"]), (&(count + 1).into(), &(count * 60_000 + 1).into()));
    let exported = agent.run(&["export"]).ok();
    agent.run_with_input(&["import", "-"], &exported.stdout).ok();
    assert_eq!(agent.run(&["export"]).ok().stdout, exported.stdout);
}

#[test]
fn lists_show_different_texts_differently() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    for (key, value) in
        [("a", &b"x\ny"[..]), ("b", b"x\\ny"), ("c", "\u{202e}x".as_bytes()), ("d", b"\xff"), ("e", b"\\xff")]
    {
        agent.run_with_input(&["set", key, "-"], value).ok();
    }
    agent.run(&["set", "f\\n", "x"]).ok();
    agent.run(&["set", "f\n", "x"]).ok();
    let expected = "a\tx\\ny\nb\tx\\\\ny\nc\t\\u{202e}x\nd\t\\xff\ne\t\\\\xff\nf\\n\tx\nf\\\\n\tx\n";
    assert_eq!(agent.run(&["list"]).ok().stdout, expected);
    let watched = agent.stream_of_text(&["list", "--watch"]);
    assert_eq!((0..7).map(|_| watched.next_line() + "\n").collect::<String>(), expected);
}

#[test]
fn a_limit_is_named_however_far_beyond_it_the_input_is() {
    let site = Site::new();
    let config = "preset = \"local\"\n[broadcast]\nbulk_bytes = 400000\n";
    let (few, agent) = (site.start("a", &["--http", "127.0.0.1:0"]), {
        site.file("gossip.toml", config);
        site.start("b", &["--http", "127.0.0.1:0"])
    });
    // This exceeds the limit of an HTTP port, as 90 MB would exceed that of the socket.
    let huge = "x".repeat(2 << 20);
    let refused = |agent: &Agent, method: &str, path: &str, body: Value, limit: &str| {
        let answer = agent.http_json(method, path, &body);
        assert!(answer.body.contains(limit), "{method} {path}: {answer:?}");
    };
    refused(&agent, "PUT", "/v1/key", json!({ "key": "k", "value": huge }), "at most 65536 bytes");
    let change = json!({ "type": "set", "value": [huge] });
    refused(&agent, "POST", "/v1/key", json!({ "key": "k", "change": change }), "at most 65536 bytes");
    refused(&agent, "POST", "/v1/publish", json!({ "topic": "t", "payload": huge }), "at most 200000 bytes");
    refused(&agent, "POST", "/v1/send", json!({ "to": "b", "data": huge }), "not delivered to anybody: too large");
    refused(&agent, "POST", "/v1/query", json!({ "name": "q", "data": huge }), "datagram");
    // Here the request is too long, not the message.
    refused(&few, "POST", "/v1/publish", json!({ "topic": "t", "payload": huge }), "at most 1048576 bytes");
    few.run_with_input(&["publish", "t", "-"], "\u{1}".repeat(2 << 20)).ok();
}

#[test]
fn refusals_in_json_name_what_is_missing() {
    gossip(&["--json", "set", "k"]).refused(2, &["<VALUE>", "{\"error\":"]);
    gossip(&["--json", "import"]).refused(2, &["FILE"]);
    gossip(&["--json", "members", "--status", "dead"]).refused(2, &["alive, suspect, down, left"]);
}

#[test]
fn an_empty_environment_variable_counts_as_unset() {
    let run = |variable: &str| {
        let mut command = child_command(env!("CARGO_BIN_EXE_gossip"));
        let command =
            command.args(["members"]).env("XDG_RUNTIME_DIR", "").env_remove("GOSSIP_SOCKET").env(variable, "");
        String::from_utf8(command.output().unwrap().stderr).unwrap()
    };
    for variable in ["GOSSIP_SOCKET", "GOSSIP_LOG", "TMPDIR"] {
        let said = run(variable);
        assert!(said.contains("no agent at /") && said.contains("gossip.sock"), "{variable}: {said}");
    }
}

/// A client command of the agent `a` whose output goes to a terminal. It is killed when dropped.
struct Terminal {
    child: Child,
    screen: BufReader<File>,
}

impl Terminal {
    fn run(site: &Site, args: &[&str]) -> Self {
        let pty = nix::pty::openpty(None, None).unwrap();
        let child = crate::support::command(&[&["--socket", &site.arg("a.sock")], args].concat())
            .stdin(Stdio::null())
            .stdout(pty.slave.try_clone().unwrap())
            .stderr(pty.slave)
            .spawn()
            .unwrap();
        Self { child, screen: BufReader::new(pty.master.into()) }
    }

    /// Returns the next output, up to and including `end`.
    fn read_until(&mut self, end: &str) -> String {
        let mut shown = Vec::new();
        for byte in (&mut self.screen).bytes().map_while(Result::ok) {
            shown.push(byte);
            if shown.ends_with(end.as_bytes()) {
                break;
            }
        }
        String::from_utf8(shown).unwrap()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

#[test]
fn a_terminal_gets_control_characters_escaped_and_a_pipe_gets_the_bytes() {
    const VALUE: &str = "\x1b]0;title\x07 gr\u{fc}n\tend";
    const SHOWN: &str = "\\u{1b}]0;title\\u{7} gr\u{fc}n\tend";

    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.set("k", VALUE);
    assert_eq!(agent.run(&["get", "k"]).ok().stdout, format!("{VALUE}\n"));
    assert_eq!(Terminal::run(&site, &["get", "k"]).read_until("\tend"), SHOWN);

    let script = r#"text=$(cat); echo "$text"; echo "$text" >&2"#;
    let mut worker = Terminal::run(&site, &["work", "--can", "echo", "--", "sh", "-c", script]);
    let task = agent.run(&["submit", "--can", "echo", "--text", VALUE]).ok().stdout;
    assert_eq!(agent.run(&["task", "result", task.trim(), "--wait"]).ok().stdout, format!("{VALUE}\n"));
    assert!(worker.read_until("\tend").ends_with(SHOWN));
    assert!(Terminal::run(&site, &["task", "result", task.trim()]).read_until("\tend").ends_with(SHOWN));
}

#[test]
fn a_character_that_is_streamed_in_two_parts_reaches_a_terminal_whole() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    // The worker finishes the character only after its first half has been streamed.
    let fifo = site.path("go");
    crate::support::make_fifo(&fifo);
    let script = r#"printf '>gr\303'; cat "$0"; printf '\274n.'"#;
    let _worker = agent.stream(&["work", "--stream", "--can", "halves", "--", "sh", "-c", script, &site.arg("go")]);

    let submit = ["submit", "--can", "halves", "--text", "x", "--wait"];
    let mut terminal = Terminal::run(&site, &submit);
    terminal.read_until(">gr");
    std::fs::write(fifo, "").unwrap();
    assert_eq!(terminal.read_until("n."), "\u{fc}n.");
}
