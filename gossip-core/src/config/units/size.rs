//! Sizes in bytes: `4096`, `64MB`, `1.5 GiB`.

use super::decimal;

/// The prefixes of "B", in lower case.
const PREFIXES: [(&str, u64); 9] = [
    ("", 1),
    ("k", 1_000),
    ("m", 1_000_000),
    ("g", 1_000_000_000),
    ("t", 1_000_000_000_000),
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
    ("ti", 1 << 40),
];

/// Parses a size in bytes, in the format of configuration files and the command line. `MB` and `M` are powers of 1000,
/// and `MiB` and `Mi` are powers of 1024.
pub fn parse_size(text: &str) -> Option<u64> {
    text.parse().ok().or_else(|| with_unit(text))
}

/// Parses bytes per second: a [size](parse_size), which may end in `B/s`. `Mb/s` is rejected, because it usually means
/// bits.
pub fn parse_rate(text: &str) -> Option<u64> {
    parse_size(text.trim_end().strip_suffix("B/s").unwrap_or(text))
}

fn with_unit(text: &str) -> Option<u64> {
    let (number, unit) = decimal::split(text.trim());
    let unit = unit.trim_start().to_ascii_lowercase();
    let prefix = ["bytes", "byte", "b"].into_iter().find_map(|end| unit.strip_suffix(end)).unwrap_or(unit.as_str());
    let (_, size) = PREFIXES.into_iter().find(|(name, _)| *name == prefix)?;
    if size == 1 && number.contains('.') {
        return None;
    }
    u64::try_from(decimal::scale(number, size)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_a_decimal_or_a_binary_unit() {
        for (text, bytes) in [
            ("0", 0),
            ("64_000", 64_000),
            ("9 bytes", 9),
            ("64MB", 64_000_000),
            ("1.1 kb", 1_100),
            ("64Mi", 64 << 20),
            ("1.5GiB", 3 << 29),
        ] {
            assert_eq!(parse_size(text), Some(bytes), "{text}");
        }
        for text in ["", "MB", "-1MB", "1.5", "1,5MB", "1.2.3MB", "1Mbit", "1MB/s", "99999999TB"] {
            assert!(parse_size(text).is_none(), "{text}");
        }
    }

    #[test]
    fn a_rate_counts_bytes_and_never_bits() {
        assert_eq!(parse_rate("2 MB/s"), Some(2_000_000));
        assert!(parse_rate("2Mb/s").is_none());
    }
}
