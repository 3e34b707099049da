//! Aggregates over real processes agree with a plain computation, and `gossip status` names what is wrong.

use crate::support::{Agent, Site};
use rustix::process::Signal;
use serde_json::Value;

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// Waits until an agent's answer covers these values, and compares the functions with a plain computation.
#[track_caller]
fn agrees(agent: &Agent, values: &[f64]) {
    let complete = |answer: Value| {
        ["covered", "known"].iter().all(|field| answer["quality"][field] == values.len()).then_some(answer)
    };
    // Polling the socket first saves most starts of the command.
    let answer = agent.poll(&format!("{} values", values.len()), |agent| {
        complete(agent.try_get("/v1/aggregates?name=load")?)?;
        complete(agent.ask(&["aggregate", "mean", "load"]))
    });
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let (count, sum) = (values.len() as f64, values.iter().sum::<f64>());
    let variance = values.iter().map(|value| (value - sum / count).powi(2)).sum::<f64>() / count;
    let median = sorted[(sorted.len() - 1) / 2];
    for (field, expected) in [
        ("sum", sum),
        ("mean", sum / count),
        ("min", sorted[0]),
        ("max", sorted[sorted.len() - 1]),
        ("deviation", variance.sqrt()),
    ] {
        let found = answer[field].as_f64().unwrap();
        assert!((found - expected).abs() < 1e-12, "{field} on {}: {found} instead of {expected}", agent.name);
    }
    assert_eq!(answer["quantiles"][0]["value"], median, "{answer}");
}

#[test]
fn eight_agents_agree_with_a_plain_computation_while_one_is_killed_and_one_is_paused() {
    let site = Site::with_failure_detection();
    let mut agents = vec![site.start("a", &["--tag", "role=db"])];
    for name in &NAMES[1..] {
        let contact = agents[0].addr().to_string();
        agents.push(site.start(name, &["--join", &contact, "--tag", "role=web"]));
    }
    let values: Vec<f64> = (0..8).map(|at| f64::from(at * at) + 0.1).collect();
    for (agent, value) in agents.iter().zip(&values) {
        agent.run(&["contribute", "load", &value.to_string()]).ok();
    }
    agents.iter().for_each(|agent| agrees(agent, &values));
    agents.pop().unwrap().kill();
    agents[6].signal(Signal::STOP);
    agents[..6].iter().for_each(|agent| agrees(agent, &values[..6]));
    let status = agents[0].ask(&["status"]);
    assert_eq!((&status["status"], &status["members"]["down"]), (&"warning".into(), &2.into()), "{status}");
    let text = agents[0].run(&["status"]).ok().stdout;
    assert!(text.contains("2 members are down: g, h") && text.contains("gossip force-leave"), "{text}");
    agents[6].signal(Signal::CONT);
    agents.iter().for_each(|agent| agrees(agent, &values[..7]));
    let text = agents[1].run(&["aggregate", "max", "load", "--by", "role"]).ok().stdout;
    assert!(
        text.starts_with("db: 0.1  (exact, 1 of 1 members") && text.contains("\nweb: 36.1  (exact, 6 of 6"),
        "{text}"
    );
}

#[test]
fn an_agent_that_hears_nobody_fails_its_health_check() {
    let site = Site::with_failure_detection();
    let agent = site.start("a", &[]);
    assert!(agent.run(&["status"]).ok().stdout.starts_with("a: everything is all right\n"));
    let other = site.start("b", &["--join", agent.addr()]);
    agent.wait_for_alive(&["a", "b"]);
    other.kill();
    agent.poll("b down", |agent| (agent.status_of("b").as_deref() == Some("down")).then_some(()));
    let ended = agent.run(&["--json", "status"]);
    assert_eq!((ended.code, &ended.json()["healthy"]), (1, &false.into()));
}

#[test]
fn a_value_of_the_wrong_kind_is_refused_with_a_hint() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let other = site.start("b", &["--join", agent.addr()]);
    agent.run(&["contribute", "version", "1.2.3"]).ok();
    other.poll("the version", |agent| (agent.run(&["aggregate", "count", "version"]).code == 0).then_some(()));
    other.run(&["contribute", "version", "1.2"]).refused(1, &["another type", "hint", "--text"]);
    other.run(&["contribute", "version", "NaN"]).refused(2, &["NaN", "--text"]);
    other.run(&["contribute", "version", "--text", "1.2"]).ok();
    agent.poll("both versions", |agent| {
        let text = agent.run(&["aggregate", "top", "version"]).ok().stdout;
        (text.contains("  1  1.2\n") && text.contains("  1  1.2.3\n")).then_some(())
    });
    agent.run(&["aggregate", "mean", "version"]).refused(1, &["texts"]);
    agent.run(&["aggregate", "mean", "nothing"]).refused(1, &["no live member", "hint"]);
    agent.run(&["aggregate", "median", "version"]).refused(2, &["median", "p99"]);
    agent.run(&["contribute", "--withdraw", "version"]).ok();
    agent.run(&["contribute", "--withdraw", "version"]).refused(1, &["contributes nothing"]);
    assert_eq!(agent.ask(&["aggregate"])["aggregates"][0]["quality"]["covered"], 1);
}
