//! No error and no log shows a secret, wherever the user puts it by mistake.

use crate::support::{Ended, Site, gossip, gossip_with_input};

/// Creates a key file, and returns its line and the key in it.
fn key(site: &Site, name: &str, more: &[&str]) -> (String, String) {
    gossip(&[&["keygen", &site.arg(name)], more].concat()).ok();
    let line = std::fs::read_to_string(site.path(name)).unwrap().trim().to_owned();
    let key = line.rsplit(' ').next().unwrap().to_owned();
    (line, key)
}

#[track_caller]
fn hides(ended: &Ended, secret: &str) {
    assert!(ended.code != 0 && ended.stderr.contains("secret"), "{ended:?}");
    let said = format!("{}{}", ended.stdout, ended.stderr);
    assert!(!said.contains(&secret[..12]) && !said.contains(&secret[secret.len() - 12..]), "{said}");
}

#[test]
fn a_key_in_place_of_a_file_name_is_not_shown() {
    let site = Site::new();
    let ((line, secret), (pair, private)) = (key(&site, "ring", &[]), key(&site, "own", &["--identity"]));
    let (ring, own) = (site.arg("ring"), site.arg("own"));
    let agent = |more: &[&str]| site.agent_that_fails("a", more);
    for (given, secret) in [(&line, &secret), (&secret, &secret), (&pair, &private), (&[&*line; 4].join("\n"), &secret)]
    {
        hides(&agent(&["--keyring", given]), secret);
        hides(&agent(&["--keyring", &ring, "--identity", given]), secret);
        hides(&agent(&["--keyring", &ring, "--identity", &own, "--members", given]), secret);
        hides(&gossip(&["config", "check", given]), secret);
        hides(&gossip(&["--socket", &site.arg("none"), "import", given]), secret);
        hides(&gossip(&["--socket", given, "info"]), secret);
        hides(&gossip(&["agent", "--log", given]), secret);
        hides(&agent(&["--data-dir", &format!("{ring}/{given}")]), secret);
        hides(&gossip(&["keygen", &format!("{ring}/{given}")]), secret);
    }
    // Without quotes, the shell splits the line.
    hides(&gossip(&[&["admit"], &pair.split(' ').collect::<Vec<_>>()[..]].concat()), &private);
    for other in ["pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=", "correct horse battery staple"] {
        hides(&agent(&["--keyring", other]), other);
    }
    agent(&["--keyring", "missing.key"]).refused(2, &["missing.key"]);
}

#[test]
fn a_key_in_another_file_is_not_shown() {
    let site = Site::new();
    let (line, secret) = key(&site, "ring", &[]);
    for text in [format!("preset = {line:?}"), format!("{secret} = 1"), format!("[agent]\nlog = {secret:?}")] {
        hides(&gossip(&["config", "check", &site.file("new.toml", text)]), &secret);
    }
    hides(&gossip_with_input(&["maelstrom", "echo"], &line), &secret);
    let agent = site.start("a", &[]);
    let events = agent.stream(&["events", "--only", "reload"]);
    events.next("the start", |line| line["event"] == "start");
    site.file("gossip.toml", format!("preset = {line:?}"));
    agent.signal(rustix::process::Signal::HUP);
    let said = format!("{} {}", events.next("the reload", |_| true), agent.log());
    assert!(said.matches("[secret]").count() == 2 && !said.contains(&secret), "{said}");
    agent.run(&["get", &secret]).refused(1, &[&secret]);
}
