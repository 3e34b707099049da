//! Encryption with a keyring: enabled from the start, with a new key, and with a wrong key.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::sized;

use crate::support::relay::Relay;
use crate::support::{Agent, Site, gossip};
use gossip_core::{KeyPair, Keyring};
use rustix::process::Signal;

/// Creates a keyring, and returns its line.
fn key(site: &Site, name: &str) -> String {
    gossip(&["keygen", &site.arg(name)]).ok();
    fs::read_to_string(site.path(name)).unwrap()
}

/// Creates a keyring whose key can stand beside another one. One key in 256 cannot, because their ids begin alike.
pub(crate) fn key_beside(site: &Site, name: &str, other: &str) -> String {
    loop {
        let line = key(site, name);
        if Keyring::parse(&[line.as_str(), other].concat()).is_ok() {
            return line;
        }
        fs::remove_file(site.path(name)).unwrap();
    }
}

/// Writes a keyring that only its owner can read.
fn keyring(site: &Site, name: &str, lines: &[&str]) -> String {
    let file = site.file(name, lines.concat());
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    file
}

/// Waits until the next step that `gossip keyring` would advise contains this text.
#[track_caller]
pub(crate) fn wait_for_step(agent: &Agent, step: &str) {
    agent.poll(step, |agent| agent.get("/v1/keyring")["next"].as_str()?.contains(step).then_some(()));
}

#[test]
fn a_running_cluster_begins_to_seal_and_changes_its_key() {
    let site = Site::with_failure_detection();
    let one = key(&site, "one");
    let two = key_beside(&site, "two", &one);
    let plain = site.start("old", &[]);
    let names = ["a", "b", "c"];
    let agents = names.map(|name| {
        let file = keyring(&site, &format!("{name}.key"), &[&one, "unsealed\n"]);
        site.start(name, &["--keyring", &file, "--join", plain.addr()])
    });
    agents[0].wait_for_alive(&["a", "b", "c", "old"]);
    agents[0].run(&["set", "k", "v"]).ok();
    agents[2].poll("the value", |agent| agent.try_get("/v1/key?key=k"));
    wait_for_step(&agents[0], "first in the keyring of old");
    plain.kill();
    agents[0].run(&["force-leave", "old"]);
    wait_for_step(&agents[0], "remove the lines below it");
    let unsealed = agents[0].run(&["keyring"]);
    assert!(unsealed.code == 1 && unsealed.stderr.contains("remove the lines below it"), "{unsealed:?}");
    for lines in [&[&one[..]][..], &[&two, &one], &[&two]] {
        for (name, agent) in names.iter().zip(&agents) {
            keyring(&site, &format!("{name}.key"), lines);
            agent.signal(Signal::HUP);
        }
        let step = if lines.len() == 1 { "nothing to do" } else { "remove the lines below it" };
        agents.iter().for_each(|agent| wait_for_step(agent, step));
    }
    assert_eq!(agents[0].run(&["keyring"]).code, 0);
    agents[1].run(&["set", "k", "w"]).ok();
    agents[2].poll("the new value", |agent| (agent.ask(&["get", "k"])["value"] == "w").then_some(()));
    for agent in &agents {
        let log = agent.log();
        assert!(log.lines().all(|line| !line.ends_with("is down") || line.contains(" old at ")), "{log}");
    }
}

#[test]
fn eight_agents_change_keys_in_any_order_under_load_and_loss() {
    let (site, relay) = (Site::new(), Relay::lossy(8, 0.05));
    site.file("gossip.toml", "preset = \"lan\"\n");
    let one = key(&site, "one");
    let two = key_beside(&site, "two", &one);
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let start = |(at, name)| relay.start_one(&site, at, name, &["--keyring", &keyring(&site, name, &[&one])]);
    let mut agents: Vec<_> = names.into_iter().enumerate().map(start).collect();
    agents.iter().for_each(|agent| agent.wait_for_alive(&names));
    let mut written = 0;
    let mut write = |agent: &Agent| {
        written += 1;
        agent.set(&format!("k{written}"), "v");
    };
    // To the second key, and at full size back again.
    let steps = [&[&two[..], &one][..], &[&two], &[&one, &two], &[&one]];
    for lines in &steps[..sized(2, 4)] {
        fastrand::shuffle(&mut agents);
        println!("order: {:?}", agents.iter().map(|agent| &agent.name).collect::<Vec<_>>());
        for agent in &agents {
            keyring(&site, &agent.name, lines);
            agent.signal(Signal::HUP);
            agents.iter().cycle().take(sized(1, 10) * names.len()).for_each(&mut write);
        }
        let step = if lines.len() == 1 { "nothing to do" } else { "remove the lines below it" };
        agents.iter().for_each(|agent| wait_for_step(agent, step));
    }
    for agent in &agents {
        agent.poll("all writes", |agent| (agent.info()["kv"]["entries"] == written).then_some(()));
        assert!(!agent.log().contains("is down"), "{}", agent.log());
    }
}

/// Returns the contents of all files in a folder and below it.
fn contents(path: &std::path::Path) -> Vec<Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| contents(&entry.unwrap().path())).collect(),
        Err(_) => vec![fs::read(path).unwrap()],
    }
}

