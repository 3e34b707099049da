//! Durations: `500ms`, `1.5s`, `5min`, `1h 30m`.

use core::time::Duration;

use super::decimal;

/// The spellings of each unit, and its microseconds.
const UNITS: [(&[&str], u64); 7] = [
    (&["us", "µs", "μs", "usec", "usecs", "microsecond", "microseconds"], 1),
    (&["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"], 1_000),
    (&["s", "sec", "secs", "second", "seconds"], 1_000_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000_000),
    (&["d", "day", "days"], 86_400_000_000),
    (&["w", "week", "weeks"], 604_800_000_000),
];

/// Parses a duration in the format of configuration files and the command line: a number followed by a unit such as
/// `us`, `ms`, `s`, `min`, `h` or `days`. Terms can be combined in descending order, as in `1h 30m`. `0` needs no unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    parse_micros(text)?.try_into().ok().map(Duration::from_micros)
}

/// Like [`parse_duration`], but returns microseconds, for callers that accept longer durations.
pub fn parse_micros(text: &str) -> Option<u128> {
    let mut rest = text.trim();
    if rest == "0" {
        return Some(0);
    }

    let mut micros = 0_u128;
    let mut last_size = u64::MAX;
    loop {
        let (number, tail) = decimal::split(rest);
        let (unit, tail) = tail.split_at(tail.find(decimal::is_part).unwrap_or(tail.len()));
        let size = micros_of(unit.trim()).filter(|size| *size < last_size)?;
        micros = micros.checked_add(decimal::scale(number, size)?)?;
        if tail.is_empty() {
            return Some(micros);
        }
        rest = tail;
        last_size = size;
    }
}

fn micros_of(unit: &str) -> Option<u64> {
    // This is a month in systemd, and a minute elsewhere.
    if unit == "M" {
        return None;
    }
    UNITS.into_iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(unit))).map(|(_, size)| size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_an_integer_with_a_unit() {
        for (text, micros) in
            [("7us", 7), ("400ms", 400_000), ("120s", 120_000_000), ("10m", 600_000_000), ("1 h", 3_600_000_000)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_micros(micros)), "{text}");
        }
    }

    #[test]
    fn parses_zero_fractions_and_several_terms() {
        for (text, micros) in [("0", 0), ("007us", 7), ("1.5s", 1_500_000), ("1d2h3m4s5ms6us", 93_784_005_006)] {
            assert_eq!(parse_duration(text), Some(Duration::from_micros(micros)), "{text}");
        }
    }

    #[test]
    fn rejects_malformed_and_overflowing_durations() {
        for text in ["", "5", "s", "-1s", "1,5s", "5 parsecs", "99999999999999999999s", "18446744073709551615h"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
