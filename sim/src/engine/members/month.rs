//! Tests that memory and disk usage stay flat when five members run for a month with the default retention periods, a
//! light workload and daily restarts.

use std::fmt::Write as _;
use std::time::Duration;

use super::recovery::DAY;
use super::tests::run_until;
use crate::Scenario;
use crate::engine::World;

const DAYS: u32 = 30;
/// The workloads, with the minutes between two calls.
const WORK: [(&str, u32, &str); 7] = [
    ("write", 2, "names = 10"),
    ("agreed", 2, "names = 10"),
    ("message", 10, "bytes = 200"),
    ("lock", 10, "names = 2"),
    ("task", 10, "bytes = 200"),
    ("task", 30, "once = true"),
    ("proposal", 60, "lasts = \"5s\""),
];

/// All members restart at noon, alternating daily between a simultaneous kill and a rollout.
fn scenario() -> Scenario {
    let mut text = format!(
        r#"
        name = "month"
        nodes = 5
        duration = "{}h"
        network = {{ latency = {{ uniform = ["1ms", "5ms"] }} }}
        member = {{ contacts = "service", committee = ["n0", "n1", "n2"] }}
        "#,
        DAYS * 24 + 1
    );
    for (kind, minutes, options) in WORK {
        let times = DAYS * 24 * 60 / minutes;
        let calls = format!("times = {times}, every = \"{minutes}m\", {options}");
        writeln!(text, "[[event]]\nat = \"20s\"\n{kind} = {{ {calls} }}").unwrap();
    }
    for day in 0..DAYS {
        let restart = match day % 2 {
            0 => r#"restart = { fraction = 1.0, down = "5s", spread = "2s", state = "kept" }"#,
            _ => "rollout = {}",
        };
        writeln!(text, "[[event]]\nat = \"{}h\"\n{restart}", day * 24 + 12).unwrap();
    }
    Scenario::parse(&text, "month").unwrap()
}

/// The bytes of all members in memory at the end of a day, and the most bytes on their disks during that day.
fn usage(day: u32) -> [f64; 2] {
    let spec = scenario().spec;
    let mut world = World::new(&spec, 1);
    let mut disks = 0;
    for minute in 1..=24 * 60 {
        run_until(&mut world, DAY * (day - 1) + minute * Duration::from_secs(60)).unwrap();
        disks = world.members.machines.iter().map(|machine| machine.disk.bytes()).sum::<usize>().max(disks);
    }
    let memory = -allocation_counter::measure(|| world.hosts.clear()).bytes_current;
    println!("day {day}: {memory} bytes in memory, {disks} on the disks");
    [memory as f64, disks as f64]
}

#[test]
#[ignore = "takes minutes in a release build"]
fn memory_and_disks_do_not_grow_after_the_tenth_day() {
    let tenth = std::thread::spawn(|| usage(10));
    let last = usage(DAYS);
    for (tenth, last) in tenth.join().unwrap().into_iter().zip(last) {
        assert!(tenth > 0.0 && last < 1.1 * tenth, "{last} after {tenth}");
    }
}
