//! Differences between two configurations, and whether a running agent can apply them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Key whose value differs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Change {
    /// Dotted path of the key.
    pub(crate) key: String,
    /// Value in effect, or null without one.
    pub(crate) from: Value,
    /// New value, or null without one.
    pub(crate) to: Value,
}

impl Change {
    /// The change of a file whose content is secret, or too long for the log.
    pub(crate) fn of_file(key: &str) -> Self {
        Self { key: key.into(), from: "the previous content".into(), to: "the new content".into() }
    }

    /// Returns true for settings of the agent, which it applies while it runs. Some of them matter only at the
    /// start. A node keeps the configuration that it was created with, so changes of all other settings need a restart.
    pub(crate) fn is_reloadable(&self) -> bool {
        self.key.starts_with("agent.")
            && !matches!(
                self.key.as_str(),
                "agent.on_event_history" | "agent.committee" | "agent.log_format" | "agent.bind" | "agent.advertise"
            )
    }
}

/// Returns the keys whose values differ between two configurations, sorted.
pub(crate) fn changes(from: &Value, to: &Value) -> Vec<Change> {
    let (from, to) = (leaves(from), leaves(to));
    let value = |leaves: &BTreeMap<String, Value>, key: &str| leaves.get(key).cloned().unwrap_or_default();
    let keys: BTreeSet<&String> = from.keys().chain(to.keys()).collect();
    keys.into_iter()
        .map(|key| Change { key: key.clone(), from: value(&from, key), to: value(&to, key) })
        .filter(|change| change.from != change.to)
        .collect()
}

/// Returns the values by their dotted paths. A list counts as one value.
fn leaves(document: &Value) -> BTreeMap<String, Value> {
    fn collect(prefix: &str, value: &Value, to: &mut BTreeMap<String, Value>) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    let path = if prefix.is_empty() { name.clone() } else { format!("{prefix}.{name}") };
                    collect(&path, value, to);
                }
            }
            leaf => {
                to.insert(prefix.to_string(), leaf.clone());
            }
        }
    }
    let mut found = BTreeMap::new();
    collect("", document, &mut found);
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_differs_is_named_with_both_values() {
        let from = json!({ "kv": { "fanout": 3, "enabled": true }, "agent": { "tags": { "a": "1" }, "log": "info" } });
        let to = json!({ "kv": { "fanout": 4, "enabled": true }, "agent": { "tags": { "b": "2" }, "log": "info" } });
        let change = |key: &str, from, to| Change { key: key.to_string(), from, to };
        assert_eq!(
            changes(&from, &to),
            [
                change("agent.tags.a", json!("1"), Value::Null),
                change("agent.tags.b", Value::Null, json!("2")),
                change("kv.fanout", json!(3), json!(4)),
            ]
        );
    }

    #[test]
    fn the_agents_own_table_needs_no_restart_and_the_nodes_fields_do() {
        let reloadable = |key: &str| Change { key: key.into(), from: Value::Null, to: Value::Null }.is_reloadable();
        assert!(reloadable("agent.log") && reloadable("agent.tags.role"));
        assert!(!reloadable("agent.on_event_history") && !reloadable("cluster") && !reloadable("kv.fanout"));
    }
}
