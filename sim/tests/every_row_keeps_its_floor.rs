//! Checks the regression thresholds (floors) of the basic scenarios, except the largest, and of broadcasts over
//! high-latency paths.

use gossip_sim::{Report, Row, floors, run};

/// Too large for a test in this profile. Another test runs it shortened, and `gossip sim floors` runs it in full.
const LARGEST: &str = "scale-1000";

/// By default, the test runs the first row of each of these scenarios. Their small clusters are cheap to simulate.
const SMALL: [&str; 2] = ["regions/long-path", "regions/message"];

/// With `GOSSIP_FULL`, it runs the first row of each of these.
const FULL: [&str; 7] = [
    "join-256",
    "partition-64",
    "cliffs/broadcast",
    "kv-64-loss10-corrupt1",
    "sealed/changes",
    "regions/long-path",
    "regions/message",
];

#[test]
fn every_row_keeps_its_floor() {
    let is_run = |row: &&Row| {
        row.table == "basic" && row.scenario != LARGEST || row.scenario == "cliffs/broadcast" || row.table == "regions"
    };
    let all = floors();
    let names = crate::sized(&SMALL[..], &FULL);
    let short: Vec<_> = names.iter().map(|name| all.iter().find(|row| row.scenario == *name).expect(name)).collect();
    for row in crate::size(short, all.iter().filter(is_run).collect()) {
        let scenario = row.scenario().unwrap_or_else(|error| panic!("{error}"));
        let run = |seed| run(&scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}"));
        let mut report = Report::new(&scenario, (1..=crate::size(1, 3)).map(run).collect());
        // The first seeds may be slow by chance, so run all seeds after a failure. A safety violation still fails,
        // because the full set includes the first seeds.
        if row.floors.iter().any(|floor| !floor.judge(&report).holds) {
            report = Report::new(&scenario, (1..=row.seeds).map(run).collect());
        }
        for floor in &row.floors {
            let judgement = floor.judge(&report);
            assert!(judgement.holds, "{floor:?}: {judgement:?} in {report}");
        }
    }
}
