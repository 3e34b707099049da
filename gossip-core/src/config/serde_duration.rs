//! Serialises durations as integers with units, such as `"400ms"`, `"90s"` or `"24h"`.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

use super::parse_duration;

const UNITS: [(&str, u64); 5] = [("us", 1), ("ms", 1_000), ("s", 1_000_000), ("m", 60_000_000), ("h", 3_600_000_000)];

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
            "no duration could be parsed from `{text}`: expected a number followed by us, ms, s, m or h, such as \
             \"400ms\"; \"1.5s\", \"1h30m\" and \"7d\" are also accepted"
        ))
    })
}
