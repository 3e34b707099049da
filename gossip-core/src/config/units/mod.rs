//! Parses durations and sizes with units, as written in configuration files and on the command line.

mod decimal;
mod duration;
mod size;

pub use duration::{parse_duration, parse_micros};
pub use size::{parse_rate, parse_size};
