//! Running totals per writer and the totals removed by resets: the basis of counters and sketches.

use gossip_collections::BTreeMap;

use crate::codec::{Codec, DecodeError, Reader, read_map};
use crate::context::Context;
use crate::dot::{Pen, Writer};
use crate::store::Dots;

/// A sum that only grows. It may wrap around to zero.
pub(crate) trait Total: Clone + Codec + Default {
    /// The difference to an earlier total, part by part.
    fn above(&self, earlier: &Self) -> Self;
}

/// Totals removed by resets: for each writer, its total and the counter of the write that it includes.
type Removed<W, T> = BTreeMap<W, (u64, T)>;

/// The last total of each writer, under the dot of its last change, and the totals that each reset removed. Keeping
/// both lets a reset and concurrent counting take effect (the problem of "The Problem with Embedded CRDT Counters and a
/// Solution", Baquero et al., PaPoC 2016).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Totals<W: Writer, T> {
    totals: Dots<W, T>,
    resets: Dots<W, Removed<W, T>>,
}

impl<W: Writer, T: Total> Totals<W, T> {
    /// Changes the writer's total. The second argument of `change` is the writer's total at the last reset.
    pub(crate) fn change(&mut self, pen: &mut Pen<'_, W>, change: impl FnOnce(&mut T, &T)) {
        let dot = pen.dot();
        let own = self.totals.iter().find(|(known, _)| known.writer == dot.writer);
        let removed = self.removed().remove(&dot.writer).unwrap_or_default();
        let mut total = own.map_or(&removed.1, |(_, total)| total).clone();
        change(&mut total, &removed.1);
        self.totals.insert(&dot, || total);
        self.totals.keep_last();
    }

    /// The amount that each writer has counted since the last reset seen here.
    pub(crate) fn counted(&self) -> impl Iterator<Item = T> {
        let removed = self.removed();
        self.totals.iter().map(move |(dot, total)| match removed.get(&dot.writer) {
            Some((counter, _)) if *counter >= dot.counter => T::default(),
            Some((_, removed)) => total.above(removed),
            None => total.clone(),
        })
    }

    pub(crate) fn is_written(&self) -> bool {
        let removed = self.removed();
        self.totals.iter().any(|(dot, _)| removed.get(&dot.writer).is_none_or(|(counter, _)| dot.counter > *counter))
    }

    pub(crate) fn reset(&mut self, pen: &mut Pen<'_, W>) {
        if !self.is_written() {
            return;
        }
        let mut removed = self.removed();
        for (dot, total) in self.totals.iter() {
            keep_latest(&mut removed, &dot.writer, dot.counter, total);
        }
        self.resets.replace(&pen.dot(), removed);
    }

    /// Removes the totals of `other`, too, in case that they arrive here later.
    pub(crate) fn reset_beside(&mut self, pen: &mut Pen<'_, W>, other: &Self) {
        let mut removed = self.removed();
        for (dot, total) in self.totals.iter().chain(other.totals.iter()) {
            keep_latest(&mut removed, &dot.writer, dot.counter, total);
        }
        self.resets.replace(&pen.dot(), removed);
    }

    pub(crate) fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>) {
        self.totals.join(seen, &other.totals, theirs);
        self.totals.keep_last();
        self.resets.join(seen, &other.resets, theirs);
    }

    pub(crate) fn delta(&self, known: &Context<W>) -> Self {
        Self { totals: self.totals.delta(known), resets: self.resets.delta(known) }
    }

    pub(crate) fn visit<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64)) {
        self.totals.visit(show);
        self.resets.visit(show);
    }

    fn removed(&self) -> Removed<W, T> {
        let mut removed = Removed::new();
        for (writer, (counter, total)) in self.resets.iter().flat_map(|(_, removed)| removed) {
            keep_latest(&mut removed, writer, *counter, total);
        }
        removed
    }
}

fn keep_latest<W: Writer, T: Total>(removed: &mut Removed<W, T>, writer: &W, counter: u64, total: &T) {
    let known = removed.entry(writer.clone()).or_default();
    if counter > known.0 {
        *known = (counter, total.clone());
    }
}

impl<W: Writer, T: Clone> Default for Totals<W, T> {
    fn default() -> Self {
        Self { totals: Dots::default(), resets: Dots::default() }
    }
}

impl<W: Writer, T: Total> Codec for Totals<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.totals.encode(to, T::encode);
        self.resets.encode(to, |removed, to| {
            (removed.len() as u64).encode(to);
            for (writer, (counter, total)) in removed {
                writer.encode(to);
                counter.encode(to);
                total.encode(to);
            }
        });
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let totals = Dots::decode(from, T::decode)?;
        // Each writer has at most one total.
        let is_one_each = totals.iter().zip(totals.iter().skip(1)).all(|((a, _), (b, _))| a.writer != b.writer);
        let resets = Dots::decode(from, |from| read_map(from, |from| Ok((from.counter()?, T::decode(from)?))))?;
        if is_one_each { Ok(Self { totals, resets }) } else { Err(DecodeError::NonCanonical) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dot::Dot;

    impl Total for u64 {
        fn above(&self, earlier: &Self) -> Self {
            self.wrapping_sub(*earlier)
        }
    }

    /// Each context names only the new dot, as if the sender had left out the replaced one.
    #[test]
    fn of_a_writer_the_last_total_counts_alone() {
        let [mut old, mut new] = [1, 2].map(|counter| {
            let mut totals = Totals::<u64, u64>::default();
            totals.totals.insert(&Dot::new(7, counter), || 10 * counter);
            totals
        });
        let [seen_old, seen_new] = [1, 2].map(|counter| Context::from_iter([Dot::new(7, counter)]));
        let before = old.clone();
        old.join(&seen_old, &new, &seen_new);
        new.join(&seen_new, &before, &seen_old);
        assert_eq!((old.counted().sum::<u64>(), new.counted().sum::<u64>()), (20, 20));
        assert_eq!(old, new);
    }
}
