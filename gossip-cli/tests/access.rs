//! Access to an agent: the read-only port, the token of the full port, and the default socket.

mod defaults;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Output;

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks, skip};
use rustix::process::Signal;
use serde_json::json;

use crate::sized;
use crate::support::{Agent, Site, gossip};

pub(crate) const TOKEN: &str = "correct-horse-battery";
const CARD: &str = "/.well-known/agent-card.json";

/// Writes a token file that only its owner can read.
pub(crate) fn token_file(site: &Site, token: &str) -> String {
    let file = site.file("token", format!("{token}\n"));
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    file
}

/// Starts an agent whose HTTP requests go to the read-only port.
pub(crate) fn read_only(site: &Site, more: &[&str]) -> Agent {
    let mut agent = site.start("a", &[&["--http-read-only", "127.0.0.1:0"], more].concat());
    agent.ready["http"] = agent.ready["http_read_only"].clone();
    agent
}

#[test]
fn the_read_only_port_serves_a_few_routes_and_refuses_all_others() {
    let site = Site::new();
    let agent = read_only(&site, &["--http", "127.0.0.1:0", "--http-token-file", &token_file(&site, TOKEN)]);
    agent.run_with_input(&["card", "set", "-"], r#"{"name": "a", "skills": []}"#).ok();
    let bearer = format!("Bearer {TOKEN}");
    let headers = [("Host", "metrics.example.net"), ("X-Gossip-Request", "1"), ("Authorization", &bearer)];
    let (document, mut served) = (agent.http_get("/openapi.json").json(), Vec::new());
    for path in document["paths"].as_object().unwrap().keys() {
        for method in ["GET", "PUT", "POST", "DELETE"] {
            match agent.http(method, path, &headers, "").status {
                403 => {}
                status => served.push(format!("{method} {path} {status}")),
            }
        }
    }
    served.sort();
    let public = [
        "/",
        CARD,
        "/livez",
        "/metrics",
        "/openapi.json",
        "/readyz",
        "/v1/info",
        "/v1/members",
        "/v1/rtt",
        "/v1/status",
    ];
    assert_eq!(served, public.map(|path| format!("GET {path} 200")));
    for path in ["/metrics/../v1/keys", "//v1/keys", "/v1/%6beys", "/v1/of-a-later-version"] {
        assert_eq!(agent.http_get(path).status, 403, "{path}");
    }
    assert_eq!(agent.http("GET", "/v1/members", &[("Origin", "http://example.net")], "").status, 403);
    assert!(agent.info()["http_refused"]["read_only"].as_u64() > Some(100));
}

#[test]
fn only_the_read_only_port_may_face_the_network_without_permission() {
    let site = Site::new();
    let check = |key: &str| {
        let file = site.file("other.toml", format!("agent.{key} = \"0.0.0.0\""));
        gossip(&["--socket", &site.arg("none.sock"), "config", "check", &file])
    };
    check("http_read_only").ok();
    check("http").refused(2, &["--http-read-only", "--http-allow-remote"]);
}

#[test]
fn config_check_warns_of_addresses_and_tokens_that_stop_a_start() {
    let site = Site::new();
    let warnings = |text: &str| {
        let file = site.file("other.toml", format!("[agent]\n{text}"));
        gossip(&["--socket", &site.arg("none.sock"), "config", "check", &file]).ok().stderr
    };
    for (text, key) in [
        ("bind = '0.0.0.0'", "agent.bind:"),
        ("advertise = '[::]:1'", "agent.advertise:"),
        ("http_token_file = './missing'", "agent.http_token_file:"),
        ("http = '127.0.0.1:1'\nhttp_read_only = '127.0.0.1:1'", "agent.http_read_only:"),
    ] {
        assert!(warnings(text).contains(key), "{text}");
    }
    for text in ["", "bind = '0.0.0.0'\njoin = ['127.0.0.1']", "http = '127.0.0.1:0'\nhttp_read_only = '127.0.0.1:0'"] {
        assert_eq!(warnings(text), "", "{text}");
    }
}

#[test]
fn the_full_port_asks_for_its_token_and_a_reload_changes_it() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0", "--http-token-file", &token_file(&site, TOKEN)]);
    let write = |authorization: &str| {
        let headers = [("Authorization", authorization), ("X-Gossip-Request", "1"), ("Host", "proxy.example.net")];
        agent.http("PUT", "/v1/key", &headers, r#"{"key": "k", "value": "v"}"#).status
    };
    let asked = agent.http_get("/metrics");
    assert_eq!((asked.status, asked.field("www-authenticate")), (401, Some("Bearer realm=\"gossip\"")));
    for wrong in ["", "Bearer ", "Bearer correct-horse", "Bearer correct-horse-batterz", TOKEN, "Basic !", "Basic Og=="]
    {
        assert_eq!(write(wrong), 401, "{wrong}");
    }
    assert_eq!(agent.run(&["get", "k"]).code, 1);
    let (bearer, basic) = (format!("bearer {TOKEN}"), "Basic bWU6Y29ycmVjdC1ob3JzZS1iYXR0ZXJ5");
    assert_eq!((write(&bearer), write(basic)), (200, 200));
    // A browser adds a password by itself, so it does not show that the request comes from a program.
    assert_eq!(agent.http("POST", "/v1/leave", &[("Authorization", basic)], "").status, 403);
    let reload = |token: &str, outcome: &str| {
        token_file(&site, token);
        agent.signal(Signal::HUP);
        agent.poll("the reload", |agent| (agent.info()["reloads"][outcome] == 1).then_some(()));
    };
    reload("", "failed");
    assert_eq!((write(&bearer), write("Bearer ")), (200, 401));
    reload("another-long-token", "succeeded");
    assert_eq!((write(&bearer), write("Bearer another-long-token")), (401, 200));
    let config = agent.http("GET", "/v1/config", &[("Authorization", "Bearer another-long-token")], "").body;
    assert!(![config, agent.log()].iter().any(|text| text.contains(TOKEN) || text.contains("another-long")));
}

#[test]
fn a_weak_or_open_token_is_refused_and_never_shown() {
    let site = Site::new();
    let start = |file: &str| site.agent_that_fails("a", &["--http", "127.0.0.1:0", "--http-token-file", file]);
    let (short, in_place) = (start(&token_file(&site, "hunter2")), start(TOKEN));
    short.refused(2, &["16"]);
    in_place.refused(2, &["not the token"]);
    assert!(!short.stderr.contains("hunter2") && !in_place.stderr.contains(TOKEN));
    fs::set_permissions(token_file(&site, TOKEN), Permissions::from_mode(0o644)).unwrap();
    start(&site.arg("token")).refused(2, &["chmod"]);
}

#[test]
fn the_card_can_be_cached_and_proxied_and_its_missing_fields_are_named() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    assert_eq!(agent.http_get(CARD).field("cache-control"), Some("no-store"));
    let set = |card: &serde_json::Value| agent.run_with_input(&["card", "set", "-"], card.to_string()).ok().stderr;
    let warning = set(&json!({ "name": "a", "skills": [{ "id": "x" }] }));
    assert!(["version", "supportedInterfaces", "skills[0].tags"].iter().all(|it| warning.contains(it)), "{warning}");
    let first = agent.http("GET", CARD, &[("Host", "agents.example.net")], "");
    assert_eq!((first.status, first.field("cache-control")), (200, Some("max-age=60")));
    let known = format!("\"other\", W/{}", first.field("etag").unwrap());
    let same = agent.http("GET", CARD, &[("If-None-Match", &known)], "");
    assert_eq!((same.status, same.body.as_str(), same.field("etag")), (304, "", first.field("etag")));
    let whole = json!({
        "name": "a", "description": "d", "version": "1", "supportedInterfaces": [], "capabilities": {},
        "defaultInputModes": [], "defaultOutputModes": [], "skills": [],
    });
    assert_eq!(set(&whole), "");
    assert_eq!(agent.http("GET", CARD, &[("If-None-Match", &known)], "").json(), whole);
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
fn a_client_refuses_a_default_socket_in_a_folder_of_others() {
    let site = Site::new();
    let _agent = site.start("a", &[]);
    let folder = site.path(&format!("gossip-{}", rustix::process::getuid().as_raw()));
    fs::create_dir(&folder).unwrap();
    fs::hard_link(site.path("a.sock"), folder.join("gossip.sock")).unwrap();
    let members = |variables: [(&str, &std::path::Path); 2]| {
        let mut command = child_command(env!("CARGO_BIN_EXE_gossip"));
        said(&command.env_clear().envs(variables).arg("members").output().unwrap())
    };
    let (temporary, socket) = (("TMPDIR", site.folder.path()), folder.join("gossip.sock"));
    let both = || {
        let in_runtime_folder = members([("XDG_RUNTIME_DIR", &folder), ("TMPDIR", &folder)]);
        [in_runtime_folder, members([("GOSSIP_SOCKET", &socket), temporary])]
    };
    fs::set_permissions(&folder, Permissions::from_mode(0o777)).unwrap();
    assert!(both().iter().all(|said| said.contains("other users can write")), "{:?}", both());
    fs::set_permissions(&folder, Permissions::from_mode(0o700)).unwrap();
    assert!(both().iter().all(|said| said.contains("alive")), "{:?}", both());
    if std::os::unix::fs::chown(&folder, Some(54321), None).is_ok() {
        assert!(both().iter().all(|said| said.contains("belongs to user 54321")), "{:?}", both());
    } else {
        skip("root, to give a folder away");
    }
}

#[test]
fn a_client_without_variables_finds_the_agent_in_the_usual_runtime_folder() {
    if lacks(Need::MountNamespace) {
        return;
    }
    let site = Site::new();
    let _agent = site.start("a", &[]);
    fs::create_dir_all(site.path("run/user/0")).unwrap();
    fs::set_permissions(site.path("run/user/0"), Permissions::from_mode(0o700)).unwrap();
    fs::hard_link(site.path("a.sock"), site.path("run/user/0/gossip.sock")).unwrap();
    let script = r#"mount --bind "$0/run" /run && exec env -i TMPDIR="$0" "$1" members"#;
    let inside = ["-rm", "sh", "-c", script, &site.arg(""), env!("CARGO_BIN_EXE_gossip")];
    let said = said(&child_command("unshare").args(inside).output().unwrap());
    assert!(said.contains("alive"), "{said}");
}

#[test]
fn the_socket_for_applications_does_their_work_and_no_operators() {
    let site = Site::new();
    let socket = site.arg("app.sock");
    let agent = site.start("a", &["--app-socket", &socket]);
    agent.run(&["committee", "a"]).ok();
    let snapshot = site.arg("snapshot");
    let run = |args: &[&str]| gossip(&[&["--socket", &socket], args].concat());
    for allowed in
        [&["set", "k", "v"][..], &["lock", "l", "--", "true"], &["committee"], &["snapshot", "save", &snapshot]]
    {
        run(allowed).ok();
    }
    for refused in [
        &["invite"][..],
        &["committee", "--size", "1"],
        &["force-leave", "a"],
        &["join", "127.0.0.1:1"],
        &["leave"],
        &["reload"],
        &["snapshot", "restore", &snapshot],
        &["set", "_committee", "x"],
        &["delete", "_committee"],
        &["set", "--own", "_gossip/opinions", "x"],
        &["delete", "@a/_gossip/opinions"],
        &["set", "--agreed", "_committee", "x"],
    ] {
        run(refused).refused(2, &["socket for applications"]);
    }
    assert_eq!(agent.ask(&["committee"])["mode"], "normal");
    assert_eq!(agent.info()["http_refused"]["app_socket"], 12);
}

#[test]
fn a_request_far_above_a_limit_gets_its_refusal() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let marked = [("Content-Type", "application/json")];
    assert_eq!(agent.http("POST", "/v1/tasks", &marked, &"x".repeat(sized(24, 100) << 20)).status, 413);

    let tasks = vec![r#"{"can":"x"}"#; 200_000].join(",");
    let mut client = crate::support::client::Client::new(&site.path("a.sock")).unwrap();
    let (status, answer) = client.send("POST", "/v1/tasks/batch", &format!(r#"{{"tasks":[{tasks}]}}"#)).unwrap();
    assert!(status == 413 && answer.to_string().contains("values"), "{status}: {answer}");
}
