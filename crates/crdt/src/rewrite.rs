//! Writes the value of one content into another, as new writes.

use core::fmt::Debug;

use crate::{Codec, Content, Pen, Typed, Value as _, Writer};

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// Replaces this content by the value that `other` shows. The writes are those of `pen`, so `other` may come from
    /// another time or another cluster. Of the siblings of a register only the latest is written.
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
            Typed::Counter(counter) => self.write_count(pen, counter.get()),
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
            Typed::Sketch(sketch) => self.sketch().record_all(pen, sketch),
        }
    }

    /// One writer counts up to 2^64, in two steps.
    fn write_count(&mut self, pen: &mut Pen<'_, W>, count: i128) {
        let step = |amount: i128| amount.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        let first = step(count);
        if first == 0 {
            // A counter that has come back to zero still exists.
            self.counter().add(pen, 1);
            self.counter().add(pen, -1);
        }
        self.counter().add(pen, first);
        self.counter().add(pen, step(count - i128::from(first)));
    }
}
