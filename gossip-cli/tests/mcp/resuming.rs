//! A model that has lost its context can resume its work, and gets actionable responses.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};

use serde_json::json;

use super::own_member::{command, inviting};
use super::{Session, one, two};
use crate::support::Site;
use crate::upgrade::unpacked;

#[test]
fn a_model_lists_the_tasks_that_it_holds_and_awaits_with_their_inputs() {
    let site = Site::new();
    let [(_a, mut coder), (_b, mut reviewer)] = two(&site);
    let text = "€".repeat(100);
    let id = coder.call("submit_task", &json!({ "skill": "review", "text": text }))["task"].take();
    reviewer.event(&["review"], "run");

    for (session, list) in [(&mut reviewer, "held"), (&mut coder, "tasks")] {
        let row = session.call("show_tasks", &json!({}))[list][0].take();
        assert_eq!((&row["task"], &row["input"], &row["input_cut"]), (&id, &json!("€".repeat(66)), &json!(true)));
        assert_eq!(session.call("show_tasks", &json!({ "task": id }))["data"], text);
    }
    assert!(reviewer.call("wait", &json!({ "wait_seconds": 1 }))["note"].to_string().contains(id.as_str().unwrap()));
}

#[test]
fn a_named_model_gets_its_mail_and_its_result_once_after_a_restart() {
    let site = Site::new();
    let (seed, invite) = inviting(&site, "seed");
    let start = || Session::start(command(&site, &["--name", "coder"]).env("GOSSIP_INVITE", &invite));
    let mut coder = start();
    seed.wait_for_alive(&["coder"]);
    seed.run(&["send", "coder", "--text", "unread"]).ok();
    coder.call("submit_task", &json!({ "skill": "echo", "text": "diff" }));
    coder.end();

    let mut coder = start();
    assert_eq!(coder.event(&[], "direct")["data"], "unread");
    let _worker = seed.stream(&["work", "--can", "echo", "--", "cat"]);
    let end = coder.event(&[], "result");
    assert_eq!((&end["input"], &end["result"]), (&json!("diff"), &json!("diff")));
    coder.call("members", &json!({}));
    coder.end();
    assert_eq!(std::fs::read_dir(site.path("state/gossip/mcp")).unwrap().count(), 0);
}

#[test]
fn a_released_store_keeps_its_mail_its_results_and_its_awaited_task() {
    let long = "A LARGE TASK\n".repeat(6000);
    for (site, before) in unpacked("mcp-killed").chain(unpacked("mcp-stopped")) {
        let mut coder = Session::start(&mut command(&site, &["--name", "coder", "--invite-file", &site.arg("invite")]));
        assert_eq!(coder.call("show_tasks", &json!({}))["missing"][0]["task"], before["awaited"]);
        assert_eq!(coder.call("receive_messages", &json!({}))["messages"][0]["data"], "grüße");
        assert_eq!(coder.call("show_tasks", &json!({ "task": before["short"] }))["result"], "SHORT");
        let last_part = coder.call("show_tasks", &json!({ "task": before["long"], "offset": 60_000 }));
        assert_eq!(last_part["result"], long[60_000..]);
        coder.end();
    }
}

#[test]
fn the_successor_of_a_killed_session_waits_for_its_member_and_lists_its_tasks() {
    let site = Site::new();
    let (seed, invite) = inviting(&site, "seed");
    let start = || Session::start(command(&site, &["--name", "coder"]).env("GOSSIP_INVITE", &invite));
    let mut killed = start();
    killed.call("submit_task", &json!({ "skill": "echo", "text": "diff" }));
    // Without the seed, the member needs all its time to leave, and nobody knows the task afterwards.
    seed.kill();
    killed.process.kill().unwrap();
    killed.process.wait().unwrap();

    let mut successor = start();
    let files = std::fs::read_dir(site.folder.path()).unwrap().flatten();
    assert_eq!(files.filter(|file| UnixStream::connect(file.path()).is_ok()).count(), 1);
    assert_eq!(successor.call("show_tasks", &json!({}))["missing"][0]["input"], "diff");
    successor.process.kill().unwrap();
    successor.process.wait().unwrap();
}

#[test]
fn many_awaited_tasks_need_few_connections_and_hide_no_result() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let mut submit = || session.call("submit_task", &json!({ "skill": "later", "text": "" }))["task"].take();
    let tasks: Vec<_> = (0..130).map(|_| submit()).collect();
    let limits = agent.ask(&["status"])["limits"].take();
    let connections = limits.as_array().unwrap().iter().find(|limit| limit["name"] == "socket_connections").unwrap();
    assert!(connections["used"].as_u64().unwrap() < 20, "{connections}");

    agent.run(&["task", "cancel", tasks[129].as_str().unwrap()]).ok();
    assert_eq!(session.event(&[], "result")["task"], tasks[129]);
}

#[test]
fn a_result_is_repeated_after_a_broken_connection_and_a_refusal() {
    let site = Site::new();
    let agent = UnixListener::bind(site.path("busy.sock")).unwrap();
    std::thread::spawn(move || {
        let has_result = |mut connection: &UnixStream| {
            let mut request = BufReader::new(connection);
            if request.fill_buf().unwrap().starts_with(b"GET") {
                _ = connection.write_all(b"HTTP/1.1 200 \r\ngossip-version: 0.2.0\r\ncontent-length: 0\r\n\r\n");
                return false;
            }
            request.skip_until(b'}').unwrap() > 0
        };
        let answers = [(503, r#"{"error":"busy","exit":6}"#), (200, r#"{"task":"t","done":true}"#)];
        for ((status, body), mut connection) in
            answers.into_iter().zip(agent.incoming().flatten().filter(has_result).skip(1))
        {
            write!(connection, "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
        }
    });
    let mut session = Session::with(&site.arg("busy.sock"), &["--allow", "finish_task"]);
    assert_eq!(session.call("finish_task", &json!({ "task": "t", "result": "r" }))["done"], true);
}

#[test]
fn whole_floats_are_integers_and_errors_name_the_argument() {
    let site = Site::new();
    let (_agent, mut session) = one(&site, &[]);
    let write = |seconds| json!({ "key": "k", "value": "v", "expires_seconds": seconds });
    session.call("write_key", &write(60.0));
    for seconds in [1.5, -1.0, 1e30] {
        assert!(session.fail("write_key", &write(seconds)).contains("`expires_seconds`"));
    }
    let late = json!({ "skill": "s", "text": "", "delay_seconds": u64::MAX });
    assert!(session.fail("submit_task", &late).contains("`delay_seconds`"));
}

#[test]
fn a_model_reads_the_report_the_round_trips_and_why_a_task_waits() {
    let site = Site::new();
    let [(agent, mut coder), (_b, mut reviewer)] = two(&site);
    let health = coder.call("health", &json!({ "report": true, "round_trips": true }));
    assert_eq!(health["report"]["name"], "a");
    assert!(health["round_trips"].as_array().unwrap().iter().any(|member| member["name"] == "b"));

    coder.call("send_message", &json!({ "to": "b", "text": "ends the wait" }));
    reviewer.event(&["review"], "direct");
    coder.call("submit_task", &json!({ "skill": "review", "text": "" }));
    agent.poll("the reason", |_| {
        coder.call("show_tasks", &json!({}))["tasks"][0]["why"].as_str()?.contains("ask for none").then_some(())
    });
    assert_eq!(coder.call("submit_task", &json!({ "skill": "reveiw", "text": "" }))["similar_skill"], "review");
}
