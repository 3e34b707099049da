//! `gossip tune`: uses the simulator to find a configuration that meets a bandwidth budget and a latency target on a
//! given network.

mod plot;
mod trial;

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use gossip_sim::{Report, Scenario, SeedReport};
use serde_json::{Value, json};

use crate::args::{Seeds, TuneArgs};
use crate::exit::Failure;
use crate::{output, sim};
use trial::{Outcome, Trial};

/// Runs all trials, and proposes the best one.
pub(crate) fn run(args: &TuneArgs, json: bool) -> Result<(), Failure> {
    // The runs take minutes, so fail early if the path is invalid.
    let mut plot = match &args.plot {
        Some(path) => Some((path, File::create(path).map_err(|error| unwritable(path, &error))?)),
        None => None,
    };
    let outcomes = outcomes(args)?;
    let proposed = proposed(&outcomes, args);
    if let Some((path, file)) = &mut plot {
        file.write_all(plot::draw(&outcomes, proposed, args).as_bytes()).map_err(|error| unwritable(path, &error))?;
    }
    if json {
        let rows: Vec<Value> = outcomes.iter().map(Outcome::json).collect();
        output::json(&json!({ "trials": rows, "config": proposed.map(|outcome| outcome.trial.config()) }))?;
    } else {
        let row = |outcome: &Outcome| {
            let mark = if proposed.is_some_and(|proposed| proposed == outcome) { "proposed" } else { "" };
            [&outcome.cells()[..], &[mark.to_string()]].concat()
        };
        let rows: Vec<Vec<String>> = outcomes.iter().map(row).collect();
        output::table(&Outcome::HEADER, &Outcome::HEADER[..6], &rows)?;
        if let Some(proposed) = proposed {
            output::line(&format!("\n{}", proposed.trial.config().trim_end()))?;
        }
    }
    if proposed.is_some() { Ok(()) } else { Err(unreachable(&outcomes, args)) }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
        .file_hint(error, "pass the path of a writable file to --plot")
}

/// Runs each trial with each seed, and returns the outcomes, those with the least traffic first.
fn outcomes(args: &TuneArgs) -> Result<Vec<Outcome>, Failure> {
    let trials = Trial::all();
    let (first, count) = (*args.seeds.0.start(), args.seeds.0.end() - args.seeds.0.start() + 1);
    let scenarios: Vec<Scenario> = trials.iter().map(|trial| trial.scenario(args)).collect::<Result<_, _>>()?;
    let jobs = Seeds(0..=(trials.len() as u64).saturating_mul(count) - 1);
    let run = |job, progress: &mut dyn FnMut(_)| {
        gossip_sim::run(&scenarios[(job / count) as usize], first + job % count, progress)
    };
    let reports: Result<Vec<SeedReport>, _> = sim::for_each_seed(&jobs, run, Result::is_err)?.into_iter().collect();
    let reports = reports.map_err(|error| Failure::failed(&error))?;
    let summary = |((trial, scenario), seeds): ((Trial, &Scenario), &[SeedReport])| {
        Outcome::new(trial, &Report::new(scenario, seeds.to_vec()))
    };
    let mut outcomes: Vec<Outcome> =
        trials.into_iter().zip(&scenarios).zip(reports.chunks(count as usize)).map(summary).collect();
    outcomes.sort_by(|a, b| a.bytes.total_cmp(&b.bytes));
    Ok(outcomes)
}

/// Returns the outcome within budget and target that probes most often, and of those the one with the least traffic.
fn proposed<'a>(outcomes: &'a [Outcome], args: &TuneArgs) -> Option<&'a Outcome> {
    let fitting = outcomes.iter().filter(|outcome| {
        outcome.bytes <= args.budget as f64 && outcome.t99_ms.is_some_and(|t99| t99 <= args.target.as_secs_f64() * 1e3)
    });
    fitting.min_by_key(|outcome| outcome.trial.probe_s)
}

/// Returns the error for an unattainable target, with the closest outcomes as a hint.
fn unreachable(outcomes: &[Outcome], args: &TuneArgs) -> Failure {
    let fastest = |outcomes: &mut dyn Iterator<Item = &Outcome>| {
        outcomes.filter_map(|outcome| Some((outcome.t99_ms?, outcome.bytes))).min_by(|a, b| a.0.total_cmp(&b.0))
    };
    let within = fastest(&mut outcomes.iter().filter(|outcome| outcome.bytes <= args.budget as f64));
    let hint = match (within, fastest(&mut outcomes.iter()), outcomes.first()) {
        (Some((t99, bytes)), ..) => {
            format!("the fastest configuration within the budget takes {t99:.0} ms, at {bytes:.0} bytes/s")
        }
        (None, Some((t99, bytes)), Some(least)) => {
            format!(
                "the least traffic is {:.0} bytes/s; the fastest configuration takes {t99:.0} ms, at {bytes:.0} \
                 bytes/s",
                least.bytes
            )
        }
        _ => "no run delivered all messages to 99 % of the members".into(),
    };
    let (target, budget) = (args.target, args.budget);
    Failure::failed(format!("no configuration reaches {target:?} with {budget} bytes/s")).hint(hint)
}

/// The configuration files among which the command chooses.
#[cfg(test)]
pub(crate) fn candidates() -> Vec<String> {
    Trial::all().into_iter().map(|trial| trial.config()).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: TuneArgs,
    }

    fn args(budget: &str, target: &str) -> TuneArgs {
        let line = ["tune", "--nodes", "9", "--loss", "0", "--budget", budget, "--target", target];
        Line::parse_from(line).args
    }

    fn outcome(probe_s: u64, bytes: f64, t99: f64) -> Outcome {
        let trial = Trial { near: 2, random: 1, probe_s };
        Outcome { trial, bytes, t99_ms: Some(t99), detection_s: Some(5.0) }
    }

    #[test]
    fn the_best_outcome_within_both_limits_is_proposed() {
        let outcomes =
            [outcome(4, 100.0, 90.0), outcome(1, 200.0, 90.0), outcome(1, 300.0, 50.0), outcome(1, 500.0, 10.0)];
        let best = |budget, target| proposed(&outcomes, &args(budget, target)).map(|outcome| outcome.bytes);
        assert_eq!(best("400", "100ms"), Some(200.0));
        assert_eq!(best("400", "60ms"), Some(300.0));
        assert_eq!(best("150", "100ms"), Some(100.0));
        assert_eq!(best("400", "20ms"), None);
        let failure = unreachable(&outcomes, &args("400", "20ms"));
        assert!(failure.hint.unwrap().contains("50 ms, at 300 bytes/s"));
        assert!(unreachable(&outcomes, &args("50", "20ms")).hint.unwrap().contains("least traffic is 100"));
    }
}
