//! Fuzz target for the short texts that users type: durations, sizes, rates and ids.

use std::time::Duration;

use gossip_core::NodeId;
use gossip_core::config::{parse_duration, parse_rate, parse_size};

use crate::input::Input;

/// In descending order, with their microseconds.
const TIME_UNITS: [(&str, u64); 7] = [
    ("w", 604_800_000_000),
    ("days", 86_400_000_000),
    ("h", 3_600_000_000),
    ("min", 60_000_000),
    ("s", 1_000_000),
    ("ms", 1000),
    ("µs", 1),
];
const SIZE_UNITS: [(&str, u64); 8] = [
    ("kB", 1000),
    ("M", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("Mi", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];
const FRAGMENTS: [&str; 16] =
    ["0", "1", "99999999999", ".", "_", " ", "µ", "é", "s", "m", "h", "B", "/s", "i", "+", "0123456789abcde"];

/// Parses the input as a text, as a list of fragments of such texts, and as the terms of a valid text.
///
/// # Panics
/// If a parser panics, or if a valid text has another value than its terms.
pub fn units(bytes: &[u8]) {
    let fragments: String = bytes.iter().map(|byte| FRAGMENTS[usize::from(*byte) % FRAGMENTS.len()]).collect();
    for text in [&*String::from_utf8_lossy(bytes), &fragments] {
        _ = (parse_duration(text), parse_size(text), parse_rate(text));
        if let Ok(id) = text.parse::<NodeId>() {
            assert_eq!(id.to_string(), text.to_ascii_lowercase());
        }
    }

    let mut input = Input::new(bytes);
    let unit = SIZE_UNITS[input.below(SIZE_UNITS.len())];
    let (text, size) = term(unit, &mut input);
    assert_eq!(parse_size(&text), u64::try_from(size).ok(), "{text}");
    check_duration(&mut input);
}

fn check_duration(input: &mut Input<'_>) {
    let chosen = input.byte();
    let units = TIME_UNITS.into_iter().enumerate().filter(|(place, _)| chosen >> place & 1 == 1);
    let (texts, micros): (Vec<String>, Vec<u128>) = units.map(|(_, unit)| term(unit, input)).unzip();
    let expected = u64::try_from(micros.iter().sum::<u128>()).ok().filter(|_| !texts.is_empty());
    let text = texts.join(if input.flag() { " " } else { "" });
    assert_eq!(parse_duration(&text), expected.map(Duration::from_micros), "{text}");
}

/// Returns a number with a unit, and its value rounded up.
fn term((name, size): (&str, u64), input: &mut Input<'_>) -> (String, u128) {
    let whole = input.number() % (1 << 40);
    let thousandths = input.flag().then(|| input.number() % 1000);
    let fraction = thousandths.map_or(String::new(), |thousandths| format!(".{thousandths:03}"));
    let value = u128::from(whole * 1000 + thousandths.unwrap_or(0)) * u128::from(size);
    (format!("{whole}{fraction}{name}"), value.div_ceil(1000))
}
