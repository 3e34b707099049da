//! The committee that `--committee` or `agent.committee` declares.

use std::convert::Infallible;
use std::str::FromStr;

use gossip_committee::MAX_SEATS;
use gossip_member::{Declared, Growth};
use serde::{Deserialize, Serialize};

use crate::exit::Failure;
use crate::profile;

/// The warning for a committee of two seats.
pub(crate) const TWO_SEATS: &str =
    "a committee of 2 becomes unavailable if either member fails; 3 members tolerate one failure";

/// A number of seats, or the names of their members. No names mean that nothing is declared.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(untagged, expecting = "expected a number of seats, or a list of names")]
pub(crate) enum DeclaredCommittee {
    Size(usize),
    Names(Vec<String>),
}

impl DeclaredCommittee {
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if self.get().is_some_and(|declared| !declared.is_valid()) {
            return Err(Failure::input(format!(
                "a committee must have 1 to {MAX_SEATS} members, with no duplicate names"
            )));
        }
        let Self::Names(names) = self else { return Ok(()) };
        names.iter().try_for_each(|name| profile::check_name(name))
    }

    pub(crate) fn warn_if_fragile(&self) {
        let size = match self {
            Self::Size(size) => *size,
            Self::Names(names) => names.len(),
        };
        if size == 2 {
            tracing::warn!("{TWO_SEATS}");
        }
    }

    pub(crate) fn get(&self) -> Option<Declared> {
        match self {
            Self::Size(size) => Some(Declared::Size(Growth { size: *size, tags: [].into() })),
            Self::Names(names) => (!names.is_empty()).then(|| Declared::Names(names.clone())),
        }
    }
}

impl FromStr for DeclaredCommittee {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        let items = crate::list::items(text);
        let names = || items.iter().copied().map(String::from).collect();
        Ok(items.join(",").parse().map_or_else(|_| Self::Names(names()), Self::Size))
    }
}
