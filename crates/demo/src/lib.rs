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
        )));
    }
    let mut demo = Demo::start(args.nodes.into(), catalogue, Show::new()).await?;
    let outcome = demo.run().await;
    let printed = demo.report.print(json);
    outcome.and(printed)?;
    args.keep.then(|| Kept::new(demo)).transpose()
}
