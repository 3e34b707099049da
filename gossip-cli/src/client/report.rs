//! `gossip report`: the last 24 hours of the agent.

use std::collections::BTreeMap;

use gossip_api::current::{Counters, GetReport, PastProblem, Period, Report};

use super::http::Client;
use crate::exit::Failure;
use crate::output::{self, printable, short};

const HOUR_MS: u64 = 3_600_000;

pub(super) async fn show(client: &Client, json: bool) -> Result<(), Failure> {
    client.call(&GetReport).await?.show(json, |report| {
        summary(report).iter().try_for_each(|line| output::line(&printable(line)))?;
        if report.problems.is_empty() {
            return Ok(());
        }
        let row = |it: &PastProblem| {
            let lasted = format!(
                "{}{}",
                span(it.to_ms.saturating_sub(it.from_ms)),
                if it.open { ", goes on (unresolved)" } else { "" }
            );
            vec![format!("{} ago", span(report.now_ms.saturating_sub(it.from_ms))), lasted, it.problem.clone()]
        };
        output::line("")?;
        output::table(&["BEGAN", "LASTED", "PROBLEM"], &[], &report.problems.iter().map(row).collect::<Vec<_>>())
    })
}

fn summary(report: &Report) -> Vec<String> {
    let Period { from_ms, running_ms, troubled_ms, least_alive, most_alive, .. } = report.total;
    let of = |period: &Period, name: &str| period.counts.get(name).copied().unwrap_or(0);
    let n = |name| of(&report.total, name);
    let bytes = |name| short(n(name) as f64);
    let alive =
        if least_alive == most_alive { most_alive.to_string() } else { format!("{least_alive} to {most_alive}") };
    let mut lines = vec![
        format!("{}: the last {}", report.name, span(report.now_ms.saturating_sub(from_ms))),
        format!("  running      {}; starts: {}", span(running_ms), n("starts")),
        match n("problems") + troubled_ms {
            0 => "  problems     none".into(),
            _ => format!("  problems     {} began; total time with problems: {}", n("problems"), span(troubled_ms)),
        },
        format!("  members      {alive} alive"),
    ];
    lines.extend(failure_detection(&report.total.counts));
    lines.push(format!("  traffic      sent {}B, received {}B", bytes("bytes_sent"), bytes("bytes_received")));
    let groups: [(&str, &[(&str, &str)]); 4] = [
        ("keys", &[("key_changes", "changes")]),
        (
            "messages",
            &[
                ("direct_delivered", "sent and acknowledged"),
                ("direct_failed", "unacknowledged"),
                ("direct_received", "received"),
                ("message_gaps", "gaps in broadcasts"),
            ],
        ),
        (
            "tasks",
            &[
                ("tasks_submitted", "submitted"),
                ("tasks_done", "done"),
                ("tasks_not_done", "ended without success"),
                ("tasks_repeated", "retries"),
                ("tasks_started", "attempts run on this agent"),
            ],
        ),
        ("committee", &[("decisions", "decisions")]),
    ];
    for (title, counts) in groups {
        let counts = counts.iter().filter(|(name, _)| n(name) > 0).map(|(name, words)| format!("{} {words}", n(name)));
        let text = counts.collect::<Vec<_>>().join(", ");
        let scope = if title == "messages" { " (direct messages, including task and committee traffic)" } else { "" };
        lines.extend((!text.is_empty()).then(|| format!("  {title:12} {text}{scope}")));
    }
    let histograms =
        [("a task", "task_time", "from submission to success"), ("a decision", "decision_time", "to commit")];
    for (title, name, scope) in histograms {
        lines.extend(times(&report.total.counts, name).map(|text| format!("  {title:12} {text} (time {scope})")));
    }
    if report.hours.len() > 2 {
        lines.push(format!("  by the hour  {}  traffic", curve(report, |hour| of(hour, "bytes_sent"))));
        lines.push(format!("               {}  tasks done", curve(report, |hour| of(hour, "tasks_done"))));
        lines.push(format!("               {}  problems", curve(report, |hour| hour.troubled_ms)));
    }
    lines
}

/// Describes the failures that this agent detected in others, and those that others detected in it.
fn failure_detection(counts: &Counters) -> Vec<String> {
    let n = |name: &str| counts.get(name).copied().unwrap_or(0);
    let lines = [
        ("suspicions", format!("times this agent suspected that another member had failed: {}", n("suspicions"))),
        ("verdicts", format!("times this agent declared another member down: {}", n("verdicts"))),
        ("refutations", format!("times this agent was wrongly reported as failed: {}", n("refutations"))),
        ("paused_ms", format!("this agent's process was paused for at least {} in total", span(n("paused_ms")))),
    ];
    lines.into_iter().filter(|(name, _)| n(name) > 0).map(|(_, line)| format!("               {line}")).collect()
}

