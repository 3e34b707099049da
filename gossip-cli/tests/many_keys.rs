//! Pages of keys, deletion by prefix, and requests whose cost must follow what they change or show.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{Agent, Site};

fn import(agent: &Agent, prefix: &str, count: usize) {
    let entries: Vec<_> = (0..count).map(|number| (format!("{prefix}{number:05}"), "v")).collect();
    agent.call("POST", "/v1/keys", &json!({ "entries": entries }));
}

fn keys_of(list: &Value) -> Vec<String> {
    list["entries"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap().into()).collect()
}

fn keys(agent: &Agent, query: &str) -> Vec<String> {
    keys_of(&agent.get(&format!("/v1/keys?{query}")))
}

/// Follows `next` to the end of a list.
fn pages(agent: &Agent, query: &str) -> Vec<Vec<String>> {
    let mut pages = Vec::new();
    let mut after = Some(String::new());
    while let Some(position) = after {
        let page = agent.get(&format!("/v1/keys?{query}&after={position}"));
        pages.push(keys_of(&page));
        after = page["next"].as_str().map(String::from);
    }
    pages
}

#[test]
fn pages_have_each_key_once_and_the_last_one_has_no_next() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    import(&agent, "k/", 1024);
    import(&agent, "@a/own/", 3);
    agent.set("z", "v");
    for (query, sizes) in [
        ("limit=512&prefix=k/", &[512, 512][..]),
        ("limit=513", &[513, 513, 2]),
        ("limit=2&prefix=@", &[2, 1]),
        ("limit=2&prefix=@a/own", &[2, 1]),
        ("limit=2&own=true", &[2, 1]),
        ("max_bytes=1&prefix=k/0102", &[1, 1, 1, 1]),
        ("limit=1&prefix=none", &[0]),
    ] {
        let pages = pages(&agent, query);
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), sizes, "{query}");
        assert_eq!(pages.concat(), keys(&agent, query.split_once('&').map_or("", |(_, selection)| selection)));
    }

    assert_eq!(keys(&agent, "prefix=k/&after=a&limit=1"), ["k/00000"]);
    assert_eq!(keys(&agent, "prefix=@&after=a&limit=1"), ["@a/own/00000"]);
    assert!(keys(&agent, "prefix=k/&after=z").is_empty() && keys(&agent, "prefix=k/&after=@a/").is_empty());
}

#[test]
fn list_says_where_it_continues() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    import(&agent, "", 3);
    let first = agent.run(&["list", "--limit", "2"]).ok();
    assert_eq!(first.stdout, "00000\tv\n00001\tv\n");
    assert!(first.stderr.contains("--after=00001"), "{}", first.stderr);
    assert_eq!(agent.ask(&["list", "--limit", "2"])["next"], "00001");

    let last = agent.run(&["list", "--limit", "2", "--after", "00001"]).ok();
    assert_eq!((last.stdout.as_str(), last.stderr.as_str()), ("00002\tv\n", ""));
    agent.run(&["set", "$HOME", "v"]).ok();
    let unquotable = agent.run(&["list", "--limit", "1"]).ok();
    assert!(unquotable.stderr.contains("`next`") && !unquotable.stderr.contains("HOME"), "{}", unquotable.stderr);
    agent.run(&["list", "--after", "@//x"]).refused(2, &["must be a key"]);
}

#[test]
fn a_prefix_is_deleted_for_good_and_nothing_else_is() {
    let site = Site::new();
    let data = ["--data-dir", &site.arg("data")];
    let agent = site.start("a", &data);
    import(&agent, "k/", 700);
    for key in ["k", "k0", "@a/k/own"] {
        agent.set(key, "v");
    }
    agent.run(&["incr", "k/counter"]).ok();

    let page = agent.call("DELETE", "/v1/keys?prefix=k/&limit=256", &Value::Null);
    assert_eq!((&page["deleted"], &page["next"]), (&json!(256), &json!("k/00255")));
    assert_eq!(agent.run(&["delete", "--prefix", "k/"]).ok().stdout, "deleted 445 keys\n");
    agent.kill();

    let agent = site.start("a", &data);
    assert_eq!(keys(&agent, "local=true"), ["k", "k0", "@a/k/own"]);
    assert_eq!(agent.ask(&["delete", "--prefix", "k/"]), json!({ "deleted": 0, "version": null }));
    assert_eq!(agent.ask(&["delete", "--prefix", "--own", "k"])["deleted"], 1);
    assert_eq!(keys(&agent, ""), ["k", "k0"]);
}

