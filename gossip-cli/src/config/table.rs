//! Reads a table of the configuration file, so that an error names its key.

use std::fmt::Display;
use std::ops::RangeInclusive;

use serde::de::DeserializeOwned;
use toml::{Table, Value};

/// The dotted path of a key, and its problem.
pub(super) type Refusal = (String, String);

/// Parses the table with this name. All its fields must have defaults.
pub(super) fn read<T: DeserializeOwned>(name: &str, value: Value) -> Result<T, Refusal> {
    let Value::Table(mut table) = value else { return Err((name.into(), "must be a table".into())) };
    super::units::normalise(name, &mut table)?;

    // Each key is parsed alone first, to find the key that an error belongs to.
    for (key, value) in &table {
        let alone = Table::from_iter([(key.clone(), value.clone())]);
        alone.try_into::<T>().map_err(|error| (format!("{name}.{key}"), error.message().to_string()))?;
    }
    table.try_into().map_err(|error| (name.into(), error.message().to_string()))
}

pub(super) fn within<T: Copy + PartialOrd + Display>(
    key: &str,
    value: T,
    range: &RangeInclusive<T>,
) -> Result<(), Refusal> {
    if range.contains(&value) {
        return Ok(());
    }
    Err((key.into(), format!("must be {} to {}, not {value}", range.start(), range.end())))
}
