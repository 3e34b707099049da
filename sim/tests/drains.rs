//! A graceful shutdown loses nothing that a client has written or published, even if members stall meanwhile.

use gossip_sim::weather::{draw_drain, draw_members, examine, examine_and_count};

use crate::seeds::seeds;
use crate::sized;

#[test]
fn random_drains_lose_no_accepted_write_or_message() {
    let mut failures = Vec::new();
    let mut accepted = 0;
    let mut refused = 0;
    for seed in seeds(sized(1..=20, 1..=500)) {
        let (examination, counts) = examine_and_count(draw_drain(seed), &mut |_| ());
        accepted += counts.get("call_accepted_during_stop").unwrap_or(&0);
        refused += counts.get("call_refused_during_stop").unwrap_or(&0);
        if !examination.holds() {
            println!("{}", examination.conditions);
            let error = examination.outcome.as_ref().err().map(ToString::to_string);
            failures.push(error.unwrap_or_else(|| format!("seed {seed}: {:?}", examination.worst())));
        }
    }

    println!("during the stops, {accepted} calls were accepted and {refused} refused");
    assert!(failures.is_empty(), "{} runs failed:\n{}", failures.len(), failures.join("\n"));
}

/// The parts that wait in a paused member's socket must not make its download window assume a congested path.
#[test]
fn a_peer_that_resumes_from_a_pause_downloads_the_backlog_in_time() {
    let examination = examine(draw_drain(197), &mut |_| ());
    let scenario = examination.conditions.to_string();
    assert!(scenario.contains("pause = ") && scenario.contains("bytes = 20000"), "{scenario}");
    assert!(examination.holds(), "{:?}", examination.outcome);
}

#[test]
fn the_random_runs_of_full_members_include_drains_with_stalls() {
    let drains = (0..300).map(|seed| draw_members(seed).to_string()).filter(|text| text.contains("client = "));
    let text: String = drains.collect();
    for key in ["pause", "link", "partition", "task"] {
        assert!(text.contains(&format!("\n{key} = ")), "{key}");
    }
}
