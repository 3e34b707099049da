//! Runs the scenarios of the basic table, except the largest, and messages over long paths. Each must keep its floors.

use gossip_sim::{Report, Row, floors, run};

/// Too large for a test in this profile. Another test runs it shortened, and `gossip sim floors` runs it in full.
const LARGEST: &str = "scale-1000";

#[test]
fn every_row_keeps_its_floor() {
    let is_run = |row: &&Row| row.table == "basic" && row.scenario != LARGEST || row.scenario == "cliffs/broadcast";
    for row in floors().iter().filter(is_run) {
        let scenario = row.scenario().unwrap_or_else(|error| panic!("{error}"));
        let run = |seed| run(&scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}"));
        let report = Report::new(&scenario, vec![run(1), run(2)]);
        for floor in &row.floors {
            let judgement = floor.judge(&report);
            assert!(judgement.holds, "{floor:?}: {judgement:?} in {report}");
        }
    }
}
