//! `gossip demo` as a standalone binary, which builds without the agent and the simulator.

use std::process::ExitCode;

use clap::Parser;
use gossip_cli_common::exit::Failure;
use gossip_cli_common::output;
use gossip_cli_common::task::block_on;
use gossip_demo::DemoArgs;

#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    /// Print JSON, including errors on standard error
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    demo: DemoArgs,
}

async fn run(demo: DemoArgs, json: bool) -> Result<(), Failure> {
    let Some(kept) = gossip_demo::run(demo, json).await? else { return Ok(()) };
    let (contact, cluster) = (kept.contact, &kept.cluster);
    let agent = format!("gossip agent --join {contact} --cluster {cluster} --insecure --in-memory --http 127.0.0.1");
    output::note(&format!(
        "the cluster keeps running until you press Ctrl-C; run `{agent}` to join it and serve the status page"
    ));
    kept.work().await.map(drop)
}

fn main() -> ExitCode {
    let Cli { json, demo } = Cli::parse();
    block_on(run(demo, json)).map_or_else(|failure| failure.report(json), |()| ExitCode::SUCCESS)
}
