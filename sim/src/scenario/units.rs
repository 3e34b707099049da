//! Parses values with units.

use std::time::Duration;

use gossip_core::config::parse_duration;

const RATES: [(&str, u64); 4] = [("bit/s", 1), ("kbit/s", 1_000), ("Mbit/s", 1_000_000), ("Gbit/s", 1_000_000_000)];

/// The longest duration that a scenario may contain: a hundred days.
const LONGEST: Duration = Duration::from_secs(100 * 24 * 3600);

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Some(duration) if duration <= LONGEST => Ok(duration),
        Some(_) => Err(format!("`{text}` is longer than 100 days")),
        None => Err(format!(
            "no duration could be parsed from `{text}`: expected a number followed by us, ms, s, m or h, such as \
             \"400ms\""
        )),
    }
}

/// A duration with a sign, in microseconds.
pub(super) fn jump(text: &str) -> Result<i64, String> {
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    let micros = duration(unsigned)?.as_micros();
    Ok(sign * i64::try_from(micros).unwrap_or(i64::MAX))
}

/// Bits per second.
pub(super) fn rate(text: &str) -> Result<u64, String> {
    let parsed = || {
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let (_, size) = RATES.iter().find(|(name, _)| *name == unit.trim_start())?;
        number.parse::<u64>().ok()?.checked_mul(*size)
    };
    match parsed() {
        Some(bits) if bits > 0 => Ok(bits),
        _ => Err(format!(
            "no rate could be parsed from `{text}`: expected a whole number followed by bit/s, kbit/s, Mbit/s or \
             Gbit/s, such as \"10Mbit/s\""
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_unknown_unit_is_an_error() {
        for text in ["5", "", "s", "-1s", "1,5s", "5 parsecs", "99999999999999999999s", "9999999h"] {
            assert!(duration(text).is_err(), "{text}");
        }
        for text in ["10", "0bit/s", "10MB/s", "10mbit/s"] {
            assert!(rate(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_jump_goes_forward_or_back() {
        assert_eq!(jump("+10m"), Ok(600_000_000));
        assert_eq!(jump("1h"), Ok(3_600_000_000));
        assert_eq!(jump("-5s"), Ok(-5_000_000));
        assert!(jump("--5s").is_err() && jump("+").is_err());
    }

    #[test]
    fn a_rate_is_in_bits_per_second() {
        assert_eq!(rate("10Mbit/s"), Ok(10_000_000));
    }
}
