//! The `gossip` binary: an agent, commands that talk to it, the simulator and a demonstration.

use std::process::ExitCode;

#[cfg(unix)]
fn main() -> ExitCode {
    gossip_cli::main()
}

#[cfg(not(unix))]
fn main() -> ExitCode {
    eprintln!("error: gossip requires Linux or macOS");
    eprintln!(" hint: on Windows, run it in WSL; the libraries and gossip-demo work without WSL");
    ExitCode::FAILURE
}
