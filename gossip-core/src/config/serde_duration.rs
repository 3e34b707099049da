//! Serialises durations as integers with units, such as `"400ms"`, `"1h30m"` or `"7d"`.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

const UNITS: [(&str, u64); 5] = [("us", 1), ("ms", 1_000), ("s", 1_000_000), ("m", 60_000_000), ("h", 3_600_000_000)];
/// Days are parsed but never written.
const DAY: (&str, u64) = ("d", 86_400_000_000);

pub(super) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
    let whole = |(_, size): &&(&str, u64)| micros % size == 0;
    let (unit, size) = UNITS.iter().rev().find(whole).unwrap_or(&UNITS[0]);
    serializer.collect_str(&format_args!("{}{unit}", micros / size))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    parse_duration(&text).ok_or_else(|| {
        D::Error::custom(format!(
            "no duration could be parsed from `{text}`: expected a whole number followed by us, ms, s, m or h, such as \
             \"400ms\"; \"1h30m\" and \"7d\" are also accepted"
        ))
    })
}

/// Parses a duration in the format of configuration files and the command line: an integer followed by `us`, `ms`, `s`,
/// `m`, `h` or `d`. Components can be combined in descending order, as in `1h30m`. `0` needs no unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    parse_micros(text)?.try_into().ok().map(Duration::from_micros)
}

/// Like [`parse_duration`], but returns microseconds, for callers that accept longer durations.
#[doc(hidden)]
pub fn parse_micros(text: &str) -> Option<u128> {
    if text == "0" {
        return Some(0);
    }
    let mut rest = text;
    let mut micros = 0;
    let mut last_size = u64::MAX;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let (unit, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        let (_, size) =
            UNITS.into_iter().chain([DAY]).find(|(name, size)| *name == unit.trim_start() && *size < last_size)?;
        micros += u128::from(number.parse::<u64>().ok()?) * u128::from(size);
        if tail.is_empty() {
            return Some(micros);
        }
        rest = tail;
        last_size = size;
    }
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
    fn rejects_malformed_and_overflowing_durations() {
        for text in ["", "5", "s", "-1s", "1.5s", "5 parsecs", "99999999999999999999s", "18446744073709551615h"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
