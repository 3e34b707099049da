//! Measures the CPU time of each feature of `Handle` on the three adapters, and of `gossip-mesh`, at a usual size and at
//! ten times that size. Fails if a cost grows faster than its job.
//!
//! All members run in this process, so a figure includes the receivers. Arguments select the rows whose names contain
//! one of them:
//!
//! ```sh
//! cargo test --workspace --bench interfaces -- tokio: 'mesh: lock'
//! ```

mod adapters;
mod handle;
mod mesh;
mod meter;
mod table;
mod typed;

use std::process::ExitCode;

use self::adapters::{AsyncIo, Libp2p, Tokio};
use self::table::Table;

type Result<T = ()> = std::result::Result<T, gossip_mesh::BoxError>;

/// A value or payload of the usual size.
const VALUE: &[u8] = &[b'v'; 100];

fn main() -> Result<ExitCode> {
    // Cargo passes `--bench`.
    let filters = std::env::args().skip(1).filter(|argument| !argument.starts_with("--")).collect();
    let mut table = Table::new(filters);

    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        handle::measure::<Tokio>(&mut table).await;
        handle::measure::<AsyncIo>(&mut table).await;
        handle::measure::<Libp2p>(&mut table).await;
        mesh::measure(&mut table).await;
    });
    Ok(table.finish())
}

/// Returns the name of a key, a topic or another numbered thing.
fn numbered(prefix: &str, number: usize) -> String {
    format!("{prefix}{number:06}")
}
