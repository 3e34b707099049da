//! A session with an invite has a member of its own, which ends with it.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use gossip_conformance::child::child_command;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::Session;
use crate::support::{self, Agent, Site};

/// Starts the first member of a cluster, writes the file `mesh.invite`, and returns the invite.
pub(super) fn inviting(site: &Site, name: &str) -> (Agent, String) {
    support::gossip(&["keygen", &site.arg("keyring")]).ok();
    let agent = site.start(name, &["--keyring", &site.arg("keyring")]);
    let invite = agent.run(&["invite"]).ok().stdout;
    let file = site.file("mesh.invite", &invite);
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o600)).unwrap();
    (agent, invite)
}

pub(super) fn command(site: &Site, args: &[&str]) -> Command {
    let mut command = support::command(&[&["mcp"], args].concat());
    command.env("XDG_RUNTIME_DIR", site.folder.path()).env("XDG_STATE_HOME", site.path("state"));
    command
}

fn my_name(session: &mut Session) -> String {
    let members = session.call("members", &json!({}))["members"].take();
    let me = members.as_array().unwrap().iter().find(|member| member["local"] == true);
    me.unwrap()["name"].as_str().unwrap().to_owned()
}

fn has_private_socket(site: &Site) -> bool {
    let mut files = std::fs::read_dir(site.folder.path()).unwrap();
    files.any(|file| file.unwrap().file_name().to_string_lossy().starts_with("mcp-"))
}

#[test]
fn a_session_starts_with_a_runtime_directory_too_long_for_a_socket() {
    let site = Site::new();
    let (_seed, invite) = inviting(&site, "seed");
    let folder = site.path(&"x".repeat(100));
    std::fs::create_dir(&folder).unwrap();

    let mut command = command(&site, &["--name", "model"]);
    let mut session = Session::start(command.env("GOSSIP_INVITE", invite).env("XDG_RUNTIME_DIR", folder));
    assert_eq!(my_name(&mut session), "model");
}

#[test]
fn each_client_is_a_member_that_leaves_however_the_client_ends() {
    let site = Site::new();
    let (seed, invite) = inviting(&site, "seed");
    let file = site.arg("mesh.invite");
    let mut closed = Session::start(&mut command(&site, &["--invite-file", &file, "--name", "closed"]));
    let mut ended = Session::start(command(&site, &["--name", "ended", "--tag", "a=b"]).env("GOSSIP_INVITE", &invite));
    let mut killed = Session::start(command(&site, &[]).env("GOSSIP_INVITE", &invite));
    let generated = my_name(&mut killed);
    let names = ["closed", "ended", &generated];
    seed.wait_for_alive(&names);
    assert_eq!(seed.sees("ended").unwrap()["tags"], json!({ "a": "b", "mcp": "true" }));

    seed.run_with_input(&["send", "ended"], "text").ok();
    assert_eq!(closed.call("receive_messages", &json!({}))["messages"], json!([]));
    assert_eq!(ended.event(&[], "direct")["data"], "text");

    seed.run(&["committee", "seed"]).ok();
    seed.run_with_input(&["propose", "-", "--voter", "closed"], "plan").ok();
    closed.event(&[], "proposal");
    closed.call("lock", &json!({ "name": "l", "wait_seconds": 30 }));
    closed.call("members", &json!({}));
    closed.end();
    seed.run(&["lock", "l", "--timeout", "5s", "--", "true"]).ok();

    kill_process(Pid::from_child(&ended.process), Signal::TERM).unwrap();
    assert!(ended.process.wait().unwrap().success());
    killed.process.kill().unwrap();
    killed.process.wait().unwrap();
    for name in names {
        seed.poll("the leave", |seed| (seed.status_of(name).as_deref() == Some("left")).then_some(()));
    }
    seed.poll("the end of the agents", |_| (!has_private_socket(&site)).then_some(()));
}

#[test]
fn an_invite_in_the_environment_alone_leaves_a_client_at_its_agent() {
    let site = Site::new();
    let (_agent, invite) = inviting(&site, "gossip");
    for args in [&[][..], &["--socket", &site.arg("gossip.sock")]] {
        assert_eq!(my_name(&mut Session::start(command(&site, args).env("GOSSIP_INVITE", &invite))), "gossip");
    }
}

#[test]
fn a_member_that_cannot_start_ends_the_session_with_the_reason() {
    let site = Site::new();
    for (invite, reason) in [("", "needs an invite"), ("gossip1:00", "incomplete or changed")] {
        let output = command(&site, &["--name", "a"]).env("GOSSIP_INVITE", invite).output().unwrap();
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &[][..]), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
    }
}

