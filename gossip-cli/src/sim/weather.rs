//! `gossip sim random`: generates random network scenarios and checks each run against bounds derived from its
//! scenario.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use gossip_sim::weather::{
    Bound, Conditions, Details, Examination, draw, draw_lasting, draw_lasting_members, draw_members, examine_in_detail,
    judge, replay,
};
use gossip_sim::{RunError, Scenario};
use serde_json::{Value, json};

use super::{for_each_seed, open};
use crate::args::{Seeds, SimWeatherArgs};
use crate::exit::Failure;
use crate::output;

/// Number of the worst runs that are shown with their scenarios.
const SHOWN: usize = 3;

pub(crate) fn run(args: &SimWeatherArgs, json: bool) -> Result<(), Failure> {
    let scenario = args.scenario.as_ref().map(|name| open(name, &[])).transpose()?;
    match &scenario {
        Some(scenario) if scenario.is_lasting() => replay_lasting(Some(scenario), args, json),
        None if args.lasting && args.trace => replay_lasting(None, args, json),
        _ if args.trace => Err(Failure::input("--trace requires --lasting, or a scenario with `lasting = true`")),
        Some(scenario) => judge_scenario(scenario, &args.seeds, json),
        None => judge_drawn(args, json),
    }
}

/// Returns the scenario generator that the arguments select.
fn drawing(args: &SimWeatherArgs) -> fn(u64) -> Conditions {
    match (args.lasting, args.members) {
        (true, true) => draw_lasting_members,
        (true, false) => draw_lasting,
        (false, true) => draw_members,
        (false, false) => draw,
    }
}

/// Generates a network from each seed, and prints the runs that miss a bound.
fn judge_drawn(args: &SimWeatherArgs, json: bool) -> Result<(), Failure> {
    let draw = drawing(args);
    let examined = for_each_seed(&args.seeds, |seed, progress| examine_in_detail(draw(seed), progress), |_| false)?;
    let count = examined.len();
    let reached = sum(examined.iter().map(|(_, details)| &details.counts));
    let waits: BTreeMap<u64, String> = examined.iter().filter_map(|(run, details)| wait_of(run, details)).collect();
    let findings: BTreeMap<u64, Vec<String>> =
        examined.iter().map(|(run, details)| (run.conditions.seed(), explain(&run.outcome, details))).collect();
    let mut outside = examined.into_iter().map(|(run, _)| run).filter(|run| !run.holds()).collect::<Vec<_>>();
    outside.sort_by(|a, b| b.excess().total_cmp(&a.excess()));
    let files = smallest_files(&outside[..runs_to_shrink(args, outside.len())], json);
    if let Some(folder) = &args.save {
        for (run, text) in outside.iter().zip(&files) {
            save(folder, run.conditions.seed(), text)?;
        }
    }
    if json {
        let runs = outside.iter().enumerate().map(|(place, run)| {
            let mut entry = to_json(run, files.get(place), &waits);
            if args.lasting {
                entry["findings"] = json!(findings[&run.conditions.seed()]);
            }
            entry
        });
        let mut report = json!({ "runs": count, "outside": runs.collect::<Vec<_>>() });
        for (situation, Reached { runs, times }) in reached {
            report["reached"][situation] = json!({ "runs": runs, "times": times });
        }
        output::json(&report)?;
    } else {
        print_table(&outside.iter().map(to_cells).collect::<Vec<_>>())?;
        print_findings(&findings)?;
        for (seed, wait) in &waits {
            output::bytes(format!("seed {seed} was waiting on: {wait}\n").as_bytes())?;
        }
        print_reached(&reached)?;
        for text in files.iter().take(SHOWN) {
            output::bytes(format!("\n{text}").as_bytes())?;
        }
    }
    let broken = outside.iter().filter(|run| run.outcome.is_err()).count();
    if args.members && broken > 0 {
        Err(Failure::failed(format!("{broken} of {count} runs violated a guarantee")))
    } else if args.members || outside.is_empty() {
        Ok(())
    } else {
        Err(Failure::failed(format!("{} of {count} networks exceeded a bound", outside.len())))
    }
}

/// A run is shrunk only if its scenario is shown or saved.
fn runs_to_shrink(args: &SimWeatherArgs, missed: usize) -> usize {
    if args.no_shrink {
        0
    } else if args.save.is_some() {
        missed
    } else {
        missed.min(SHOWN)
    }
}

/// Shrinks each run, and returns the texts of the scenarios.
fn smallest_files(runs: &[Examination], json: bool) -> Vec<String> {
    let mut files = Vec::new();
    for run in runs {
        if !json {
            let seed = run.conditions.seed();
            output::note(&format!(
                "seed {seed} exceeded a bound: shrinking its scenario (use --no-shrink to skip this)"
            ));
        }
        files.push(file(&run.shrink()));
    }
    files
}

