//! Overrides fields of a [`Config`] by their TOML paths, for the agent's configuration file and simulator scenarios.
//!
//! This module is not public API. Use `gossip_sim::config` instead.

use std::collections::BTreeMap;

use gossip_core::Config;
use toml::{Table, Value};

/// A key that could not be set to the given value.
#[derive(Debug)]
pub struct BadKey {
    /// The dotted path of the key.
    pub key: String,
    /// Description of the problem.
    pub problem: String,
}

/// Returns `base` with the fields in `table` changed.
pub fn overlay(base: &Config, table: &Table) -> Result<Config, BadKey> {
    let mut merged = as_table(base)?;
    let mut config = base.clone();
    let mut leaves = Vec::new();
    collect(table, "", &mut leaves);
    // Fields are set one at a time, so that an error can only belong to the current key.
    for (key, value) in leaves {
        put(&mut merged, &key, value.clone()).map_err(|()| unknown(base, &key))?;
        config = merged.clone().try_into().map_err(|error: toml::de::Error| {
            if error.message().starts_with("unknown field") {
                return unknown(base, &key);
            }
            BadKey { key: key.clone(), problem: format!("{value} is not a valid value: {}", error.message()) }
        })?;
    }
    config
        .validate()
        .map_err(|error| BadKey { key: error.field.to_owned(), problem: format!("must {}", error.must) })?;
    Ok(config)
}

/// Lists the dotted paths of all fields of a configuration.
pub fn paths(config: &Config) -> Vec<String> {
    let mut leaves = Vec::new();
    if let Ok(table) = as_table(config) {
        collect(&table, "", &mut leaves);
    }
    leaves.into_iter().map(|(key, _)| key).collect()
}

/// Returns the value of each field by its dotted path.
pub fn values(config: &Config) -> BTreeMap<String, Value> {
    let mut leaves = Vec::new();
    if let Ok(table) = as_table(config) {
        collect(&table, "", &mut leaves);
    }
    leaves.into_iter().collect()
}

fn as_table(config: &Config) -> Result<Table, BadKey> {
    // Fails on values that TOML cannot represent, such as integers above `i64::MAX`. No file can hold them either.
    Table::try_from(config).map_err(|error| BadKey { key: String::new(), problem: error.to_string() })
}

fn collect(table: &Table, prefix: &str, leaves: &mut Vec<(String, Value)>) {
    for (key, value) in table {
        let path = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        match value {
            Value::Table(inner) => collect(inner, &path, leaves),
            leaf => leaves.push((path, leaf.clone())),
        }
    }
}

/// Sets the value at a path. Fails if the path ends at a table or passes through a non-table value.
fn put(table: &mut Table, path: &str, value: Value) -> Result<(), ()> {
    match path.split_once('.') {
        None if table.get(path).is_some_and(Value::is_table) => Err(()),
        None => {
            table.insert(path.to_owned(), value);
            Ok(())
        }
        Some((head, rest)) => match table.get_mut(head) {
            Some(Value::Table(inner)) => put(inner, rest, value),
            _ => Err(()),
        },
    }
}

fn unknown(base: &Config, key: &str) -> BadKey {
    let known = paths(base);
    let inner = format!("{key}.");
    let problem = if known.iter().any(|path| path.starts_with(&inner)) {
        "is a table of keys, not a value".to_owned()
    } else {
        format!("unknown key{}", suggestion(key, known.iter().map(String::as_str)))
    };
    BadKey { key: key.to_owned(), problem }
}

/// Returns a text such as `, did you mean ...` if one of `known` is similar to `written`, otherwise nothing.
pub fn suggestion<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let closest = known.into_iter().map(|name| (strsim::osa_distance(written, name), name)).min();
    match closest {
        Some((distance, name)) if distance <= 1 + written.len().max(name.len()) / 4 => {
            format!(", did you mean `{name}`?")
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_of_the_fingers_is_recognised() {
        assert_eq!(suggestion("latncy", ["loss", "latency"]), ", did you mean `latency`?");
        assert_eq!(suggestion("lsos", ["loss", "latency"]), ", did you mean `loss`?");
    }

    #[test]
    fn a_word_of_another_world_gets_no_suggestion() {
        assert_eq!(suggestion("colour", ["loss", "latency"]), "");
    }
}
