//! Commands `status`, `aggregate` and `contribute`.

use std::time::Duration;

use clap::Args;

pub(super) const STATUS_EXAMPLES: &str = "\
Examples:
  gossip status
  gossip status --json | jq -r .convergence.holding
  gossip status --json | jq .limits        the use of each limit
  gossip status --ready                    wait until the agent has started and joined

Shows members by status, members that are missing writes, traffic, and each problem with a suggested fix. The exit code
is 1 if this agent is unhealthy: it is isolated from all other members, has never joined its cluster, or cannot store
writes. The check also fails if the committee needs to be restored or its history has diverged. Other problems are
warnings and do not affect the exit code.";
const AGGREGATE_EXAMPLES: &str = "\
Examples:
  gossip aggregate                         list all aggregates
  gossip aggregate mean load
  gossip aggregate mean load --watch       print it again every second
  gossip aggregate p99 load --by zone      one answer for each zone, or for each value of a tag
  gossip aggregate top version             the most frequent texts, or the members with the highest numbers

FUNCTION is one of count, sum, mean, min, max, deviation, distinct, top and histogram, or a quantile such as p50 or
p99.9. The result covers every live member that has contributed a value with `gossip contribute`. It also shows the
number of contributors and the age of the oldest value.";
const CONTRIBUTE_EXAMPLES: &str = "\
Examples:
  gossip contribute load 0.42
  gossip contribute load \"$(cut -d' ' -f1 /proc/loadavg)\"
  gossip contribute --text version 1.2
  gossip contribute --withdraw load

A value remains until it is replaced or withdrawn, and counts only while this agent is alive. Each call replicates one
write to all members, so contribute only as often as you need fresh results.";

#[derive(Args, Debug)]
pub(crate) struct StatusArgs {
    /// Wait until the agent is running and ready: it has joined the cluster, synchronized its keys, and is voting if it
    /// has a committee seat
    #[arg(long)]
    pub(crate) ready: bool,
    /// Give up after this time, with exit code 1, or 3 if no agent runs
    #[arg(long, value_name = "TIME", requires = "ready", default_value = "30s", value_parser = gossip_cli_common::duration::parse_or_zero)]
    pub(crate) timeout: Duration,
}

#[derive(Args, Debug)]
#[command(after_help = AGGREGATE_EXAMPLES)]
pub(crate) struct AggregateArgs {
    /// Function of the values, such as mean or p99
    #[arg(requires = "name")]
    pub(crate) function: Option<String>,
    /// Name of the aggregate
    pub(crate) name: Option<String>,
    /// Group by zone (`zone`) or by the value of this tag
    #[arg(long, value_name = "TAG", requires = "name")]
    pub(crate) by: Option<String>,
    /// Refresh every second until interrupted
    #[arg(long, requires = "name")]
    pub(crate) watch: bool,
}

#[derive(Args, Debug)]
#[command(after_help = CONTRIBUTE_EXAMPLES)]
pub(crate) struct ContributeArgs {
    /// Name of the aggregate
    pub(crate) name: String,
    /// This agent's value: a number or text
    #[arg(allow_negative_numbers = true, required_unless_present = "withdraw")]
    pub(crate) value: Option<String>,
    /// Treat the value as text even if it looks like a number
    #[arg(long)]
    pub(crate) text: bool,
    /// Withdraw this agent's value
    #[arg(long, conflicts_with_all = ["value", "text"])]
    pub(crate) withdraw: bool,
}
