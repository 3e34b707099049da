//! The demonstration and the simulator as commands.

use crate::sized;
use crate::support::{Site, gossip};

const TINY: &str = "name = \"tiny\"\nnodes = 3\nduration = \"20s\"\npreset = \"lan\"\n\
                    [network]\nlatency = { fixed = \"10ms\" }\n[join]\nvia = [\"n0\"]\nevery = \"10ms\"\n";

#[test]
fn a_small_demonstration_reaches_its_end_and_reports_every_phase() {
    let report = gossip(&["demo", "--nodes", sized("6", "8"), "--json"]).ok().json();
    assert_eq!((&report["ok"], &report["nodes"]), (&true.into(), &sized(6, 8).into()));
    let phases: Vec<&str> = report["phases"].as_array().unwrap().iter().map(|p| p["phase"].as_str().unwrap()).collect();
    assert_eq!(phases, ["join", "import", "broadcast", "delete", "crash", "return"]);
    let work: Vec<_> = report["work_phases"].as_array().unwrap().iter().map(|p| p["phase"].as_str().unwrap()).collect();
    assert_eq!(work, ["tasks", "failover", "lock", "vote"]);
    for phase in report["phases"].as_array().unwrap() {
        assert!(phase["seconds"].is_number() && phase["bytes"].as_u64().unwrap() > 0, "{phase}");
    }
}

#[test]
fn a_demonstration_takes_an_object_or_an_array() {
    let site = Site::new();
    let object: Vec<String> = (0..25).map(|i| format!("\"key-{i}\": {{\"n\": {i}}}")).collect();
    let object = site.file("object.json", format!("{{{}}}", object.join(",")));
    let shown = gossip(&["demo", "--nodes", "5", "--data", &object]).ok();
    assert!(shown.stdout.starts_with("5 members, 25 entries"), "{shown:?}");
    assert!(shown.stderr.contains("declared down.\ncrash: done") && shown.stderr.contains("Try next"), "{shown:?}");
    let broken = site.file("broken.json", "[{\"name\": \"a\"},]");
    gossip(&["demo", "--data", &broken]).refused(2, &[&broken, "line 1"]);
    let few = site.file("few.json", "{\"a\": 1}");
    gossip(&["demo", "--data", &few]).refused(2, &["at least"]);
}

#[test]
fn a_scenario_runs_for_each_seed_and_repeats_byte_for_byte() {
    let site = Site::new();
    let file = site.file("tiny.toml", TINY);
    let run = || gossip(&["sim", "run", &file, "--seeds", "3..5", "--json"]).ok();
    let first = run();
    let seeds: Vec<u64> =
        first.json()["seeds"].as_array().unwrap().iter().map(|s| s["seed"].as_u64().unwrap()).collect();
    assert_eq!(seeds, [3, 4, 5]);
    assert_eq!(first.stdout, run().stdout);
    assert!(gossip(&["sim", "run", &file]).ok().stdout.contains("tiny"));
}

#[test]
fn a_setting_changes_the_scenario() {
    let site = Site::new();
    let file = site.file("tiny.toml", TINY);
    assert_eq!(gossip(&["sim", "run", &file, "--set", "nodes=5", "--json"]).ok().json()["nodes"], 5);
}

#[test]
fn a_bad_scenario_is_refused_by_file_line_and_key() {
    let site = Site::new();
    let file = site.file("bad.toml", TINY.replace("[join]", "los = 0.1\n[join]"));
    gossip(&["sim", "run", &file]).refused(2, &[&format!("{file}:7"), "los"]);
    let good = site.file("good.toml", TINY);
    gossip(&["sim", "run", &good, "--set", "network.latncy=5ms"]).refused(2, &["latncy"]);
    gossip(&["sim", "run", "no-such-scenario"]).refused(2, &["no-such-scenario", "gossip sim list"]);
    gossip(&["sim", "run", &site.arg("missing.toml")]).refused(2, &["missing.toml"]);
}

#[test]
fn what_is_built_in_is_listed() {
    let listed = gossip(&["sim", "list", "--json"]).ok().json();
    let names: Vec<&str> =
        listed["scenarios"].as_array().unwrap().iter().map(|s| s["name"].as_str().unwrap()).collect();
    assert!(names.contains(&"join-256") && names.contains(&"crash-256"), "{names:?}");
    let text = gossip(&["sim", "list"]).ok().stdout;
    assert!(names.iter().all(|name| text.contains(name)), "{text}");
}

#[test]
fn a_scenario_is_judged_by_what_its_network_allows() {
    let site = Site::new();
    let file = site.file("tiny.toml", TINY.replace("\"20s\"", "\"60s\""));
    let judged = gossip(&["sim", "weather", &file, "--seeds", "1..2", "--json"]).ok().json();
    let bounds = judged["bounds"].as_array().unwrap();
    assert!(bounds.iter().any(|bound| bound["metric"] == "accuracy.live_killed" && bound["seed"] == 2), "{judged}");
    assert!(bounds.iter().all(|bound| bound["holds"] == true), "{judged}");
}

#[test]
fn a_network_is_drawn_from_each_seed() {
    let drawn = gossip(&["sim", "weather", "--seeds", "24", "--json"]).ok().json();
    assert_eq!((&drawn["runs"], drawn["outside"].as_array().unwrap().len()), (&1.into(), 0));
}

#[test]
fn a_check_leaves_out_runs_above_a_size() {
    let check =
        |max| gossip(&["sim", "check", "--only", "membership/crash", "--seeds", "1", "--json", "--max-nodes", max]);
    let floors = check("3").ok().json()["floors"].take();
    let sizes = floors.as_array().unwrap().iter().map(|floor| floor["nodes"].as_u64().unwrap());
    assert_eq!(sizes.max(), Some(3));
    check("1").refused(2, &["more than 1 nodes"]);
}