#[test]
fn a_second_window_gets_a_name_of_its_own_and_a_vote() {
    let site = Site::new();
    let (seed, invite) = inviting(&site, "seed");
    seed.run(&["committee", "seed"]).ok();
    let start = || Session::start(command(&site, &["--name", "coder"]).env("GOSSIP_INVITE", &invite));
    let mut windows = [start(), start()];
    assert_eq!(windows.each_mut().map(my_name), ["coder", "coder-2"]);
    seed.wait_for_alive(&["coder", "coder-2"]);
    seed.poll("both models", |_| {
        let models = windows[0].call("members", &json!({ "tags": ["mcp=true"] }))["members"].take();
        (models.as_array()?.len() == 2).then_some(())
    });
    let mut voters = windows[0].call("propose", &json!({ "text": "plan" }))["voters"].take();
    voters.as_array_mut().unwrap().sort_by_key(ToString::to_string);
    assert_eq!(voters, json!(["coder", "coder-2"]));
}

#[test]
fn a_second_client_with_another_environment_or_invite_gets_a_name_of_its_own() {
    let site = Site::new();
    let (seed, invite) = inviting(&site, "seed");
    let (other_site, other_cluster) = (Site::new(), Site::new());
    let (_other_seed, foreign_invite) = inviting(&other_cluster, "seed");
    let start = |site: &Site, invite: &str| {
        let mut command = command(site, &["--name", "coder"]);
        Session::start(command.env("GOSSIP_INVITE", invite).env("TMPDIR", site.folder.path()))
    };
    let with_new_key = seed.run(&["invite", "--add-key"]).ok().stdout;

    let mut sessions =
        [start(&site, &invite), start(&other_site, &with_new_key), start(&other_cluster, &foreign_invite)];
    assert_eq!(sessions.each_mut().map(my_name), ["coder", "coder-2", "coder"]);
    seed.wait_for_alive(&["coder", "coder-2"]);
}

#[test]
fn sessions_of_different_clusters_keep_their_name_if_their_invites_are_in_pipes() {
    let sites = [Site::new(), Site::new()];
    let mut members = sites.each_ref().map(|site| {
        let (seed, invite) = inviting(site, "seed");
        let pipe = site.arg("invite.pipe");
        assert!(child_command("mkfifo").args(["-m", "600", &pipe]).status().unwrap().success());
        let mut command = command(site, &["--name", "coder", "--invite-file", &pipe]);
        std::thread::spawn(move || std::fs::write(pipe, invite).unwrap());
        (seed, Session::start(&mut command))
    });
    assert_eq!(members.each_mut().map(|(_, session)| my_name(session)), ["coder", "coder"]);
}

#[test]
fn a_committee_that_a_client_founds_outlives_all_clients_beside_a_lasting_member() {
    let site = Site::new();
    support::gossip(&["keygen", &site.arg("keyring")]).ok();
    let keep = site.start("keep", &["--keyring", &site.arg("keyring"), "--data-dir", &site.arg("data")]);
    let invite = keep.run(&["invite"]).ok().stdout;
    let mut clients =
        ["a", "b"].map(|name| Session::start(command(&site, &["--name", name]).env("GOSSIP_INVITE", &invite)));
    keep.wait_for_alive(&["a", "b"]);
    clients[0].call("lock", &json!({ "name": "l", "wait_seconds": 30 }));
    let members = keep.ask(&["committee"])["members"].take();
    let seats: Vec<_> =
        members.as_array().unwrap().iter().filter(|it| it["seat"] == true).map(|it| &it["name"]).collect();
    assert_eq!(seats, ["keep"]);
}

#[test]
fn unread_mail_outlasts_a_new_key_in_the_file_or_in_the_variable() {
    let site = Site::new();
    let (seed, old) = inviting(&site, "seed");
    let both = seed.run(&["invite", "--add-key"]).ok().stdout;
    let file = site.arg("mesh.invite");
    for args in [&["--name", "file", "--invite-file", &file][..], &["--name", "variable"]] {
        let start = |invite: &str| {
            site.file("mesh.invite", invite);
            Session::start(command(&site, args).env("GOSSIP_INVITE", invite))
        };
        let mut session = start(&old);
        seed.wait_for_alive(&[args[1]]);
        seed.run(&["send", args[1], "--text", "unread"]).ok();
        session.call("submit_task", &json!({ "skill": "echo", "text": "diff" }));
        session.end();

        let mut session = start(&both);
        assert_eq!(session.event(&[], "direct")["data"], "unread");
        session.end();
    }
}

#[test]
fn a_session_with_a_key_pair_joins_members_that_need_one() {
    let site = Site::new();
    let [ring, seed_pair, pair] = ["ring", "seed.pair", "coder.pair"].map(|name| site.arg(name));
    support::gossip(&["keygen", &ring]).ok();
    for file in [&seed_pair, &pair] {
        support::gossip(&["keygen", "--identity", file]).ok();
    }
    let seed = site.start("seed", &["--keyring", &ring, "--identity", &seed_pair]);
    let invite = seed.run(&["invite"]).ok().stdout;

    let mut command = command(&site, &["--name", "coder", "--identity", &pair]);
    let mut session = Session::start(command.env("GOSSIP_INVITE", invite));
    assert_eq!(my_name(&mut session), "coder");
    seed.wait_for_alive(&["coder"]);
    session.end();
}