/// Runs the given permanent-fault scenario, or one generated from each seed, and prints all of its bounds.
fn replay_lasting(given: Option<&Scenario>, args: &SimWeatherArgs, json: bool) -> Result<(), Failure> {
    let mut judged = Vec::new();
    let mut findings = BTreeMap::new();
    let mut traces = BTreeMap::new();
    for seed in args.seeds.0.clone() {
        let drawn = drawing(args)(seed);
        let scenario = given.cloned().map_or_else(|| drawn.scenario(), Ok).map_err(|error| Failure::failed(&error))?;
        let mut trace = Vec::new();
        let (outcome, details) =
            replay(&scenario, seed, &mut |at, line| trace.push(format!("{:8.3} {line}", at.as_secs_f64())));
        if args.trace && json {
            traces.insert(seed, trace);
        } else if args.trace {
            if given.is_none() {
                output::bytes(format!("{drawn}\n").as_bytes())?;
            }
            output::bytes(format!("{}\n\n", trace.join("\n")).as_bytes())?;
        }
        findings.insert(seed, explain(&outcome, &details));
        judged.extend(outcome.into_iter().flatten().map(|bound| (seed, bound)));
    }

    if json {
        let bounds = judged.iter().map(|(seed, bound)| bound_to_json(*seed, bound)).collect::<Vec<_>>();
        output::json(&json!({ "bounds": bounds, "findings": findings, "traces": traces }))?;
    } else {
        print_table(&judged.iter().map(|(seed, bound)| cells(*seed, bound)).collect::<Vec<_>>())?;
        print_findings(&findings)?;
    }
    match findings.values().filter(|lines| !lines.is_empty()).count() {
        0 => Ok(()),
        failed => Err(Failure::failed(format!("{failed} of {} runs failed a check", findings.len()))),
    }
}

/// For a failed permanent-fault run, returns the faults followed by one line per failed check. For other runs, returns
/// only an error that is too long for the table.
fn explain(outcome: &Result<Vec<Bound>, RunError>, details: &Details) -> Vec<String> {
    let mut lines = Vec::from_iter(outcome.as_ref().err().map(ToString::to_string));
    let Some(faults) = &details.faults else {
        lines.retain(|error| error.contains('\n'));
        return lines;
    };
    for bound in outcome.iter().flatten().filter(|bound| !bound.holds()) {
        lines.push(match details.places.get(bound.metric) {
            Some(place) => format!("{}: {place}", describe(bound)),
            None => describe(bound),
        });
    }
    if !lines.is_empty() {
        lines.insert(0, faults.clone());
    }
    lines
}

fn describe(Bound { metric, measured, limit }: &Bound) -> String {
    let measured = measured.map_or("unfinished".to_owned(), |measured| format!("{measured:.3}"));
    format!("{metric} is {measured}, but at most {limit:.3} is allowed here")
}

fn print_findings(findings: &BTreeMap<u64, Vec<String>>) -> Result<(), Failure> {
    let mut failed = findings.iter().filter(|(_, lines)| !lines.is_empty());
    failed.try_for_each(|(seed, lines)| output::bytes(format!("\nseed {seed}: {}\n", lines.join("\n  ")).as_bytes()))
}

fn print_table(rows: &[Vec<String>]) -> Result<(), Failure> {
    output::table(&["SEED", "BOUND", "MEASURED", "LIMIT", "TIMES"], &["SEED", "MEASURED", "LIMIT", "TIMES"], rows)
}

/// The seed of a slow run, and the last thing that its slowest part waited for.
fn wait_of(run: &Examination, details: &Details) -> Option<(u64, String)> {
    Some((run.conditions.seed(), details.waits.get(run.worst()?.metric)?.clone()))
}

/// Coverage of one situation: how many runs reached it, and how often in total.
#[derive(Default)]
struct Reached {
    runs: u64,
    times: u64,
}

fn sum<'a>(runs: impl Iterator<Item = &'a BTreeMap<&'static str, u64>>) -> BTreeMap<&'static str, Reached> {
    let mut all = BTreeMap::<_, Reached>::new();
    for (situation, times) in runs.flatten() {
        let reached = all.entry(*situation).or_default();
        reached.runs += u64::from(*times > 0);
        reached.times += times;
    }
    all
}

fn print_reached(all: &BTreeMap<&str, Reached>) -> Result<(), Failure> {
    if all.is_empty() {
        return Ok(());
    }
    let rows = all.iter().map(|(name, it)| vec![(*name).to_owned(), it.runs.to_string(), it.times.to_string()]);
    output::bytes(b"\n")?;
    output::table(&["REACHED", "RUNS", "TIMES"], &["RUNS", "TIMES"], &rows.collect::<Vec<_>>())
}

