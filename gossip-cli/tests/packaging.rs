//! Completions and manual pages can be made for every shell and command, and the systemd unit is as documented.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use crate::help::COMMANDS;
use crate::sized;
use crate::support::{Agent, PATIENCE, Site, gossip};

fn commands() -> Vec<String> {
    COMMANDS[1..].iter().map(|(path, _)| path.clone()).collect()
}

#[test]
fn every_shell_completes_every_command() {
    let commands = commands();
    assert!(commands.iter().any(|path| path == "config check"), "{commands:?}");
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = gossip(&["completions", shell]).ok().stdout;
        let name = |path: &String| path.rsplit(' ').next().unwrap().to_string();
        let missing: Vec<String> = commands.iter().map(name).filter(|name| !script.contains(name)).collect();
        assert!(missing.is_empty(), "{shell}: {missing:?}");
    }
}

#[test]
fn every_command_has_a_manual_page() {
    let site = Site::new();
    fs::create_dir(site.path("man")).unwrap();
    gossip(&["man", "--dir", &site.arg("man")]).ok();
    for path in commands() {
        let page = fs::read_to_string(site.path("man").join(format!("gossip-{}.1", path.replace(' ', "-")))).unwrap();
        if sized(path.starts_with("config"), true) {
            let args: Vec<&str> = ["man"].into_iter().chain(path.split(' ')).collect();
            assert_eq!(gossip(&args).ok().stdout, page, "{path}");
        }
    }
    gossip(&["man", "nothing"]).refused(2, &["`nothing`", "hint"]);
}

#[test]
fn the_unit_starts_the_agent_again_until_it_runs_and_lets_documented_handlers_read_proc() {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/gossip-agent.service");
    let unit = fs::read_to_string(unit).unwrap();
    let has = |line: &str| unit.lines().any(|other| other == line);
    assert!(has("StartLimitIntervalSec=0") && has("Restart=on-failure") && has("RestartPreventExitStatus=2 5"));
    // With this option /proc would show only processes, without loadavg and uptime.
    assert!(!has("ProcSubset=pid"));
}

#[test]
fn the_agent_of_the_unit_says_when_it_is_ready_and_lets_its_group_in() {
    let unit = include_str!("../packaging/gossip-agent.service");
    assert!(unit.contains("\nType=notify\n") && unit.contains("\nGroup=gossip\n"));
    let mode = unit.split("--socket-mode ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
    let site = Site::new();
    let manager = UnixDatagram::bind(site.path("notify")).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let program = ["env", &format!("NOTIFY_SOCKET={}", site.arg("notify"))];
    let _agent = Agent::spawn_by(&site, "a", &program, &site.agent_args("a", &["--socket-mode", mode]));
    let mut message = [0; 64];
    let len = manager.recv(&mut message).unwrap();
    assert_eq!(&message[..len], b"READY=1\n");
    assert_eq!(fs::metadata(site.path("a.sock")).unwrap().permissions().mode() & 0o777, 0o660);
}

#[test]
#[cfg(target_os = "linux")]
fn readiness_is_sent_to_an_abstract_notify_socket() {
    use std::os::linux::net::SocketAddrExt as _;

    let site = Site::new();
    let name = site.arg("notify");
    let manager = UnixDatagram::bind_addr(&std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let _agent = Agent::spawn_by(&site, "a", &["env", &format!("NOTIFY_SOCKET=@{name}")], &site.agent_args("a", &[]));
    let mut message = [0; 64];
    let len = manager.recv(&mut message).unwrap();
    assert_eq!(&message[..len], b"READY=1\n");
}

#[test]
fn an_agent_does_not_start_with_the_blank_copy_of_a_missing_credential() {
    let site = Site::new();
    let blank = crate::access::token_file(&site, "");
    let keyring = site.arg("keyring");
    gossip(&["keygen", &keyring]).ok();
    site.agent_that_fails("a", &["--keyring", &blank]).refused(2, &[&blank]);
    site.agent_that_fails("a", &["--keyring", &keyring, "--identity", &blank]).refused(2, &[&blank]);
    site.agent_that_fails("a", &["--invite-file", &blank]).refused(2, &[&blank]);
    site.agent_that_fails("a", &["--http-token-file", &blank]).refused(2, &[&blank]);
}
