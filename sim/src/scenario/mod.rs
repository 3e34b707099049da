//! Scenarios describe faults and load as data, in strictly parsed TOML files.

mod document;
mod error;
pub(crate) mod lasting;
pub(crate) mod lifecycle;
mod read;
mod read_event;
mod read_fault;
mod read_member;
mod read_obstacle;
mod reader;
mod shorten;
pub(crate) mod spec;
mod units;

use std::time::Duration;

use document::Document;
pub use error::ScenarioError;
pub(crate) use spec::Spec;

/// A cluster, its network, and the events of a run.
///
/// ```
/// use gossip_sim::Scenario;
/// let text = r#"
///     name = "two"
///     nodes = 2
///     duration = "10s"
///     [network]
///     latency = { fixed = "10ms" }
/// "#;
/// let mut scenario = Scenario::parse(text, "two.toml")?;
/// scenario.set("network.loss", "0.1")?;
/// let error = scenario.set("network.latncy", "5ms").unwrap_err();
/// assert!(error.to_string().contains("did you mean `latency`"));
/// # Ok::<(), gossip_sim::ScenarioError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Scenario {
    document: Document,
    pub(crate) spec: Spec,
}

impl Scenario {
    /// Parses a scenario. `file` is the name shown in error messages.
    ///
    /// # Errors
    /// Fails on anything unknown, impossible, contradictory or not supported. The error names line and key.
    pub fn parse(text: &str, file: &str) -> Result<Self, ScenarioError> {
        let document = Document::parse(text, file)?;
        let spec = read::read(&document)?;
        Ok(Self { document, spec })
    }

    /// Overrides one value of the file, as in `--set network.loss=0.1`. `path` is a dotted TOML key. A number in it
    /// indexes an array (`event.0.at`). Keys with dots are quoted (`config."membership.fanout"`, though
    /// `config.membership.fanout` works too). `value` is TOML, or a string without quotes.
    ///
    /// # Errors
    /// Fails like [`Scenario::parse`]. The scenario is then unchanged.
    pub fn set(&mut self, path: &str, value: &str) -> Result<(), ScenarioError> {
        self.set_all([(path, value)])
    }

    /// Overrides several values at once, for changes valid only together, such as fewer nodes and other contacts.
    ///
    /// # Errors
    /// Fails like [`Scenario::parse`]. The scenario is then unchanged.
    pub fn set_all<'a>(&mut self, values: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<(), ScenarioError> {
        let mut document = self.document.clone();
        for (path, value) in values {
            document.set(path, value)?;
        }
        self.spec = read::read(&document)?;
        self.document = document;
        Ok(())
    }

    /// Returns a small version of the scenario, with at most 32 nodes and 60 virtual seconds, as a quick check that it
    /// runs. Its metrics say nothing about those of the original.
    #[must_use]
    pub fn shortened(&self) -> Self {
        Self { document: self.document.clone(), spec: shorten::shortened(&self.spec) }
    }

    /// Returns the scenario with nodes that lack these safeguards.
    #[cfg(feature = "ablation")]
    #[must_use]
    pub fn without(&self, safeguards: &'static [gossip_core::internal::Safeguard]) -> Self {
        let mut ablated = self.clone();
        ablated.spec.config.without = safeguards;
        ablated
    }

    /// The scenario's name.
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Number of nodes at the beginning, without those that churn adds.
    pub fn nodes(&self) -> usize {
        self.spec.nodes
    }

    /// Whether the scenario has a `[member]` section, and therefore runs full members.
    pub fn has_members(&self) -> bool {
        self.spec.member.is_some()
    }

    /// Whether the scenario sets `lasting`: faults may be permanent, and only the healthy nodes are checked.
    pub fn is_lasting(&self) -> bool {
        self.spec.is_lasting
    }

    /// Duration of a run, in virtual time.
    pub fn duration(&self) -> Duration {
        self.spec.duration
    }
}