/// Checks one scenario against all of its bounds.
fn judge_scenario(scenario: &Scenario, seeds: &Seeds, json: bool) -> Result<(), Failure> {
    let reports = for_each_seed(seeds, |seed, progress| gossip_sim::run(scenario, seed, progress), Result::is_err)?;
    let mut judged = Vec::new();
    for report in reports {
        let report = report.map_err(|error| Failure::failed(&error))?;
        judged.extend(judge(scenario, &report).into_iter().map(|bound| (report.seed, bound)));
    }
    if json {
        let bounds = judged.iter().map(|(seed, bound)| bound_to_json(*seed, bound));
        output::json(&json!({ "bounds": bounds.collect::<Vec<_>>() }))?;
    } else {
        let rows = judged.iter().map(|(seed, bound)| cells(*seed, bound)).collect::<Vec<_>>();
        print_table(&rows)?;
    }
    // With full members, a violated guarantee already fails the run with an error. Their bounds only measure speed.
    let missed = judged.iter().filter(|(_, bound)| !bound.holds() && !scenario.has_members()).count();
    if missed > 0 { Err(Failure::failed(format!("{missed} of {} bounds were exceeded", judged.len()))) } else { Ok(()) }
}

/// Returns the scenario file that replays a run, with a comment on the worst bound.
fn file(run: &Examination) -> String {
    let seed = run.conditions.seed();
    let shows = match (&run.outcome, run.worst()) {
        (Err(error), _) => first_line(&error.to_string()),
        (_, Some(bound)) => describe(&bound),
        (Ok(_), None) => "nothing".to_owned(),
    };
    format!("# {shows}.\n# gossip sim weather weather-{seed}.toml --seeds {seed}\n{}", run.conditions)
}

/// An error without the history that may follow it.
fn first_line(error: &str) -> String {
    error.lines().next().unwrap_or_default().to_owned()
}

fn save(folder: &Path, seed: u64, text: &str) -> Result<(), Failure> {
    let path = folder.join(format!("weather-{seed}.toml"));
    fs::create_dir_all(folder)
        .and_then(|()| fs::write(&path, text))
        .map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
}

fn to_cells(run: &Examination) -> Vec<String> {
    let seed = run.conditions.seed();
    match (&run.outcome, run.worst()) {
        (Ok(_), Some(bound)) => cells(seed, &bound),
        (Err(error), _) => vec![seed.to_string(), first_line(&error.what), "-".into(), "-".into(), "-".into()],
        (Ok(_), None) => vec![seed.to_string()],
    }
}

fn cells(seed: u64, bound: &Bound) -> Vec<String> {
    let measured = bound.measured.map_or("-".into(), |measured| format!("{measured:.3}"));
    let times = if bound.excess().is_finite() { format!("{:.2}", bound.excess()) } else { "-".into() };
    vec![seed.to_string(), bound.metric.into(), measured, format!("{:.3}", bound.limit), times]
}

fn to_json(run: &Examination, file: Option<&String>, waits: &BTreeMap<u64, String>) -> Value {
    let seed = run.conditions.seed();
    let error = run.outcome.as_ref().err().map(ToString::to_string);
    let missed = run.outcome.iter().flatten().filter(|bound| !bound.holds());
    let missed = missed.map(|bound| bound_to_json(seed, bound)).collect::<Vec<_>>();
    json!({ "seed": seed, "error": error, "missed": missed, "waited_for": waits.get(&seed), "scenario": file })
}

fn bound_to_json(seed: u64, bound: &Bound) -> Value {
    let Bound { metric, measured, limit } = bound;
    json!({ "seed": seed, "metric": metric, "measured": measured, "limit": limit, "holds": bound.holds() })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: SimWeatherArgs,
    }

    #[test]
    fn only_runs_that_are_shown_or_saved_are_shrunk() {
        let shrunk = |line: &str, missed| runs_to_shrink(&Command::parse_from(line.split(' ')).args, missed);
        assert_eq!(shrunk("random", 2), 2);
        assert_eq!(shrunk("random", 9), 3);
        assert_eq!(shrunk("random --save found", 9), 9);
        assert_eq!(shrunk("random --no-shrink", 9), 0);
    }

    #[test]
    fn a_finding_names_a_place_only_if_it_has_one() {
        let outcome = Ok(vec![Bound { metric: "thin.bytes", measured: Some(2.0), limit: 1.0 }]);
        let mut details = Details::default();
        details.faults = Some("all healthy".into());
        let finding = "thin.bytes is 2.000, but at most 1.000 is allowed here";
        assert_eq!(explain(&outcome, &details)[1], finding);

        details.places.insert("thin.bytes", "n3".into());
        assert_eq!(explain(&outcome, &details)[1], format!("{finding}: n3"));
    }
}
