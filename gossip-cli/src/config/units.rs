//! Rewrites the sizes in the tables `[agent]` and `[tasks]` into integers.

use gossip_cli_common::size;
use toml::{Table, Value};

use super::table::Refusal;

/// Rewrites the values of the table with this name.
pub(super) fn normalise(name: &str, table: &mut Table) -> Result<(), Refusal> {
    for (key, value) in table.iter_mut() {
        let Value::String(text) = &*value else { continue };
        let bytes = if key.ends_with("_bytes_per_second") {
            size::parse_rate(text)
        } else if key.ends_with("_bytes") || key == "max_payload" {
            size::parse(text)
        } else {
            continue;
        };

        let refusal = |problem| (format!("{name}.{key}"), problem);
        let bytes = bytes.map_err(|hint| refusal(format!("{text:?} is not a valid size: {hint}")))?;
        let bytes = i64::try_from(bytes).map_err(|_| refusal(format!("{text:?} is too large")))?;
        *value = Value::Integer(bytes);
    }
    Ok(())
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
