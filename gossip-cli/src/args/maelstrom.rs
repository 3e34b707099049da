//! Command-line arguments of `gossip maelstrom`.

use std::time::Duration;

use clap::{Args, ValueEnum};

use super::duration;

const EXAMPLES: &str = "\
Examples:
  maelstrom test -w broadcast --bin \"$(which gossip)\" --node-count 25 --latency 100 --rate 100 -- maelstrom broadcast
  maelstrom test -w pn-counter --bin \"$(which gossip)\" --node-count 5 --nemesis partition -- maelstrom pn-counter
  echo '{\"src\":\"c1\",\"dest\":\"n1\",\"body\":{\"type\":\"init\",\"msg_id\":1,\"node_id\":\"n1\",\"node_ids\":[\"n1\"]}}' | \
    gossip maelstrom echo

The process is one node. It reads messages from standard input and writes messages to standard output.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MaelstromArgs {
    /// Workload that Maelstrom runs
    #[arg(value_name = "WORKLOAD")]
    pub(crate) workload: Workload,
    /// Delay outgoing packets by this long to batch them into fewer messages
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = duration::parse)]
    pub(crate) hold: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Workload {
    Echo,
    UniqueIds,
    Broadcast,
    GSet,
    GCounter,
    PnCounter,
}
