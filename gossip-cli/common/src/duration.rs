//! Durations in options, rounded up to milliseconds: `500ms`, `1.5s`, `5min`, `1h 30m`.

use std::time::Duration;

use gossip_core::internal::parse_micros;

const FORMS: &str = "ms, s, m or h, such as 500ms or 5s; 1.5s, 1h30m and 7d are also valid";

/// Parses a duration above 0.
pub fn parse(text: &str) -> Result<Duration, String> {
    in_millis(text)
        .filter(|time| !time.is_zero())
        .ok_or_else(|| format!("expected a number greater than 0 followed by {FORMS}"))
}

/// As [`parse`], but also accepts zero, with or without a unit.
pub fn parse_or_zero(text: &str) -> Result<Duration, String> {
    in_millis(text).ok_or_else(|| format!("expected 0, or a number followed by {FORMS}"))
}

/// Parses a duration and rounds it up to whole milliseconds, the unit used in requests.
fn in_millis(text: &str) -> Option<Duration> {
    parse_micros(text)?.div_ceil(1000).try_into().ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_numbers_with_falling_units() {
        for (text, millis) in [("500ms", 500), ("1m", 60_000), ("1h30m", 5_400_000), ("2d", 172_800_000), ("1us", 1)] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in [
            "",
            "5",
            "s",
            "0s",
            "-1s",
            "1,5s",
            ".s",
            "1M",
            "1 5s",
            "1h30",
            "1m1h",
            "99999999999999999999s",
            "18446744073709551615h",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn each_number_of_milliseconds_is_a_duration() {
        assert_eq!(parse("18446744073709551615ms"), Ok(Duration::from_millis(u64::MAX)));
    }

    #[test]
    fn fractions_spaces_and_usual_spellings_are_read() {
        for (text, millis) in
            [("1.1s", 1_100), (".5s", 500), ("5min", 300_000), ("1h 30m", 5_400_000), (" 2 Hours ", 7_200_000)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }
}
