//! Copies the visible value of one `Content` into another as new writes.

use core::fmt::Debug;

use crate::{Codec, Content, Pen, Typed, Value as _, Writer};

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// Replaces this content with the visible value of `other`. All writes get new dots from `pen`, so `other` may come
    /// from an earlier state or another cluster. If a register has concurrent values, only the latest is copied.
    pub fn rewrite(&mut self, pen: &mut Pen<'_, W>, other: &Self) {
        self.reset(pen);
        other.kinds().for_each(|typed| self.write_typed(pen, typed));
    }

    fn write_typed(&mut self, pen: &mut Pen<'_, W>, typed: &Typed<W, T>) {
        match typed {
            Typed::Register(register) => {
                if let Some((stamp, value)) = register.values().map(|(_, stamp, _)| stamp).max().zip(register.latest())
                {
                    self.register().set(pen, stamp, value.clone());
                }
            }
            Typed::Counter(counter) => self.counter().rewrite(pen, counter),
            Typed::Set(set) => set.iter().for_each(|element| self.set().add(pen, element.clone())),
            Typed::StrictSet(set) => set.iter().for_each(|element| self.strict_set().add(pen, element.clone())),
            Typed::Map(map) => {
                for (name, value) in map.iter() {
                    self.map().update(pen, name.clone(), |inner, pen| inner.rewrite(pen, value));
                }
            }
            Typed::Flag(flag) if flag.is_enabled() => self.flag().enable(pen),
            Typed::Flag(_) => self.flag().disable(),
            Typed::StrictFlag(flag) if flag.is_enabled() => self.strict_flag().enable(),
            Typed::StrictFlag(_) => self.strict_flag().disable(pen),
            Typed::Max(max) => max.get().into_iter().for_each(|number| _ = self.max().set(pen, *number)),
            Typed::Min(min) => min.get().into_iter().for_each(|number| _ = self.min().set(pen, *number)),
            Typed::Sketch(sketch) => self.sketch().rewrite(pen, sketch),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Context;

    #[test]
    fn a_rewritten_counter_counts_only_the_later_changes_of_its_original() {
        let mut old_context = Context::new();
        let mut old = Content::<u64, u64>::default();
        old.counter().add(&mut Pen::new(1, &mut old_context).unwrap(), 12);

        let mut context = Context::new();
        let mut new = Content::default();
        new.rewrite(&mut Pen::new(2, &mut context).unwrap(), &old);
        let mut without_original = new.clone();

        old.counter().add(&mut Pen::new(1, &mut old_context).unwrap(), 3);
        new.join(&context, &old, &old_context);
        assert_eq!(new.counter().get(), 15);

        // The first writer has lost its total, for example by an expiry.
        without_original.counter().add(&mut Pen::new(1, &mut old_context).unwrap(), 1);
        assert_eq!(without_original.counter().get(), 13);
    }
}