/// Describes a histogram of times: the mean, and the limits within which most and all of them lie.
fn times(counts: &Counters, name: &str) -> Option<String> {
    let count = *counts.get(&format!("{name}_count")).filter(|count| **count > 0)?;
    let sum_us = counts.get(&format!("{name}_sum_us")).copied().unwrap_or(0);
    let prefix = format!("{name}_within_ms_");
    let within: BTreeMap<u64, u64> =
        counts.iter().filter_map(|(name, count)| Some((name.strip_prefix(&prefix)?.parse().ok()?, *count))).collect();
    let limit_of = |wanted: u64| within.iter().find(|(_, count)| **count >= wanted).map(|(limit, _)| *limit);

    let mut parts = vec![format!("took {} on average", duration(sum_us as f64 / 1000.0 / count as f64))];
    let all = limit_of(count);
    if let Some(most) = limit_of(count - count / 10).filter(|most| Some(*most) != all) {
        parts.push(format!("90 % within {}", duration(most as f64)));
    }
    match (all, within.last_key_value()) {
        (Some(all), _) => parts.push(format!("all within {}", duration(all as f64))),
        (None, Some((limit, quick))) => parts.push(format!("{} over {}", count - quick, duration(*limit as f64))),
        (None, None) => {}
    }
    Some(parts.join("; "))
}

/// Writes a time that may be far below a second.
fn duration(ms: f64) -> String {
    let tenths = |value: f64| (value * 10.0).round() / 10.0;
    match ms {
        ..10.0 => format!("{} ms", tenths(ms)),
        ..1000.0 => format!("{ms:.0} ms"),
        ..120_000.0 => format!("{} s", tenths(ms / 1000.0)),
        _ => span(ms as u64),
    }
}

/// Draws a bar for each of the last 25 hours. The place is empty if the agent did not run, and a dot for zero.
fn curve(report: &Report, value: impl Fn(&Period) -> u64) -> String {
    const BARS: [char; 9] = ['·', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let (most, now) = (report.hours.iter().map(&value).max().unwrap_or(0).max(1), report.now_ms / HOUR_MS);
    let bar = |hour: &Period| BARS[(value(hour) as f64 * 8.0 / most as f64).ceil() as usize];
    let place = |number| report.hours.iter().find(|hour| hour.from_ms / HOUR_MS == number).map_or(' ', bar);
    (now.saturating_sub(24)..=now).map(place).collect()
}

/// Writes the length of a period.
pub(crate) fn span(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..3600 => format!("{} min", seconds / 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_name_the_mean_and_the_slowest() {
        let text = |count: u64, within: [u64; 3]| {
            let mut counts = Counters::from([("t_count".into(), count), ("t_sum_us".into(), count * 42_000)]);
            let limits = [50, 1000, 5000].into_iter().zip(within);
            counts.extend(limits.map(|(limit, count)| (format!("t_within_ms_{limit}"), count)));
            times(&counts, "t")
        };
        assert_eq!(text(0, [0; 3]), None);
        assert_eq!(text(20, [20; 3]).unwrap(), "took 42 ms on average; all within 50 ms");
        assert_eq!(text(20, [18, 19, 20]).unwrap(), "took 42 ms on average; 90 % within 50 ms; all within 5 s");
        assert_eq!(text(20, [17, 18, 18]).unwrap(), "took 42 ms on average; 90 % within 1 s; 2 over 5 s");
    }

    #[test]
    fn verdicts_on_others_are_distinguished_from_those_on_this_agent() {
        assert_eq!(failure_detection(&Counters::new()), Vec::<String>::new());
        let text = failure_detection(&[("refutations".into(), 1), ("paused_ms".into(), 8200)].into()).join("\n");
        assert!(text.contains("reported as failed: 1") && text.contains("paused for at least 8 s"), "{text}");
        assert!(!text.contains("another member"), "{text}");
    }

    #[test]
    fn a_curve_tells_an_idle_hour_from_one_without_the_agent() {
        let hour = |(number, troubled_ms)| Period { from_ms: number * HOUR_MS + 5, troubled_ms, ..Period::default() };
        let hours = [(96, 800), (97, 0), (99, 1), (100, 400)].map(hour).to_vec();
        let report = Report { now_ms: 100 * HOUR_MS + 9, hours, ..Report::default() };
        assert_eq!(curve(&report, |hour| hour.troubled_ms), format!("{:>25}", "█· ▁▄"));
    }
}
