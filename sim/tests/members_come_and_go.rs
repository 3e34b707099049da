//! All guarantees hold across late starts, graceful shutdowns, short-lived members (scripts) and rollouts.

use gossip_sim::weather::draw_members;
use gossip_sim::{Scenario, ScenarioError, run};

const DISKLESS: &str = r#"diskless = ["n0", "n1", "n2"]"#;

fn scenario(member: &str, operation: &str) -> Result<Scenario, ScenarioError> {
    let text = format!(
        r#"
        name = "t"
        nodes = 3
        duration = "400s"
        network = {{ latency = {{ fixed = "5ms" }} }}
        member = {{ {member} }}
        event = [
            {{ at = "8s", write = {{ times = 6, every = "1s" }} }},
            {{ at = "8s", task = {{ times = 6, every = "1s", lasts = "1s" }} }},
            {{ at = "8s", message = {{ bytes = 20000 }} }},
            {{ at = "10s", {operation} }},
        ]
        "#
    );
    Scenario::parse(&text, "t")
}

/// Runs an operation to its end, and returns how often it has reached a situation.
fn reached(member: &str, operation: &str, situation: &str) -> u64 {
    let report = run(&scenario(member, operation).unwrap(), 1, &mut |_| ()).unwrap();
    assert!(report.metrics["member.probe_s"].is_some(), "{report:?}");
    report.metrics[format!("reached.{situation}").as_str()].unwrap().as_f64() as u64
}

/// Runs a seed of `gossip sim random --members`, which has to keep all promises.
fn metric_of_drawn_run(seed: u64, metric: &str) -> f64 {
    let scenario = Scenario::parse(&draw_members(seed).to_string(), "t").unwrap();
    run(&scenario, seed, &mut |_| ()).unwrap().metrics[metric].unwrap().as_f64()
}

#[test]
fn the_first_host_is_found_again_after_its_restart() {
    let member = format!(r#"contacts = "same", {DISKLESS}"#);
    assert_eq!(reached(&member, r#"stop = { nodes = ["n0"], down = "5s" }"#, "restart_as_own_contact"), 1);
}

#[test]
fn the_first_host_is_found_after_all_have_restarted_while_it_was_cut_off() {
    let text = r#"
        name = "t"
        nodes = 3
        duration = "400s"
        network = { latency = { fixed = "5ms" } }
        member = { contacts = "same", diskless = ["n0"] }
        event = [
            { at = "8s", partition = { groups = [["n0"]], lasts = "23s" } },
            { at = "9s", stop = { fraction = 1.0, spread = "50ms", down = "300ms" } },
        ]
        "#;
    let report = run(&Scenario::parse(text, "t").unwrap(), 1, &mut |_| ()).unwrap();
    assert!(report.metrics["member.cluster_s"].is_some(), "{report:?}");
}

#[test]
fn the_same_command_founds_one_committee_although_look_ups_are_slow() {
    let member = r#"contacts = "service", lookup = "3s", committee = 3, founding = "command""#;
    assert_eq!(reached(member, "start = {}", "founding_command"), 4);
}

#[test]
fn scripts_that_end_together_lose_no_work() {
    assert_eq!(reached("hosts = 4", r#"script = { count = 4, calls = 3, lasts = "50ms" }"#, "stop"), 4);
}

#[test]
fn all_members_stop_at_once_and_return() {
    assert_eq!(reached("committee = 3", r#"stop = { count = 3, calls = 2, down = "10s" }"#, "stop_of_all"), 1);
}

#[test]
fn a_rollout_keeps_a_committee_without_disks() {
    let member = format!(r#"contacts = "service", committee = 3, {DISKLESS}"#);
    assert_eq!(reached(&member, r#"rollout = { renews = "name" }"#, "new_name"), 3);
    assert_eq!(reached(&member, r#"rollout = { renews = "address" }"#, "new_address"), 3);
}

#[test]
fn a_rollout_loses_no_message_of_a_burst_that_fills_the_memory() {
    let text = r#"
        name = "t"
        nodes = 6
        duration = "300s"
        config = { "broadcast.history" = "80s", "broadcast.bulk_bytes" = 262144 }
        network = { latency = { per_pair = ["123us", "986us"] }, loss = 0.011 }
        member = { contacts = "same" }
        event = [
            { at = "7s", rollout = { renews = "address", down = "80ms" } },
            { at = "7s", message = { times = 600, every = "10ms", bytes = 20000 } },
        ]
    "#;
    let scenario = Scenario::parse(text, "t").unwrap();
    for seed in crate::size(2..=2, 1..=30) {
        let report = run(&scenario, seed, &mut |_| ()).unwrap();
        assert!(report.metrics["member.messages_s"].is_some(), "{report:?}");
    }
}

#[test]
fn impossible_setups_are_refused() {
    for (member, operation, hint) in [
        ("", r#"rollout = { renews = "name" }"#, "member.contacts"),
        ("", r#"rollout = { renews = "names" }"#, "nothing, address, name"),
        (r#"founding = "command""#, "start = {}", "needs a size"),
        ("hosts = 0", "start = {}", "from 1 to"),
    ] {
        let error = scenario(member, operation).unwrap_err();
        assert!(error.to_string().contains(hint), "{error}");
    }
}

#[test]
fn each_operation_and_setup_is_drawn() {
    let text = (0..200).map(|seed| draw_members(seed).to_string()).collect::<String>();
    for key in "start stop script rollout lookup diskless hosts zones founding".split(' ') {
        assert!(text.contains(&format!("\n{key} = ")), "{key}");
    }
    for value in ["same", "service", "nothing", "address", "name"] {
        assert!(text.contains(&format!("= {value:?}")), "{value}");
    }
}

#[test]
fn a_result_that_ends_with_the_members_without_disks_is_reported() {
    for seed in [2162, 2486] {
        assert!(metric_of_drawn_run(seed, "reached.owed_last_result") > 0.0);
    }
}

#[test]
fn members_that_restart_together_find_the_keys_although_a_clock_is_wrong() {
    let text = r#"
        name = "t"
        nodes = 5
        duration = "12s"
        network = { latency = { uniform = ["200us", "1600us"] } }
        member = { disk = "40ms" }
        event = [
            { at = "2s", clock = { count = 2, wall = "-10m" } },
            { at = "4s", write = { times = 100, every = "50ms", names = 2 } },
            { at = "8s", restart = { count = 4, down = "200ms", spread = "40ms", state = "kept" } },
        ]
    "#;
    let scenario = Scenario::parse(text, "t").unwrap();
    let faults: Vec<_> =
        (1..=crate::sized(10, 40)).filter_map(|seed| run(&scenario, seed, &mut |_| ()).err()).collect();
    assert!(faults.is_empty(), "{faults:?}");
}

#[test]
fn a_member_that_returns_with_its_disk_is_not_ready_with_a_deleted_value() {
    for seed in crate::sized(vec![635], vec![635, 765, 1171]) {
        assert!(metric_of_drawn_run(seed, "member.ready_s") < 15.0);
    }
}
