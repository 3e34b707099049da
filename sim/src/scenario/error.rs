//! Errors in scenarios, each with its location.

use std::fmt;

pub(super) use gossip_member::internal::overlay::suggestion;

/// A mistake in a scenario, and its location. It is always a usage error: nothing has run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioError {
    pub(crate) file: String,
    pub(crate) origin: Origin,
    pub(crate) key: String,
    pub(crate) problem: String,
}

/// Location of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// A line of the file, counted from 1.
    Line(usize),
    /// An override from outside the file.
    Set,
}

impl ScenarioError {
    /// The line of the file, counted from 1. `None` for a value that overrides the file.
    pub fn line(&self) -> Option<usize> {
        match self.origin {
            Origin::Line(line) => Some(line),
            Origin::Set => None,
        }
    }

    /// The dotted path of the faulty key. Empty if the text is not valid TOML.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Description of the problem.
    pub fn problem(&self) -> &str {
        &self.problem
    }
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin {
            Origin::Line(line) => write!(f, "{}:{line}: ", self.file)?,
            Origin::Set => write!(f, "{}, set over it: ", self.file)?,
        }
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.problem)
    }
}

impl std::error::Error for ScenarioError {}
