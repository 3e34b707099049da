//! The commands, flags, configuration keys and routes of released versions are still there. `.ci/record` lists them in
//! `upgrade/VERSION/interface.txt`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;

use crate::support::{Site, gossip};
use crate::upgrade::released;

/// Returns the lines of one kind, for each release.
fn listed(kind: &str) -> Vec<Vec<String>> {
    let lines = |file| {
        let text = fs::read_to_string(file).unwrap();
        let lines: Vec<String> = text.lines().filter_map(|line| Some(line.strip_prefix(kind)?.into())).collect();
        assert!(!lines.is_empty(), "no line begins with {kind:?}");
        lines
    };
    released("interface.txt").into_iter().map(lines).collect()
}

#[test]
fn every_released_command_takes_its_released_flags() {
    for line in BTreeSet::from_iter(listed("command ").concat()) {
        let (flags, command): (Vec<&str>, Vec<&str>) = line.split(' ').partition(|word| word.starts_with('-'));
        let help = gossip(&[&command[..], &["--help"]].concat()).ok().stdout;
        // Lines with flags begin with them. Examples and descriptions may name flags of other commands.
        let lines = help.lines().map(|line| line.split([' ', ',']).filter(|word| !word.is_empty()));
        let shown: Vec<&str> = lines.flat_map(|words| words.take(2).take_while(|word| word.starts_with('-'))).collect();
        // A flag that was renamed may stay as a hidden alias. It is known if it asks for its value, or lets help pass.
        for flag in flags.into_iter().filter(|flag| !shown.contains(flag)) {
            let tried = gossip(&[&command[..], &[flag, "--help"]].concat());
            assert!(tried.code == 0 || tried.stderr.contains("a value is required"), "{command:?} {flag}: {tried:?}");
        }
    }
}

#[test]
fn a_configuration_with_every_released_key_is_valid() {
    for keys in listed("key ") {
        let site = Site::new();
        let file = site.file("released.toml", keys.join("\n"));
        gossip(&["--socket", &site.arg("none.sock"), "config", "check", &file]).ok();
    }
}

#[test]
fn every_released_route_allows_its_released_methods() {
    let site = Site::new();
    let _agent = site.start("a", &[]);
    for line in BTreeSet::from_iter(listed("route ").concat()) {
        let (path, methods) = line.split_once(' ').unwrap();
        // No route has this method, so the agent does nothing but name those that it has.
        let mut socket = UnixStream::connect(site.path("a.sock")).unwrap();
        write!(socket, "TRACE {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let answer = io::read_to_string(socket).unwrap();
        let allowed = answer.lines().find_map(|line| line.strip_prefix("allow: ")).unwrap_or_default();
        let allowed: Vec<&str> = allowed.split(", ").collect();
        assert!(methods.split(' ').all(|method| allowed.contains(&method)), "{line}: {answer:?}");
    }
}

#[test]
fn a_build_between_releases_names_no_released_version() {
    let printed = gossip(&["--version"]).ok().stdout;
    let version = printed.trim().trim_start_matches("gossip ");
    let changelog = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../CHANGELOG.md")).unwrap();
    let sections: Vec<&str> = changelog.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    match version.strip_suffix("+dev") {
        Some(next) => assert!(sections[0] == "Unreleased" && !sections.contains(&next), "{version}: {sections:?}"),
        None => assert_eq!(sections[0], version),
    }
}
