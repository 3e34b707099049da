//! Trust and the choice of workers, with real agents.

use gossip_conformance::machine::{Need, lacks};
use serde_json::{Value, json};

use crate::support::client::Client;
use crate::support::schema::fits;
use crate::support::{Agent, PATIENCE, Site};

/// Submits a task, and returns it once it has ended.
fn result(agent: &Agent, options: &str) -> Value {
    let options: Vec<&str> = options.split(' ').collect();
    agent.ask(&[&["submit", "--text", "x", "--wait"], &options[..]].concat())
}

fn wait_for_workers(agent: &Agent, count: usize) {
    agent.poll("the workers", |agent| {
        (agent.get("/v1/tasks/workers")["workers"].as_array()?.len() == count).then_some(())
    });
}

#[test]
fn a_verdict_reaches_other_agents_and_outlives_a_restart() {
    let site = Site::new();
    let data = site.arg("a.data");
    let mut a = site.start("a", &["--data-dir", &data]);
    let [b, c, d] =
        ["b", "c", "d"].map(|name| site.start(name, &["--join", a.addr(), "--tag", &format!("name={name}")]));
    let _workers =
        [(&b, "wrong"), (&c, "right")].map(|(at, word)| at.stream(&["work", "--can", "x", "--", "printf", word]));
    [&a, &d].into_iter().for_each(|agent| wait_for_workers(agent, 2));

    let id = result(&a, "--can x --tag name=b")["task"].as_str().unwrap().to_owned();
    let rated = a.ask(&["task", "rate", &id, "bad"]);
    assert!(rated["worker"] == "b" && rated["score"].as_f64().unwrap() < 0.25, "{rated}");
    assert_eq!(a.ask(&["task", "result", &id])["verdict"], "bad");
    let score = d
        .poll("the opinion", |agent| Some(agent.ask(&["trust", "b"])).filter(|it| it["members"][0]["avoided"] == true));
    assert_eq!(score["members"][0]["opinions"][0]["from"], "a");
    let document = Client::new(&site.path("d.sock")).unwrap().send("GET", "/openapi.json", "").unwrap().1;
    fits(&document, "get", "/v1/trust", "application/json", &score);
    fits(&document, "post", "/v1/tasks/rate", "application/json", &rated);
    assert!(d.run(&["trust"]).ok().stdout.lines().nth(1).unwrap().ends_with("avoided for wrong results"));
    let results = d.run_with_input(&["submit", "--can", "x", "--each-line", "--wait"], "x\n".repeat(20)).ok();
    assert_eq!(results.stdout, "right\n".repeat(20));
    assert!(!d.run(&["list"]).ok().stdout.contains("opinions") && !d.run(&["export"]).ok().stdout.contains("opinions"));

    a.run(&["leave"]).ok();
    a.ended();
    let a = site.start("a", &["--data-dir", &data]);
    let own = a.poll("b", |agent| Some(agent.run(&["--json", "trust", "b"])).filter(|it| it.code == 0)).json();
    assert!(own["members"][0]["experience"]["bad"].as_f64().unwrap() > 0.9, "{own}");
}

#[test]
fn tasks_follow_skills_and_keys_and_say_what_they_wait_for() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    let show = ["--", "sh", "-c", "printf $GOSSIP_CAN"];
    let _one = a.stream(&[&["work", "--can", "x"], &show[..]].concat());
    let _two = b.stream(&[&["work", "--can", "x", "--can", "y"], &show[..]].concat());
    wait_for_workers(&a, 2);
    let both = result(&a, "--can y --can x");
    assert_eq!((&both["worker"], &both["result"], &both["skills"]), (&json!("b"), &json!("x,y"), &json!(["x"])));
    for key in ["1", "2", "3"] {
        let owners = b.ask(&["owners", key, "--can", "x"]);
        assert_eq!(owners, a.ask(&["owners", key]));
        assert_eq!(result(&a, &format!("--can x --key {key}"))["worker"], owners["owners"][0]["name"]);
    }
    let waiting = a.ask(&["submit", "--can", "x,z", "--tag", "zone=eu", "--min-trust", "0.9", "--text", "x"]);
    assert_eq!(waiting["why"], "no live member can more than 70 % of \"x,z\" with zone=eu and trust 0.9");

    a.run(&["task", "rate", waiting["task"].as_str().unwrap(), "good"]).refused(1, &["not done"]);
    a.run(&["owners", "k", "--can", "z"]).refused(1, &["no live member"]);
    a.run(&["trust", "nobody"]).refused(1, &["nobody"]);
    for (option, value, word) in [("--min-trust", "NaN", "0 to 1"), ("--key", "", "256"), ("--tag", "eu", "KEY=VALUE")]
    {
        a.run(&["submit", "--can", "x", "--text", "x", option, value]).refused(2, &[word]);
    }
}

#[test]
fn a_worker_above_its_limit_takes_no_task() {
    if lacks(Need::Proc) {
        return;
    }
    let site = Site::new();
    let a = site.start("a", &[]);
    let is_over = std::sync::atomic::AtomicBool::new(false);
    let why = std::thread::scope(|scope| {
        // One busy thread is above 1 % of up to 64 processors.
        let began = std::time::Instant::now();
        let is_over = &is_over;
        scope.spawn(move || while !is_over.load(std::sync::atomic::Ordering::Relaxed) && began.elapsed() < PATIENCE {});
        let _worker = a.stream(&["work", "--can", "x", "--max-load", "1", "--", "cat"]);
        wait_for_workers(&a, 1);
        let task = a.ask(&["submit", "--can", "x", "--text", "x"]);
        is_over.store(true, std::sync::atomic::Ordering::Relaxed);
        task["why"].clone()
    });
    assert_eq!(why, "the only worker that can \"x\" is above the limit for the processor load");
    let _cold = a.stream(&["work", "--can", "x", "--max-load", "100", "--", "cat"]);
    assert_eq!(result(&a, "--can x")["result"], "x");
}
