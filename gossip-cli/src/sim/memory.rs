//! Estimates a simulation's memory use, and warns if it exceeds the available memory.

use std::fs;
use std::path::Path;

use toml::{Table, Value};

use crate::args::Setting;
use crate::output;

const MIB: f64 = 1_048_576.0;
/// Default limits for the small and for the large messages that a node keeps, in bytes.
const SMALL_KEPT: f64 = 4.0 * MIB;
const LARGE_KEPT: f64 = 64.0 * MIB;
/// Approximate maximum length of a message that fits one datagram, in bytes.
const SMALL: f64 = 1200.0;

/// Warns if a run with `at_once` seeds at a time needs more memory than is available.
pub(super) fn warn_if_short(text: &str, settings: &[Setting], nodes: usize, at_once: u64) {
    let Some(available) = available() else { return };
    // The text was parsed as a scenario before, so it is valid TOML.
    let table = text.parse::<Table>().unwrap_or_default();
    let events = table.get("event").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let estimate = Estimate::new(nodes, events, settings);
    if let Some(text) = estimate.warning(at_once, available) {
        output::warn(&text);
    }
}

/// Estimated peak memory of one seed, in bytes. The factors come from measured runs of several sizes.
#[derive(Clone, Copy, Debug)]
struct Estimate {
    /// Member tables: each node has a row for every other node.
    members: f64,
    /// Map: each node holds every key.
    keys: f64,
    /// History: each node keeps recent messages and writes, for members that missed them.
    messages: f64,
}

impl Estimate {
    fn new(nodes: usize, events: &[Value], settings: &[Setting]) -> Self {
        let nodes = nodes as f64;
        let (mut keys, mut messages) = (0.0, 0.0);
        for (index, event) in events.iter().enumerate() {
            let number = |kind: &str, field: &str, default: f64| {
                let path = format!("event.{index}.{kind}.{field}");
                let set = settings.iter().rev().find(|setting| setting.path == path);
                let set = set.and_then(|setting| setting.value.replace('_', "").parse().ok());
                let written = || event.get(kind)?.get(field)?.as_integer().map(|number| number as f64);
                set.or_else(written).unwrap_or(default)
            };
            let actors = |kind: &str, field: &str| {
                let all = event.get(kind).and_then(|kind| kind.get(field)).and_then(Value::as_str) == Some("all");
                if all { nodes } else { 1.0 }
            };
            if event.get("broadcast").is_some() {
                let times = actors("broadcast", "from") * number("broadcast", "times", 1.0);
                messages += kept(times, number("broadcast", "bytes", 256.0));
            }
            if event.get("kv").is_some() {
                let (count, bytes) = (actors("kv", "on") * number("kv", "keys", 1.0), number("kv", "values", 32.0));
                keys += count * (100.0 + 2.0 * bytes);
                messages += kept(count * number("kv", "times", 1.0), 60.0 + bytes);
            }
        }
        Self { members: 8.0 * MIB + 240.0 * nodes * nodes, keys: nodes * keys, messages: nodes * messages }
    }

    fn total(self) -> f64 {
        self.members + self.keys + self.messages
    }

    fn warning(self, at_once: u64, available: f64) -> Option<String> {
        let needed = self.total() * at_once as f64;
        if needed <= available {
            return None;
        }
        let lower = if self.total() <= available {
            "run fewer seeds at a time with --seeds"
        } else if self.members >= self.keys.max(self.messages) {
            "lower `nodes`"
        } else if self.keys >= self.messages {
            "lower `keys` or `values` of the `kv` events, or `nodes`"
        } else {
            "lower `times` or `bytes` of the events, or `nodes`"
        };
        Some(format!(
            "this run needs about {} of memory, but only {} are available: {lower}",
            size(needed),
            size(available)
        ))
    }
}

/// Returns the memory for the messages that one node keeps, out of `count` messages of `bytes` each.
fn kept(count: f64, bytes: f64) -> f64 {
    let limit = if bytes > SMALL { LARGE_KEPT } else { SMALL_KEPT };
    count.min(limit / (60.0 + bytes)) * (280.0 + bytes)
}

