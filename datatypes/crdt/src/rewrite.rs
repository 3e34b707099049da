//! Copies the visible value of one `Content` into another as new writes.

use core::fmt::Debug;

use crate::{Codec, Content, DotAllocator, Typed, Value as _, Writer};

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// Replaces this content with the visible value of `other`. All writes get new dots from `allocator`, so `other`
    /// may come from an earlier state or another cluster. If a register has concurrent values, only the latest is
    /// copied.
    pub fn rewrite(&mut self, allocator: &mut DotAllocator<'_, W>, other: &Self) {
        self.reset(allocator);
        other.kinds().for_each(|typed| self.write_typed(allocator, typed));
    }

    fn write_typed(&mut self, allocator: &mut DotAllocator<'_, W>, typed: &Typed<W, T>) {
        match typed {
            Typed::Register(register) => {
                if let Some((stamp, value)) = register.values().map(|(_, stamp, _)| stamp).max().zip(register.latest())
                {
                    self.register().set(allocator, stamp, value.clone());
                }
            }
            Typed::Counter(counter) => self.counter().rewrite(allocator, counter),
            Typed::Set(set) => set.iter().for_each(|element| self.set().add(allocator, element.clone())),
            Typed::StrictSet(set) => set.iter().for_each(|element| self.strict_set().add(allocator, element.clone())),
            Typed::Map(map) => {
                for (name, value) in map.iter() {
                    self.map().update(allocator, name.clone(), |inner, allocator| inner.rewrite(allocator, value));
                }
            }
            Typed::Flag(flag) if flag.is_enabled() => self.flag().enable(allocator),
            Typed::Flag(_) => self.flag().disable(),
            Typed::StrictFlag(flag) if flag.is_enabled() => self.strict_flag().enable(),
            Typed::StrictFlag(_) => self.strict_flag().disable(allocator),
            Typed::Max(max) => max.get().into_iter().for_each(|number| _ = self.max().set(allocator, *number)),
            Typed::Min(min) => min.get().into_iter().for_each(|number| _ = self.min().set(allocator, *number)),
            Typed::Sketch(sketch) => self.sketch().rewrite(allocator, sketch),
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
        old.counter().add(&mut DotAllocator::new(1, &mut old_context).unwrap(), 12);

        let mut context = Context::new();
        let mut new = Content::default();
        new.rewrite(&mut DotAllocator::new(2, &mut context).unwrap(), &old);
        let mut without_original = new.clone();

        old.counter().add(&mut DotAllocator::new(1, &mut old_context).unwrap(), 3);
        new.join(&context, &old, &old_context);
        assert_eq!(new.counter().get(), 15);

        // The first writer has lost its total, for example by an expiry.
        without_original.counter().add(&mut DotAllocator::new(1, &mut old_context).unwrap(), 1);
        assert_eq!(without_original.counter().get(), 13);
    }
}
