//! Rewrites the sizes and durations of a file into the plain forms that the libraries read.

use gossip_cli_common::{duration, size};
use gossip_core::Config;
use gossip_core::config::parse_duration;
use gossip_member::overlay;
use toml::{Table, Value};

use super::table::Refusal;

/// The settings in bytes whose names do not say so.
const SIZES: [&str; 7] = [
    "direct.max_payload",
    "extra.memory",
    "kv.max_value",
    "membership.max_metadata",
    "tasks.max_payload",
    "transport.datagram_mtu",
    "transport.stream",
];

/// Rewrites the values of a table. `prefix` is its dotted path with a final dot, or empty for the whole file.
pub(super) fn normalise(table: &mut Table, prefix: &str) -> Result<(), Refusal> {
    for (key, value) in table.iter_mut() {
        let path = format!("{prefix}{key}");
        match value {
            // Users choose the keys of tags.
            Value::Table(inner) if path != "agent.tags" => normalise(inner, &format!("{path}."))?,
            Value::String(text) => match plain(&path, text) {
                Ok(Some(rewritten)) => *value = rewritten,
                Ok(None) => {}
                Err(problem) => return Err((path, problem)),
            },
            _ => {}
        }
    }
    Ok(())
}

/// Returns `None` for a text that stays as it is.
fn plain(path: &str, text: &str) -> Result<Option<Value>, String> {
    let bytes = if path.ends_with("_bytes_per_second") {
        size::parse_rate(text)
    } else if path.ends_with("_bytes") || SIZES.contains(&path) {
        size::parse(text)
    } else {
        let micros = duration::parse_micros(text).filter(|micros| u64::try_from(*micros).is_ok() && is_duration(path));
        return Ok(micros.map(|micros| Value::String(format!("{micros}us"))));
    };
    let bytes = bytes.map_err(|hint| format!("{text:?} is not a valid size: {hint}"))?;
    let bytes = i64::try_from(bytes).map_err(|_| format!("{text:?} is too large"))?;
    Ok(Some(Value::Integer(bytes)))
}

/// Whether the default of a node's setting is a duration.
fn is_duration(path: &str) -> bool {
    let defaults = overlay::values(&Config::default());
    defaults.get(path).and_then(Value::as_str).and_then(parse_duration).is_some()
}

#[cfg(test)]
mod tests {
    use crate::config::parse;

    #[test]
    fn a_value_with_a_unit_equals_its_plain_form() {
        for (key, typed, plain) in [
            ("extra.memory", "64MB", "64000000"),
            ("transport.stream", "32 KiB", "32768"),
            ("tasks.max_bytes", "1GB", "1000000000"),
            ("agent.relay_bytes_per_second", "1MB/s", "1000000"),
            ("agent.drain_seconds", "5min", "300"),
            ("membership.probe_interval", "1.5s", "'1500ms'"),
            ("kv.tombstone_ttl", "1 day 12 hours", "'36h'"),
        ] {
            assert_eq!(parse(&format!("{key} = '{typed}'")).unwrap(), parse(&format!("{key} = {plain}")).unwrap());
        }
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        let file = parse("cluster = '5min'\nagent.tags.disk_bytes = '1TB'").unwrap();
        assert_eq!(serde_json::to_value(&file).unwrap()["cluster"], "5min");
        assert_eq!(file.agent.tags["disk_bytes"], "1TB");
    }

    #[test]
    fn a_wrong_size_is_refused_with_its_line() {
        let problem = parse("[extra]\nmemory = 'much'").unwrap_err();
        assert!(problem.line == Some(2) && problem.message.contains("64MB"), "{problem:?}");
    }
}