fn size(bytes: f64) -> String {
    if bytes < 1024.0 * MIB { format!("{:.0} MiB", bytes / MIB) } else { format!("{:.1} GiB", bytes / 1024.0 / MIB) }
}

/// Returns the machine's available memory in bytes, or the limit of this process's control group if that is lower.
/// Returns `None` on systems other than Linux.
fn available() -> Option<f64> {
    let free = free(&fs::read_to_string("/proc/meminfo").ok()?)?;
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    Some(limits(&groups).fold(free, f64::min))
}

/// Parses `MemAvailable` of `/proc/meminfo`, in bytes.
fn free(meminfo: &str) -> Option<f64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    let kib: f64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024.0)
}

/// Returns the memory limits of a process's control group and of all groups above it. Groups without a limit are left
/// out, or in version 1 report a number that is higher than any memory.
fn limits(groups: &str) -> impl Iterator<Item = f64> {
    let files = groups.lines().filter_map(|line| {
        let (_, rest) = line.split_once(':')?;
        match rest.split_once(':')? {
            ("", path) => Some(("/sys/fs/cgroup", path, "memory.max")),
            ("memory", path) => Some(("/sys/fs/cgroup/memory", path, "memory.limit_in_bytes")),
            _ => None,
        }
    });
    files.flat_map(|(root, path, name)| {
        let above = Path::new(path.trim_start_matches('/')).ancestors();
        above.filter_map(move |group| {
            let file = Path::new(root).join(group).join(name);
            fs::read_to_string(file).ok()?.trim().parse::<f64>().ok()
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(name: &str, settings: &[(&str, &str)]) -> Estimate {
        let (_, text) = gossip_sim::builtin().iter().find(|(known, _)| *known == name).unwrap();
        let table: Table = text.parse().unwrap();
        let nodes = usize::try_from(table["nodes"].as_integer().unwrap()).unwrap();
        let events = table.get("event").and_then(Value::as_array).cloned().unwrap_or_default();
        let settings: Vec<Setting> =
            settings.iter().map(|(path, value)| Setting { path: (*path).into(), value: (*value).into() }).collect();
        Estimate::new(nodes, &events, &settings)
    }

    #[test]
    fn estimates_are_between_half_and_twice_of_what_was_measured() {
        // In MiB, one seed.
        let measured = [
            ("scale-1000", 247.0),
            ("broadcast-256-loss10", 38.0),
            ("broadcast/normal", 247.0),
            ("broadcast/rapid", 1356.0),
            ("broadcast/bulk", 820.0),
            ("kv/join", 238.0),
        ];
        for (name, mib) in measured {
            let share = estimate(name, &[]).total() / MIB / mib;
            assert!((0.5..2.0).contains(&share), "{name}: {share:.2} times");
        }
    }

    #[test]
    fn a_warning_names_the_setting_that_takes_the_most() {
        let warning = |name: &str, at_once| estimate(name, &[]).warning(at_once, 100.0 * MIB);
        assert_eq!(warning("broadcast-256-loss10", 1), None);
        assert!(warning("broadcast-256-loss10", 8).unwrap().ends_with("--seeds"));
        assert!(warning("scale-1000", 1).unwrap().contains("100 MiB are available: lower `nodes`"));
        assert!(warning("kv/join", 1).unwrap().contains("`keys`"));
        assert!(warning("broadcast/rapid", 1).unwrap().contains("`times`"));
    }

    #[test]
    fn a_setting_counts_in_the_place_of_the_file() {
        let less = estimate("broadcast/rapid", &[("event.1.broadcast.times", "1_0")]);
        assert!(less.total() < estimate("broadcast/rapid", &[]).total() / 10.0);
    }

    #[test]
    fn free_memory_is_read_in_kibibytes() {
        assert_eq!(free("MemTotal:  9 kB\nMemAvailable:    2048 kB\n"), Some(2.0 * MIB));
        assert_eq!(free("MemTotal:  9 kB\n"), None);
    }
}
