//! Overlays for [`Config`]: sets any field by its path, on top of a preset.

use std::fmt;

use gossip_core::Config;
use gossip_member::internal::overlay::{self, BadKey};
use toml::Table;

/// A configuration key that could not be set to the given value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverlayError {
    key: String,
    problem: String,
}

impl OverlayError {
    /// The dotted path of the key, such as `membership.probe_interval`.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Description of the problem.
    pub fn problem(&self) -> &str {
        &self.problem
    }
}

impl fmt::Display for OverlayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.problem)
    }
}

impl std::error::Error for OverlayError {}

/// Returns `base` with the fields in `table` changed. Fields are named by nested tables, by quoted dotted keys, or by
/// both: `membership = { fanout = 3 }` means the same as `"membership.fanout" = 3`.
///
/// # Errors
/// Fails on unknown keys, wrong types or units, and values that no node can run with. The error names the key.
///
/// ```
/// use gossip_core::Config;
/// let table = toml::from_str(r#""membership.fanout" = 3"#)?;
/// let config = gossip_sim::config::overlay(&Config::lan(), &table)?;
/// assert_eq!(config.membership.fanout, 3);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn overlay(base: &Config, table: &Table) -> Result<Config, OverlayError> {
    overlay::overlay(base, table).map_err(|BadKey { key, problem }| OverlayError { key, problem })
}

/// Lists the dotted paths of all fields of a configuration.
pub fn paths(config: &Config) -> Vec<String> {
    overlay::paths(config)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn over_lan(text: &str) -> Result<Config, OverlayError> {
        overlay(&Config::lan(), &toml::from_str(text).unwrap())
    }

    #[test]
    fn nothing_changes_nothing() {
        for preset in ["local", "lan", "wan"] {
            let base = Config::preset(preset).unwrap();
            assert_eq!(overlay(&base, &Table::new()), Ok(base), "{preset}");
        }
    }

    #[test]
    fn nested_and_dotted_keys_mean_the_same() {
        let dotted = over_lan("\"membership.suspicion.observers\" = 5\n\"membership.probe_interval\" = \"2s\"");
        let nested = over_lan("[membership]\nprobe_interval = \"2s\"\nsuspicion.observers = 5");
        assert_eq!(dotted, nested);
        let config = dotted.unwrap();
        assert_eq!(config.membership.probe_interval, Duration::from_secs(2));
        assert_eq!(config.membership.suspicion.observers, 5);
    }

    #[test]
    fn an_unknown_key_is_named_with_a_suggestion() {
        let error = over_lan("\"membership.probe_intervall\" = \"2s\"").unwrap_err();
        assert_eq!(
            error.to_string(),
            "membership.probe_intervall: unknown key, did you mean `membership.probe_interval`?"
        );
        assert_eq!(over_lan("nonsense = { at = 1 }").unwrap_err().key(), "nonsense.at");
    }

    #[test]
    fn a_table_where_a_value_belongs_and_the_reverse_are_errors() {
        assert!(over_lan("membership = 3").unwrap_err().problem().contains("table"));
        assert_eq!(over_lan("\"membership.fanout.x\" = 3").unwrap_err().key(), "membership.fanout.x");
    }

    #[test]
    fn a_value_that_does_not_fit_is_named() {
        let error = over_lan("\"kv.push_interval\" = \"5 parsecs\"").unwrap_err();
        assert_eq!(error.key(), "kv.push_interval");
        assert!(error.problem().contains("no duration"), "{error}");
        assert_eq!(over_lan("\"membership.fanout\" = -1").unwrap_err().key(), "membership.fanout");
        assert_eq!(over_lan("\"membership.fanout\" = 99").unwrap_err().key(), "membership.fanout");
    }
}
