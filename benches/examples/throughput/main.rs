//! Measures a node's ping throughput over loopback, on tokio and on smol's reactor. The baseline is a bare loop that
//! echoes the same packets with the same system calls. Requires Linux.
//!
//! ```text
//! cargo run --release -p gossip-benches --example throughput [-- --rounds 15 --seconds 0.5 --json]
//! ```
//!
//! The programs run in alternating rounds, so that background load affects them equally. The table also shows packets
//! per CPU second, excluding the load generator's time. That figure is less sensitive to background load.

#[cfg(target_os = "linux")]
mod answerers;
#[cfg(target_os = "linux")]
mod calls;
#[cfg(target_os = "linux")]
mod load;
#[cfg(target_os = "linux")]
mod rounds;

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    match rounds::run(std::env::args().skip(1)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("throughput: {error}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    println!("skipped: this benchmark needs recvmmsg and sendmmsg, which only Linux has");
    ExitCode::SUCCESS
}
