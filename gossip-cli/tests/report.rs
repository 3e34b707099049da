//! `gossip report` sums up what happened, also across a restart.

use crate::support::Site;

#[test]
fn a_report_has_counts_and_problems_and_survives_a_restart_and_damage() {
    let site = Site::with_failure_detection();
    let data = ["--data-dir", &site.arg("data")];
    let mut agent = site.start("a", &data);
    let other = site.start("b", &["--join", agent.addr()]);
    agent.wait_for_alive(&["b"]);
    agent.run(&["set", "k", "v"]).ok();
    agent.run(&["submit", "--can", "x", "--text", "t"]).ok();
    assert_eq!(agent.ask(&["report"])["total"]["most_alive"], 2);
    other.kill();
    agent.poll("a problem", |agent| agent.run(&["report"]).ok().stdout.contains(", goes on").then_some(()));
    agent.run(&["leave"]).ok();
    agent.ended();

    let agent = site.start("a", &data);
    let report = agent.ask(&["report"]);
    let counts = &report["total"]["counts"];
    assert!(counts["starts"] == 2 && counts["tasks_submitted"] == 1 && counts["verdicts"] == 1, "{report}");
    assert_eq!(report["problems"][0]["open"], false);
    assert!(agent.run(&["report"]).ok().stdout.contains("tasks        1 submitted"));
    agent.kill();

    site.file("data/report.json", "{");
    let agent = site.start("a", &data);
    assert!(agent.ask(&["report"])["total"]["counts"]["starts"] == 1 && agent.log().contains("report.json"));
}

#[test]
fn a_report_has_the_times_of_tasks_and_decisions() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    // The counts begin at the first sample.
    agent.run(&["report"]).ok();
    agent.run(&["committee", "a"]).ok();
    agent.run_with_input(&["propose", "-"], "go").ok();
    let _worker = agent.stream_of_text(&["work", "--can", "echo", "--", "cat"]);
    agent.run(&["submit", "--can", "echo", "--text", "x", "--wait"]).ok();
    let text = agent.run(&["report"]).ok().stdout;
    assert!(text.contains("  a task       took ") && text.contains("  a decision   took "), "{text}");
    assert_eq!(agent.ask(&["report"])["total"]["counts"]["task_time_count"], 1);
}
