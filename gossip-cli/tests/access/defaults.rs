//! Agents that are given no key, no data directory or no HTTP token.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use gossip_conformance::child::OPT_OUTS;
use serde_json::Value;

use crate::support::{Agent, Site, command};
use crate::upgrade::unpacked;

/// Returns the command of an agent with the real defaults, which runs in the site's folder and has its home there.
fn agent_command(site: &Site, name: &str, more: &[&str]) -> Command {
    let mut command = command(&[]);
    command.args(site.agent_args(name, more)).current_dir(site.folder.path());
    command.env("HOME", site.path("home")).env_remove("XDG_STATE_HOME");
    for variable in OPT_OUTS {
        command.env_remove(variable);
    }
    command
}

fn start(site: &Site, name: &str, more: &[&str]) -> Agent {
    Agent::launch(site, name, agent_command(site, name, more))
}

/// Returns the error of an agent that must exit with code 2.
#[track_caller]
fn refusal(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn key_of(agent: &Agent) -> Option<Value> {
    Some(agent.try_get("/v1/keyring")?["lines"][0]["key"].take())
}

#[test]
fn agents_of_one_user_share_a_key_even_if_they_start_together() {
    let site = &Site::new();
    let agents = std::thread::scope(|scope| {
        ["a", "b", "c"].map(|name| scope.spawn(move || start(site, name, &[]))).map(|thread| thread.join().unwrap())
    });
    let [a, b, c] = &agents;
    a.ask(&["join", b.addr(), c.addr()]);
    a.wait_for_alive(&["b", "c"]);

    let file = site.path("home/.local/state/gossip/local.keyring");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read_dir(file.parent().unwrap()).unwrap().count(), 1);

    let mut other_user = agent_command(site, "d", &[]);
    other_user.env("XDG_STATE_HOME", site.path("other"));
    let other_user = Agent::launch(site, "d", other_user);
    assert!(key_of(a).is_some() && key_of(&other_user).is_some());
    assert_ne!(key_of(a), key_of(&other_user));

    let key = key_of(a);
    a.run(&["reload"]).ok();
    assert_eq!(key_of(a), key);
}

#[test]
fn a_default_agent_keeps_its_writes_in_a_directory_that_git_ignores() {
    let site = Site::new();
    let agent = start(&site, "a", &[]);
    agent.set("motd", "hello");
    assert!(agent.log().contains("a.gossip"), "{}", agent.log());
    agent.kill();

    let agent = start(&site, "a", &[]);
    assert_eq!(agent.run(&["get", "motd"]).ok().stdout, "hello\n");
    agent.run(&["status"]).ok();
    assert_eq!(fs::read_to_string(site.path("a.gossip/.gitignore")).unwrap(), "*\n");
}

#[test]
fn the_opt_outs_write_nothing_and_yield_to_a_given_directory() {
    let site = Site::new();
    let flags = start(&site, "a", &["--insecure", "--in-memory", "--http", "127.0.0.1:0"]);
    assert_eq!((key_of(&flags), flags.http_get("/v1/keys").status), (None, 200));
    assert!(!site.path("home").exists() && !site.path("a.gossip").exists() && !site.path("a.sock.token").exists());

    let with_variables = |name, value, more| {
        let mut command = agent_command(&site, name, more);
        command.envs(OPT_OUTS.map(|variable| (variable, value)));
        let agent = Agent::launch(&site, name, command);
        (key_of(&agent).is_some(), agent.ready["data_dir"].is_string())
    };
    assert_eq!(with_variables("b", "1", &[]), (false, false));
    assert_eq!(with_variables("c", "1", &["--data-dir", "data"]), (false, true));
    assert_eq!(with_variables("d", "0", &[]), (true, true));

    site.agent_that_fails("e", &["--in-memory", "--data-dir", &site.arg("e")]).refused(2, &["--in-memory"]);
}

#[test]
fn a_network_agent_is_refused_before_it_creates_anything() {
    let site = Site::new();
    // No machine has this address, so an agent that misses a check fails with another exit code.
    let refused = |more: &[&str]| refusal(&mut agent_command(&site, "a", &[&["--bind", "192.0.2.1"], more].concat()));

    let without_key = refused(&["--data-dir", "data"]);
    assert!(without_key.contains("invite --new 192.0.2.1 >") && without_key.contains("--insecure"), "{without_key}");
    let without_storage = refused(&["--insecure"]);
    assert!(without_storage.contains("--data-dir") && without_storage.contains("--in-memory"), "{without_storage}");
    assert!(refused(&["--insecure", "--in-memory", "--sealed-only"]).contains("--sealed-only"));
    assert!(["home", "data", "a.gossip"].iter().all(|name| !site.path(name).exists()));
}

#[test]
fn an_agent_that_cannot_store_its_key_or_data_is_refused_with_a_hint() {
    let site = Site::new();
    let file = site.file("a.gossip", "");

    assert!(refusal(agent_command(&site, "a", &[]).env_remove("HOME")).contains("XDG_STATE_HOME"));
    assert!(refusal(agent_command(&site, "a", &[]).env("HOME", &file)).contains("XDG_STATE_HOME"));
    assert!(refusal(&mut agent_command(&site, "a", &[])).contains("--in-memory"));
}

