//! `gossip demo`: runs a whole cluster in one process and shows its phases live. Each member has its own UDP socket on
//! the loopback device.

#![allow(clippy::disallowed_methods, reason = "the rules in gossip-cli/clippy.toml are for the agent")]

mod args;
mod checks;
mod fleet;
mod kept;
mod phases;
mod report;
mod show;
mod work;

use gossip_cli_common::catalogue;
use gossip_cli_common::exit::Failure;

pub use args::DemoArgs;
pub use kept::Kept;
use phases::Demo;
use show::Show;
pub use work::SKILL;

const NEXT_STEPS: &str = "
Try next: run this command with these options (with `cargo run`, put them after `--`).
  --nodes 64     run a larger cluster
  --data FILE    use your own catalogue: a JSON object with at least 20 keys
  --keep         keep the cluster running for inspection
See README.md to write your first Rust program, or docs/start.md to start your first two agents.";

/// Runs all phases and prints a report. Fails at the first phase that does not finish in time. Returns the
/// cluster if it is to be kept.
pub async fn run(args: DemoArgs, json: bool) -> Result<Option<Kept>, Failure> {
    let catalogue = match &args.data {
        Some(file) => catalogue::load(file)?,
        None => catalogue::sample()?,
    };
    let least = phases::DELETED * 2;
    if catalogue.len() < least {
        return Err(Failure::input(format!(
            "the catalogue has {} entries; at least {least} are needed",
            catalogue.len()
        ))
        .hint("only entries of the top-level array or object are counted; use `jq .NAME` to extract a nested one"));
    }
    let mut demo = Demo::start(args.nodes.into(), catalogue, Show::new(!json)).await?;
    demo.show.explain(&format!(
        "{} members are running in this process, each with its own sockets. There is no central server.\n\
         Each phase shows how many of its checks have passed.",
        args.nodes
    ));
    let outcome = demo.run().await;
    demo.show.explain("");
    let printed = demo.report.print(json);
    outcome.and(printed)?;
    if !args.keep {
        demo.show.explain(NEXT_STEPS);
    }
    args.keep.then(|| Kept::new(demo)).transpose()
}
