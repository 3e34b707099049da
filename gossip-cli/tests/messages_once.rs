//! Messages are delivered once, even across a restart, and the history is delivered on request.

use crate::support::{Agent, Site};

/// Returns the payloads that a new subscriber of this agent gets, up to `last`.
fn payloads(agent: &Agent, args: &[&str], last: &str) -> Vec<String> {
    let reader = agent.stream(&[&["subscribe"], args].concat());
    let mut payloads = Vec::new();
    while payloads.last().is_none_or(|payload| payload != last) {
        let message = reader.next("a message", |line| line["event"] == "message");
        payloads.push(message["payload"].as_str().unwrap().to_string());
    }
    payloads
}

/// Returns the payloads that an agent's handler has written to `file`.
fn handled(site: &Site, file: &str) -> Vec<String> {
    let text = std::fs::read_to_string(site.path(file)).unwrap_or_default();
    text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["payload"].to_string()).collect()
}

fn publish(agent: &Agent, text: &str) {
    agent.run(&["publish", "t", "--text", text]).ok();
}

#[test]
fn restarted_agent_neither_skips_nor_repeats_messages() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let handler = format!("message=cat >> '{}'", site.arg("got"));
    let args = ["--join", a.addr(), "--data-dir", &site.arg("data"), "--on-event", &handler];
    for (life, leaves) in [true, false].into_iter().enumerate() {
        let b = site.start("b", &args);
        b.wait_for_alive(&["a", "b"]);
        a.wait_for_alive(&["a", "b"]);
        // A new message could overtake the missed ones, so they must arrive first.
        let before = life * 2;
        b.poll("what it missed", |_| (handled(&site, "got").len() >= before).then_some(()));
        publish(&a, &format!("first {leaves}"));
        b.poll("the message", |_| (handled(&site, "got").len() > before).then_some(()));
        if leaves {
            b.run(&["leave"]).ok();
            a.poll("b gone", |agent| (agent.status_of("b")? == "left").then_some(()));
        } else {
            b.kill();
        }
        publish(&a, &format!("missed {leaves}"));
    }
    let b = site.start("b", &args);
    b.poll("what it missed", |_| (handled(&site, "got").len() >= 4).then_some(()));
    publish(&a, "last");
    b.poll("the last", |_| handled(&site, "got").contains(&"\"last\"".to_string()).then_some(()));
    let expected = ["first true", "missed true", "first false", "missed false", "last"];
    assert_eq!(handled(&site, "got"), expected.map(|text| format!("{text:?}")));
}

#[test]
fn a_newcomer_gets_the_history_only_if_it_asks_and_the_oldest_first() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let c = site.start("c", &["--join", a.addr()]);
    a.wait_for_alive(&["a", "c"]);
    let quiet = a.stream(&["events", "--only", "left"]);
    quiet.next("the start", |line| line["event"] == "start");
    for (agent, text) in [(&a, "1"), (&c, "2"), (&a, "3"), (&c, "4")] {
        publish(agent, text);
        // Ages are sent in tenths of a second, and messages that are a little older than a member's joining count as news.
        // A pause keeps the ages apart, and the last message older than the next member.
        let rest = std::time::Instant::now() + std::time::Duration::from_millis(700);
        assert_eq!(quiet.next_before(rest), None);
    }
    let handler = |file: &str| format!("message=cat >> '{}'", site.arg(file));
    let news = site.start("news", &["--join", a.addr(), "--on-event", &handler("news")]);
    site.configure("[agent]\non_event_history = true\non_event_at_once = 1\n");
    let all = site.start("all", &["--join", a.addr(), "--on-event", &handler("all")]);
    all.poll("the history", |_| (handled(&site, "all").len() >= 4).then_some(()));
    a.wait_for_alive(&["a", "c", "news", "all"]);
    publish(&a, "5");
    all.poll("the last", |_| (handled(&site, "all").len() >= 5).then_some(()));
    assert_eq!(handled(&site, "all"), ["\"1\"", "\"2\"", "\"3\"", "\"4\"", "\"5\""]);
    news.poll("the last", |_| (!handled(&site, "news").is_empty()).then_some(()));
    assert_eq!(handled(&site, "news"), ["\"5\""]);
    assert_eq!(payloads(&news, &["--history"], "5"), ["1", "2", "3", "4", "5"]);
}
