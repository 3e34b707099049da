//! Command-line options of `gossip demo`.

use std::path::PathBuf;

use clap::Args;

const EXAMPLES: &str = "\
Examples:
  gossip demo
  gossip demo --nodes 64
  gossip demo --keep                 goes on running, and serves the page
  gossip demo --data services.json --json

Every phase has a time limit. Exit code 0 means that all phases finished in time on all members.";

/// Run a whole cluster in one process: keys, messages, crashes, tasks, a lock and a vote
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct DemoArgs {
    /// Number of members, each with its own UDP socket
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(5..=512))]
    pub nodes: u16,
    /// Catalogue of 20 entries or more: a JSON array of objects with a `name`, or one JSON object. Default: a built-in sample
    #[arg(long, value_name = "FILE")]
    pub data: Option<PathBuf>,
    /// Keep the cluster at work until Ctrl-C. `gossip demo` adds an agent, which serves its page and takes commands
    #[arg(long)]
    pub keep: bool,
}
