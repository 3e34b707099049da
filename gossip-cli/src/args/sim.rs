//! Command-line arguments of `gossip sim`.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, Subcommand};

const RUN_EXAMPLES: &str = "\
Examples:
  gossip sim run crash-256
  gossip sim run scenario.toml --seeds 1..10
  gossip sim run join-256 --set network.loss=0.1 --set nodes=64 --json";
const FLOORS_EXAMPLES: &str = "\
Examples:
  gossip sim check --only basic
  gossip sim check --only membership/crash --seeds 1..3 --json
  gossip sim check --only membership --set 'keyring=[1]'";
const WEATHER_EXAMPLES: &str = "\
Examples:
  gossip sim random --seeds 1..100
  gossip sim random --seeds 1..1000 --save findings
  gossip sim random --members --seeds 1..200
  gossip sim random --lasting --seeds 1..200
  gossip sim random --lasting --members --seeds 1..200
  gossip sim random --lasting --seeds 17 --trace
  gossip sim random findings/weather-17.toml --seeds 17";
const LIST_EXAMPLES: &str = "Examples:\n  gossip sim list\n  gossip sim list --json";

#[derive(Debug, Subcommand)]
pub(crate) enum SimCommand {
    /// Run a scenario, once for each seed
    Run(SimRunArgs),
    /// List the built-in scenarios
    #[command(after_help = LIST_EXAMPLES)]
    List,
    /// Run the built-in scenarios and check their results against thresholds; exit code 1 if one is missed
    ///
    /// Time and traffic each have two thresholds: one for the median across seeds (p50), and a looser one for the worst
    /// seed. Safety thresholds apply to every seed.
    #[command(visible_alias = "check", after_help = FLOORS_EXAMPLES)]
    Floors(SimFloorsArgs),
    /// Run random scenarios and check each against its own bounds; exit code 1 if a bound is missed
    ///
    /// Each seed generates a network: size, latencies, packet loss, links, load and faults. For the worst runs outside
    /// their bounds, the output includes scenarios that replay them, reduced to the conditions that matter.
    #[command(visible_alias = "random")]
    Weather(SimWeatherArgs),
}

#[derive(Args, Debug)]
#[command(after_help = WEATHER_EXAMPLES)]
pub(crate) struct SimWeatherArgs {
    /// Check this scenario against the same bounds, instead of randomly generated networks
    #[arg(value_name = "FILE|NAME")]
    pub(crate) scenario: Option<String>,
    /// Simulate full members, with disks, committees, locks and tasks. Exits with code 1 only if a guarantee is
    /// violated; runs that exceed their time bound are listed
    #[arg(long, conflicts_with = "scenario")]
    pub(crate) members: bool,
    /// Inject permanent faults, and verify that healthy members know who is alive, make progress and quiesce. With
    /// --members, verify their tasks
    #[arg(long, conflicts_with = "scenario")]
    pub(crate) lasting: bool,
    /// Print the member events and all bounds of each run. Needs --lasting, or a scenario with `lasting = true`
    #[arg(long, conflicts_with = "save")]
    pub(crate) trace: bool,
    /// Seeds to generate networks from: N, or A..B (inclusive)
    #[arg(long, value_name = "A..B", default_value = "1..20")]
    pub(crate) seeds: Seeds,
    /// List the runs that miss a bound without shrinking them to minimal scenarios, which can take minutes
    #[arg(long, conflicts_with = "save")]
    pub(crate) no_shrink: bool,
    /// Directory to write a scenario file to for each run that misses a bound
    #[arg(long, value_name = "FOLDER")]
    pub(crate) save: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct SimFloorsArgs {
    /// Seeds to run: N, or A..B (inclusive). Default: as set for each scenario
    #[arg(long, value_name = "A..B")]
    pub(crate) seeds: Option<Seeds>,
    /// Run only the scenarios of this table, such as basic or membership, or those whose names start with this prefix
    #[arg(long, value_name = "TABLE|PREFIX")]
    pub(crate) only: Option<String>,
    /// Skip runs with more nodes than this. Runs with thousands of nodes take many minutes and gigabytes each
    #[arg(long, value_name = "N")]
    pub(crate) max_nodes: Option<usize>,
    /// Override a setting in all scenarios. Repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    pub(crate) settings: Vec<Setting>,
}

#[derive(Args, Debug)]
#[command(after_help = RUN_EXAMPLES)]
pub(crate) struct SimRunArgs {
    /// Scenario file, or the name of a built-in scenario
    #[arg(value_name = "FILE|NAME")]
    pub(crate) scenario: String,
    /// Seeds to run: N, or A..B (inclusive)
    #[arg(long, value_name = "A..B", default_value = "1")]
    pub(crate) seeds: Seeds,
    /// Override a scenario setting. Repeatable
    #[arg(long = "set", value_name = "PATH=VALUE")]
    pub(crate) settings: Vec<Setting>,
}

/// Range of seeds, written `A..B` with both ends included, or as one number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seeds(pub(crate) RangeInclusive<u64>);

impl FromStr for Seeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number =
            |part: &str| part.parse::<u64>().map_err(|_| format!("`{part}` is not a seed: expected N or A..B"));
        let range = match text.split_once("..") {
            Some((first, last)) => number(first)?..=number(last)?,
            None => number(text)?..=number(text)?,
        };
        if range.is_empty() {
            return Err(format!("`{text}` is an empty range: the first seed must not be larger than the last"));
        }
        Ok(Self(range))
    }
}

/// Change of one scenario value, written `PATH=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) path: String,
    pub(crate) value: String,
}

impl FromStr for Setting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((path, value)) if !path.is_empty() => Ok(Self { path: path.into(), value: value.into() }),
            _ => Err(format!("`{text}` is not a setting: expected PATH=VALUE, such as network.loss=0.1")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_seeds_includes_its_end() {
        assert_eq!("1..10".parse(), Ok(Seeds(1..=10)));
        assert_eq!("7".parse(), Ok(Seeds(7..=7)));
    }

    #[test]
    fn an_empty_or_strange_range_is_refused() {
        for text in ["10..1", "..", "1..", "x", "-1", ""] {
            assert!(text.parse::<Seeds>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_setting_splits_at_its_first_equals_sign() {
        assert_eq!("a.b=c=d".parse(), Ok(Setting { path: "a.b".into(), value: "c=d".into() }));
        assert!("=1".parse::<Setting>().is_err());
    }
}