#[test]
fn a_prefix_must_select_keys_that_may_be_deleted() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    b.wait_for_alive(&["a", "b"]);
    b.run(&["set", "--own", "port", "1", "--wait", "1"]).ok();
    a.set("k", "v");

    a.run(&["delete", "--prefix", ""]).refused(2, &["the prefix is empty"]);
    a.run(&["delete", "--prefix", "--own", ""]).refused(2, &["the prefix is empty"]);
    a.run(&["delete", "--prefix", "@"]).refused(2, &["@NAME/"]);
    a.run(&["delete", "--prefix", "k", "--agreed"]).refused(2, &["--agreed"]);
    a.run(&["delete", "--prefix", "k", "--wait", "2"]).refused(1, &[]);
    assert_ne!(a.run(&["delete", "--prefix", "@b/"]).code, 0);
    assert_eq!(keys(&a, ""), ["k", "@b/port"]);

    b.run(&["leave"]).ok();
    a.poll("b has left", |a| (a.status_of("b")? == "left").then_some(()));
    assert_eq!(a.ask(&["delete", "--prefix", "@b/"])["deleted"], 1);
}

#[test]
fn a_prefix_spares_internal_keys() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["committee", "a"]).ok();
    let internal = str::from_utf8(gossip_core::reserved::key::COMMITTEE).unwrap();
    assert_eq!(agent.ask(&["delete", "--prefix", &internal[..1]])["deleted"], 0);
    agent.run(&["get", internal]).ok();
}

#[test]
fn an_agent_that_has_not_joined_deletes_no_prefix() {
    let site = Site::new();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let agent = site.start("a", &["--join", &silent.local_addr().unwrap().to_string()]);
    agent.set("k", "v");
    agent.run(&["delete", "--prefix", "k"]).refused(9, &["has not joined"]);
    assert_eq!(keys(&agent, "local=true"), ["k"]);
}

#[test]
fn a_wait_covers_every_deletion_and_its_timeout_prevents_none() {
    let site = Site::new();
    let a = site.start("a", &[]);
    import(&a, "k/", 300);
    import(&a, "late/", 1100);
    let b = site.start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    assert_eq!(keys(&b, "prefix=k/").len(), 300);

    let deleted = a.ask(&["delete", "--prefix", "k/", "--wait", "all", "--timeout", "60s"]);
    assert_eq!((&deleted["deleted"], &deleted["acks"]["have"]), (&json!(300), &json!(["b"])));
    assert!(keys(&b, "prefix=k/").is_empty());

    b.signal(Signal::STOP);
    let late = a.run(&["delete", "--prefix", "late/", "--wait", "1", "--timeout", "1ms"]);
    assert_eq!((late.code, late.stdout.as_str()), (4, "deleted 1100 keys\nmissing: b\n"), "{}", late.stderr);
    assert!(keys(&a, "").is_empty());
}

#[test]
fn a_typed_write_returns_the_whole_value_unless_it_asks_for_the_changed_part() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let write = |key: &str, change: Value, changed_only: bool| {
        let request = json!({ "key": key, "change": change, "changed_only": changed_only });
        agent.call("POST", "/v1/key", &request)["value"].take()
    };
    for kind in ["set", "strict-set"] {
        let edit = |edit: Value| json!({ "type": kind, "value": edit });
        write(kind, edit(json!(["a", "b"])), true);
        assert_eq!(write(kind, edit(json!({ "add": ["d", "c", "d"], "remove": ["a"] })), true), json!(["c", "d"]));
        assert_eq!(write(kind, edit(json!(["e"])), false), json!(["b", "c", "d", "e"]));
    }

    let map = |fields: Value| json!({ "type": "map", "value": fields });
    let count = |amount: u32| json!({ "type": "counter", "value": amount });
    write(
        "m",
        map(json!({ "old": count(1), "other": count(1), "in": map(json!({ "x": count(1), "y": count(1) })) })),
        true,
    );
    let changed = write("m", map(json!({ "old": null, "in": map(json!({ "x": count(2) })) })), true);
    assert_eq!(changed, json!({ "in": map(json!({ "x": count(3) })) }));

    assert_eq!(agent.run(&["incr", "m", "--field", "in", "--field", "x"]).ok().stdout, "4\n");
    assert_eq!(agent.ask(&["incr", "m", "--field", "new"])["value"]["other"], count(1));
}

#[cfg(target_os = "linux")]
#[test]
fn a_watch_prints_many_lines_with_few_writes_and_holds_none_back() {
    use std::io::{BufRead as _, BufReader};

    let site = Site::new();
    let agent = site.start("a", &[]);
    import(&agent, "k/", 2000);
    let mut command = crate::support::command(&["--socket", &site.arg("a.sock"), "list", "--watch"]);
    let mut watch = command.stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.nth(1999).unwrap(), "k/01999\tv");
    agent.set("last", "v");
    assert!(lines.next().unwrap().ends_with("last = v"));

    let counts = std::fs::read_to_string(format!("/proc/{}/io", watch.id())).unwrap();
    drop(agent);
    watch.wait().unwrap();
    let writes: u32 = counts.lines().find_map(|line| line.strip_prefix("syscw: ")).unwrap().parse().unwrap();
    assert!(writes < 100, "{writes} writes");
}
