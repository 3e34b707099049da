//! `gossip demo`: runs a whole cluster in one process and shows its phases live. Each member has its own UDP socket on
//! the loopback device.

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
Try next, as options of this command (with `cargo run`, behind `--`):
  --nodes 64     a larger cluster
  --data FILE    your own catalogue: a JSON object with 20 keys or more
  --keep         the cluster goes on, so that you can look into it
README.md has a first Rust program, and docs/start.md a first pair of agents.";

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
        .hint("only the outermost array or object counts; `jq .NAME` takes an inner one out"));
    }
    let mut demo = Demo::start(args.nodes.into(), catalogue, Show::new(!json)).await?;
    demo.show.explain(&format!(
        "{} members run in this process, each with its own sockets. None is a server.\n\
         Each phase counts the checks that have passed.",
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
