//! Agents form an encrypted cluster with an invite and no other option.

use std::fs::File;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};

use crate::support::{Agent, Site, gossip};

fn program() -> Command {
    child_command(env!("CARGO_BIN_EXE_gossip"))
}

/// An agent with only its name and its socket.
fn agent(site: &Site, name: &str) -> Command {
    let mut command = program();
    command.args(["--json", "--socket", &site.arg(&format!("{name}.sock")), "agent", "--name", name]);
    command
}

/// Writes the file `invite`, which only its owner can read.
fn write_invite(site: &Site, invite: &str) {
    let file = site.file("invite", invite);
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o600)).unwrap();
}

#[test]
fn three_commands_make_an_encrypted_cluster_whose_members_invite_others() {
    if lacks(Need::LoopbackRange) {
        return;
    }
    let site = Site::new();
    // No other test uses this address, so the default port is free there.
    let file = File::create(site.path("invite")).unwrap();
    assert!(program().args(["invite", "--new", "127.0.42.1"]).stdout(file).status().unwrap().success());
    assert_eq!(site.path("invite").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let [a, b] = ["a", "b"].map(|name| {
        let mut command = agent(&site, name);
        command.args(["--invite-file", &site.arg("invite")]);
        Agent::launch(&site, name, command)
    });
    assert_eq!(a.addr(), "127.0.42.1:7946");
    b.wait_for_alive(&["a", "b"]);
    assert_eq!(a.ask(&["keyring"])["lines"][0]["members"][0], "b");

    let invite = b.ask(&["invite"]);
    assert_eq!(invite["contacts"], serde_json::json!([b.addr(), a.addr()]));
    a.kill();
    let mut command = agent(&site, "c");
    command.env("GOSSIP_INVITE", invite["invite"].as_str().unwrap());
    let c = Agent::launch(&site, "c", command);
    b.poll("c is alive", |b| b.status_of("c").filter(|status| status == "alive"));
    assert!(!format!("{}{}", c.log(), c.ask(&["info"])).contains(&invite["invite"].as_str().unwrap()[60..90]));
}

#[test]
fn an_invite_carries_the_label_and_is_refused_as_an_argument_and_on_http_ports() {
    let site = Site::new();
    gossip(&["keygen", &site.arg("ring")]).ok();
    let a = site.start("a", &["--keyring", &site.arg("ring"), "--http", "127.0.0.1:0"]);
    let invite = a.run(&["invite"]).ok().stdout;
    let mut command = agent(&site, "b");
    command.env("GOSSIP_INVITE", &invite);
    Agent::launch(&site, "b", command).wait_for_alive(&["a", "b"]);

    let invite = invite.trim();
    for args in [&["--invite", invite][..], &["--invite-file", invite], &["--join", invite], &[invite]] {
        let ended = site.agent_that_fails("c", args);
        assert!(ended.code == 2 && !ended.stderr.contains(&invite[invite.len() - 30..]), "{ended:?}");
    }
    assert_eq!((a.http_get("/v1/invite").status, a.http_get("/v1/keyring").status), (403, 200));
    site.start("open", &[]).run(&["invite"]).refused(2, &["no key"]);
    gossip(&["invite", "--new", "7946"]).refused(2, &["port without a host"]);
}

#[test]
fn after_a_key_change_by_invites_only_the_new_invite_works() {
    if lacks(Need::LoopbackRange) {
        return;
    }
    let site = Site::new();
    let start = |name| {
        let mut command = agent(&site, name);
        command.args(["--invite-file", &site.arg("invite")]);
        Agent::launch(&site, name, command)
    };
    let leaked = gossip(&["invite", "--new", "127.0.42.2"]).ok().stdout;
    write_invite(&site, &leaked);
    let [a, b] = ["a", "b"].map(start);
    b.wait_for_alive(&["a", "b"]);
    for (step, done) in [("--add-key", "remove the lines below"), ("--first-key", "nothing to do")] {
        let invited = a.run(&["invite", step]).ok();
        assert!(!invited.stderr.contains("warning"), "{}", invited.stderr);
        write_invite(&site, &invited.stdout);
        if step == "--add-key" {
            a.run(&["reload"]).ok();
            let early = a.run(&["invite", "--first-key"]).ok().stderr;
            assert!(early.contains("these members still use: b"), "{early}");
        }
        for agent in [&a, &b] {
            agent.signal(rustix::process::Signal::HUP);
        }
        for agent in [&a, &b] {
            agent.poll(done, |agent| agent.run(&["keyring"]).stdout.contains(done).then_some(()));
        }
    }
    assert!(a.run(&["keyring"]).stderr.contains("ask each of them"));
    let c = start("c");
    c.wait_for_alive(&["a", "b", "c"]);
    write_invite(&site, &leaked);
    let _thief = start("thief");
    a.poll("a refuses the old key", |a| a.log().contains("seals its packets by a key").then_some(()));
    assert!(a.sees("thief").is_none());
}

#[test]
fn commands_get_the_invite_only_on_request() {
    let site = Site::new();
    let a = site.start("a", &[]);
    a.run(&["committee", "a"]).ok();
    let invite = gossip(&["invite", "--new", "127.0.42.3"]).ok().stdout;
    let under_lock = |pass: &str, words: &[&str]| {
        let mut command = program();
        command.args(["--socket", &site.arg("a.sock"), "lock", "l", "--"]).args(words);
        command.env("GOSSIP_INVITE", invite.trim()).env("GOSSIP_PASS_INVITE", pass).output().unwrap()
    };
    for (pass, has_invite) in [("", false), ("0", false), ("1", true), ("true", true)] {
        let environment = String::from_utf8_lossy(&under_lock(pass, &["env"]).stdout).into_owned();
        assert!(environment.contains("GOSSIP_LOCK_TOKEN="));
        assert_eq!(environment.contains(invite.trim()), has_invite, "GOSSIP_PASS_INVITE={pass}");
    }

    // An agent must not start a cluster of its own for want of the invite.
    let inner = under_lock("", &[env!("CARGO_BIN_EXE_gossip"), "agent", "--bind", "127.0.0.1:0"]);
    assert_eq!(inner.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&inner.stderr).contains("GOSSIP_PASS_INVITE=1"), "{inner:?}");
}