#[test]
fn a_generated_token_protects_the_api_but_not_monitoring() {
    let site = Site::new();
    for (storage, file) in [(&["--data-dir", "data"][..], "data/http-token"), (&["--in-memory"], "a.sock.token")] {
        let options = [&["--http", "127.0.0.1:0"], storage].concat();
        start(&site, "a", &options).kill();
        let bearer = format!("Bearer {}", fs::read_to_string(site.path(file)).unwrap().trim());
        assert_eq!(fs::metadata(site.path(file)).unwrap().permissions().mode() & 0o777, 0o600);

        // The token survives a restart and a reload.
        let agent = start(&site, "a", &options);
        assert_eq!(agent.ask(&["reload"])["changed"], serde_json::json!([]));
        assert!(agent.info()["http_token_file"].as_str().unwrap().ends_with(file) && agent.log().contains(file));
        for path in ["/", "/v1/keys", "/v1/info"] {
            assert_eq!(agent.http_get(path).status, 401, "{path}");
            assert_eq!(agent.http("GET", path, &[("Authorization", &bearer)], "").status, 200, "{path}");
        }

        assert_eq!((agent.http_get("/metrics").status, agent.http_get("/livez").status), (200, 200));
        let foreign = ("Host", "rebound.example.net");
        assert_eq!(agent.http("GET", "/metrics", &[foreign], "").status, 403);
        assert_eq!(agent.http("GET", "/metrics", &[foreign, ("Authorization", &bearer)], "").status, 200);
    }
}

#[test]
fn a_port_that_a_reload_opens_has_a_token() {
    let site = Site::new();
    let mut agent = start(&site, "a", &[]);
    site.configure("agent.http = '127.0.0.1:0'\n");
    agent.run(&["reload"]).ok();

    agent.ready["http"] = agent.info()["http"].take();
    assert_eq!(agent.http_get("/v1/keys").status, 401);
}

#[test]
fn the_generated_key_is_not_exported_to_a_network() {
    let site = Site::new();
    let agent = start(&site, "a", &[]);
    agent.run(&["invite", "seed.invalid"]).refused(2, &["invite --new seed.invalid"]);

    let invite = site.file("b.invite", agent.run(&["invite", agent.addr()]).ok().stdout);
    fs::set_permissions(&invite, fs::Permissions::from_mode(0o600)).unwrap();
    start(&site, "b", &["--invite-file", &invite]).wait_for_alive(&["a", "b"]);
}

#[test]
fn a_directory_accepts_the_generated_key_only_if_it_was_used_with_it() {
    let site = Site::new();
    start(&site, "a", &[]).kill();
    start(&site, "a", &["--keyring", &site.arg("home/.local/state/gossip/local.keyring")]).kill();
    start(&site, "a", &[]).kill();

    for ids in ["", "01020304\n"] {
        site.file("a.gossip/encrypted", ids);
        assert!(refusal(&mut agent_command(&site, "a", &[])).contains("encrypted cluster"), "{ids}");
    }
}

#[test]
fn a_reload_does_not_remove_the_token_of_an_open_port() {
    let site = Site::new();
    let token = super::token_file(&site, "correct-horse-battery");
    site.configure(&format!("agent.http = '127.0.0.1:0'\nagent.http_token_file = '{token}'\n"));
    let agent = start(&site, "a", &["--insecure"]);

    site.configure("agent.http = '127.0.0.1:0'\n");
    agent.run(&["reload"]).refused(2, &["lose its token"]);
    assert_eq!(agent.http_get("/v1/keys").status, 401);

    site.configure("");
    agent.run(&["reload"]).ok();
}

#[test]
fn config_check_names_the_choices_that_a_network_address_needs() {
    let site = Site::new();
    let missing = |bind: &str, unset: &[&str]| {
        let file = site.file("other.toml", format!("agent.bind = '{bind}'"));
        let mut check = command(&["--socket", &site.arg("a.sock"), "config", "check", &file]);
        for variable in unset {
            check.env_remove(variable);
        }
        let warnings = String::from_utf8(check.output().unwrap().stderr).unwrap();
        OPT_OUTS.into_iter().filter(|variable| warnings.contains(variable)).collect::<Vec<_>>()
    };
    assert_eq!(missing("192.0.2.1", &OPT_OUTS), OPT_OUTS);
    assert_eq!(missing("eth0:7001", &["GOSSIP_IN_MEMORY"]), ["GOSSIP_IN_MEMORY"]);
    assert!(missing("127.0.0.1:0", &OPT_OUTS).is_empty() && missing("localhost", &OPT_OUTS).is_empty());

    let _agent = start(&site, "a", &[]);
    assert_eq!(missing("192.0.2.1", &OPT_OUTS), OPT_OUTS);
}

#[test]
fn a_released_default_agent_keeps_its_key_and_token_and_is_still_joining() {
    for (site, before) in unpacked("defaults-killed").chain(unpacked("defaults-stopped")) {
        let agent = start(&site, "a", &["--http", "127.0.0.1:0", "--join", "127.0.0.1:9"]);
        assert_eq!(key_of(&agent).unwrap(), before["keyring"]["lines"][0]["key"]);
        let token_file = site.path(agent.ask(&["info"])["http_token_file"].as_str().unwrap());
        assert_eq!(fs::read_to_string(token_file).unwrap(), before["token"]);
        assert_eq!(agent.run(&["get", "motd"]).ok().stdout, "hello\n");
        assert_eq!(agent.run(&["get", "other"]).code, 9);
    }
}
