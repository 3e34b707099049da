//! An operator's likely inputs either work, or get an error that names the true cause.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use serde_json::Value;

use crate::support::{Agent, Site, command, gossip, with_growing_timeout};

fn records(log: &str) -> Vec<Value> {
    let record = |line: &str| {
        let record: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line}"));
        assert!(["time", "level", "message"].iter().all(|field| record[field].is_string()), "{line}");
        record
    };
    log.lines().map(record).collect()
}

#[test]
fn a_json_log_has_records_for_handlers_and_for_the_last_error() {
    let site = Site::new();
    let agent = site.start("a", &["--log-format=json", "--on-query=q=cat >&2"]);
    agent.run(&["query", "q", "{\"level\":\"error\"}\nno line end"]).ok();
    let log = agent.poll("the log", |agent| Some(agent.log()).filter(|log| log.contains("no line end")));
    let lines = records(&log).into_iter().filter(|record| record["source"] == "handler");
    assert_eq!(
        lines.map(|record| record["message"].clone()).collect::<Vec<_>>(),
        ["{\"level\":\"error\"}", "no line end"]
    );

    for mistake in ["--tag=wrong", "--no-such-option"] {
        assert_eq!(records(&site.agent_that_fails("b", &["--log-format", "json", mistake]).stderr)[0]["exit"], 2);
    }
}

#[test]
fn a_wrong_file_is_refused_by_its_beginning() {
    let site = Site::new();
    let socket = site.arg("a.sock");
    let compressed = [0x1f, 0x8b].repeat(4 << 20);
    for words in [&["snapshot", "inspect", "-"][..], &["--socket", &socket, "import", "-"]] {
        let mut child = command(words).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let written = child.stdin.take().unwrap().write_all(&compressed);
        let errors = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        assert!(written.is_err() && errors.contains("gunzip"), "{written:?} {errors}");
    }
}

#[test]
fn a_snapshot_touches_no_other_file_and_import_recognises_it() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let other = site.file("backup.new", "mine");
    agent.run(&["snapshot", "save", &site.arg("backup")]).ok();
    assert_eq!(fs::read_to_string(other).unwrap(), "mine");
    assert_eq!(fs::metadata(site.path("backup")).unwrap().permissions().mode() & 0o777, 0o600);
    agent.run(&["import", &site.arg("backup")]).refused(2, &["snapshot restore"]);
}

#[test]
fn lists_take_commas_and_send_takes_a_text() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let contacts = format!("{},{}", a.addr(), a.addr().replace("127.0.0.1", "localhost"));
    let invite = gossip(&["--json", "invite", "--new", &contacts]).ok().json();
    assert_eq!(invite["contacts"].as_array().unwrap().len(), 2);
    let b = site.start("b", &["--join", &contacts]);
    b.wait_for_alive(&["a"]);
    b.run(&["members", "--status=alive,down"]).ok();
    b.run(&["send", "a", "--text", "hello"]).ok();
    assert!(a.run(&["inbox", "--count=1"]).ok().stdout.contains("hello"));
}

#[test]
fn options_and_files_have_the_same_durations() {
    let site = Site::new();
    site.file("gossip.toml", "[membership]\nforget_after = \"1d12h\"\n[agent]\ndrain_seconds = \"1m30s\"\n");
    let agent = site.start("a", &["--http=127.0.0.1:0"]);
    let config = &agent.http_get("/v1/config").json()["config"];
    assert_eq!(config["membership"]["forget_after"], "36h");
    assert_eq!(config["agent"]["drain_seconds"], 90);
    for delay in ["365d", "1h30m", "0"] {
        agent.run(&["submit", "--can=x", "--text=x", "--delay", delay]).ok();
    }
}

#[test]
fn the_address_may_be_a_name_and_may_be_in_the_file() {
    let site = Site::new();
    let interface = if cfg!(target_os = "linux") { "lo" } else { "lo0" };
    let config = site.file("bind.toml", format!("[agent]\nbind = \"{interface}:0\"\n"));
    let words = ["--json", "--socket", &site.arg("a.sock"), "agent", "--config", &config, "--advertise=localhost"];
    let agent = Agent::launch(&site, "a", command(&words));
    assert!(agent.addr().starts_with("127.0.0.1:") && !agent.addr().ends_with(":7946"), "{}", agent.addr());
}

#[test]
fn a_write_that_would_be_replaced_is_refused() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["set", "--own", "work", "v"]).refused(2, &["internal"]);
    assert!(agent.run_with_input(&["import", "--own", "-"], r#"{"work":"v"}"#).ok().stderr.contains("left out"));
    agent.run(&["set", "work", "v"]).ok();
}

#[test]
fn hints_name_the_right_option() {
    let site = Site::new();
    let invite = crate::access::token_file(&site, &gossip(&["invite", "--new", "localhost"]).ok().stdout);
    site.agent_that_fails("a", &["--keyring", &invite]).refused(2, &["--invite-file"]);
    let agent = site.start("a", &["--committee=2", "--tag=a=1,b=2"]);
    agent.run(&["delete", "k"]).refused(1, &["--agreed"]);
    agent.poll("the warnings", |it| {
        ["a committee of 2", "repeat --tag"].iter().all(|text| it.log().contains(text)).then_some(())
    });
}

#[test]
fn a_limit_that_the_memory_budget_has_lowered_names_the_budget() {
    let site = Site::new();
    site.file("gossip.toml", "preset = 'local'\n[extra]\nmemory = '1MB'\n");
    let agent = site.start("a", &[]);
    let b = site.start("b", &["--join", agent.addr()]);
    b.wait_for_alive(&["a"]);
    for words in [["publish", "t", "-"], ["set", "k", "-"], ["send", "a", "-"]] {
        let ended = b.run_with_input(&words, "x".repeat(60_000));
        assert!(ended.stderr.contains("extra.memory") && !ended.stderr.contains("bulk_bytes"), "{}", ended.stderr);
    }
}

#[test]
fn a_joiner_beyond_the_limit_of_members_is_told_of_that_limit() {
    let site = Site::new();
    site.file("gossip.toml", "preset = 'local'\n[membership]\nmax_members = 2\nsuspicion.patience = '60s'\n");
    let a = site.start("a", &[]);
    let _b = site.start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["b"]);
    with_growing_timeout(1000, |timeout| {
        site.file(
            "gossip.toml",
            format!("preset = 'local'\n[membership]\nmax_members = 2\njoin_timeout = '{timeout}'\n"),
        );
        let refusal = site.start("c", &[]).run(&["join", a.addr()]).stderr;
        if refusal.contains("membership.max_members") { Ok(()) } else { Err(refusal) }
    });
}

#[test]
fn options_take_units_host_names_and_loose_lists() {
    let site = Site::new();
    let agent = site.start("a", &["--http=localhost:0"]);
    agent.run(&["members", "--status=alive, down,"]).ok();
    agent.run(&["submit", "--can", "x, y", "--text=x", "--delay=1h 1.5min"]).ok();
    agent.run_with_input(&["import", "--max-bytes=1kB", "-"], " ".repeat(1001)).refused(2, &["1000 bytes"]);
}
