//! Parses the numeric part of durations and sizes, using integer arithmetic so that `1.1s` is exact.

use alloc::format;

/// Whether a character belongs to a number.
pub(super) fn is_part(c: char) -> bool {
    c.is_ascii_digit() || c == '.' || c == '_'
}

/// Splits a text into its leading number and the rest.
pub(super) fn split(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !is_part(c)).unwrap_or(text.len()))
}

/// Multiplies a number from [`split`] by the size of its unit. It rounds up, because 0 often means "no limit".
pub(super) fn scale(number: &str, unit: u64) -> Option<u128> {
    let number = number.replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((number.as_str(), ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    Some(digits.checked_mul(u128::from(unit))?.div_ceil(divisor))
}
