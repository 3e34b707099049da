//! Command-line options of `gossip demo`.

use std::path::PathBuf;

use clap::Args;

const EXAMPLES: &str = "\
Examples:
  gossip demo
  gossip demo --nodes 64
  gossip demo --keep                 keep running and serve the status page
  gossip demo --data services.json --json

Every phase has a time limit. Exit code 0 means that all phases finished in time on all members.";

/// Run a whole cluster in one process: keys, messages, crashes, tasks, a lock and a vote
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct DemoArgs {
    /// Number of members, each with its own UDP socket
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(5..=512))]
    pub nodes: u16,
    /// Catalogue with at least 20 entries: a JSON array of objects with a `name`, or a single JSON object. Default: a
    /// built-in sample
    #[arg(long, value_name = "FILE")]
    pub data: Option<PathBuf>,
    /// Keep the cluster running until Ctrl-C. `gossip demo` also starts an agent that serves the status page and
    /// accepts commands
    #[arg(long)]
    pub keep: bool,
}
