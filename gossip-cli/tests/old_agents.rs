//! Commands refuse an agent that is older than 0.2.0, except for those that an upgrade needs.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::sync::mpsc::{Receiver, channel};

use crate::support::{Ended, Site, gossip};

/// Responds to every request with an object that has no version header, and records the request.
struct OldAgent {
    site: Site,
    requests: Receiver<String>,
}

impl OldAgent {
    fn new() -> Self {
        let site = Site::new();
        let listener = UnixListener::bind(site.path("old.sock")).unwrap();
        let (to, requests) = channel();
        std::thread::spawn(move || {
            let body = r#"{"healthy":true}"#;
            let head = format!("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}", body.len());
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let request: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                if let Some(line) = request.first() {
                    _ = to.send(line.trim_end_matches(" HTTP/1.1").to_owned());
                    _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes());
                }
            }
        });
        Self { site, requests }
    }

    /// Runs a command, and returns the requests that it has sent.
    fn run(&self, args: &[&str]) -> (Ended, Vec<String>) {
        let ended = gossip(&[&["--socket", &self.site.arg("old.sock")], args].concat());
        (ended, self.requests.try_iter().collect())
    }
}

#[test]
fn a_write_does_not_reach_an_old_agent() {
    let agent = OldAgent::new();
    for args in [
        &["set", "k", "v"][..],
        &["delete", "k"],
        &["inbox"],
        &["submit", "--can", "echo", "--text", "x"],
        &["work", "--can", "echo", "--", "cat"],
    ] {
        let (ended, requests) = agent.run(args);
        ended.refused(1, &["is too old", "0.2.0", "hint"]);
        let is_harmless = |request: &String| request.starts_with("GET ") && !request.contains("inbox");
        assert!(requests.iter().all(is_harmless), "{args:?}: {requests:?}");
    }
}

#[test]
fn a_read_learns_the_version_from_its_own_response() {
    let (ended, requests) = OldAgent::new().run(&["get", "k", "--json"]);
    ended.refused(1, &[r#""kind":"old_agent""#]);
    assert_eq!(requests, ["GET /v1/key?key=k"]);
}

#[test]
fn the_commands_that_an_upgrade_needs_work_with_an_old_agent() {
    let agent = OldAgent::new();
    for args in [&["status"][..], &["status", "--ready"], &["members"], &["leave"]] {
        agent.run(args).0.ok();
    }
    // The command gets as far as parsing the response.
    agent.run(&["snapshot", "save", "-"]).0.refused(1, &["nothing was saved"]);
}

#[test]
fn every_response_has_the_version() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    for target in ["/livez", "/v1/key?key=missing", "/v1/nothing"] {
        assert_eq!(agent.http_get(target).field("gossip-version"), Some(env!("CARGO_PKG_VERSION")), "{target}");
    }
}
