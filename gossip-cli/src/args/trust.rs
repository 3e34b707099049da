//! Commands and options for trust, and for the choice of a worker.

use clap::{Args, ValueEnum};

const TRUST_EXAMPLES: &str = "\
Examples:
  gossip trust
  gossip trust gpu-1                the score of gpu-1, and where it comes from
  gossip trust --json | jq -r '.members[] | select(.avoided).name'

Scores range from 0 to 1 and start at 0.5. Each agent computes its own scores from the tasks it has submitted, its
ratings (`gossip task rate`) and other members' opinions, which account for at most 0.3. A poorly rated worker is
avoided if there are others. Bad outcomes decay within 45 minutes, good ones within a day.";
const OWNERS_EXAMPLES: &str = "\
Examples:
  gossip owners customer-7                among all live members
  gossip owners customer-7 --can ocr      the workers for `gossip submit --can ocr --key customer-7`
  gossip owners shard-3 --tag role=db --limit 1

The first member owns the key. If it fails or leaves, the next one does, and no other key moves.";
pub(super) const RATE_EXAMPLES: &str = "\
Examples:
  gossip task rate 6e87284d.1763700000000.t42 bad

The rating updates this agent's trust in the worker and reaches other members within seconds. Rating the same task again
replaces the earlier rating. `gossip trust` shows the scores.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Verdict {
    Good,
    Bad,
}

#[derive(Args, Debug)]
#[command(after_help = TRUST_EXAMPLES)]
pub(crate) struct TrustArgs {
    /// Member whose score is explained, by name. Default: list all workers
    pub(crate) name: Option<String>,
}

#[derive(Args, Debug)]
#[command(after_help = OWNERS_EXAMPLES)]
pub(crate) struct OwnersArgs {
    /// Routing key, as in `gossip submit --key`
    pub(crate) key: String,
    /// List only workers with this skill. Repeatable, as in `gossip submit`
    #[arg(long, value_name = "SKILL", value_delimiter = ',')]
    pub(crate) can: Vec<String>,
    #[command(flatten)]
    pub(crate) filter: WorkerFilter,
    /// Number of members to list
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
}

#[derive(Args, Debug)]
pub(crate) struct WorkerFilter {
    /// With several skills, require more than this percentage of them, or all of them [default: 70]
    #[arg(long, value_name = "PERCENT", value_parser = |text: &str| percent(text, 0))]
    pub(crate) share: Option<u8>,
    /// Require this tag on the worker's member. Repeatable: all must match
    #[arg(long, value_name = "KEY=VALUE", value_parser = tag)]
    pub(crate) tag: Vec<String>,
}

fn tag(text: &str) -> Result<String, String> {
    crate::profile::parse_tag(text).map(|_| text.into()).map_err(|failure| failure.message)
}

/// Reads `80` or `80%`.
pub(super) fn percent(text: &str, least: u8) -> Result<u8, String> {
    let number = text.strip_suffix('%').unwrap_or(text).parse().ok().filter(|number| (least..=100).contains(number));
    number.ok_or_else(|| format!("must be a whole percentage from {least} to 100"))
}

pub(super) fn score(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|score| (0.0..=1.0).contains(score)).ok_or("must be a number from 0 to 1")
}