#[test]
fn later_invites_keep_the_name_of_the_contact() {
    let name = "a-name-with-more-than-63-letters-is-invalid-so-no-server-is-asked-for-it";
    // A socket that is bound to IPv4 sends nothing there.
    let address = "[2001:db8::1]:7";
    let site = Site::new();
    let mut command = agent(&site, "a");
    command.args(["--bind", "127.0.0.1:0", "--join", "127.0.42.4"]);
    command.env("GOSSIP_INVITE", gossip(&["invite", "--new", name, address]).ok().stdout);
    let a = Agent::launch(&site, "a", command);

    assert_eq!(a.ask(&["invite"])["contacts"], serde_json::json!([name]));
    for step in ["--add-key", "--first-key"] {
        assert_eq!(a.ask(&["invite", step])["contacts"], serde_json::json!([name, address]));
        assert_eq!(a.ask(&["invite", step, "other"])["contacts"], serde_json::json!(["other"]));
    }
}

#[test]
fn an_agent_warns_of_an_empty_invite() {
    let site = Site::new();
    let mut command = agent(&site, "a");
    command.args(["--bind", "127.0.0.1:0"]).env("GOSSIP_INVITE", "");
    let a = Agent::launch(&site, "a", command);
    a.poll("the warning", |a| a.log().contains("GOSSIP_INVITE is set but empty").then_some(()));
}

#[test]
fn a_member_does_not_lose_its_admin_in_silence() {
    if lacks(Need::LoopbackRange) {
        return;
    }
    let site = Site::new();
    let options = ["--invite-file", &site.arg("invite"), "--data-dir", &site.arg("data")];
    let with_admin = gossip(&["invite", "--new", "127.0.42.93", "--admin", &site.arg("admin.key")]).ok().stdout;
    write_invite(&site, &with_admin);
    let mut command = agent(&site, "a");
    command.args(options);
    let a = Agent::launch(&site, "a", command);
    a.run(&["invite", "--add-key"]).refused(2, &["gossip rotate"]);

    write_invite(&site, &gossip(&["invite", "--new", "127.0.42.93"]).ok().stdout);
    a.run(&["reload"]).refused(2, &["the invite has no admin"]);
    a.kill();

    write_invite(&site, &with_admin);
    site.file("data/access", "");
    let restarted = gossip(&[&["--socket", &site.arg("a.sock"), "agent", "--name", "a"], &options[..]].concat());
    assert!(restarted.code != 0 && restarted.stderr.contains("access is empty"), "{}", restarted.stderr);
}
