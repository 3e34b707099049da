//! Oversized input is rejected with an error that states the limit, and task limits are configurable.

use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;

use serde_json::json;

use crate::support::{Site, gossip, gossip_with_input};

/// Creates a file of 1 TB that takes no room.
fn film(site: &Site) -> String {
    let file = std::fs::File::create(site.path("film")).unwrap();
    file.set_len(1 << 40).unwrap();
    file.set_permissions(std::fs::Permissions::from_mode(0o600)).unwrap();
    site.arg("film")
}

#[test]
fn input_for_the_agent_stops_at_the_agents_limit() {
    let site = Site::new();
    site.configure("[broadcast]\nbulk_bytes = 100000\n[kv]\nmax_value = 9000\n[tasks]\nmax_payload = 60000\n");
    let (agent, film) = (site.start("a", &[]), film(&site));
    for (command, limit) in [
        (&["submit", "--can", "cut"][..], "60000"),
        (&["submit", "--can", "cut", "--each-line"], "60000"),
        (&["publish", "t"], "50000"),
        (&["send", "a"], "65536"),
        (&["propose"], "8192"),
        (&["card", "set"], "36000"),
        (&["import", "--max-bytes", "500"], "500"),
    ] {
        for file in [film.as_str(), "/dev/zero"] {
            agent.run(&[command, &[file]].concat()).refused(2, &[file, &format!("longer than {limit} bytes")]);
        }
    }
    agent.run_with_input(&["set", "k", "-"], "x".repeat(9000)).ok();
    for (command, limit) in [
        (&["set", "k"][..], "9000"),
        (&["resolve", "k"], "9000"),
        (&["set", "--agreed", "k"], "8192"),
        (&["query", "q"], "1200"),
    ] {
        let ended = agent.run_with_input(&[command, &["-"]].concat(), "x".repeat(9001));
        ended.refused(2, &["standard input is too large", &format!("longer than {limit} bytes")]);
    }
    agent.run(&["import", &film]).refused(2, &["268435456 bytes", "--max-bytes", "nothing was imported"]);
}

#[test]
fn files_of_the_program_itself_stop_at_their_limits() {
    let site = Site::new();
    let (film, ring, own) = (film(&site), site.arg("ring"), site.arg("own"));
    gossip(&["keygen", &ring]).ok();
    gossip(&["keygen", "--identity", &own]).ok();
    let agent = |more: &[&str]| site.agent_that_fails("a", more);
    for (ended, limit) in [
        (gossip(&["config", "check", "/dev/zero"]), 1 << 20),
        (gossip(&["sim", "run", &film]), 16 << 20),
        (gossip(&["demo", "--data", &film]), 256 << 20),
        (gossip_with_input(&["maelstrom", "echo"], "x".repeat(2 << 20)), 1 << 20),
        (agent(&["--keyring", &film]), 16 << 10),
        (agent(&["--keyring", &ring, "--identity", &film]), 16 << 10),
        (agent(&["--keyring", &ring, "--identity", &own, "--members", &film]), 64 << 20),
    ] {
        ended.refused(2, &["is too large", &format!("longer than {limit} bytes")]);
    }
}

#[test]
fn an_endless_answer_stops_at_its_limit() {
    let site = Site::new();
    let listener = UnixListener::bind(site.path("endless.sock")).unwrap();
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
        stream.write_all(b"HTTP/1.1 500 Internal Server Error\r\n\r\n").unwrap();
        // Twice the limit, so that a client without one ends, too.
        let piece = vec![b' '; 1 << 20];
        _ = (0..512).try_for_each(|_| stream.write_all(&piece));
    });
    // All responses share this limit. Only the error response to a stream has no timeout that could expire first.
    gossip(&["--socket", &site.arg("endless.sock"), "events"]).refused(1, &["longer than 268435456 bytes"]);
}

#[test]
fn the_limits_of_tasks_are_checked_and_take_effect_at_a_restart() {
    let site = Site::new();
    for (text, words) in [
        ("max_tasks = 0", ":2: tasks.max_tasks: must be 1 to"),
        ("max_bytes = 1000", ":2: tasks.max_bytes: must be at least"),
        ("max_payload = 16777217", ":2: tasks.max_payload: must be 1 to 16777216"),
        ("max_task = 1", ":2: tasks.max_task: unknown field"),
    ] {
        gossip(&["config", "check", &site.file("new.toml", format!("[tasks]\n{text}\n"))]).refused(2, &[words]);
    }
    site.configure("[tasks]\nmax_payload = 1000\nmax_bytes = 4048\n");
    let agent = site.start("a", &[]);
    let submit = |len| agent.run_with_input(&["submit", "--can", "cut"], "x".repeat(len));
    submit(1001).refused(2, &["longer than 1000 bytes", "tasks.max_payload"]);
    submit(1000).ok();
    submit(1000).ok();
    submit(1000).refused(6, &["4048 bytes", "tasks.max_bytes"]);
    let events = agent.stream(&["events", "--only", "reload"]);
    events.next("the start", |line| line["event"] == "start");
    site.configure("[tasks]\nmax_payload = 1000\n");
    agent.signal(rustix::process::Signal::HUP);
    assert_eq!(events.next("the reload", |_| true)["needs_restart"], json!(["tasks.max_bytes"]));
    let changes = agent.ask(&["config", "check", &site.arg("gossip.toml")])["changes"].take();
    assert!(changes.as_array().unwrap().iter().any(|it| it["key"] == "tasks.max_bytes" && it["applies"] == "restart"));
}
