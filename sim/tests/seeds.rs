//! Selects the seeds of randomised tests. The tests of other crates include this file with `#[path]`, so that they do
//! not have to depend on the simulator.

use std::ops::RangeInclusive;

/// Returns the seeds in `GOSSIP_SEEDS`, or `default` if that variable is not set.
///
/// The format is that of `gossip sim run --seeds`: one seed such as `7`, or an inclusive range such as `1..200`.
pub(crate) fn seeds(default: RangeInclusive<u64>) -> RangeInclusive<u64> {
    let Some(text) = std::env::var_os("GOSSIP_SEEDS") else { return default };
    let seeds = text.to_str().and_then(parse);
    seeds.unwrap_or_else(|| panic!("GOSSIP_SEEDS is {text:?}: expected a seed such as 7, or a range such as 1..200"))
}

/// Rejects an empty range, because a test would pass without running.
fn parse(text: &str) -> Option<RangeInclusive<u64>> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let seeds = first.parse().ok()?..=last.parse().ok()?;
    (!seeds.is_empty()).then_some(seeds)
}

#[test]
fn a_number_is_one_seed_and_a_range_includes_both_ends() {
    assert_eq!(parse("7"), Some(7..=7));
    assert_eq!(parse("0..300"), Some(0..=300));
}

#[test]
fn empty_and_malformed_ranges_are_rejected() {
    for text in ["", "9..7", "1..", "..5", "1..=5", "-1", "1,2"] {
        assert_eq!(parse(text), None, "{text}");
    }
}
