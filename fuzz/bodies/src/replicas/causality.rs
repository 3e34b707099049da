//! Compares the causal context with a bitmap of counters, and checks the promises of the hybrid logical clock.

use gossip_crdt::{Clock, ClockSkew, Context, Dot, Stamp};

use super::laws::check_encoding;
use crate::input::Input;

const WRITERS: usize = 3;
/// The number of consecutive counters that an input uses.
const COUNTERS: usize = 24;

type Seen = [[bool; COUNTERS]; WRITERS];

/// Changes two contexts, whose counters are either the lowest or the highest ones.
pub(super) fn contexts(input: &mut Input<'_>) {
    let base = if input.flag() { u64::MAX - (COUNTERS as u64 - 1) } else { 1 };
    let mut sides = [(); 2].map(|()| (Context::<u64>::new(), Seen::default()));
    while !input.is_empty() {
        let [(context, seen), (other, other_seen)] = &mut sides;
        let at = input.below(WRITERS);
        let [first, last] = [(); 2].map(|()| input.below(COUNTERS));
        let dot = Dot::new(at as u64, base + first as u64);
        let mut fill = |value| (first..=last).for_each(|counter| seen[at][counter] = value);

        match input.below(8) {
            0 | 1 => {
                context.insert_run(dot.writer, dot.counter, base + last as u64);
                fill(true);
            }
            2 => {
                context.remove_run(&dot.writer, dot.counter, base + last as u64);
                fill(false);
            }
            3 => assert_eq!(context.insert(&dot), !std::mem::replace(&mut seen[at][first], true)),
            4 => {
                context.remove(&dot);
                seen[at][first] = false;
            }
            5 => {
                context.remove_writer(&dot.writer);
                seen[at] = [false; COUNTERS];
            }
            6 => {
                context.join(other);
                *seen = combined(seen, other_seen, |ours, theirs| ours || theirs);
            }
            _ => sides.swap(0, 1),
        }

        let [(context, seen), (other, other_seen)] = &sides;
        check_context(context, seen, base);
        let missing = runs(&combined(seen, other_seen, |ours, theirs| ours && !theirs), base);
        assert!(context.missing(other).map(|(writer, first, last)| (*writer, first, last)).eq(missing.iter().copied()));
        assert_eq!(other.covers(context), missing.is_empty());
    }
}

fn check_context(context: &Context<u64>, seen: &Seen, base: u64) {
    let runs = runs(seen, base);
    assert!(context.runs().map(|(writer, first, last)| (*writer, first, last)).eq(runs.iter().copied()), "{context:?}");
    assert_eq!((context.len(), context.is_empty()), (runs.len(), runs.is_empty()));
    check_encoding(context);

    let writers: Vec<u64> = (0..).zip(seen).filter(|(_, counters)| counters.contains(&true)).map(|it| it.0).collect();
    assert_eq!(context.writers(), writers.len());
    for (writer, counters) in (0..).zip(seen) {
        let own: Vec<_> = runs.iter().filter(|run| run.0 == writer).map(|(_, first, last)| (*first, *last)).collect();
        assert_eq!(context.of(&writer), own);
        assert_eq!(context.last(&writer), own.last().map_or(0, |(_, last)| *last));
        assert_eq!(context.through(&writer), own.first().filter(|(first, _)| *first == 1).map_or(0, |(_, last)| *last));
        assert!(context.after(Some(&writer)).map(|(later, _)| later).eq(writers.iter().filter(|it| **it > writer)));
        for (offset, is_seen) in (0..).zip(counters) {
            assert_eq!(context.contains(&Dot::new(writer, base + offset)), *is_seen);
        }
    }
}

fn combined(left: &Seen, right: &Seen, combine: fn(bool, bool) -> bool) -> Seen {
    std::array::from_fn(|writer| std::array::from_fn(|at| combine(left[writer][at], right[writer][at])))
}

/// Returns the writer and the first and last counter of each run.
fn runs(seen: &Seen, base: u64) -> Vec<(u64, u64, u64)> {
    let mut runs: Vec<(u64, u64, u64)> = Vec::new();
    for (writer, counters) in (0..).zip(seen) {
        for counter in (0..COUNTERS).filter(|at| counters[*at]).map(|at| base + at as u64) {
            match runs.last_mut() {
                Some((of, _, last)) if *of == writer && *last + 1 == counter => *last = counter,
                _ => runs.push((writer, counter, counter)),
            }
        }
    }
    runs
}

/// Lets a clock issue and observe stamps, while the wall clock jumps in both directions.
pub(super) fn clock(input: &mut Input<'_>) {
    /// The last millisecond that a stamp can hold.
    const END: u64 = (1 << 48) - 1;
    let max_drift = input.number();
    let mut clock = Clock::new(max_drift);
    // The highest stamp that the clock has issued or accepted.
    let mut highest = 0_u64;

    while !input.is_empty() {
        let now = input.number();
        if input.flag() {
            highest = highest.saturating_add(1).max(now.min(END) << 16);
            assert_eq!(clock.stamp(now).to_u64(), highest);
            continue;
        }

        let stamp = Stamp::from_u64(input.number().min(END) << 16 | input.number() & 0xffff);
        let ahead_ms = stamp.unix_ms().saturating_sub(now);
        let is_skewed = ahead_ms > max_drift;
        assert_eq!(clock.observe(now, stamp).err(), is_skewed.then_some(ClockSkew { ahead_ms }));
        highest = highest.max(if is_skewed { (now + max_drift) << 16 } else { stamp.to_u64() });
    }
}
