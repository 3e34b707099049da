//! `gossip sim floors`: checks the results of built-in scenarios against their thresholds.

use std::time::Instant;

use gossip_sim::{Floor, Judgement, Row, floors};
use serde_json::{Value, json};

use super::report;
use crate::args::{Seeds, Setting, SimFloorsArgs};
use crate::exit::Failure;
use crate::output;

struct Judged {
    row: Row,
    /// Number of nodes in the run.
    nodes: usize,
    floor: Floor,
    judgement: Judgement,
    /// Duration of the runs with all seeds, in wall-clock time.
    seconds: f64,
}

pub(crate) fn run(args: &SimFloorsArgs, json: bool) -> Result<(), Failure> {
    let wanted =
        |row: &Row| args.only.as_deref().is_none_or(|only| row.table == only || row.scenario.starts_with(only));
    let rows = floors().into_iter().filter(wanted).collect::<Vec<_>>();
    if rows.is_empty() {
        let only = args.only.as_deref().unwrap_or_default();
        return Err(Failure::input(format!("`{only}` is neither the name of a table nor a prefix of a scenario name"))
            .hint("`gossip sim list` shows the built-in scenarios"));
    }
    let mut judged = Vec::new();
    for mut row in rows {
        row.set.extend(args.settings.iter().map(|Setting { path, value }| (path.clone(), value.clone())));
        let scenario = row.scenario().map_err(|error| Failure::failed(&error))?;
        if args.max_nodes.is_some_and(|max| scenario.nodes() > max) {
            continue;
        }
        let seeds = args.seeds.clone().unwrap_or(Seeds(1..=row.seeds));
        let begun = Instant::now();
        let report = report(&scenario, &seeds)?;
        let seconds = begun.elapsed().as_secs_f64();
        for floor in &row.floors {
            let (judgement, nodes) = (floor.judge(&report), scenario.nodes());
            judged.push(Judged { row: row.clone(), nodes, floor: floor.clone(), judgement, seconds });
        }
    }
    if let Some(max) = args.max_nodes.filter(|_| judged.is_empty()) {
        return Err(Failure::input(format!("all of these runs have more than {max} nodes")).hint("raise --max-nodes"));
    }
    if json {
        output::json(&json!({ "floors": judged.iter().map(to_json).collect::<Vec<_>>() }))?;
    } else {
        let cells: Vec<Vec<String>> = judged.iter().map(to_cells).collect();
        let numbers = ["N", "LOSS", "FLOOR", "P50", "WORST", "UNFINISHED", "WALL S"];
        output::table(
            &["SCENARIO", "N", "LOSS", "METRIC", "FLOOR", "P50", "WORST", "UNFINISHED", "WALL S", "HOLDS"],
            &numbers,
            &cells,
        )?;
    }
    let broken = judged.iter().filter(|judged| !judged.judgement.holds).count();
    if broken > 0 {
        return Err(Failure::failed(format!("{broken} of {} thresholds were not met", judged.len())));
    }
    Ok(())
}

fn to_json(judged: &Judged) -> Value {
    let Judged { row, nodes, floor, judgement, seconds } = judged;
    json!({
        "scenario": row.scenario, "nodes": nodes, "loss": row.loss, "set": row.set, "metric": floor.metric,
        "at_most": floor.at_most, "at_least": floor.at_least, "p50_at_most": floor.p50_at_most, "p50": judgement.p50,
        "worst": judgement.worst, "unfinished": judgement.unfinished, "holds": judgement.holds, "wall_s": seconds,
    })
}

fn to_cells(judged: &Judged) -> Vec<String> {
    let Judged { row, nodes, floor, judgement, seconds } = judged;
    let bound = match (floor.at_most, floor.at_least, floor.p50_at_most) {
        (Some(most), ..) => format!("<= {most}"),
        (_, Some(least), _) => format!(">= {least}"),
        (.., middle) => format!("p50 <= {}", middle.unwrap_or_default()),
    };
    let figure = |figure: Option<f64>| figure.map_or("-".into(), |figure| format!("{figure:.3}"));
    vec![
        name(row),
        nodes.to_string(),
        row.loss.map_or(String::new(), |loss| loss.to_string()),
        floor.metric.clone(),
        bound,
        figure(judgement.p50),
        figure(judgement.worst),
        judgement.unfinished.to_string(),
        format!("{seconds:.1}"),
        if judgement.holds { "yes".into() } else { "NO".into() },
    ]
}

/// Returns the scenario's name and the values that the row sets, each with the last part of its path.
fn name(row: &Row) -> String {
    let set = row.set.iter().map(|(path, value)| format!(" {}={value}", path.rsplit('.').next().unwrap_or(path)));
    row.scenario.clone() + &set.collect::<String>()
}
