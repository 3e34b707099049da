//! Decides whether an outcome has become worse, and whether `README.md` accepts that.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;

pub(super) type Outcomes = BTreeMap<String, Outcome>;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    /// A value that programs may depend on, so any change is worse.
    Exact(String),
    /// A number of successes. Fewer is worse.
    Count(usize),
    /// A size. It is worse if it grows by more than a quarter plus 100 kB, which allows for varying metadata.
    Kilobytes(usize),
    /// JSON fields, or the classes that catch an exception. Losing one is worse.
    Names(BTreeSet<String>),
}

impl Outcome {
    /// If this is worse than `other`, returns the value that `README.md` would have to list.
    fn regression_from(&self, other: &Self) -> Option<String> {
        let is_worse = match (other, self) {
            (Self::Exact(old), Self::Exact(new)) => new != old,
            (Self::Count(old), Self::Count(new)) => new < old,
            (Self::Kilobytes(old), Self::Kilobytes(new)) => *new > old + old / 4 + 100,
            (Self::Names(old), Self::Names(new)) => {
                return (!new.is_superset(old)).then(|| format!("without {}", join(old.difference(new))));
            }
            _ => true,
        };
        is_worse.then(|| self.to_string())
    }

    /// Whether `listed` is a count or size, and this one is no worse.
    fn is_within(&self, listed: &str) -> bool {
        let bound = match (self, listed.trim_end_matches(" kB").parse()) {
            (Self::Count(_), Ok(count)) => Self::Count(count),
            (Self::Kilobytes(_), Ok(size)) => Self::Kilobytes(size),
            _ => return false,
        };
        self.regression_from(&bound).is_none()
    }
}

fn join<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(" ")
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(value) => f.write_str(value),
            Self::Count(count) => write!(f, "{count}"),
            Self::Kilobytes(size) => write!(f, "{size} kB"),
            Self::Names(names) if names.len() > 3 => write!(f, "{} names", names.len()),
            Self::Names(names) => f.write_str(&join(names.iter())),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    Same,
    Better,
    Accepted,
    Worse(String),
}

impl Verdict {
    pub(super) fn of(old: &Outcome, new: &Outcome, accepted: Option<&str>) -> Self {
        match new.regression_from(old) {
            Some(value) if accepted.is_some_and(|listed| listed == value || new.is_within(listed)) => Self::Accepted,
            Some(value) => Self::Worse(value),
            None if old.regression_from(new).is_some() => Self::Better,
            None => Self::Same,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Same => f.write_str("same"),
            Self::Better => f.write_str("better"),
            Self::Accepted => f.write_str("accepted"),
            Self::Worse(value) => write!(f, "WORSE: `{value}`"),
        }
    }
}

/// Finds the table row `| OUTCOME | RELEASE, ... | VALUE | REASON |`, and returns its value.
pub(super) fn accepted_value<'a>(page: &'a str, outcome: &str, release: &str) -> Option<&'a str> {
    page.lines().find_map(|line| {
        let cells: Vec<_> = line.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let ["", name, releases, value, _reason, ""] = cells[..] else { return None };
        (name == outcome && releases.split(", ").any(|listed| listed == release)).then_some(value)
    })
}

#[test]
fn a_listed_difference_covers_only_its_outcome_release_and_value() {
    let page = "| `jobs.done` | 0.1.3, 0.1.4 | `6` | A reason. |";
    let verdict = |name, release, count| {
        Verdict::of(&Outcome::Count(8), &Outcome::Count(count), accepted_value(page, name, release))
    };
    assert_eq!(verdict("jobs.done", "0.1.4", 6), Verdict::Accepted);
    assert_eq!(verdict("jobs.done", "0.1.4", 7), Verdict::Accepted);
    assert_eq!(verdict("jobs.done", "0.1.4", 5), Verdict::Worse("5".into()));
    assert_eq!(verdict("jobs.done", "0.1.5", 6), Verdict::Worse("6".into()));
    assert_eq!(verdict("jobs", "0.1.4", 6), Verdict::Worse("6".into()));
}

#[test]
fn an_exception_may_become_more_specific_but_not_less() {
    let general = Outcome::Names(["Error".into()].into());
    let specific = Outcome::Names(["Error".into(), "NotFound".into()].into());
    assert_eq!(Verdict::of(&general, &specific, None), Verdict::Better);
    assert_eq!(Verdict::of(&specific, &general, None), Verdict::Worse("without NotFound".into()));
}
