//! Command `status`.

use serde_json::Value;

use super::http::{Client, Query};
use super::show::text;
use crate::exit::Failure;
use crate::output::{self, printable};

pub(super) async fn show(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.get("/v1/status", Query::new()).await?;
    if json {
        output::json(&answer)?;
    } else {
        lines(&answer).iter().try_for_each(|line| output::line(&printable(line)))?;
    }
    if answer["healthy"] == true { Ok(()) } else { Err(Failure::failed("this agent does not work")) }
}

fn lines(answer: &Value) -> Vec<String> {
    let verdict = match answer["status"].as_str() {
        Some("ok") => "everything is all right",
        Some("warning") => "this agent works, but there are problems",
        _ => "this agent does not work",
    };
    let members = ["alive", "suspect", "down", "left"].map(|status| (status, answer["members"][status].as_u64()));
    let members =
        members.iter().filter_map(|(status, count)| Some(format!("{} {status}", (*count).filter(|it| *it > 0)?)));
    let (convergence, traffic) = (&answer["convergence"], &answer["traffic"]);
    let mut lines = vec![
        format!("{}: {verdict}", text(&answer["name"])),
        format!("  members      {}", members.collect::<Vec<_>>().join(", ")),
        format!("  convergence  {}", converged(convergence)),
    ];
    for lag in convergence["lagging"].as_array().into_iter().flatten() {
        let (name, status) = (text(&lag["name"]), text(&lag["status"]));
        let writes = if lag["writes"] == 1 { "write" } else { "writes" };
        let (count, bytes, time) = (&lag["writes"], &lag["bytes"], seconds(&lag["lag_ms"]));
        lines.push(format!("               {name} ({status}) lacks {count} {writes}, about {bytes} bytes, for {time}"));
    }
    if let (Some(have), Some(asked)) = (answer["messages"]["have"].as_u64(), answer["messages"]["asked"].as_u64()) {
        lines.push(format!("  messages     {have} of {asked} members that were asked had a recent message"));
    }
    lines.extend([
        format!(
            "  staleness    this agent reads a state that is at most {} old",
            seconds(&convergence["staleness_ms"])
        ),
        format!(
            "  traffic      sent {} B/s, received {} B/s on average since the start",
            traffic["sent_per_second"], traffic["received_per_second"]
        ),
    ]);
    let sent = traffic["sent_by_protocol"].as_object().into_iter().flatten();
    let total = sent.clone().filter_map(|(_, bytes)| bytes.as_u64()).sum::<u64>().max(1);
    let shares = sent.map(|(name, bytes)| (name, bytes.as_u64().unwrap_or_default() * 100 / total));
    let shares = shares.filter(|(_, percent)| *percent > 0).map(|(name, percent)| format!("{name} {percent} %"));
    lines.push(format!("               {}", shares.collect::<Vec<_>>().join(", ")));
    for problem in answer["problems"].as_array().into_iter().flatten() {
        let kind = if problem["failure"] == true { "failure" } else { "warning" };
        lines.push(format!("{kind}: {}", text(&problem["problem"])));
        if problem["age_ms"].is_u64() {
            lines.push(format!("  began: {} ago", seconds(&problem["age_ms"])));
        }
        lines.push(format!("  next: {}", text(&problem["next"])));
    }
    lines
}

fn converged(convergence: &Value) -> String {
    let (holding, known, keys) = (&convergence["holding"], &convergence["known"], "all writes of the map");
    match convergence["oldest_ms"].is_null() {
        true => format!("{holding} of {known} members have {keys}"),
        false => format!(
            "{holding} of {known} members have {keys}; the oldest missing one is {} old",
            seconds(&convergence["oldest_ms"])
        ),
    }
}

/// Milliseconds as seconds, with a tenth.
fn seconds(millis: &Value) -> String {
    format!("{:.1} s", millis.as_f64().unwrap_or_default() / 1000.0)
}
