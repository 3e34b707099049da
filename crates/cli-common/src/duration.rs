//! Durations on the command line: `500ms`, `5s`, `1m`.

use std::time::Duration;

const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];

/// Parses a whole number above 0 followed by its unit.
pub fn parse(text: &str) -> Result<Duration, String> {
    let parsed = || {
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
        let (_, millis) = UNITS.iter().find(|(name, _)| *name == unit)?;
        number.parse::<u64>().ok()?.checked_mul(*millis)
    };
    match parsed() {
        Some(millis) if millis > 0 => Ok(Duration::from_millis(millis)),
        _ => Err("write a whole number above 0 and ms, s, m or h, such as 500ms or 5s".into()),
    }
}

/// As [`parse`], but also accepts zero, with or without a unit.
pub fn parse_or_zero(text: &str) -> Result<Duration, String> {
    match text.strip_prefix('0') {
        Some(unit) if unit.is_empty() || UNITS.iter().any(|(name, _)| *name == unit) => Ok(Duration::ZERO),
        _ => parse(text).map_err(|_| "write 0, or a whole number and ms, s, m or h, such as 500ms or 5s".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_a_whole_number_and_a_unit() {
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("1m"), Ok(Duration::from_secs(60)));
        for text in ["", "5", "s", "0s", "-1s", "1.5s", "5 s", "99999999999999999999s", "18446744073709551615h"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
