//! `gossip top` without a terminal. Its screen is tested beside its code.

use crate::support::{Site, gossip};

#[test]
fn without_a_terminal_it_prints_one_look() {
    let site = Site::with_failure_detection();
    let agent = site.start("a", &[]);
    let other = site.start("b", &["--join", agent.addr()]);
    agent.wait_for_alive(&["b"]);
    agent.run(&["set", "k", "v"]).ok();
    let text = agent.run(&["top"]).ok().stdout;
    assert!(text.starts_with("2 of 2 members alive, ") && text.contains(" 1 keys\n"), "{text}");
    let answer = agent.ask(&["top"]);
    let row = answer["members"].as_array().unwrap().iter().find(|row| row["name"] == "b").unwrap();
    assert_eq!((&row["status"], &row["addr"]), (&"alive".into(), &other.addr().into()));
    assert!(answer["rates"]["bytes_sent"].is_number());
    other.kill();
    agent.poll("b down", |agent| (agent.status_of("b").as_deref() == Some("down")).then_some(()));
    let text = agent.run(&["top", "--once"]).ok().stdout;
    assert!(text.contains("b     down") && text.contains("run `gossip join ADDR`"), "{text}");
}

#[test]
fn it_shows_tasks_workers_locks_and_open_votes() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["committee", "a"]).ok();
    agent.run_with_input(&["propose", "-"], "paint it \u{1b}[31mred\n").ok();
    agent.run(&["submit", "--can", "fly", "--text", "x"]).ok();
    let _worker = agent.stream_of_text(&["work", "--can", "swim", "--", "cat"]);
    let _holder = agent.stream_of_text(&["lock", "door", "--", "tail", "-f", "/dev/null"]);
    let text = agent.poll("all tables", |agent| {
        Some(agent.run(&["top"]).ok().stdout).filter(|text| text.contains("\ndoor  a ") && text.contains(" swim "))
    });
    assert!(
        text.contains("paint it \\u{1b}[31mred\n") && text.contains(" fly    waiting") && text.contains(" 0.50"),
        "{text}"
    );
    assert!(text.contains("\nthe committee has 1 seat: a; 0 more may fail\n"), "{text}");
    assert_eq!(agent.ask(&["top"])["open_votes"][0]["needed"], 1);
}

#[test]
fn busy_slots_count_the_tasks_of_all_members() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let other = site.start("b", &["--join", agent.addr()]);
    agent.wait_for_alive(&["b"]);
    other.wait_for_alive(&["a"]);
    let _worker = other.stream_of_text(&["work", "--can", "slow", "--slots", "3", "--", "tail", "-f", "/dev/null"]);
    for submitter in [&agent, &other] {
        submitter.run(&["submit", "--can", "slow", "--text", "x"]).ok();
    }
    for viewer in [&agent, &other] {
        viewer.poll("the busy slots", |viewer| viewer.run(&["workers"]).ok().stdout.ends_with(" 2\n").then_some(()));
    }
    let text = other.run(&["top"]).ok().stdout;
    assert!(text.contains("1 worker with 3 slots, 2 busy\n") && text.contains(" kept for a\n"), "{text}");
    assert!(text.contains("0 waiting, 1 running, 1 kept for other members, 0 ended\n"), "{text}");
}

#[test]
fn a_finished_task_is_counted_only_by_its_owner() {
    let site = Site::new();
    let owner = site.start("a", &[]);
    let other = site.start("b", &["--join", owner.addr()]);
    owner.wait_for_alive(&["b"]);
    let task = owner.run(&["submit", "--can", "fly", "--text", "x"]).ok().stdout;
    owner.run(&["task", "cancel", task.trim()]).ok();
    other.poll("the finished copy", |other| other.get("/v1/tasks?all=true&state=cancelled")["tasks"].get(0).cloned());

    let text = other.run(&["top"]).ok().stdout;
    assert!(text.contains(" 0 ended\n") && text.contains(" kept for a"), "{text}");
    assert_eq!([&other, &owner].map(|agent| agent.ask(&["top"])["task_counts"]["ended"].clone()), [0, 1]);
}

#[test]
fn a_missing_agent_and_a_wrong_interval_are_refused() {
    let site = Site::new();
    gossip(&["top", "--socket", &site.arg("none")]).refused(3, &["no agent"]);
    gossip(&["top", "--interval", "1ms"]).refused(2, &["100ms"]);
}

#[test]
fn text_of_members_is_escaped_once_and_not_in_json() {
    let site = Site::new();
    site.file("gossip.toml", "preset = \"local\"\n[membership]\nzone = \"x\\\\y\\u001b\"\n");
    let agent = site.start("a", &[]);
    assert_eq!(agent.ask(&["top"])["members"][0]["zone"], "x\\y\u{1b}");
    assert!(agent.run(&["top", "--once"]).ok().stdout.contains(r" x\\y\u{1b} "));
}

#[test]
fn each_skill_has_a_row_in_top_and_in_tasks() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream_of_text(&["work", "--can", "mail", "--", "false"]);
    assert_eq!(agent.run(&["submit", "--can", "mail", "--text", "x", "--retries", "0", "--wait"]).code, 1);
    agent.run(&["submit", "--can", "mail", "--text", "x", "--delay", "1h"]).ok();

    for command in [&["top"][..], &["tasks", "--skills"]] {
        let text = agent.run(command).ok().stdout;
        assert!(text.lines().any(|line| line.split_whitespace().eq("mail 0 1 0 1 0 -".split(' '))), "{text}");
    }
    let list = agent.run(&["tasks"]).ok().stdout;
    assert_eq!((list.lines().count(), list.matches(" mail ").count()), (3, 2), "{list}");
}

#[test]
fn a_retry_that_waits_beside_an_idle_worker_names_it() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let other = site.start("b", &["--join", agent.addr()]);
    agent.wait_for_alive(&["b"]);
    let shows = |text: &str| agent.poll(text, |it| it.run(&["tasks"]).ok().stdout.contains(text).then_some(()));

    let _busy = agent.stream_of_text(&["work", "--can", "mail", "--slots", "1", "--", "sleep", "120"]);
    agent.run(&["submit", "--can", "mail", "--text", "long"]).ok();
    shows("running");

    let _broken = other.stream_of_text(&["work", "--can", "mail", "--", "false"]);
    agent.run(&["submit", "--can", "mail", "--text", "short", "--retries", "1"]).ok();
    shows("attempts have failed on b, so it is waiting for a free slot on another worker");
}

#[test]
fn the_key_of_the_committee_is_not_counted() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["committee", "a"]).ok();
    agent.run(&["set", "k", "v"]).ok();
    assert_eq!(agent.ask(&["top"])["status"]["keys"], 1);
}

#[test]
fn a_traceback_is_summed_up_with_its_last_line() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream_of_text(&["work", "--can", "fail", "--", "sh", "-c", "cat >&2; exit 1"]);
    for (error, why) in
        [("Traceback:\n  line 1\nNo file\n", "Traceback: … No file"), ("No file\n  line 1\n", "No file")]
    {
        assert_eq!(agent.run(&["submit", "--can", "fail", "--text", error, "--retries", "0", "--wait"]).code, 1);
        assert_eq!(agent.ask(&["tasks"])["tasks"][0]["why"], format!("exit status: 1: {why}"));
    }
}
