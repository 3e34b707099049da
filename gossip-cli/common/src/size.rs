//! Byte sizes in options: `4096`, `64MB`, `1.5 GiB`.

use gossip_core::config;

const EXPECTED: &str = "expected a number of bytes, or a size such as 500kB, 64MB or 1.5GiB";

/// Parses a size in bytes.
pub fn parse(text: &str) -> Result<u64, String> {
    config::parse_size(text).ok_or_else(|| EXPECTED.to_owned())
}

/// Parses bytes per second: a size, which may end in `B/s`.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    config::parse_rate(text).ok_or_else(|| EXPECTED.to_owned())
}