#[test]
fn no_log_file_or_answer_shows_a_secret() {
    let site = Site::new();
    let secrets: [[u8; 32]; 3] = [11, 23, 37].map(|step| std::array::from_fn(|at| (step * (at + 9)) as u8));
    let lines = [Keyring::line(&secrets[0]), KeyPair::line(&secrets[1]), KeyPair::line(&secrets[2])];
    let ring = keyring(&site, "ring", &[&lines[0]]);
    let start = |name: &str, line: &str, more: &[&str]| {
        let (identity, data) = (keyring(&site, &format!("{name}.id"), &[line]), site.arg(name));
        let files = ["--keyring", &ring, "--identity", &identity, "--data-dir", &data];
        site.start(name, &[&files[..], &["--log", "trace", "--http", "127.0.0.1:0"], more].concat())
    };
    let mut a = start("a", &lines[1], &["--on-query", "env=env"]);
    let b = start("b", &lines[2], &["--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    let mut texts = Vec::new();
    for command in ["set --own k v", "info", "status", "members", "keyring", "export --all", "query env"] {
        let args: Vec<_> = command.split(' ').collect();
        texts.extend([a.run(&args), a.run(&[&["--json"], &args[..]].concat())].map(|ended| format!("{ended:?}")));
    }
    texts.extend(["/", "/metrics", "/v1/config"].map(|path| a.http_get(path).body));
    // Mistakes: a damaged line, and a file given for another one.
    let damaged = keyring(&site, "damaged", &[&lines[0][1..]]);
    for option in ["--keyring", "--identity"] {
        texts.push(site.agent_that_fails("c", &[option, &damaged]).stderr);
    }
    texts.push(site.agent_that_fails("c", &["--identity", &site.arg("a.id"), "--members", &ring]).stderr);
    a.run(&["leave"]).ok();
    assert_eq!(a.ended(), 0);
    texts.extend([a.log(), b.log(), a.ready.to_string()]);
    let files = contents(&site.path("a"));
    let forms = secrets.iter().zip(&lines).flat_map(|(secret, line)| {
        let (in_file, hex) = (line.rsplit(' ').next().unwrap(), secret.map(|byte| format!("{byte:02x}")).concat());
        [secret, in_file.as_bytes(), hex.as_bytes(), format!("{secret:?}").as_bytes()].map(|form| form[..16].to_vec())
    });
    let forms: Vec<_> = forms.collect();
    // Most bytes of a data folder are zeros, which no form has.
    assert!(forms.iter().all(|form| !form.contains(&0)));
    let shows = |bytes: &[u8]| bytes.windows(16).any(|part| part[0] != 0 && forms.iter().any(|form| part == form));
    assert!(shows(&fs::read(&ring).unwrap()), "the search finds a key where there is one");
    for bytes in texts.into_iter().map(String::into_bytes).chain(files) {
        assert!(!shows(&bytes), "{}", String::from_utf8_lossy(&bytes));
    }
}

#[test]
fn an_agent_with_another_key_stays_outside_and_both_logs_say_why() {
    let site = Site::with_failure_detection();
    // One pair of random keys in 256 has the same mark. Such packets count as damaged, not as foreign.
    for (name, key) in [("one", [1; 32]), ("two", [2; 32])] {
        keyring(&site, name, &[&Keyring::line(&key)]);
    }
    let inside = site.start("a", &["--keyring", &site.arg("one")]);
    site.file("gossip.toml", "preset = 'local'\nmembership.join_timeout = '1s'");
    let outside = site.start("b", &["--keyring", &site.arg("two"), "--join", inside.addr()]);
    inside.poll("a warning", |agent| agent.log().contains("all members need the same keyring").then_some(()));
    outside.poll("a warning", |agent| agent.log().contains("--keyring runs there").then_some(()));
    assert_eq!(inside.ask(&["members"])["members"].as_array().unwrap().len(), 1);
    assert_eq!(outside.run(&["join", inside.addr()]).code, 1);
}

#[test]
fn a_keyring_that_cannot_protect_is_refused() {
    let site = Site::new();
    let line = key(&site, "ring");
    assert_eq!(fs::metadata(site.path("ring")).unwrap().permissions().mode() & 0o777, 0o600);
    gossip(&["keygen", &site.arg("ring")]).refused(1, &["ring", "not replaced"]);
    assert_eq!(fs::read_to_string(site.path("ring")).unwrap(), line);
    let refused = |more: &[&str], words: &[&str]| site.agent_that_fails("a", more).refused(2, words);
    refused(&["--keyring", &site.arg("none")], &["none", "gossip keygen"]);
    refused(&["--sealed-only"], &["--keyring"]);
    refused(&["--sealed-only", "--keyring", &keyring(&site, "open", &[&line, "unsealed"])], &["open", "`unsealed`"]);
    refused(&["--keyring", &keyring(&site, "typo", &[&line.replace("gossip-key", "gosip-key")])], &["typo", "line 1"]);
    fs::set_permissions(site.path("ring"), fs::Permissions::from_mode(0o644)).unwrap();
    refused(&["--keyring", &site.arg("ring")], &["every user", "chmod"]);
    site.start("b", &[]).run(&["keyring"]).refused(1, &["no keyring", "--keyring"]);
}
