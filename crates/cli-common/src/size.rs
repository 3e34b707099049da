//! Byte sizes in options and in the configuration file: `4096`, `64MB`, `1.5 GiB`.

use crate::decimal;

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

/// Parses a size in bytes. `MB` and `M` are powers of 1000, `MiB` and `Mi` powers of 1024.
pub fn parse(text: &str) -> Result<u64, String> {
    let bytes = text.parse::<u64>().ok().or_else(|| with_unit(text));
    bytes.ok_or_else(|| "expected a number of bytes, or a size such as 500kB, 64MB or 1.5GiB".to_owned())
}

/// Parses bytes per second: a size, which may end in `B/s`. `Mb/s` is refused, because it usually means bits.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    parse(text.trim_end().strip_suffix("B/s").unwrap_or(text))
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
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
        for text in ["", "MB", "-1MB", "1.5", "1,5MB", "1.2.3MB", "1Mbit", "1MB/s", "99999999TB"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_rate_counts_bytes_and_never_bits() {
        assert_eq!(parse_rate("2 MB/s"), Ok(2_000_000));
        assert!(parse_rate("2Mb/s").is_err());
    }
}
