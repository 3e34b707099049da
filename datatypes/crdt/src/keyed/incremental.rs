//! The operations on a key that cost only what has changed, if the key holds a large set or map.
//!
//! Such a key has an [index](crate::paths), and its copies share their unchanged entries. For any other key, these
//! operations scan the content.

use alloc::borrow::Cow;
use core::fmt::Debug;

use gossip_collections::{SmallVec, sort};

use super::Keyed;
use crate::internal::IncrementalExt;
use crate::{Codec, Content, Context, Dot, Value as _, Writer};

impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord, E: Copy + Ord> Keyed<W, T, E> {
    /// Modifies the content, and keeps its index up to date.
    pub(super) fn edit<R>(&mut self, change: impl FnOnce(&mut Content<W, T>) -> R) -> R {
        #[cfg(feature = "values")]
        let before = self.is_indexed().then(|| self.content.clone());
        let result = change(&mut self.content);
        self.content.tidy();
        #[cfg(feature = "values")]
        self.paths.update(before.as_ref(), &self.content);
        result
    }

    /// Removes the dots in `changed` from the content, and adds `added`.
    pub(crate) fn apply(&mut self, added: &Content<W, T>, changed: &Context<W>) {
        #[cfg(feature = "values")]
        if self.is_indexed() {
            let paths = self.paths.clone();
            return self.edit(|content| {
                for (writer, first, last) in changed.runs() {
                    paths.of_writer(*writer, first, last).for_each(|path| content.join_at(path, added, changed));
                }
                added.each_path(&mut |_, path| content.join_at(path, added, changed));
            });
        }
        self.edit(|content| content.join(&Context::new(), added, changed));
    }

    /// Returns what the writes of `writer` from counter `first` to `last` contribute to the content.
    pub(crate) fn written_by(&self, writer: W, first: u64, last: u64) -> Content<W, T> {
        let content = self.entries_of(writer, first, last);
        let mut others: Context<W> = content.dot_list().into_iter().collect();
        others.remove_run(&writer, first, last);
        content.delta(&others)
    }

    /// Returns at least the entries that hold one of the writer's dots from counter `first` to `last`.
    #[cfg_attr(not(feature = "values"), expect(unused_variables, reason = "there are no sets or maps"))]
    fn entries_of(&self, writer: W, first: u64, last: u64) -> Cow<'_, Content<W, T>> {
        #[cfg(feature = "values")]
        if self.is_indexed() {
            let mut entries = Content::default();
            for path in self.paths.of_writer(writer, first, last) {
                entries.join_at(path, &self.content, &Context::new());
            }
            return Cow::Owned(entries);
        }
        Cow::Borrowed(&self.content)
    }

    /// Returns the writers in `past` that contribute to the content, and possibly other writers, in ascending order.
    pub(super) fn contributors(&self) -> SmallVec<W, 2> {
        #[cfg(feature = "values")]
        if self.is_indexed() {
            let writers = self.past.iter().map(|(writer, _)| *writer);
            return writers.filter(|writer| self.paths.of_writer(*writer, 1, u64::MAX).next().is_some()).collect();
        }
        let mut writers = SmallVec::new();
        self.content.dots(&mut |writer, _| writers.push(*writer));
        sort(&mut writers);
        writers
    }
}

impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord, E: Copy + Ord> IncrementalExt<W, T> for Keyed<W, T, E> {
    #[cfg(feature = "values")]
    fn is_indexed(&self) -> bool {
        !self.paths.is_empty()
    }

    #[cfg(not(feature = "values"))]
    fn is_indexed(&self) -> bool {
        false
    }

    fn dot_count(&self) -> usize {
        #[cfg(feature = "values")]
        if self.is_indexed() {
            let heads_in_content: usize = self.heads.iter().map(|head| self.paths.occurrences(head)).sum();
            return self.heads.len() + self.paths.dots() - heads_in_content;
        }
        self.dots().len()
    }

    fn occurrences(&self, dot: &Dot<W>) -> usize {
        #[cfg(feature = "values")]
        if self.is_indexed() {
            return if self.is_head(dot) { 1 } else { self.paths.occurrences(dot) };
        }
        self.dots().iter().filter(|known| *known == dot).count()
    }

    fn referenced_among(&self, dots: &[Dot<W>]) -> Context<W> {
        if self.is_indexed() {
            dots.iter().filter(|dot| self.occurrences(dot) > 0).copied().collect()
        } else {
            self.dots().into_iter().collect()
        }
    }

    #[cfg_attr(not(feature = "values"), expect(unused_variables, reason = "there are no sets or maps"))]
    fn dots_beyond(&self, other: &Self) -> SmallVec<Dot<W>, 2> {
        #[cfg(feature = "values")]
        if self.is_indexed() && other.is_indexed() {
            let others = self.paths.beyond(&other.paths).filter(|dot| !self.is_head(dot));
            return self.heads.iter().copied().chain(others).collect();
        }
        self.dots()
    }

    #[cfg(feature = "values")]
    fn content_beyond(&self, other: &Self) -> Cow<'_, Content<W, T>> {
        if self.is_indexed() && other.is_indexed() {
            Cow::Owned(self.content.beyond(&other.content))
        } else {
            Cow::Borrowed(&self.content)
        }
    }
}
