//! Errors in scenarios, each with its location.

use std::fmt;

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

/// Returns a text such as `, did you mean ...` if one of `known` is similar to `written`, otherwise nothing.
pub(crate) fn suggestion<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> String {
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
