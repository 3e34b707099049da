//! Command-line arguments of `gossip tune`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::duration;
use super::sim::Seeds;

const EXAMPLES: &str = "\
Examples:
  gossip tune --nodes 100 --loss 0.05 --budget 450 --target 200ms
  gossip tune --nodes 1000 --loss 0.01 --budget 1000 --target 1s --latency 40ms --plot tune.svg
  gossip tune --nodes 100 --loss 0 --budget 400 --target 200ms --json | jq -r .config > gossip.toml

Each configuration is simulated by broadcasting one 256-byte message per second and then crashing a member. Of the
configurations that meet the budget and target, the one that detects crashes fastest is recommended. If none qualifies,
the exit code is 1.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TuneArgs {
    /// Number of members, 8 to 5000
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(8..=5000))]
    pub(crate) nodes: u32,
    /// Packet loss rate, 0 to 0.5
    #[arg(long, value_name = "P", value_parser = share)]
    pub(crate) loss: f64,
    /// Maximum traffic that each member sends, in bytes per second
    #[arg(long, value_name = "BYTES", value_parser = positive_rate)]
    pub(crate) budget: u64,
    /// Maximum time until 99 % of the members have a message, on average
    #[arg(long, value_name = "T99", value_parser = duration::parse)]
    pub(crate) target: Duration,
    /// Longest one-way latency between two members. The shortest is a tenth of it
    #[arg(long, value_name = "TIME", default_value = "50ms", value_parser = duration::parse)]
    pub(crate) latency: Duration,
    /// Seeds to run each configuration with: N, or A..B (inclusive)
    #[arg(long, value_name = "A..B", default_value = "1..2")]
    pub(crate) seeds: Seeds,
    /// SVG file to write: time to 99 % against traffic, for each configuration
    #[arg(long, value_name = "FILE")]
    pub(crate) plot: Option<PathBuf>,
}

fn share(text: &str) -> Result<f64, String> {
    let share = text.parse().ok().filter(|share| (0.0..=0.5).contains(share));
    share.ok_or_else(|| "expected a fraction from 0 to 0.5, such as 0.05 for 5 %".into())
}

fn positive_rate(text: &str) -> Result<u64, String> {
    match gossip_cli_common::size::parse_rate(text)? {
        0 => Err("expected a number of bytes greater than 0".into()),
        rate => Ok(rate),
    }
}
