//! Arguments of `gossip snapshot`.

use std::path::PathBuf;

use clap::Subcommand;

pub(crate) const EXAMPLES: &str = "Examples:
  gossip snapshot save monday.snapshot
  gossip snapshot inspect monday.snapshot
  gossip snapshot restore monday.snapshot
  gossip snapshot restore monday.snapshot --seats a,b,c

A snapshot has the shared keys, the agreed keys and the highest token.
It has no own keys, tasks, messages, locks, proposals or secrets.";

#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Save the cluster's data to a file, while the cluster goes on
    #[command(
        after_help = "Examples:\n  gossip snapshot save monday.snapshot\n  gossip snapshot save - | gzip > monday.gz"
    )]
    Save {
        /// The file, or - for standard output. An older file is replaced only when the new one is whole
        file: PathBuf,
        /// Replace a file, or write to standard output, even if this agent has refused keys and so lacks some
        #[arg(long)]
        force: bool,
    },
    /// Check a snapshot, and show what it has. This needs no agent
    #[command(after_help = "Examples:\n  gossip snapshot inspect monday.snapshot")]
    Inspect {
        /// The file, or - for standard input
        file: PathBuf,
    },
    /// Write a snapshot's shared keys, and replace the committee by a new one with its agreed keys
    #[command(after_help = "Examples:\n  gossip snapshot restore monday.snapshot --seats a,b,c\n\n\
                            The present agreed keys, locks and proposals are gone afterwards.")]
    Restore {
        /// The file, or - for standard input
        file: PathBuf,
        /// Members of the new committee. Default: as the present one, or else as the saved one
        #[arg(long, value_name = "NAMES", value_delimiter = ',')]
        seats: Vec<String>,
    },
}
