//! Deserialises a [`Config`] for the agent and the simulator, with errors that name the key and suggest a spelling.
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

/// Deserialises and validates a configuration. Keys may be nested, or quoted with dots as in `"kv.fanout"`.
pub fn read(table: &Table) -> Result<Config, BadKey> {
    let mut document = Table::new();
    if let Some(preset) = table.get("preset") {
        set(&mut document, "preset", preset)?;
    }
    apply(document, leaves(table).into_iter().filter(|(key, _)| key != "preset"))
}

/// Like [`read`], but starts from `base` instead of a preset.
pub fn overlay(base: &Config, table: &Table) -> Result<Config, BadKey> {
    apply(as_table(base)?, leaves(table))
}

fn apply(mut document: Table, settings: impl IntoIterator<Item = (String, Value)>) -> Result<Config, BadKey> {
    let known = paths(&Config::default());
    for (key, value) in settings {
        if !known.contains(&key) {
            return Err(unknown(&known, &key));
        }
        set(&mut document, &key, &value)?;
    }

    let config = document.try_into::<Config>();
    let config = config.map_err(|error| BadKey { key: String::new(), problem: error.message().to_owned() })?;
    config
        .validate()
        .map_err(|error| BadKey { key: error.field.to_owned(), problem: format!("must {}", error.must) })?;
    Ok(config)
}

/// Adds a setting to a document. It is deserialised alone first, so that an error can only belong to its key.
fn set(document: &mut Table, key: &str, value: &Value) -> Result<(), BadKey> {
    let mut alone = Table::new();
    put(&mut alone, key, value.clone());
    alone
        .try_into::<Config>()
        .map_err(|error| BadKey { key: key.to_owned(), problem: describe(value, error.message()) })?;
    put(document, key, value.clone());
    Ok(())
}

/// Describes an invalid value. Serde's own messages already quote it, so only their expectation is kept.
fn describe(value: &Value, message: &str) -> String {
    match message.rsplit_once(", expected ") {
        Some((_, expected)) if message.starts_with("invalid ") => format!("must be {expected}, not {value}"),
        _ => format!("{value} is not a valid value: {message}"),
    }
}

/// Lists the dotted paths of all fields of a configuration.
pub fn paths(config: &Config) -> Vec<String> {
    // TOML omits a field that is unset.
    let mut complete = config.clone();
    complete.transport.stream.get_or_insert(0);
    leaves(&as_table(&complete).unwrap_or_default()).into_iter().map(|(key, _)| key).collect()
}

/// Returns the value of each field that is set, by its dotted path.
pub fn values(config: &Config) -> BTreeMap<String, Value> {
    leaves(&as_table(config).unwrap_or_default()).into_iter().collect()
}

fn as_table(config: &Config) -> Result<Table, BadKey> {
    // Fails on values that TOML cannot represent, such as integers above `i64::MAX`. No file can hold them either.
    Table::try_from(config).map_err(|error| BadKey { key: String::new(), problem: error.to_string() })
}

/// Returns the values in a table and its subtables, with their dotted paths.
fn leaves(table: &Table) -> Vec<(String, Value)> {
    let mut found = Vec::new();
    for (key, value) in table {
        match value {
            Value::Table(inner) => {
                found.extend(leaves(inner).into_iter().map(|(path, leaf)| (format!("{key}.{path}"), leaf)));
            }
            leaf => found.push((key.clone(), leaf.clone())),
        }
    }
    found
}

/// Sets the value at the path of a known setting, and creates the tables that lead to it.
fn put(table: &mut Table, path: &str, value: Value) {
    let Some((head, rest)) = path.split_once('.') else {
        table.insert(path.to_owned(), value);
        return;
    };
    if let Value::Table(inner) = table.entry(head).or_insert_with(|| Table::new().into()) {
        put(inner, rest, value);
    }
}

fn unknown(known: &[String], key: &str) -> BadKey {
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
