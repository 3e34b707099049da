//! `gossip demo` as a program of its own, which builds without the agent and the simulator.

use std::process::ExitCode;

use clap::Parser;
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

fn main() -> ExitCode {
    let Cli { json, demo } = Cli::parse();
    block_on(gossip_demo::run(demo, json)).map_or_else(|failure| failure.report(json), |()| ExitCode::SUCCESS)
}
