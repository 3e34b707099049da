//! The settings and events of a random scenario. They can be removed individually for shrinking, and written out as a
//! scenario file.

use std::fmt;

use crate::{Scenario, ScenarioError};

/// The conditions of one network, and the events in it.
#[derive(Clone, Debug, PartialEq)]
pub struct Conditions {
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) seconds: u64,
    pub(super) preset: &'static str,
    pub(super) latency: String,
    /// Whether the nodes have a keyring.
    pub(super) is_sealed: bool,
    /// Whether the faults stay.
    pub(super) is_lasting: bool,
    /// Keys and values of these sections of the scenario file.
    pub(super) network: Vec<(&'static str, String)>,
    pub(super) driver: Vec<(&'static str, String)>,
    pub(super) join: Vec<(&'static str, String)>,
    pub(super) config: Vec<(&'static str, String)>,
    pub(super) member: Vec<(&'static str, String)>,
    pub(super) events: Vec<Event>,
}

/// An event at a second of the run.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Event {
    pub(super) at: u64,
    pub(super) what: String,
}

impl Conditions {
    pub(super) fn new(seed: u64, nodes: usize, preset: &'static str, latency: String) -> Self {
        let [network, driver, join, config, member] = Default::default();
        Self {
            seed,
            nodes,
            seconds: 0,
            preset,
            latency,
            is_sealed: false,
            is_lasting: false,
            network,
            driver,
            join,
            config,
            member,
            events: Vec::new(),
        }
    }

    /// Returns the field of a `restart` event that restarts the clocks of plain nodes at zero, for every other seed.
    pub(super) fn restart_clock(&self) -> &'static str {
        if self.seed % 2 == 1 && self.member.is_empty() { ", reset_clock = true" } else { "" }
    }

    /// The seed from which the conditions were drawn. Their scenario reproduces a result with the same seed.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the scenario that the conditions describe.
    ///
    /// # Errors
    /// Never fails for conditions that were drawn.
    pub fn scenario(&self) -> Result<Scenario, ScenarioError> {
        Scenario::parse(&self.to_string(), &format!("weather-{}.toml", self.seed))
    }
}

/// Writes the scenario file.
impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, seconds, preset, latency, .. } = self;
        writeln!(f, "name = \"weather-{seed}\"\nnodes = {nodes}\nduration = \"{seconds}s\"\npreset = \"{preset}\"")?;
        if self.is_lasting {
            writeln!(f, "lasting = true")?;
        }
        if self.is_sealed {
            writeln!(f, "keyring = [1]")?;
        }
        let network = [("latency", latency.clone())];
        let network = network.iter().chain(&self.network);
        for (table, entries) in [
            ("config", self.config.iter().collect::<Vec<_>>()),
            ("network", network.collect()),
            ("driver", self.driver.iter().collect()),
            ("join", self.join.iter().collect()),
            ("member", self.member.iter().collect()),
        ] {
            if !entries.is_empty() {
                writeln!(f, "\n[{table}]")?;
            }
            for (key, value) in entries {
                let quote = if table == "config" { "\"" } else { "" };
                writeln!(f, "{quote}{key}{quote} = {value}")?;
            }
        }
        for Event { at, what } in &self.events {
            writeln!(f, "\n[[event]]\nat = \"{at}s\"\n{what}")?;
        }
        Ok(())
    }
}
