//! `gossip sim`: runs scenarios on simulated networks, one seed per core at a time.

mod floors;
mod memory;
mod weather;

use std::borrow::Cow;
use std::io::{self, IsTerminal as _};
use std::num::NonZero;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use gossip_sim::{Progress, Report, RunError, Scenario, SeedReport};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::{Value, json};

use crate::args::{Seeds, Setting, SimCommand, SimRunArgs};
use crate::exit::Failure;
use crate::{output, textfile};

/// Maximum number of seeds in one run. All reports are kept in memory until the end.
const MAX_SEEDS: u64 = 100_000;
/// Number of steps on the progress bar for one seed.
const STEPS: u64 = 100;

pub(crate) fn run(command: SimCommand, json: bool) -> Result<(), Failure> {
    match command {
        SimCommand::Run(args) => run_scenario(&args, json),
        SimCommand::List => list(json),
        SimCommand::Floors(args) => floors::run(&args, json),
        SimCommand::Weather(args) => weather::run(&args, json),
    }
}

fn run_scenario(args: &SimRunArgs, json: bool) -> Result<(), Failure> {
    let text = source(&args.scenario)?;
    let scenario = read(&text, &args.scenario, &args.settings)?;
    memory::warn_if_short(&text, &args.settings, scenario.nodes(), at_once(&args.seeds));
    let report = report(&scenario, &args.seeds)?;
    if json { output::line(&report.to_json()) } else { output::bytes(report.to_string().as_bytes()) }
}

/// Runs a scenario with each seed.
fn report(scenario: &Scenario, seeds: &Seeds) -> Result<Report, Failure> {
    let seeds = for_each_seed(seeds, |seed, progress| gossip_sim::run(scenario, seed, progress), Result::is_err)?;
    let seeds = seeds.into_iter().collect::<Result<Vec<SeedReport>, RunError>>();
    let seeds = seeds.map_err(|error| {
        Failure::failed(&error)
            .hint("a node violated an invariant that must hold in every scenario; run the same seed to reproduce it")
    })?;
    Ok(Report::new(scenario, seeds))
}

fn list(json: bool) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for (name, text) in gossip_sim::builtin() {
        let scenario = Scenario::parse(text, name).map_err(|error| Failure::failed(&error))?;
        let about = text.lines().next().unwrap_or_default().trim_start_matches(['#', ' ']);
        rows.push((scenario, about));
    }
    if json {
        let row = |(scenario, about): &(Scenario, &str)| -> Value {
            let seconds = scenario.duration().as_secs_f64();
            json!({ "name": scenario.name(), "nodes": scenario.nodes(), "duration_s": seconds, "about": about })
        };
        return output::json(&json!({ "scenarios": rows.iter().map(row).collect::<Vec<_>>() }));
    }
    let row = |(scenario, about): &(Scenario, &str)| {
        let seconds = format!("{} s", scenario.duration().as_secs());
        vec![scenario.name().to_string(), scenario.nodes().to_string(), seconds, (*about).to_string()]
    };
    let rows: Vec<Vec<String>> = rows.iter().map(row).collect();
    output::table(&["NAME", "NODES", "DURATION", "ABOUT"], &["NODES", "DURATION"], &rows)
}

/// Reads a scenario from a file or by its built-in name, and applies the settings of the command line.
fn open(name: &str, settings: &[Setting]) -> Result<Scenario, Failure> {
    read(&source(name)?, name, settings)
}

/// Parses a scenario and applies the settings. Error messages call the scenario `name`.
fn read(text: &str, name: &str, settings: &[Setting]) -> Result<Scenario, Failure> {
    let mut scenario = Scenario::parse(text, name).map_err(|error| Failure::input(&error))?;
    // The settings are applied together: with fewer nodes, for example, other contacts may be needed.
    let settings = settings.iter().map(|setting| (setting.path.as_str(), setting.value.as_str()));
    scenario.set_all(settings).map_err(|error| Failure::input(&error))?;
    Ok(scenario)
}

/// Returns the text of a scenario file, or of the built-in scenario with this name.
fn source(name: &str) -> Result<Cow<'static, str>, Failure> {
    let builtin = gossip_sim::builtin().iter().find(|(known, _)| *known == name);
    match (builtin, Path::new(name).is_file()) {
        (Some((_, text)), false) => Ok(Cow::Borrowed(text)),
        (None, false) if !name.contains(['/', '.']) => {
            Err(Failure::input(format!("`{name}` is neither a built-in scenario nor a file"))
                .hint("`gossip sim list` shows the built-in scenarios"))
        }
        _ => textfile::read(Path::new(name), 16 << 20, "a scenario").map(Cow::Owned),
    }
}

/// Returns the number of seeds that run at a time: one per core.
fn at_once(seeds: &Seeds) -> u64 {
    let cores = thread::available_parallelism().map_or(1, NonZero::get) as u64;
    cores.min((seeds.0.end() - seeds.0.start()).saturating_add(1))
}

/// Runs all seeds, one per core at a time, and returns the results in the order of the seeds. After a result for which
/// `is_last` is true, no further seed begins.
pub(crate) fn for_each_seed<T: Send>(
    seeds: &Seeds,
    run: impl Fn(u64, &mut dyn FnMut(Progress)) -> T + Sync,
    is_last: fn(&T) -> bool,
) -> Result<Vec<T>, Failure> {
    let (first, last) = (*seeds.0.start(), *seeds.0.end());
    if last - first >= MAX_SEEDS {
        return Err(Failure::input(format!(
            "--seeds {first}..{last} has too many seeds: at most {MAX_SEEDS} can run at once"
        )));
    }
    let count = last - first + 1;
    let bar = progress_bar(count * STEPS);
    let (next, done) = (AtomicU64::new(0), Mutex::new(Vec::new()));
    let run_seeds = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= count {
                return;
            }
            let result = run(first + index, &mut shown_on(&bar));
            if is_last(&result) {
                next.store(count, Ordering::Relaxed);
            }
            done.lock().unwrap_or_else(std::sync::PoisonError::into_inner).push((index, result));
        }
    };
    thread::scope(|scope| {
        // At the thread limit, fewer seeds run at a time.
        for _ in 1..at_once(seeds) {
            _ = thread::Builder::new().spawn_scoped(scope, run_seeds);
        }
        run_seeds();
    });
    bar.finish_and_clear();
    let mut done = done.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    done.sort_by_key(|(index, _)| *index);
    Ok(done.into_iter().map(|(_, result)| result).collect())
}

/// Returns a callback that shows the progress of one seed.
fn shown_on(bar: &ProgressBar) -> impl FnMut(Progress) {
    let mut shown = 0;
    move |progress: Progress| {
        let share = progress.at.as_secs_f64() / progress.of.as_secs_f64().max(f64::MIN_POSITIVE);
        let steps = (share.clamp(0.0, 1.0) * STEPS as f64) as u64;
        bar.inc(steps.saturating_sub(shown));
        shown = shown.max(steps);
    }
}

fn progress_bar(length: u64) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::stderr_with_hz(10));
    let template = "{bar:40.cyan/blue} {percent:>3} % {elapsed}, {eta} left";
    // The template is a constant. If it is ever wrong, the default style is good enough.
    bar.with_style(ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()))
}
