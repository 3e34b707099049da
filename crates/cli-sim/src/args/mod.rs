//! Command-line arguments of the `sim`, `tune` and `maelstrom` commands.

mod maelstrom;
mod sim;
mod tune;

use gossip_cli_common::duration;

pub use maelstrom::MaelstromArgs;
pub(crate) use maelstrom::Workload;
pub(crate) use sim::{Seeds, Setting};
pub use sim::{SimCommand, SimFloorsArgs, SimRunArgs, SimWeatherArgs};
pub use tune::TuneArgs;
