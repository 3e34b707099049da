//! For the person on call: the alert rules fit the agent and the manual, logs can be JSON, and members show their versions.
//!
//! `.ci/full packages/alerts` evaluates the rules with `promtool`.

use gossip_conformance::machine::{Need, lacks};
use gossip_member::Kind;
use serde_json::Value;

use crate::support::Site;

const RULES: &str = include_str!("../packaging/alerts.yml");
const RULE_TESTS: &str = include_str!("../packaging/alerts-test.yml");

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

#[test]
fn each_alert_has_a_test_and_its_steps_in_the_manual() {
    let manual = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/monitoring.md")).unwrap();
    let alerts: Vec<&str> = RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let sections: Vec<&str> = manual.lines().filter_map(|line| line.strip_prefix("### ")).collect();
    assert_eq!(alerts, sections);
    for alert in alerts {
        assert!(RULES.contains(&format!("docs/monitoring.md#{}", alert.to_lowercase())), "{alert}");
        assert!(RULE_TESTS.contains(&format!("alertname=\"{alert}\"")), "{alert}");
    }
}

#[test]
fn the_rules_name_only_metrics_and_problems_that_exist() {
    let site = Site::new();
    let agent = site.start("a", &["--data-dir", &site.arg("data"), "--http", "127.0.0.1:0"]);
    agent.run(&["committee", "a"]).ok();
    let page = agent.http_get("/metrics").body;
    for metric in words(RULES).filter(|word| word.starts_with("gossip_")) {
        assert!(words(&page).any(|word| word == metric), "{metric}");
    }
    let selectors = RULES.split("reason=").skip(1).chain(RULES.split("reason!").skip(1));
    for reason in selectors.filter_map(|rest| rest.split('"').nth(1)).flat_map(words) {
        assert!(Kind::ALL.iter().any(|kind| kind.name() == reason), "{reason}");
    }
}

#[test]
fn a_log_can_be_json_and_members_show_their_versions() {
    let site = Site::new();
    let a = site.start("a", &["--log-format", "json"]);
    let _b = site.start("b", &["--join", a.addr()]);
    let version = a.poll("the version", |a| a.sees("b")?["version"].as_str().map(String::from));
    assert_eq!(version, env!("CARGO_PKG_VERSION"));
    assert!(a.run(&["members"]).ok().stdout.contains(&version));

    let log = a.poll("the log", |a| Some(a.log()).filter(|log| log.contains("is up") && log.ends_with('\n')));
    for line in log.lines() {
        let entry: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {line}"));
        assert!(["time", "level", "message"].iter().all(|field| entry[field].is_string()), "{line}");
    }
}

#[test]
fn an_agent_raises_its_soft_limit_of_open_files() {
    if lacks(Need::Proc) || lacks(Need::OpenFiles) {
        return;
    }
    let site = Site::new();
    let limited = ["sh", "-c", r#"ulimit -Sn 200 && ulimit -Hn 900 && exec "$0" "$@""#];
    let agent = crate::support::Agent::spawn_by(&site, "a", &limited, &site.agent_args("a", &[]));
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", agent.pid().as_raw_nonzero())).unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    assert_eq!(line.split_whitespace().nth(3), Some("900"));
}

#[test]
fn the_next_step_of_a_key_change_names_members_that_are_down() {
    let site = Site::with_failure_detection();
    let [old, new] = ["old", "new"].map(|name| {
        crate::support::gossip(&["keygen", &site.arg(name)]).ok();
        std::fs::read_to_string(site.path(name)).unwrap()
    });
    let a = site.start("a", &["--keyring", &site.arg("old")]);
    let b = site.start("b", &["--keyring", &site.arg("old"), "--join", a.addr()]);
    a.wait_for_alive(&["b"]);
    b.kill();
    site.file("old", new + &old);
    a.run(&["reload"]).ok();
    a.poll("the advice", |a| a.get("/v1/keyring")["next"].as_str()?.ends_with("before they return: b").then_some(()));
}
