//! Arguments of `gossip snapshot`.

use std::path::PathBuf;

use clap::Subcommand;

pub(crate) const EXAMPLES: &str = "Examples:
  gossip snapshot save monday.snapshot
  gossip snapshot inspect monday.snapshot
  gossip snapshot restore monday.snapshot
  gossip snapshot restore monday.snapshot --seats a,b,c

A snapshot contains the shared keys, the agreed (linearizable) keys and the highest fencing token. It excludes own keys,
tasks, messages, locks, proposals and secrets.";

#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Save a snapshot of the running cluster's data to a file
    #[command(
        after_help = "Examples:\n  gossip snapshot save monday.snapshot\n  gossip snapshot save - | gzip > monday.gz\n\n\
                      If the snapshot may be missing data, the exit code is 9, and only a new file is written."
    )]
    Save {
        /// Output file, or - for standard output. An existing file is replaced only once the new one is complete
        file: PathBuf,
        /// Save even if this agent has not joined, has rejected keys or has no quorum, or if the file has keys and the
        /// cluster has none
        #[arg(long)]
        force: bool,
    },
    /// Verify a snapshot and summarize its contents. Does not require an agent
    #[command(after_help = "Examples:\n  gossip snapshot inspect monday.snapshot")]
    Inspect {
        /// The file, or - for standard input
        file: PathBuf,
    },
    /// Restore a snapshot's shared keys, and replace the committee with one that holds its agreed keys
    #[command(after_help = "Examples:\n  gossip snapshot restore monday.snapshot --seats a,b,c\n\n\
                            This discards the current agreed keys, locks and proposals.")]
    Restore {
        /// The file, or - for standard input
        file: PathBuf,
        /// Members of the new committee. Default: those of the current committee, or else those in the snapshot
        #[arg(long, value_name = "NAMES", value_delimiter = ',')]
        seats: Vec<String>,
        /// Discard the current agreed keys even if their committee has a quorum
        #[arg(long)]
        force: bool,
    },
}
