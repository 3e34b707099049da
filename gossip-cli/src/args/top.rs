//! Arguments of `gossip top`.

use std::time::Duration;

use clap::Args;

use super::duration;

const EXAMPLES: &str = "\
Examples:
  gossip top
  gossip top --interval 5s                  less traffic over a slow link
  gossip top --once                         one look, as plain text
  gossip top --json | jq .rates

Keys: q quits, tab switches between members and tasks, the arrows and the page keys scroll, p pauses the events. Without
a terminal, or with --json, the command prints one snapshot and exits.";

#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TopArgs {
    /// Refresh interval, 100ms to 1m
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = interval)]
    pub(crate) interval: Duration,
    /// Print one snapshot as plain text and exit
    #[arg(long)]
    pub(crate) once: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = duration::parse(text)?;
    if interval < Duration::from_millis(100) || interval > Duration::from_secs(60) {
        return Err(format!("{text} is not between 100ms and 1m"));
    }
    Ok(interval)
}
