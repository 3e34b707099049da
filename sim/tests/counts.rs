//! Compares the anomalies counted in random histories with the tables in `counts.md`.
//!
//! The seeds are fixed, but any change to the protocols reshuffles their random choices. So a count may differ from
//! the table by its [`noise`]. A count of zero has no noise.

use std::fs;

const COUNTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/counts.md");
/// Starts the part of the page that lists the counts which may exceed those of the last release.
const ACCEPTED_HEADING: &str = "## Accepted increases";

#[derive(Debug, PartialEq)]
enum Verdict {
    Passed,
    /// The table has no row for the count.
    Unlisted,
    /// The count is higher than in the last release, and that is not an accepted increase.
    Worse,
    /// The table's current figure no longer describes the code.
    Outdated,
}

/// The standard deviation of a count of rare, independent events.
fn noise(count: u64) -> u64 {
    count.isqrt()
}

/// Returns the cells that follow `name` in the table row that starts with it.
fn row<'a>(page: &'a str, name: &str) -> Option<Vec<&'a str>> {
    page.lines().find_map(|line| {
        let mut cells = line.strip_prefix('|')?.split('|').map(|cell| cell.trim().trim_matches('`'));
        (cells.next()? == name).then(|| cells.collect())
    })
}

/// Parses a number that may have spaces between groups of digits.
fn number(cell: &str) -> Option<u64> {
    cell.replace(' ', "").parse().ok()
}

/// Takes the text of [`COUNTS`] before and after [`ACCEPTED_HEADING`].
fn judge(table: &str, increases: &str, name: &str, count: u64) -> Verdict {
    let figures = row(table, name).and_then(|cells| Some((number(cells.get(1)?)?, number(cells.get(2)?)?)));
    let Some((released, current)) = figures else { return Verdict::Unlisted };
    let accepted = row(increases, name).and_then(|cells| number(cells.get(1)?));
    let limit = released.max(accepted.unwrap_or(0));

    if count > limit + noise(limit) {
        Verdict::Worse
    } else if count.abs_diff(current) > noise(current) {
        Verdict::Outdated
    } else {
        Verdict::Passed
    }
}

/// Prints the counts, and fails if one has risen since the last release or differs from the published figure.
pub(crate) fn check(counts: &[(&str, u64)]) {
    let page = fs::read_to_string(COUNTS).unwrap();
    let (table, increases) = page.split_once(ACCEPTED_HEADING).expect("the page has the heading");

    let mut failures = Vec::new();
    for &(name, count) in counts {
        let verdict = judge(table, increases, name, count);
        println!("{name:<44} {count:>8}  {verdict:?}");
        if verdict != Verdict::Passed {
            failures.push(format!("{name} = {count}: {verdict:?}"));
        }
    }
    assert!(
        failures.is_empty(),
        "{}\nUpdate the table in {COUNTS}. A rise also needs a row under `{ACCEPTED_HEADING}`.",
        failures.join("\n")
    );
}

#[test]
fn a_count_may_rise_only_as_far_as_the_manual_accepts() {
    let table = "| `returns` | Meaning. | 100 | 144 |\n| `losses` | Meaning. | 0 | 0 |";
    let accepted = "| `returns` | 0.1.8 | `144` | Reason. |";
    assert_eq!(judge(table, "", "returns", 144), Verdict::Worse);
    assert_eq!(judge(table, accepted, "returns", 156), Verdict::Passed);
    assert_eq!(judge(table, accepted, "returns", 157), Verdict::Worse);
    assert_eq!(judge(table, accepted, "losses", 0), Verdict::Passed);
    assert_eq!(judge(table, accepted, "losses", 1), Verdict::Worse);
    assert_eq!(judge(table, accepted, "starts", 0), Verdict::Unlisted);
}

#[test]
fn losing_an_improvement_fails_although_the_release_was_worse() {
    let table = "| `returns` | Meaning. | 1 000 | 400 |";
    assert_eq!(judge(table, "", "returns", 420), Verdict::Passed);
    assert_eq!(judge(table, "", "returns", 421), Verdict::Outdated);
    assert_eq!(judge(table, "", "returns", 379), Verdict::Outdated);
}
